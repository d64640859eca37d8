/* diagnosis.h - what the nodes' reports mean for an operator. No I/O. */
#ifndef KVFS_CTL_STATUS_DIAGNOSIS_H
#define KVFS_CTL_STATUS_DIAGNOSIS_H

#include "ctl/status/disks.h"
#include "ctl/status/survey.h"

struct problem {
    const char *kind; /* for scripts */
    const char *node; /* NULL: the whole cluster */
    char next_step[512];
    char cause[1024];
};

struct diagnosis {
    bool available; /* every key has a quorum */
    bool *may_stop; /* by node: see spare.h */
    bool may_stop_any;
    struct disks disks;
    struct problem *problems;
    size_t n_problems;
};

/* The result borrows from l. 0 or -ENOMEM; call diagnosis_fini() either way. */
int diagnosis_init(struct diagnosis *d, const struct layout *l, const struct node_report *reports,
                   time_t now);
void diagnosis_fini(struct diagnosis *d);
const char *diagnosis_state_name(enum health_state state);
/* Combines what the peers say about a node. False unless it is down for them too. */
bool diagnosis_downtime(const struct layout *l, const struct node_report *reports, unsigned node,
                        struct downtime *out);

struct duration_text {
    char text[48];
};
struct duration_text diagnosis_duration(double seconds); /* "3 hours" */

#endif
