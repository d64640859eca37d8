/* options.h - kvfs-csi-plugin's command line. */
#ifndef KVFS_CSI_PLUGIN_OPTIONS_H
#define KVFS_CSI_PLUGIN_OPTIONS_H

#include "common/cli/option.h"

#define PLUGIN_PROGRAM "kvfs-csi-plugin"
#define PLUGIN_TOKEN_FILE "/etc/kvfs/csi.token"

enum launcher { LAUNCHER_AUTO, LAUNCHER_SYSTEMD, LAUNCHER_PROCESS };

struct plugin_options {
    const char *config, *prefix, *kubelet_dir, *run_dir;
    const char *token_file, *node_name, *kvfs; /* NULL: not given */
    enum launcher launcher;
    uint64_t timeout_s, idle_timeout_s;
    const char *keep; /* the name of a mount: run as its keeper */
};

extern const struct cli_section csi_plugin_options[];

/* Fills in *out, and returns as command_line_read() does. */
int plugin_options_read(int argc, char **argv, struct plugin_options *out);

#endif
