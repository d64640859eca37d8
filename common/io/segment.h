/*
 * segment.h - a temporary file (spool.h) that holds copies of many small values.
 *
 * It disappears with the last of them. Before that, it returns the disk space of the dropped ones
 * whenever they are half of what it holds, if its file system can punch holes. Any thread may drop
 * a copy; the functions here are for one thread at a time.
 */
#ifndef KVFS_COMMON_IO_SEGMENT_H
#define KVFS_COMMON_IO_SEGMENT_H

#include "common/base/buf.h"

struct segment;

/* Reserves len > 0 bytes on a disk. 0, -ENOMEM or -ENOSPC. Blocks on the disk. */
int segment_new(size_t len, struct segment **out);
/* Ends the additions, and gives up the caller's reference. Accepts NULL. */
void segment_close(struct segment *s);
size_t segment_room(const struct segment *s); /* 0 for NULL */
/* Copies bytes, which are not empty and fit. The caller owns *out. 0, -ENOMEM, -EIO, ... Blocks. */
int segment_add(struct segment *s, struct span bytes, struct value *out);

#endif
