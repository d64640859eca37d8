/* bulk_copy_plan.h - decides what a bulk copy does about one key. No I/O. */
#ifndef KVFS_NODE_REPAIR_BULK_COPY_PLAN_H
#define KVFS_NODE_REPAIR_BULK_COPY_PLAN_H

#include "node/repair/key_merge.h"
#include "node/repair/bulk_copy.h"

#define STUCK_TRIES 3U /* failures of one key before it is reported */

struct listed_key {
    struct span key;
    const struct entry *entries; /* by source: n_peers of them, then this node's */
    const struct key_source *sources;
    unsigned n_peers;
    bool is_new; /* it was created after a recovery's first listing */
};

enum key_action { KEY_KEEP, KEY_COPY, KEY_UNDECIDED };

struct key_plan {
    enum key_action action;
    struct rescue_plan rescue;
    uint64_t n_bytes;            /* of the value, without holes */
    uint64_t n_new_bytes;        /* as in rescue_opts */
    const struct entry *suspect; /* as in rescue_opts; borrowed from the listed key */
};

struct key_plan bulk_copy_plan(const struct bulk_copy_opts *o, const struct listed_key *k);
/* Changes the plan of a key whose rescue has failed so many times. */
void bulk_copy_plan_retry(const struct bulk_copy_opts *o, struct span key, unsigned tries,
                          struct rescue_plan *plan);

#endif
