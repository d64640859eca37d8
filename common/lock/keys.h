/* keys.h - the internal keys of lock tables and leases: a prefix, and an id in 16 hex digits. */
#ifndef KVFS_COMMON_LOCK_KEYS_H
#define KVFS_COMMON_LOCK_KEYS_H

#include "common/proto/key_class.h"

#define LOCK_TABLE_PREFIX (key_rules(KEY_LOCK)->prefix)
#define LOCK_LEASE_PREFIX (key_rules(KEY_LEASE)->prefix)
#define LOCK_FEED_QUERY "prefix_base64=AGxvY2sv" /* selects LOCK_TABLE_PREFIX */

struct lock_key {
    char bytes[24];
};

/* The result borrows from *room. */
struct span lock_key_make(struct span prefix, uint64_t id, struct lock_key *room);
/*
 * Returns how many leading bits of *id the key gives: 64, or fewer if a node has shortened it for a
 * client that must not learn other files' ids. 0: it is no such key.
 */
unsigned lock_key_parse(struct span prefix, struct span key, uint64_t *id);

#endif
