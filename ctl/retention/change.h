/* change.h - changes the trash's policy, and waits for the nodes. */
#ifndef KVFS_CTL_RETENTION_CHANGE_H
#define KVFS_CTL_RETENTION_CHANGE_H

#include "ctl/status/survey.h"

struct policy_change {
    enum { CHANGE_KEEP, CHANGE_OFF, CHANGE_EXCLUDE, CHANGE_INCLUDE, CHANGE_EMPTY } kind;
    uint64_t keep_us; /* for the first */
    struct span path; /* for the last three */
};

/* Refuses a change that the surveyed nodes do not allow. 0 or -errno. */
int policy_change_check(const struct policy_change *change, const struct survey *s,
                        struct err *err);
/*
 * Makes a checked change, after ctl_connect(). Returns when the nodes that are up apply it and have
 * erased what it has asked for, and then replaces the survey. Blocks. 0 or -errno.
 */
int policy_change_make(struct ctl *ctl, const struct policy_change *change, struct survey *s,
                       struct err *err);

#endif
