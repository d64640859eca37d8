/*
 * lease.h - keeps values on the replicas that no record names any more, or yet.
 *
 * A replica grants BLOCK_LEASE_MS by itself when a block is staged or a value replaced, so a lease
 * that is freed within a fifth of that time costs no request. The others are renewed together.
 */
#ifndef KVFS_COMMON_CLIENT_LEASE_H
#define KVFS_COMMON_CLIENT_LEASE_H

#include "common/proto/ballot.h"
#include "common/proto/block.h"

struct client;
struct lease;
struct renewer; /* of one client */

struct renewer *renewer_new(struct client *c); /* NULL: out of memory */
void renewer_stop(struct renewer *rn);         /* no more renewals; on the client's thread */
void renewer_unref(struct renewer *rn);        /* each lease has a reference, too */

struct lease_args {
    struct span key;
    struct span roots; /* of trees, see block_ref_at(); no holes */
    struct ballot pin; /* or the version of a flat value */
    bool aged;         /* it succeeds another lease, so the first renewal cannot wait */
    bool restore;      /* `node` recovers: see MSG_RESTORE */
    unsigned node;
};
/* Copies args. On the client's thread. NULL: out of memory. */
struct lease *lease_new(struct renewer *rn, const struct lease_args *args);
/* Any thread, also after the client is gone. NULL is allowed. */
void lease_free(struct lease *l);

#endif
