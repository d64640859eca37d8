/*
 * eviction.h - erases the dead entries of the trash, shortens the trash when room is short, and
 * knows how much room that could free (docs/internals/trash.md, Eviction).
 *
 * A background task takes its steps, and so does a write that needs room. Any thread may call.
 */
#ifndef KVFS_NODE_REPLICA_EVICTION_H
#define KVFS_NODE_REPLICA_EVICTION_H

#include "node/replica/replica.h"
#include "node/replica/tables/pass_request.h"

struct eviction;

int eviction_new(struct replica *r, struct eviction **out); /* 0 or -ENOMEM */
void eviction_free(struct eviction *e);                     /* accepts NULL */

/* Counts a change of an entry, under its key's lock. Never blocks. */
void eviction_count(struct eviction *e, struct span key, const struct record *from,
                    const struct record *to);

/* --- for requests, which hold no key's lock. Each may block for about a second. --- */

/*
 * Call before storing len bytes: evicts until they fit, or no trash is left. 0, or -EAGAIN,
 * recorded in rq, if that takes longer. The client then repeats its request.
 */
int eviction_admit(struct replica_request *rq, uint64_t len);
/* The store has refused len bytes: evicts for them. False: there is no trash to evict. */
bool eviction_relieve(struct eviction *e, uint64_t len);
/* Turns a request's -ENOSPC into -EAGAIN if eviction_relieve() has helped. Returns rq->err. */
int eviction_excuse(struct replica_request *rq, uint64_t len);
/* For a client that is about to refuse a write: brings eviction_gain() up to date. */
void eviction_catch_up(struct eviction *e);

/* --- for the task --- */

/*
 * now_us: the cluster's time. n_asked: the requests that came before the policy was last read, and
 * that a pass may therefore serve. A pass erases, counts and appraises. Blocks on the disk.
 */
int eviction_step(struct eviction *e, uint64_t now_us, uint64_t n_asked, struct bg_step *step);
struct pass_request *eviction_request(struct eviction *e);

/* --- figures; these never block --- */

/* Returns the room that evicting all entries would free: rather too little than too much. */
uint64_t eviction_gain(struct eviction *e);
/* Moves that from the store's bytes to its free room. */
void eviction_count_as_free(struct eviction *e, struct store_stats *stats);
uint64_t eviction_n_entries(struct eviction *e); /* an estimate */
uint64_t eviction_tree_len(struct eviction *e);  /* likewise: of their trees, shared or not */
bool eviction_may_have_entries(struct eviction *e);
/*
 * For a peer that can free its shards only after this node: takes its horizon, and collects. Blocks
 * for a moment. Returns true if there is more to do, which the collector goes on with.
 */
bool eviction_help(struct eviction *e, uint64_t horizon_us);
/* Short: the trash is being shortened. Urgent: leases end early, too. */
enum room_level { ROOM_AMPLE, ROOM_SHORT, ROOM_URGENT };
enum room_level eviction_room_level(struct eviction *e);
bool eviction_would_spend_reserve(struct eviction *e); /* see reserve_is_at_stake() */

#endif
