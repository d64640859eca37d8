/*
 * damage.h - the keys of this node whose record or value is known to be damaged. They take no part
 * in anything until they are stored anew.
 *
 * Kept in memory, by the 64-bit hash of the key, and bounded: a store with more damage than that
 * counts as lost. Any thread; never blocks. A key is added and removed under its lock (its slot in
 * promises.h).
 */
#ifndef KVFS_NODE_REPLICA_TABLES_DAMAGE_H
#define KVFS_NODE_REPLICA_TABLES_DAMAGE_H

#include "common/base/buf.h"

struct damage;

#define DAMAGE_MAX (64u << 10) /* keys */

int damage_new(struct damage **out);
void damage_free(struct damage *d);

/* One atomic load while nothing is damaged. */
bool damage_has(struct damage *d, struct span key);
/*
 * Adds a key. 1: report it, for it is new, or was last reported a while before now_us; 0: it was
 * reported just now; -ENOSPC: there are too many, and it is not remembered; -ENOMEM.
 */
int damage_add(struct damage *d, struct span key, uint64_t now_us);
/* Removes a key that is whole again, if it is there. */
void damage_remove(struct damage *d, struct span key);
uint64_t damage_n(const struct damage *d);

/*
 * Marks those keys whose record was already damaged when the digests (digests.h) were counted,
 * which therefore contain nothing of it. damage_recount() clears the marks: the digests are about
 * to be counted anew.
 */
void damage_uncount(struct damage *d, struct span key);
bool damage_uncounted(struct damage *d, struct span key);
void damage_recount(struct damage *d);

#endif
