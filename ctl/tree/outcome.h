/* outcome.h - what kvctl copy and remove report. Calls block only to print. */
#ifndef KVFS_CTL_TREE_OUTCOME_H
#define KVFS_CTL_TREE_OUTCOME_H

#include "common/proto/usage/usage.h"
#include "ctl/base/command.h"
#include "ctl/base/progress.h"

struct outcome {
    const char *verb;
    struct usage size;
    bool applied;
    uint64_t n_left; /* keys that stay against the plan */
};

/* Prints it as text or JSON, with the time since the progress began. 0 or -ENOMEM. */
int outcome_print(const struct ctl *ctl, const struct outcome *o, const struct progress *since);
/* Explains that the directory has no keys. Returns -ENOENT. */
int outcome_no_directory(struct span dir, struct err *err);

#endif
