/* rope.h - a byte string made of shared pieces, to be sent without joining them first. */
#ifndef KVFS_COMMON_BASE_ROPE_H
#define KVFS_COMMON_BASE_ROPE_H

#include "common/base/buf.h"

/* {0} is empty. Copying the struct borrows. */
struct rope {
    struct value *pieces;
    size_t n, cap;
    size_t len; /* bytes in all */
};

/* Appends a reference to the piece; pieces that are adjacent in memory merge. 0 or -ENOMEM. */
int rope_add(struct rope *r, struct value piece);
/* Copies at most `room` bytes from offset on, and returns how many. */
size_t rope_read(const struct rope *r, size_t offset, void *out, size_t room);
void rope_fini(struct rope *r);

#endif
