/*
 * tree_repair.h - verifies every block of a tree on this node, and replaces the bad and missing
 * ones from the other replicas. Blocks are immutable, so this takes no ballot.
 *
 * Unlike client_transfer(), it does not take a parent as proof of its children.
 */
#ifndef KVFS_NODE_REPAIR_TREE_REPAIR_H
#define KVFS_NODE_REPAIR_TREE_REPAIR_H

#include "node/repair/repair_impl.h"
#include "node/replica/tables/verified.h"

struct tree_repair;

struct byte_range {
    uint64_t from, to;
};
#define WHOLE_VALUE ((struct byte_range){0, UINT64_MAX})

struct tree_repair_args {
    const struct repair_opts *opts;
    struct span key;         /* borrowed until done() */
    struct block_ref root;   /* a hole: that of this node's record, if any */
    struct byte_range range; /* WHOLE_VALUE, or what an earlier try has left */
    /* With WHOLE_VALUE: subtrees to skip, which it adds to. It lacks the root. May be NULL. */
    struct verified *verified;
};

struct tree_repair_result {
    /* 0; -EBADMSG: no replica that answered has some block; -EINTR; or why a request failed */
    int err;
    struct byte_range remaining; /* with an error: covers all that may still be bad */
    struct block_ref root;
    bool minority;    /* with -EBADMSG: a majority of the replicas does not have this tree at all */
    uint64_t n_bytes; /* copied from other nodes */
};

/* done() is called once, from the loop; the handle is invalid by then. NULL: out of memory. */
typedef void tree_repair_done_fn(void *arg, const struct tree_repair_result *res);
struct tree_repair *tree_repair_start(const struct tree_repair_args *args,
                                      tree_repair_done_fn *done, void *arg);
void tree_repair_cancel(struct tree_repair *t);

#endif
