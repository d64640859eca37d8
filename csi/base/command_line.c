/* command_line.c - applies the options in order, and stops at --help, --version or an error. */
#include "csi/base/command_line.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/cli/help.h"
#include "common/cli/linked.h"
#include "common/cli/parser.h"
#include "common/proto/version.h"

int command_line_set_nonempty(const struct cli_arg *arg, void *settings, struct err *why)
{
    if (arg->value[0] == '\0')
        return err_set(why, -EINVAL, "--%s: the value is empty", arg->name);
    return cli_set_text(arg, settings, why);
}

static int refuse(const struct command_line *c, const struct err *why)
{
    fprintf(stderr, "%s: %s (see --help)\n", c->program, why->msg);
    return 2;
}

int command_line_read(const struct command_line *c, int argc, char **argv, void *settings)
{
    struct cli_parser parser;
    enum cli_result result;
    struct cli_arg arg;
    struct err why;
    int err;

    cli_apply_presets(c->table, settings);
    cli_parser_init(&parser, c->table, CLI_GNU, argc, argv);
    while ((result = cli_parser_next(&parser, &arg)) == CLI_FOUND) {
        if (strcmp(arg.name, "help") == 0) {
            puts(c->usage);
            help_print_table(c->table);
            return 0;
        }
        if (strcmp(arg.name, "version") == 0) {
            printf("%s " KVFS_VERSION "\n%s", c->program, linked_libraries);
            return 0;
        }
        if (arg.option->set(&arg, settings, &why) < 0)
            return refuse(c, &why);
    }
    if (result == CLI_UNKNOWN)
        err = err_set(&why, -EINVAL, "unknown option '%s'", parser.culprit);
    else if (result == CLI_NO_VALUE)
        err = err_set(&why, -EINVAL, "%s needs a value", parser.culprit);
    else if (!c->takes_operands && parser.first_operand < argc)
        err = err_set(&why, -EINVAL, "unexpected argument '%s'", argv[parser.first_operand]);
    else
        err = c->finish(settings, argv + parser.first_operand, &why);
    return err < 0 ? refuse(c, &why) : -1;
}
