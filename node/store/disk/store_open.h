/* store_open.h - opens the store on disk. */
#ifndef KVFS_NODE_STORE_DISK_STORE_OPEN_H
#define KVFS_NODE_STORE_DISK_STORE_OPEN_H

#include "node/store/store.h"

/*
 * Opens or creates DIR (mode 0700) and locks it against a second process (-EBUSY). A new directory
 * is bound to node_id; one that is bound to another node is refused (-EINVAL). Replays the logs,
 * but walks over neither the records nor the value files: sweep() does that.
 *
 * A damaged store is quarantined (set_aside.h) and replaced. -EBADMSG: it is damaged but
 * stays where it is; err says why. Any other failure (rights, space, the device) changes nothing.
 * That includes a store with a feature that this release lacks (-EPROTO; feature.h).
 *
 * *fresh: the store is new. *distrusted: it may have lost its last acknowledged writes in a power
 * loss, under an fsync mode that allows it, or to a flaw in its log. Every later start reports that
 * again until store_rocksdb_trust() is called.
 */
int store_rocksdb_open(const char *dir, const char *node_id, enum store_fsync mode,
                       struct store **out, bool *fresh, bool *distrusted, struct err *err);
/* Applies --compress, and remembers it. Call before other threads use the store. 0 or -errno. */
int store_rocksdb_compress(struct store *s, enum store_compression wanted, struct err *err);
/*
 * Call before other threads use the store. cache_len: bytes for parts of tables; 0: the default.
 * spins_down: probe() leaves the disk alone while nothing else is written.
 */
void store_rocksdb_tune(struct store *s, uint64_t cache_len, bool spins_down);
/* Describes the flaw in the log for which the store was distrusted, or returns NULL. */
const char *store_rocksdb_doubt(struct store *s);
/*
 * Clears *distrusted for later starts, durably. Call it once the replica has recorded durably that
 * it must recover.
 */
int store_rocksdb_trust(struct store *s);
/*
 * Marks DIR, which is closed or about to be, as damaged: the next store_rocksdb_open() sets it
 * aside. Durable when this returns 0. -EBADMSG: that happened too often already (set_aside.h).
 */
int store_rocksdb_condemn(const char *dir, const char *why, struct err *err);

#endif
