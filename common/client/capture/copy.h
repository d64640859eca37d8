/* copy.h - stores one file of a cut as a key of a snapshot. */
#ifndef KVFS_COMMON_CLIENT_CAPTURE_COPY_H
#define KVFS_COMMON_CLIENT_CAPTURE_COPY_H

#include "common/client/cut/cut.h"

/* A longer value takes more room than the reference to a block that snapshots share. */
#define COPY_FLAT_LEN_MAX 24u

/* True if the copy of this record makes new blocks, unless an earlier copy has them. */
bool copy_needs_blocks(const struct record *rec);
/* True if `copy` was made of this very version. */
bool copy_is_of(const struct record *copy, const struct record *rec);
/* Returns the generation that a copy of the row gets. It changes only with the file's contents. */
uint64_t copy_fingerprint(const struct cut_row *row);

struct copy_args {
    uint64_t number;           /* of the snapshot, which nobody else writes */
    const struct cut_row *row; /* borrowed until done(), and the cut stays open */
    struct block_ref shared;   /* the root of an earlier copy of this version, or a hole */
};
/* An operation as in core.h. Errors are those of a write. */
struct op *copy_start(struct client *c, const struct copy_args *args, op_done_fn *done, void *arg);

#endif
