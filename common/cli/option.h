/*
 * option.h - the table of a program's options.
 *
 * Each option is written once, in its program's table. The parser (parser.h) and --help (help.h)
 * read the table when the program runs. packaging/reference/ reads it to generate the man pages,
 * the shell completion and the manual's tables. After a change, run `ninja -C build reference`.
 *
 * All descriptions use the markup of markup.h.
 */
#ifndef KVFS_COMMON_CLI_OPTION_H
#define KVFS_COMMON_CLI_OPTION_H

#include <stddef.h>

#include "common/base/buf.h"
#include "common/base/err.h"

enum cli_visibility {
    CLI_EVERYWHERE,
    CLI_REFERENCE, /* in the man page and the manual, but not in --help or the completion */
    CLI_HIDDEN,
};

enum cli_form {
    CLI_DASHED, /* --name VALUE, or -x */
    CLI_LISTED, /* name=VALUE, in the list that follows -o */
};

struct cli_option;

/* One use of an option. The strings are borrowed. */
struct cli_arg {
    const struct cli_option *option;
    const char *name;  /* option->name, or the one of option->also that was used */
    const char *value; /* NULL: none was given */
};

/* An array of options ends with one that has neither a name nor a letter. */
struct cli_option {
    const char *name;       /* without the dashes; NULL: it has only a letter */
    char letter;            /* its short form, or 0 */
    const char *value;      /* a placeholder, or the choices as in "a|b"; NULL: it takes none */
    bool is_value_optional; /* CLI_LISTED only */
    const char *also;       /* CLI_LISTED only: its other names, separated by spaces */
    const char *operands;   /* the operands that it calls for; only shown */

    enum cli_visibility visibility;
    const char *help;
    const char *details;  /* follows the help in the man page and the manual */
    const char *preset;   /* the default as a value, which cli_apply_presets() sets */
    const char *fallback; /* the default in words; shown instead of the preset */
    const char *choices;  /* what completion offers; see packaging/completion.sh */

    /* Stores arg in the program's settings. Returns 0, or -errno with the reason in err. */
    int (*set)(const struct cli_arg *arg, void *settings, struct err *err);
    size_t field;       /* for set(): an offset in the settings */
    double min, max;    /* for set(): the limits, which the reference states unless max is 0 */
    unsigned long bits; /* the program's own */
};

/* Options under one heading. An array of sections ends with a NULL title. */
struct cli_section {
    const char *title;
    enum cli_form form;
    const struct cli_option *options;
};

/* The offset of a member, which must have the type that the option's set() expects. */
/* NOLINTBEGIN(bugprone-macro-parentheses): a type cannot be put in parentheses */
#define CLI_FIELD(owner, member, type)                                                             \
    _Generic(((owner *)0)->member, type : offsetof(owner, member))
/* NOLINTEND(bugprone-macro-parentheses) */

static inline bool cli_is_end(const struct cli_option *option)
{
    return option->name == NULL && option->letter == 0;
}

static inline void *cli_field(const struct cli_arg *arg, void *settings)
{
    return (char *)settings + arg->option->field;
}

/* Setters for a `bool` field, and for a `const char *` field, which then borrows the value. */
int cli_set_true(const struct cli_arg *arg, void *settings, struct err *err);
int cli_set_text(const struct cli_arg *arg, void *settings, struct err *err);
/* Sets each option that has a preset to it. Asserts that the presets are valid. */
void cli_apply_presets(const struct cli_section *table, void *settings);

/* Appends the option as a user writes it: "-h, --help", "--id ID" or "hard[=SECONDS]". */
void cli_add_synopsis(struct buf *out, const struct cli_option *option, enum cli_form form);
/* Appends the default in markup. Returns false, and appends nothing, if there is none. */
bool cli_add_default(struct buf *out, const struct cli_option *option);

#endif
