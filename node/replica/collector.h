/*
 * collector.h - drops the blocks that no record, lease or pin reaches. Private to the replica;
 * replica_collect() drives it, and its caller may ask for a cycle.
 */
#ifndef KVFS_NODE_REPLICA_COLLECTOR_H
#define KVFS_NODE_REPLICA_COLLECTOR_H

#include "node/replica/replica.h"
#include "node/replica/tables/leases.h"
#include "node/replica/tables/pass_request.h"

struct collector;

int collector_new(struct replica *r, struct collector **out); /* 0 or -ENOMEM */
void collector_free(struct collector *c);                     /* accepts NULL */

/* The store is out of space: replaced values are not kept for a while. These two never block. */
void collector_note_full(struct collector *c);
bool collector_disk_is_full(const struct collector *c);
/*
 * As collector_note_full(), and collects on the calling thread, for about a second at most. The
 * caller then repeats its write. Takes no key's lock.
 */
void collector_reclaim(struct collector *c);
/* The same for a mount that is about to refuse a write, unless plenty of room is left here. */
void collector_reclaim_if_low(struct collector *c);
/* Gives back the space of blocks that were replaced or released. Blocks on the disk. */
void collector_compact(struct collector *c);

/* A cycle that was asked for. */
struct collection {
    uint64_t number; /* not 0 */
    uint64_t n_failed;
};
/* Ends the leases that so much pressure ends, and asks for a cycle. */
struct collection collector_ask(struct collector *c, enum disk_pressure pressure);
bool collector_has_served(const struct collector *c, struct collection asked); /* or has failed */
/* Takes one step on the calling thread. False: it can do nothing now. Takes no key's lock. */
bool collector_hurry(struct collector *c);

struct pass_request *replica_collect_request(struct replica *r);

#endif
