/*
 * mending.h - mends keys whose replicas differ, and heals those that are damaged on this node, from
 * a bounded queue and at a limited pace.
 */
#ifndef KVFS_NODE_REPAIR_MENDING_H
#define KVFS_NODE_REPAIR_MENDING_H

#include "node/repair/repair_impl.h"

struct mending;

struct mending_opts {
    const struct repair_part *part;
    /* Called when there is room again after mending_add() had none, or n_awaited falls to 0. */
    void (*on_room)(void *arg);
    /* Each replica of the key holds this old tombstone, or nothing. */
    void (*on_old_tombstone)(void *arg, struct span key, struct ballot version);
    void *arg;
};

int mending_new(const struct mending_opts *opts, struct mending **out);
void mending_free(struct mending *m); /* NULL is allowed */
void mending_stop(struct mending *m); /* cancels; the work ends soon */
/* This node votes now: begins with what has been queued. */
void mending_begin(struct mending *m);

/*
 * Queues a key whose replicas differ. size: of its value, as far as is known. Returns false if
 * there is no room, and true if the key is in the queue already. What fails is not tried again: a
 * later comparison finds it. is_lacking: this node is behind, so the key counts in n_awaited of
 * struct copy_totals, and then in n_missed unless it arrives.
 */
bool mending_add(struct mending *m, struct span key, uint64_t size, bool is_lacking);
/* Queues a key that is damaged on this node. Tried again until it is healed, at once if resting. */
void mending_heal(struct mending *m, struct span key);

struct mending_counts {
    uint64_t n_behind; /* waiting or under way */
    uint64_t n_unreadable; /* keys with a block that no replica can read */
    uint64_t n_mended, n_healed, n_failed;
};
struct mending_counts mending_get(const struct mending *m);
void mending_name_unreadable(const struct mending *m, char out[WAITS_FOR_LEN]); /* as many as fit */

#endif
