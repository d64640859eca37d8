/* options.c - the table of the options of kvfs-csi-volumes, and its operands. */
#include "csi/volumes/options.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "csi/base/command_line.h"
#include "csi/base/volume.h"

#define TEXT(member)                                                                               \
    .set = cli_set_text, .field = CLI_FIELD(struct volumes_options, member, const char *)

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
    {.name = "help", .letter = 'h', .help = "Show the help."},
    {.name = "version", .help = "Show the version."},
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

static int finish(void *settings, char *const *operands, struct err *why)
{
    struct volumes_options *o = settings;

    if (o->config == NULL)
        o->config = access("cluster.json", F_OK) == 0 ? "cluster.json" : "/etc/kvfs/cluster.json";
    return volume_check_prefix(o->prefix, why) < 0 ? -EINVAL : read_operands(operands, o, why);
}

int volumes_options_read(int argc, char **argv, struct volumes_options *out)
{
    static const struct command_line line = {
        .program = VOLUMES_PROGRAM,
        .usage = "usage: " VOLUMES_PROGRAM " list|objects [VOLUME...] [OPTION...]\n"
                 "       " VOLUMES_PROGRAM " wait VOLUME... [OPTION...]\n"
                 "\n"
                 "Reads what kvfs has recorded of Kubernetes volumes. It needs no Kubernetes.\n"
                 "\n"
                 "  list     Show each volume's claim and size.\n"
                 "  objects  Print volumes and claims for 'kubectl apply' in a new Kubernetes.\n"
                 "  wait     Wait until no worker uses these volumes.",
        .table = csi_volumes_options,
        .takes_operands = true,
        .finish = finish,
    };

    *out = (struct volumes_options){0};
    return command_line_read(&line, argc, argv, out);
}
