/* options.h - the command line of kvfs-csi-volumes. */
#ifndef KVFS_CSI_VOLUMES_OPTIONS_H
#define KVFS_CSI_VOLUMES_OPTIONS_H

#include "common/cli/option.h"

#define VOLUMES_PROGRAM "kvfs-csi-volumes"

/* The strings borrow from argv. */
struct volumes_options {
    const char *config, *token_file, *prefix;
    enum { VOLUMES_LIST, VOLUMES_OBJECTS, VOLUMES_WAIT } action;
    char *const *handles; /* valid ones, up to a NULL */
};

extern const struct cli_section csi_volumes_options[];

/* Fills in *out, and returns as command_line_read() does. */
int volumes_options_read(int argc, char **argv, struct volumes_options *out);

#endif
