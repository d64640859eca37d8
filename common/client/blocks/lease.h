/*
 * lease.h - keeps values on the replicas that no record names any more, or yet.
 *
 * A replica grants BLOCK_LEASE_MS by itself when a block is staged or a value replaced, so a lease
 * that is freed within a fifth of that time costs no request. The others are renewed together.
 *
 * A migration copies only what records name. After it, leased trees are copied to their new
 * replicas, and are renewed on the old ones until that is done.
 */
#ifndef KVFS_COMMON_CLIENT_BLOCKS_LEASE_H
#define KVFS_COMMON_CLIENT_BLOCKS_LEASE_H

#include "common/proto/ballot.h"
#include "common/proto/block.h"
#include "common/ring/layout.h"

struct client;
struct block_lease;
struct renewer; /* of one client */

struct renewer *renewer_new(struct client *c); /* NULL: out of memory */
void renewer_stop(struct renewer *rn);         /* no more renewals; on the client's thread */
void renewer_unref(struct renewer *rn);        /* each lease has a reference, too */

struct block_lease_args {
    struct span key;
    struct span roots; /* of trees, see block_ref_at(); no holes */
    struct ballot pin; /* or the version of a flat value */
    bool aged;         /* it succeeds another lease, so the first renewal cannot wait */
    bool restore;      /* `node` recovers: see MSG_RESTORE */
    unsigned node;
    const struct layout *placed; /* whose ring has the trees; NULL: they need not follow a change */
};
/* Copies args. On the client's thread. NULL: out of memory. */
struct block_lease *block_lease_new(struct renewer *rn, const struct block_lease_args *args);
/* Read and change args.placed. Any thread. */
const struct layout *block_lease_placed(const struct block_lease *l);
void block_lease_set_placed(struct block_lease *l, const struct layout *placed);
/* Any thread, also after the client is gone. NULL is allowed. */
void block_lease_free(struct block_lease *l);

#endif
