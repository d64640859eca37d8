/* options.c - the table of the options of kvfs-csi-volumes, and its operands. */
#include "csi/volumes/options.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/cli/help.h"
#include "common/cli/parser.h"
#include "common/proto/version.h"
#include "csi/base/volume.h"

#define TEXT(member)                                                                               \
    .set = cli_set_text, .field = CLI_FIELD(struct volumes_options, member, const char *)
#define FLAG(member) .set = cli_set_true, .field = CLI_FIELD(struct volumes_options, member, bool)

static const struct cli_option options[] = {
    {.name = "config",
     .value = "FILE",
     .help = "Configuration of the kvfs cluster.",
     .fallback = "`cluster.json` in the current directory, or else in `/etc/kvfs`",
     TEXT(config)},
    {.name = "token-file",
     .value = "FILE",
     .help = "A token that reaches the prefix.",
     .fallback = "the one that cluster.json names",
     TEXT(token_file)},
    {.name = "prefix",
     .value = "PREFIX",
     .help = "Directory that holds the volumes.",
     .preset = VOLUME_PREFIX_DEFAULT,
     TEXT(prefix)},
    {.name = "help", .letter = 'h', .help = "Show the help.", FLAG(help)},
    {.name = "version", .help = "Show the version.", FLAG(version)},
    {0},
};

const struct cli_section csi_volumes_options[] = {{"Options", CLI_DASHED, options}, {0}};

static int read_operands(char *const *operands, struct volumes_options *out, struct err *why)
{
    if (operands[0] == NULL)
        return err_set(why, -EINVAL, "expected list, objects or wait");
    if (strcmp(operands[0], "list") == 0)
        out->action = VOLUMES_LIST;
    else if (strcmp(operands[0], "objects") == 0)
        out->action = VOLUMES_OBJECTS;
    else if (strcmp(operands[0], "wait") == 0)
        out->action = VOLUMES_WAIT;
    else
        return err_set(why, -EINVAL, "'%s' is not list, objects or wait", operands[0]);
    out->handles = operands + 1;
    if (out->action == VOLUMES_WAIT && out->handles[0] == NULL)
        return err_set(why, -EINVAL, "wait needs a volume");
    for (char *const *handle = out->handles; *handle != NULL; handle++)
        if (volume_check_handle(*handle, why) < 0)
            return -EINVAL;
    return 0;
}

static int parse(int argc, char **argv, struct volumes_options *out, struct err *why)
{
    struct cli_parser parser;
    enum cli_result result;
    struct cli_arg arg;

    *out = (struct volumes_options){0};
    cli_apply_presets(csi_volumes_options, out);
    cli_parser_init(&parser, csi_volumes_options, CLI_GNU, argc, argv);
    while ((result = cli_parser_next(&parser, &arg)) == CLI_FOUND) {
        if (arg.option->set(&arg, out, why) < 0)
            return -EINVAL;
        if (out->help || out->version)
            return 0;
    }
    if (result == CLI_UNKNOWN)
        return err_set(why, -EINVAL, "unknown option '%s'", parser.culprit);
    if (result == CLI_NO_VALUE)
        return err_set(why, -EINVAL, "%s needs a value", parser.culprit);
    if (out->config == NULL)
        out->config = access("cluster.json", F_OK) == 0 ? "cluster.json" : "/etc/kvfs/cluster.json";
    if (volume_check_prefix(out->prefix, why) < 0)
        return -EINVAL;
    return read_operands(argv + parser.first_operand, out, why);
}

int volumes_options_read(int argc, char **argv, struct volumes_options *out)
{
    struct err why;

    if (parse(argc, argv, out, &why) < 0) {
        fprintf(stderr, VOLUMES_PROGRAM ": %s (see --help)\n", why.msg);
        return 2;
    }
    if (out->help) {
        puts("usage: " VOLUMES_PROGRAM " list|objects [VOLUME...] [OPTION...]\n"
             "       " VOLUMES_PROGRAM " wait VOLUME... [OPTION...]\n"
             "\n"
             "Reads what kvfs has recorded of Kubernetes volumes. It needs no Kubernetes.\n"
             "\n"
             "  list     Show each volume's claim and size.\n"
             "  objects  Print volumes and claims for 'kubectl apply' in a new Kubernetes.\n"
             "  wait     Wait until no worker uses these volumes.");
        help_print_table(csi_volumes_options);
    } else if (out->version) {
        puts(VOLUMES_PROGRAM " " KVFS_VERSION);
    }
    return out->help || out->version ? 0 : -1;
}
