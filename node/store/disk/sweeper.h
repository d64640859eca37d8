/*
 * sweeper.h - removes the value files that a crash has left, and measures the others, while the
 * store serves.
 *
 * A file exists before the database names it. So the sweep considers only the files of earlier
 * processes, and by a view of the database from before this one stored or dropped anything.
 *
 * A stop that leaves nothing to sweep writes DIR/swept: the size of the files, the sequence number
 * of the database, and the user id, as text. While the last two match, a start needs no sweep.
 * Otherwise that size is the estimate until the files are measured.
 */
#ifndef KVFS_NODE_STORE_DISK_SWEEPER_H
#define KVFS_NODE_STORE_DISK_SWEEPER_H

#include "node/store/store.h"

struct disk;
struct sweeper;

/*
 * Call before the first write. is_verified: the database has reached a high-water mark, and its
 * logs had no flaw. Reads no record. 0 or -ENOMEM.
 */
int sweeper_new(struct disk *s, bool is_verified, struct sweeper **out);
/* Call after the last write, if all writes are durable. Blocks. */
void sweeper_save(const struct sweeper *w);
void sweeper_free(struct sweeper *w); /* before the database is closed; accepts NULL */

int disk_sweep(struct store *base, bool may_remove); /* see store.h */
/* -EACCES, with the reason, while the sweep is stuck at a file of another user. Any thread. */
int sweeper_access(struct sweeper *w, struct err *why);

#endif
