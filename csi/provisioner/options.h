/* options.h - the provisioner's command line. */
#ifndef KVFS_CSI_PROVISIONER_OPTIONS_H
#define KVFS_CSI_PROVISIONER_OPTIONS_H

#include "common/cli/option.h"

/* The strings borrow from argv. */
struct provisioner_options {
    const char *config, *token_file, *prefix, *kvfs;
    const char *server, *kube_ca_file, *kube_token_file;
};

extern const struct cli_section csi_provisioner_options[];

/* Fills in *out, and returns as command_line_read() does. */
int provisioner_options_read(int argc, char **argv, struct provisioner_options *out);

#endif
