/* options.c - kvfs-csi-plugin's command line. */
#include "csi/plugin/options.h"

#include <errno.h>
#include <string.h>

#include "common/base/text.h"
#include "csi/base/command_line.h"
#include "csi/base/volume.h"

#define TIMEOUT_MAX_S 100u /* the kubelet gives up after two minutes */

static int set_launcher(const struct cli_arg *arg, void *settings, struct err *why)
{
    struct plugin_options *o = settings;

    if (strcmp(arg->value, "systemd") == 0)
        o->launcher = LAUNCHER_SYSTEMD;
    else if (strcmp(arg->value, "process") == 0)
        o->launcher = LAUNCHER_PROCESS;
    else
        return err_set(why, -EINVAL, "--launcher %s: it must be systemd or process", arg->value);
    return 0;
}

static int set_seconds(const struct cli_arg *arg, void *settings, struct err *why)
{
    uint64_t *seconds = cli_field(arg, settings);

    if (!text_number(span_str(arg->value), (uint64_t)arg->option->max, seconds) || *seconds == 0)
        return err_set(why, -EINVAL, "--%s %s: it must be 1 to %.0f", arg->name, arg->value,
                       (double)arg->option->max);
    return 0;
}

#define SECONDS(member)                                                                            \
    .set = set_seconds, .field = CLI_FIELD(struct plugin_options, member, uint64_t)
#define TEXT(member)                                                                               \
    .set = command_line_set_nonempty,                                                              \
    .field = CLI_FIELD(struct plugin_options, member, const char *)

/* clang-format off */
static const struct cli_option general[] = {
    {.name = "config", .value = "FILE", TEXT(config), .preset = "/etc/kvfs/cluster.json",
     .help = "The cluster's configuration."},
    {.name = "token-file", .value = "FILE", TEXT(token_file),
     .fallback = "`" PLUGIN_TOKEN_FILE "`, if it exists",
     .help = "The access token of the plugin and its mounts, which should reach only the prefix."},
    {.name = "prefix", .value = "PREFIX", TEXT(prefix), .preset = VOLUME_PREFIX_DEFAULT,
     .help = "The directory that holds the volumes. It must be the same as the provisioner's."},
    {.name = "kubelet-dir", .value = "DIR", TEXT(kubelet_dir), .preset = "/var/lib/kubelet",
     .help = "The kubelet's root directory."},
    {.name = "node-name", .value = "NAME", TEXT(node_name), .fallback = "the host name",
     .help = "The id that the plugin reports for this worker."},
    {.name = "timeout", .value = "SECONDS", SECONDS(timeout_s), .preset = "25",
     .min = 1, .max = TIMEOUT_MAX_S,
     .help = "Fail a call of the kubelet after this time.",
     .details = "Mounting and flushing continue, and the kubelet calls again."},
    {.name = "idle-timeout", .value = "SECONDS", SECONDS(idle_timeout_s), .preset = "60",
     .min = 1, .max = 86400,
     .help = "End a mount that has had no pod for this long.",
     .details = "The next pod mounts it again."},
    {.name = "kvfs", .value = "FILE", TEXT(kvfs), .fallback = "`kvfs` beside this program",
     .help = "The program that mounts."},
    {.name = "launcher", .value = "systemd|process", .set = set_launcher,
     .fallback = "`systemd`, if it is running",
     .help = "Run each mount as a systemd unit, or as a detached process."},
    {.name = "run-dir", .value = "DIR", TEXT(run_dir), .preset = "/run/kvfs-csi",
     .help = "Where running mounts are recorded. It must outlive the plugin."},
    {.name = "keep", .value = "NAME", TEXT(keep), .visibility = CLI_HIDDEN,
     .help = "Run the mount of one volume."},
    {.name = "help", .letter = 'h', .help = "Print the help."},
    {.name = "version", .help = "Print the version."},
    {0},
};
/* clang-format on */

const struct cli_section csi_plugin_options[] = {{"Options", CLI_DASHED, general}, {0}};

static int finish(void *settings, char *const *operands, struct err *why)
{
    const struct plugin_options *o = settings;

    (void)operands;
    return volume_check_prefix(o->prefix, why);
}

int plugin_options_read(int argc, char **argv, struct plugin_options *out)
{
    static const struct command_line line = {
        .program = PLUGIN_PROGRAM,
        .usage = "usage: " PLUGIN_PROGRAM " [OPTION...]\n\n"
                 "Mounts kvfs volumes for the pods of a Kubernetes worker. Run it as root, on the\n"
                 "host. Stopping it leaves the volumes mounted.",
        .table = csi_plugin_options,
        .finish = finish,
    };

    *out = (struct plugin_options){0};
    return command_line_read(&line, argc, argv, out);
}
