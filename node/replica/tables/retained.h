/*
 * retained.h - leases of flat large values: the last few that were replaced or deleted stay open,
 * for readers of their version. Any thread; closing a value may block on the store.
 */
#ifndef KVFS_NODE_REPLICA_TABLES_RETAINED_H
#define KVFS_NODE_REPLICA_TABLES_RETAINED_H

#include "common/base/clock.h"
#include "common/proto/ballot.h"
#include "node/replica/tables/leases.h"

#define RETAINED_MAX 32u /* each takes a file descriptor */

struct retained;

/* Returns the id under which sessions.h knows a flat value. */
uint64_t retained_id(struct ballot version);

/* Borrows sessions, which may extend the leases. */
int retained_new(struct clock *clock, uint64_t lease_us, struct sessions *sessions,
                 struct retained **out);
void retained_free(struct retained *t); /* accepts NULL; before the store is closed */

/*
 * Takes over *item, which has a large value, unless memory is short. To make room, it evicts the
 * oldest value that nobody has asked for, or else the least recently used.
 */
void retained_add(struct retained *t, struct span key, struct ballot version,
                  struct store_item *item);
/* Renews the lease of a version, and returns it as the store's get() did. 0, -ENOENT, -ENOMEM. */
int retained_get(struct retained *t, struct span key, struct ballot version,
                 struct store_item *out);
void retained_expire(struct retained *t, enum disk_pressure pressure);
unsigned retained_count(const struct retained *t);

#endif
