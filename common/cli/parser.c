/* parser.c - finds a table's options in a command line. */
#include "common/cli/parser.h"

#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/nearest.h"
#include "common/base/text.h"

#define INDEX_BASE 256 /* for a name, getopt returns this plus the option's index */

void cli_parser_init(struct cli_parser *p, const struct cli_section *table, enum cli_syntax syntax,
                     int argc, char **argv)
{
    struct option *name = p->names;
    char *letter = p->letters;
    unsigned n = 0;

    *p = (struct cli_parser){.syntax = syntax, .argc = argc, .argv = argv};
    if (syntax == CLI_LEADING)
        *letter++ = '+';
    if (syntax != CLI_ONE_DASH)
        *letter++ = ':';
    for (; table->title != NULL; table++) {
        if (table->form != CLI_DASHED)
            continue;
        for (const struct cli_option *o = table->options; !cli_is_end(o); o++) {
            int has_arg = o->value != NULL ? required_argument : no_argument;
            int code = INDEX_BASE + (int)n;

            assert(n < CLI_OPTIONS_MAX);
            p->options[n++] = o;
            if (o->name != NULL)
                *name++ = (struct option){o->name, has_arg, NULL, code};
            if (o->letter != 0)
                *letter++ = o->letter;
            if (o->letter != 0 && o->value != NULL)
                *letter++ = ':';
        }
    }
    optind = 0; /* restarts getopt */
}

static const struct cli_option *option_of(const struct cli_parser *p, int code)
{
    if (code >= INDEX_BASE)
        return p->options[code - INDEX_BASE];
    for (unsigned i = 0; i < CLI_OPTIONS_MAX && p->options[i] != NULL; i++) {
        if (p->options[i]->letter == code)
            return p->options[i];
    }
    return NULL;
}

enum cli_result cli_parser_next(struct cli_parser *p, struct cli_arg *out)
{
    int code = p->syntax == CLI_ONE_DASH
                   ? getopt_long_only(p->argc, p->argv, p->letters, p->names, NULL)
                   : getopt_long(p->argc, p->argv, p->letters, p->names, NULL);
    const struct cli_option *option = option_of(p, code);

    if (code == -1) {
        p->first_operand = optind;
        return CLI_END;
    }
    if (option != NULL) {
        *out = (struct cli_arg){option, option->name, option->value != NULL ? optarg : NULL};
        return CLI_FOUND;
    }
    if (optopt != 0 && optopt < INDEX_BASE) { /* a letter, which may be one of several in a word */
        snprintf(p->short_culprit, sizeof(p->short_culprit), "-%c", optopt);
        p->culprit = p->short_culprit;
    } else {
        p->culprit = p->argv[optind - 1];
    }
    return code == ':' ? CLI_NO_VALUE : CLI_UNKNOWN;
}

struct suggestion {
    char name[NEAREST_LEN_MAX + 1];
    size_t distance;
};

/* True if the names, which are separated by spaces, include this one. Improves *best otherwise. */
static bool has_name(const char *names, const char *name, struct suggestion *best)
{
    for (struct span rest = span_str(names); rest.len > 0;) {
        struct span word = text_until(&rest, ' ');
        struct suggestion known;

        if (span_eq(word, span_str(name)))
            return true;
        snprintf(known.name, sizeof(known.name), "%.*s", (int)word.len, (const char *)word.data);
        known.distance = nearest_distance(name, known.name);
        if (known.distance < best->distance)
            *best = known;
    }
    return false;
}

int cli_find_listed(const struct cli_section *table, const char *name, struct cli_arg *out,
                    struct err *err)
{
    struct suggestion best = {.distance = SIZE_MAX};

    if (strlen(name) > NEAREST_LEN_MAX)
        return err_set(err, -EINVAL, "unknown option '%.40s...'", name);
    for (; table->title != NULL; table++) {
        if (table->form != CLI_LISTED)
            continue;
        for (const struct cli_option *o = table->options; !cli_is_end(o); o++) {
            if (has_name(o->name, name, &best) ||
                (o->also != NULL && has_name(o->also, name, &best))) {
                *out = (struct cli_arg){o, name, NULL};
                return 0;
            }
        }
    }
    return err_set(err, -EINVAL, "unknown option '%s', did you mean '%s'?", name, best.name);
}
