/* plan.h - what a change of the ring would copy and free, and whether that fits. */
#ifndef KVFS_CTL_RING_PLAN_H
#define KVFS_CTL_RING_PLAN_H

#include "ctl/base/output.h"
#include "ctl/ring/inventory.h"

struct plan {
    const struct survey *survey; /* of the planned layout, which has a target ring */
    struct node_plan *nodes;     /* by number */
    struct amount moved;         /* all new copies */
    bool exact;                  /* every key was listed */
};

/* Blocks. Borrows the survey. 0 or -errno; call plan_fini() either way. */
int plan_init(struct plan *p, struct cluster *cluster, const struct survey *s, struct err *err);
void plan_fini(struct plan *p);
/* 0, or -ENOSPC with the node that lacks room. */
int plan_check_space(const struct plan *p, struct err *err);
int plan_print(const struct plan *p); /* 0 or -ENOMEM */
/* Adds the member "plan" to an open object. */
void plan_json(const struct plan *p, struct json *j);

#endif
