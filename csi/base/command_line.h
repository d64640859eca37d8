/* command_line.h - reads the command line of each of the driver's programs. One thread only. */
#ifndef KVFS_CSI_BASE_COMMAND_LINE_H
#define KVFS_CSI_BASE_COMMAND_LINE_H

#include "common/cli/option.h"

struct command_line {
    const char *program;
    const char *usage;               /* what --help prints before the options */
    const struct cli_section *table; /* its options "help" and "version" need no setter */
    bool takes_operands;
    /* Completes and checks the settings. operands ends with NULL. 0, or -EINVAL with *why. */
    int (*finish)(void *settings, char *const *operands, struct err *why);
};

/* As cli_set_text(), but refuses an empty value. */
int command_line_set_nonempty(const struct cli_arg *arg, void *settings, struct err *why);

/*
 * Fills in *settings, which must be zeroed and then borrows from argv. Returns -1 if the program
 * should run. Otherwise it has printed, and returns the exit code: 0 after --help or --version,
 * and 2 after a usage error.
 */
int command_line_read(const struct command_line *c, int argc, char **argv, void *settings);

#endif
