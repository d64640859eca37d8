/*
 * blocks.h - operations (core.h) on the bytes of values, whatever record names them
 * (docs/internals/registers.md, Blocks).
 */
#ifndef KVFS_COMMON_CLIENT_BLOCKS_BLOCKS_H
#define KVFS_COMMON_CLIENT_BLOCKS_BLOCKS_H

#include "common/client/blocks/pinned.h"
#include "common/client/blocks/stripes.h"
#include "common/client/round/core.h"

#define FETCH_LEN_MAX (4u << 20)

enum fetch_what {
    FETCH_BYTES,
    FETCH_EXCERPT,   /* the same within one block, of which no more than those should travel */
    FETCH_NEXT_DATA, /* only find the first byte from offset on that is not in a hole */
    FETCH_NEXT_HOLE, /* or the first that is */
};

/* Reads a part of a pinned value from whichever replicas have it. */
struct fetch_args {
    struct pinned *from; /* borrowed until done() */
    enum fetch_what what;
    uint64_t offset, length; /* length: FETCH_LEN_MAX at most */
    uint32_t timeout_ms;     /* 0: the client's */
};
struct fetch_result {
    int err; /* 0, -ESTALE (its lease was lost), -EHOSTDOWN, -EBADMSG, -EINTR, -ENOMEM */
    struct err why;
    struct value value; /* exactly the bytes asked for, up to the end of the value; verified */
    uint64_t found;     /* FETCH_NEXT_*: the offset; the value's size if there is none */
};
typedef void fetch_done_fn(void *arg, struct fetch_result *res);
struct op *client_fetch(struct client *c, const struct fetch_args *args, fetch_done_fn *done,
                        void *arg);
void fetch_result_fini(struct fetch_result *r);

/*
 * Moves bytes out of memory ahead of the write that will name them: pins the value of the patch,
 * whose `keep` is 0, on a majority of the key's replicas. Nobody else sees it. Several may be under
 * way for one key. A write fails with -ESTALE if staged blocks that it needs have expired.
 */
struct stage_args {
    struct span key;
    struct patch patch;  /* borrowed until done() */
    bool exempt;         /* as in write_args */
    bool is_first;       /* of its upload: quotas stop counting what earlier attempts have staged */
    uint32_t stripe;     /* where the bytes will lie in the key's value; or STRIPE_ANY */
    uint32_t timeout_ms; /* without progress; 0: the client's */
};
struct stage_result {
    int err; /* 0, -ENOSPC, -EDQUOT, -EFBIG, or as in fetch_result */
    struct err why;
    struct pinned *pinned;
};
typedef void stage_done_fn(void *arg, struct stage_result *res);
struct op *client_stage(struct client *c, const struct stage_args *args, stage_done_fn *done,
                        void *arg);
void stage_result_fini(struct stage_result *r);

/*
 * Sends a node the blocks of a tree that it lacks, from the other replicas of the key, in bounded
 * memory. Afterwards an ACCEPT of a record with that root needs no blocks.
 */
struct transfer_args {
    struct span key;
    struct block_ref root;
    unsigned node;
    bool restore;           /* the node recovers: see MSG_RESTORE */
    bool skips_lost_blocks; /* with restore: sends empty ones for data that no replica can read */
    uint32_t timeout_ms;    /* without progress; 0: the client's */
    /*
     * If set, called with done()'s arg after each batch of blocks. Returns the monotonic time until
     * which the transfer pauses; that does not count against the timeout.
     */
    uint64_t (*on_sent)(void *arg, uint64_t n_bytes);
};
struct transfer_result {
    int err; /* as in stage_result */
    struct err why;
    uint64_t n_bytes; /* sent */
};
typedef void transfer_done_fn(void *arg, struct transfer_result *res);
struct op *client_transfer(struct client *c, const struct transfer_args *args,
                           transfer_done_fn *done, void *arg);

#endif
