/* goals.h - what kvctl wait can wait for, and how it finds out. */
#ifndef KVFS_CTL_WAIT_GOALS_H
#define KVFS_CTL_WAIT_GOALS_H

#include "ctl/status/survey.h"
#include "ctl/status/passes.h"

#define GOAL_DEFAULT "stoppable"
#define GOAL_NAMES                                                                                 \
    "stoppable started repaired ring collect expire lifecycle parity quotas reap repair "          \
    "scrub snapshots trash"

struct goal;

/* The wait for one goal. The caller sets the first three, and zeroes the rest. */
struct pursuit {
    struct ctl *ctl;
    const struct goal *goal;
    const char *ids; /* the nodes that count, as for survey_lists() */

    struct survey survey;       /* the last; the caller frees it */
    const struct layout *begun; /* the first that a quorum has confirmed */
    bool asks_around;           /* the nodes that count cannot tell all that it must know */
    struct pass passes[LAYOUT_NODES_MAX];
};

const struct goal *goal_find(const char *name); /* NULL: there is none */
/* Returns the length of a list "ID,ID", or 0 if it has an empty or repeated id. */
unsigned goal_count_ids(const char *ids);
/* A look_fn (polling.h) for a struct pursuit. Blocks on the nodes. */
int goal_look(void *pursuit, struct err *err);
/* True if the last look has missed a node that counts, and has found no quorum. */
bool goal_lacks_nodes(const struct pursuit *p);

#endif
