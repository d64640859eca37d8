/*
 * name_trial.h - finds out whether a file system can hold some paths side by side. Many take names
 * for the same that differ in case, in their Unicode form or by a final dot, and restic would then
 * write two files into one. Each has its own rules, so this creates the paths as empty files.
 *
 * One thread. Calls block.
 */
#ifndef KVFS_CTL_OFFSITE_RESTORE_NAME_TRIAL_H
#define KVFS_CTL_OFFSITE_RESTORE_NAME_TRIAL_H

#include <limits.h>

#include "common/base/buf.h"

struct name_trial {
    char top[PATH_MAX];
};

/* Uses a subdirectory of this private directory. */
void name_trial_begin(struct name_trial *t, const char *directory);
/* Takes an absolute path. False: an earlier one is in its way, or it cannot be created at all. */
bool name_trial_add(struct name_trial *t, const char *path, bool is_directory);
void name_trial_end(struct name_trial *t);

#endif
