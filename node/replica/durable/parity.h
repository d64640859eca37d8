/*
 * parity.h - what a replica knows of parity (docs/internals/parity.md). Its background task
 * (sharder.h) writes most of it. Any thread may read it, and only the calls that say so block.
 */
#ifndef KVFS_NODE_REPLICA_DURABLE_PARITY_H
#define KVFS_NODE_REPLICA_DURABLE_PARITY_H

#include <stdatomic.h>

#include "common/proto/encodings/parity_setting.h"
#include "common/ring/layout.h"
#include "node/replica/durable/incarnations.h"
#include "node/store/pledges.h"

/* A store that has lost writes may have shards whose partners are gone. It must not vote so. */
enum shard_vetting { VETTING_DONE, VETTING_AFTER_COPY, VETTING_COLLECTS, VETTING_CHECKS };

struct parity {
    struct store *store;
    pthread_mutex_t save_lock;
    /* These two are durable. */
    _Atomic uint64_t setting; /* parity_setting_number() */
    _Atomic uint64_t checked; /* the parity_digest() in which all shards last had their holders */

    _Atomic(enum shard_vetting) vetting;
    _Atomic bool is_all_whole;  /* it has no shard, and is making none */
    _Atomic bool is_held_up;    /* it has pledges, and cannot ask all members about them */
    _Atomic uint64_t stuck_len; /* of the retired blocks: the others will keep these bytes in use */
    _Atomic uint64_t bytes_saved; /* by sharding, since the start */
};

/* Borrows the store, and blocks on it. 0 or its error. *p starts zeroed, and needs no closing. */
int parity_open(struct parity *p, struct store *store);
/* Takes a setting if it is newer. These two block, and return 0 or the store's error. */
int parity_adopt(struct parity *p, uint64_t number);
int parity_set_checked(struct parity *p, uint64_t digest);

/* True once the copy of a recovery may end in a vote. Otherwise has the shards vetted. */
bool parity_lets_vote(struct parity *p);
/* Returns the bytes of retired blocks that will probably be freed within seconds. */
uint64_t parity_awaited_len(struct parity *p);

/* Returns N: the number of replicas, or the larger one during a ring change. */
unsigned parity_holders_needed(const struct layout *l);
/* False for a member that is about to be removed: its copies no longer count. */
bool parity_counts_on(const struct layout *l, unsigned node);
/*
 * Returns a digest of the epoch and those members' incarnations, which is never 0. The end of a
 * cleanup leaves it as it is.
 */
uint64_t parity_digest(const struct layout *l, const struct incarnations *in);

#endif
