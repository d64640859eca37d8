/* expiries.h - this node's index of the keys that expire (node/store/expiry_row.h). Any thread. */
#ifndef KVFS_NODE_REPLICA_EXPIRIES_H
#define KVFS_NODE_REPLICA_EXPIRIES_H

#include "node/replica/replica.h"

/* As the store's expiries_list(), for the rows that are due by until_ns. Blocks on the disk. */
int expiries_list(struct replica *r, struct span after, int64_t until_ns, unsigned cap,
                  struct buf *out);
/*
 * False if the key has lost that expiry since it was listed. True if its record cannot be read.
 * Blocks on the disk.
 */
bool expiries_confirm(struct replica *r, struct span row);

/* Call after a put of this record, also one that failed. Never blocks, nor do the next. */
void expiries_note(struct replica *r, const struct record *rec);
/* Notes only whether it has a mark (expire.h): for the records that a start finds. */
void expiries_note_doubt(struct replica *r, const struct record *rec);
/* Returns the earliest expiry that was noted since the last call; INT64_MAX if none was. */
int64_t expiries_take_earliest(struct replica *r);
/* True if one with a mark was noted since the last call. */
bool expiries_take_doubt(struct replica *r);

#endif
