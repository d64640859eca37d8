/*
 * heirs.h - the task that gives inherited values rows of their own (docs/internals/trash.md).
 *
 * An entry of the trash first takes over its file's row, so that a deletion waits for no copy. But
 * only a range of keys can be measured and compacted by itself, as df and eviction need.
 */
#ifndef KVFS_NODE_STORE_DISK_ROWS_HEIRS_H
#define KVFS_NODE_STORE_DISK_ROWS_HEIRS_H

#include "common/base/buf.h"

struct disk;
struct heirs;

/* Borrows the store, which is open, until heirs_stop(). 0 or -errno. */
int heirs_start(struct disk *s, struct heirs **out);
void heirs_cancel(struct heirs *h); /* lets no further step begin */
void heirs_stop(struct heirs *h);   /* waits for the step under way; accepts NULL */

/* Notes that this entry has inherited a value. No I/O. Any thread. */
void heirs_note(struct heirs *h, struct span key, struct span record);

/* Whoever changes an heir holds this from reading its place on. It may wait for the disk. */
void heirs_lock(struct heirs *h);
void heirs_unlock(struct heirs *h);

#endif
