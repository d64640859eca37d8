/*
 * pull.h - copies keys to this node in bulk, within one layout (docs/internals/repair.md, Bulk
 * copying). It merges the key listings of this node and its peers, and keeps many rescues
 * (rescue.h) in flight, so that they share requests and syncs.
 */
#ifndef KVFS_NODE_REPAIR_PULL_H
#define KVFS_NODE_REPAIR_PULL_H

#include "node/repair/rescue.h"

struct pull;

struct pull_counts {
    struct phase_progress copied; /* of the keys that this node lacked */
    uint64_t n_kept;              /* were here already */
    uint64_t n_lost;              /* of copied.keys_done: given up */
};

/* Pointers are borrowed. Callbacks come from the loop, and the first two may close the pull. */
struct pull_opts {
    const struct repair_part *part;
    const struct layout *layout;
    enum copy_purpose purpose;
    struct pull_counts *counts; /* reset, and then kept current until the pull is closed */
    void (*on_done)(void *arg);
    /* A node cannot list its keys. The next pull_from() resumes where this one stopped. */
    void (*on_interrupted)(void *arg, unsigned node, const struct err *why);
    void *arg;

    /* For a recovery: */
    const struct census *census;
    uint64_t n_expected; /* keys; an estimate */

    /* For catching up: */
    struct span buckets; /* as in struct message */
    unsigned peer;
    /* The peer's newer version lacks a majority. False: offer it again after pull_wake(). */
    bool (*on_undecided)(void *arg, struct span key, uint64_t size);
};

int pull_new(const struct pull_opts *opts, struct pull **out); /* 0 or -ENOMEM */
/* Cancels and frees it; no callback follows. NULL is allowed. */
void pull_close(struct pull *p);

/* Begins or resumes, listing this node and each peer for which is_source(opts.arg, peer) holds. */
void pull_from(struct pull *p, bool (*is_source)(void *arg, unsigned node));
void pull_wake(struct pull *p);

/*
 * Names a key that keeps failing, and the reason; `anonymous` gets the reason alone. Leaves both
 * alone if there is none.
 */
void pull_explain(const struct pull *p, char text[WAITS_FOR_LEN], char anonymous[WAITS_FOR_LEN]);

#endif
