/*
 * bulk_copy.h - copies keys to this node in bulk, within one layout (docs/internals/repair.md, Bulk
 * copying). It merges the key listings of this node and its peers, and keeps many rescues
 * (rescue.h) in flight, so that they share requests and syncs.
 */
#ifndef KVFS_NODE_REPAIR_BULK_COPY_H
#define KVFS_NODE_REPAIR_BULK_COPY_H

#include "node/repair/rescue.h"

struct bulk_copy;

struct bulk_copy_counts {
    struct phase_progress copied; /* of the keys that this node lacked */
    uint64_t n_kept;              /* were here already */
    uint64_t n_lost;              /* of copied.keys_done: given up */
};

/* Pointers are borrowed. Callbacks come from the loop, and the first two may close the copy. */
struct bulk_copy_opts {
    const struct repair_part *part;
    const struct layout *layout;
    enum copy_purpose purpose;
    struct bulk_copy_counts
        *counts; /* reset, and then kept current until the bulk copy is closed */
    void (*on_done)(void *arg);
    /* A node cannot list its keys. The next bulk_copy_from() resumes where this one stopped. */
    void (*on_interrupted)(void *arg, unsigned node, const struct err *why);
    void *arg;

    /* For a recovery: */
    const struct census *census;
    uint64_t n_expected; /* keys; an estimate */

    /* For catching up: */
    struct span buckets; /* as in struct message */
    unsigned peer;
    /* The peer's newer version lacks a majority. False: offer it again after bulk_copy_wake(). */
    bool (*on_undecided)(void *arg, struct span key, uint64_t size);
};

int bulk_copy_new(const struct bulk_copy_opts *opts, struct bulk_copy **out); /* 0 or -ENOMEM */
/* Cancels and frees it; no callback follows. NULL is allowed. */
void bulk_copy_close(struct bulk_copy *bc);

/* Begins or resumes, listing this node and each peer for which is_source(opts.arg, peer) holds. */
void bulk_copy_from(struct bulk_copy *bc, bool (*is_source)(void *arg, unsigned node));
void bulk_copy_wake(struct bulk_copy *bc);

/*
 * Names a key that keeps failing, and the reason; `anonymous` gets the reason alone. Leaves both
 * alone if there is none.
 */
void bulk_copy_explain(const struct bulk_copy *bc, char text[WAITS_FOR_LEN],
                       char anonymous[WAITS_FOR_LEN]);

#endif
