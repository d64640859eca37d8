/*
 * soft_delete.h - a directory keeps its rights when its key is deleted (docs/internals/names.md,
 * Soft-deleted markers).
 *
 * A write with `as_keys` that deletes a marker with file attributes only flags it as soft-deleted
 * (marker.h). Operations with `as_keys` take such a marker for a tombstone. All others see the
 * marker while a key is below it, and their READ deletes it once none is.
 *
 *   soft_delete_read.c    a READ of a marker
 *   soft_delete_write.c   a WRITE of a marker with `as_keys`
 */
#ifndef KVFS_COMMON_CLIENT_NAMES_SOFT_DELETE_H
#define KVFS_COMMON_CLIENT_NAMES_SOFT_DELETE_H

#include "common/client/names/names.h"

/* These do what client_read() and client_write() do for such keys. */
struct op *soft_delete_read(struct client *c, const struct read_args *args, read_done_fn *done,
                            void *arg);
struct op *soft_delete_write(struct client *c, const struct write_args *args, write_done_fn *done,
                             void *arg);

#endif
