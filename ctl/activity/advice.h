/* advice.h - the command line that undoes a run, as this user would type it. Pure. */
#ifndef KVFS_CTL_ACTIVITY_ADVICE_H
#define KVFS_CTL_ACTIVITY_ADVICE_H

#include "common/activity/runs.h"
#include "ctl/base/command.h"

/* Replaces *out by the command and a NUL. False: the trash has nothing to bring back. */
bool advice_make_undo(const struct ctl *ctl, const struct run *run, enum removal_kind kind,
                      struct buf *out);

#endif
