/*
 * cuts.h - this node's part of a consistent cut (docs/internals/names.md, Cuts): it stops storing
 * for a moment, and keeps a view of its store as it was then. Private to the replica; any thread.
 */
#ifndef KVFS_NODE_REPLICA_CUTS_H
#define KVFS_NODE_REPLICA_CUTS_H

#include "node/replica/replica.h"

struct cuts;
struct replica_request;

int cuts_new(struct replica *r, struct cuts **out); /* 0 or -ENOMEM */
void cuts_free(struct cuts *c);                     /* accepts NULL; before the store is closed */

/* These carry out a request. 0, or an error recorded in rq. */
int replica_pause(struct replica_request *rq, struct reply *out);
int replica_resume(struct replica_request *rq, struct reply *out);
int replica_view(struct replica_request *rq, struct reply *out);

/* Fails a request that would change a paused key. Call under the key's lock; never blocks. */
int cuts_check_unpaused(struct replica_request *rq);
/* The same for the ACCEPT of a batch into an empty journal, while a cut is being tried. */
int cuts_check_unheld(struct replica_request *rq, const struct record *present);
/* Finds a version of a key in the views, as the store's get() would. 0 or -ENOENT. Blocks. */
int cuts_get(struct cuts *c, struct span key, struct ballot version, struct store_item *out);
/* True while a view may name blocks that no record does. Never blocks. */
bool cuts_hold_blocks(const struct cuts *c);
/* Closes the views whose lease has ended. */
void cuts_expire(struct cuts *c);

#endif
