/*
 * ledger.h - this node's usage under each quota, by replica set. That lets the nodes count every
 * key once, whichever of them are up (common/client/usage/gather.h). Not thread-safe.
 */
#ifndef KVFS_NODE_REPLICA_TABLES_LEDGER_H
#define KVFS_NODE_REPLICA_TABLES_LEDGER_H

#include "common/proto/usage/usage_table.h"
#include "common/ring/ring.h"

struct ledger;

/* Borrows the ring. NULL: out of memory. */
struct ledger *ledger_new(const struct ring *ring, unsigned self, size_t n_quotas);
void ledger_free(struct ledger *l);                                 /* accepts NULL */
bool ledger_is_of(const struct ledger *l, const struct ring *ring); /* false for NULL */

/* Returns the counters of the key's set, by quota; NULL if l is, or the node is not in that set. */
struct usage *ledger_row(struct ledger *l, struct span key);
/* Adds the sets that have no node of the bitmap `earlier` to the use of each quota. */
void ledger_sum(const struct ledger *l, struct span earlier, struct usage_table *quotas);

/* True if the node counts the keys of this replica set, given the bitmap of those before it. */
bool ledger_counts(const struct ring *ring, const unsigned *set, unsigned self,
                   struct span earlier);

#endif
