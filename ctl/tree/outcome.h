/* outcome.h - what kvctl copy and remove report. Calls block only to print. */
#ifndef KVFS_CTL_TREE_OUTCOME_H
#define KVFS_CTL_TREE_OUTCOME_H

#include "common/proto/usage/usage.h"
#include "ctl/base/command.h"
#include "ctl/base/progress.h"

struct outcome {
    const char *verb;
    struct span source, dir; /* only a copy has the former */
    struct usage size;
    bool applied;
    uint64_t n_uploads;             /* unfinished ones, which a removal aborts */
    uint64_t n_linked_bytes;        /* that a removal leaves to hard links elsewhere */
    uint64_t n_replaced, n_deleted; /* in the target of a repeated copy */
    uint64_t n_left;                /* keys that stay against the plan */
};

/* Prints it as text or JSON, with the time since the progress began. 0 or -ENOMEM. */
int outcome_print(const struct ctl *ctl, const struct outcome *o, const struct progress *since);
/* Asks whether to go on. EXIT_USAGE if that needs --yes; otherwise as ctl_confirm(). */
int outcome_confirm(const struct ctl *ctl, struct err *err);

#endif
