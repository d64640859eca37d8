/*
 * key_merge.h - merges the keys that several nodes list (KEYS) into one sequence in key order, page
 * by page, so that what each of them has of a key stands side by side.
 *
 * Runs on one event loop. The reader pulls, so nothing is requested before it can be taken.
 * For incarnations a merge is one round: a source fails once any page names a newer one of it.
 */
#ifndef KVFS_NODE_REPAIR_KEY_MERGE_H
#define KVFS_NODE_REPAIR_KEY_MERGE_H

#include "common/client/client.h"

struct key_merge;

struct key_source {
    unsigned node;        /* whose keys are listed */
    unsigned shared_with; /* only those of which this one is a replica, too */
};

struct key_merge_opts {
    struct client *client; /* borrowed */
    const struct layout *layout; /* as in ask_args */
    const struct key_source *sources;
    unsigned n_sources;
    struct span buckets;     /* as in struct message */
    struct span start_after; /* lists the keys behind this one; empty: all */
    uint32_t timeout_ms;     /* of a page */
    /* Called when key_merge_next() has something to say again. Never from inside it. */
    void (*on_ready)(void *arg);
    void *arg;
};

/* One key. Valid until the next call on the merge. */
struct merged_key {
    struct span key;
    const struct entry *entries; /* by source; version none and not damaged: it has nothing */
};

/* Copies sources and spans. 0 or -ENOMEM. */
int key_merge_new(const struct key_merge_opts *opts, struct key_merge **out);
/*
 * 1: *out is the next key. 0: there are no more. -EAGAIN: wait for on_ready(). Any other error: a
 * source failed for good, and key_merge_failed() tells which and why.
 */
int key_merge_next(struct key_merge *m, struct merged_key *out);
/* Returns the node that failed; *why is borrowed. */
unsigned key_merge_failed(const struct key_merge *m, const struct err **why);
/*
 * Ends the merge: on_ready() is not called any more, and what is under way is cancelled.
 * closed(arg) is called when that has ended: at once, or later. m must not be NULL.
 */
void key_merge_close(struct key_merge *m, void (*closed)(void *arg), void *arg);

#endif
