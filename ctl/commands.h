/* commands.h - the table of kvctl's commands. */
#ifndef KVFS_CTL_COMMANDS_H
#define KVFS_CTL_COMMANDS_H

#include "ctl/base/command.h"

extern const struct command_group kvctl_commands[];

#endif
