/*
 * retention.h - which entries this node keeps (docs/internals/trash.md). Any thread may ask, also
 * under a key's lock; no question blocks.
 */
#ifndef KVFS_NODE_REPLICA_TRASH_RETENTION_H
#define KVFS_NODE_REPLICA_TRASH_RETENTION_H

#include "node/store/store.h"

enum keeping { KEEP_NOTHING, KEEP_AUTHOR, KEEP_CONTENTS };

struct retention;

/* Borrows the store, and blocks on it. 0 or -errno. */
int retention_open(struct store *s, struct retention **out);
void retention_close(struct retention *t); /* accepts NULL */

/* Returns what to keep of a removal of this user's key, whose contents have so many bytes. */
enum keeping retention_decide(struct retention *t, struct span name, uint64_t time_us,
                              uint64_t size);
/* True if such an entry is erased, or is to be: it is neither stored, copied nor shown. */
bool retention_is_dead(struct retention *t, struct span name, uint64_t time_us);
/* Returns the time before which all entries are dead; 0: the cluster has no trash yet. */
uint64_t retention_horizon_us(struct retention *t);
/* Counts an entry that could not be stored, although its write was. */
void retention_note_failure(struct retention *t);

#endif
