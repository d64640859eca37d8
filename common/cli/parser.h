/* parser.h - finds a table's options in a command line. It uses getopt, so one thread at a time. */
#ifndef KVFS_COMMON_CLI_PARSER_H
#define KVFS_COMMON_CLI_PARSER_H

#include <getopt.h>

#include "common/cli/option.h"

#define CLI_OPTIONS_MAX 64U

/* In every syntax, a name may be shortened as long as it stays unambiguous. */
enum cli_syntax {
    CLI_GNU,      /* --name or -x, anywhere among the operands */
    CLI_LEADING,  /* the same, but the first operand ends the options */
    CLI_ONE_DASH, /* --name or -name, anywhere. getopt itself reports errors on stderr. */
};

enum cli_result { CLI_FOUND, CLI_END, CLI_UNKNOWN, CLI_NO_VALUE };

struct cli_parser {
    const char *culprit; /* after CLI_UNKNOWN or CLI_NO_VALUE: the option as it was written */
    int first_operand;   /* after CLI_END: an index in argv */

    /* private */
    enum cli_syntax syntax;
    int argc;
    char **argv;
    const struct cli_option *options[CLI_OPTIONS_MAX];
    struct option names[CLI_OPTIONS_MAX + 1];
    char letters[sizeof("+:") + 2 * CLI_OPTIONS_MAX], short_culprit[sizeof("-x")];
};

/* Prepares to read the CLI_DASHED options of the table. Borrows those options, and argv. */
void cli_parser_init(struct cli_parser *p, const struct cli_section *table, enum cli_syntax syntax,
                     int argc, char **argv);
/* Reads the next option, and fills in *out for CLI_FOUND. Moves the operands to the end of argv. */
enum cli_result cli_parser_next(struct cli_parser *p, struct cli_arg *out);

/*
 * Looks up a CLI_LISTED option by its full name, which *out borrows. Returns 0, or -EINVAL with a
 * message that suggests the most similar name.
 */
int cli_find_listed(const struct cli_section *table, const char *name, struct cli_arg *out,
                    struct err *err);

#endif
