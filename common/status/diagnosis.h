/* diagnosis.h - what the nodes' reports mean for an operator. No I/O. */
#ifndef KVFS_COMMON_STATUS_DIAGNOSIS_H
#define KVFS_COMMON_STATUS_DIAGNOSIS_H

#include "common/base/json.h"
#include "common/status/disks.h"
#include "common/status/report.h"

struct problem {
    const char *kind; /* for scripts */
    const char *node; /* NULL: the whole cluster */
    char next_step[512];
    char cause[1024];
    size_t keys_at; /* from here on, the cause may name any key; 0: it names none */
};

struct diagnosis {
    bool available; /* every key has a quorum */
    bool *may_stop; /* by node: see spare.h */
    bool may_stop_any;
    struct buf stopping; /* for diagnosis_next_stopping() */
    struct disks disks;
    struct buf problems; /* of struct problem; its err tells if an addition has failed */
};

static inline size_t diagnosis_n_problems(const struct diagnosis *d)
{
    return d->problems.len / sizeof(struct problem);
}

static inline const struct problem *diagnosis_problem(const struct diagnosis *d, size_t i)
{
    return (const struct problem *)(const void *)d->problems.data + i;
}

/*
 * Finds all problems but those of quotas and backups, which depend on who asks. The result borrows
 * from l. 0 or -ENOMEM; call diagnosis_fini() either way.
 */
int diagnosis_init(struct diagnosis *d, const struct layout *l, const struct node_report *reports,
                   time_t now);
void diagnosis_fini(struct diagnosis *d);
/* Returns the sentences that say which nodes may be stopped, starting from NULL; then NULL. */
const char *diagnosis_next_stopping(const struct diagnosis *d, const char *previous);
/* Adds the problems of a process outside the ring, such as a gateway. Borrows the name. */
void diagnosis_add_outsider(struct diagnosis *d, const char *name, const struct node_report *r,
                            time_t now);
/* Adds one problem for the full quotas at or below the prefix, if there are any. */
void diagnosis_add_quotas(struct diagnosis *d, const struct survey *s, struct span prefix);

enum key_visibility { KEYS_HIDDEN, KEYS_SHOWN };
/* Adds the member "problems" to an open object. */
void diagnosis_problems_json(const struct diagnosis *d, enum key_visibility keys, struct json *j);

const char *diagnosis_state_name(enum health_state state);
/* Combines what the peers say about a node. False unless it is down for them too. */
bool diagnosis_downtime(const struct layout *l, const struct node_report *reports, unsigned node,
                        struct downtime *out);

struct duration_text {
    char text[48];
};
struct duration_text diagnosis_duration(double seconds); /* "3 hours" */

#endif
