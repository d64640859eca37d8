/*
 * vestige.h - a directory keeps its rights when its key is deleted (docs/internals/names.md,
 * Vestiges).
 *
 * A write with `as_keys` that deletes a marker with file attributes stores a vestige (marker.h)
 * instead of a tombstone. Operations with `as_keys` take that for a tombstone. All others see the
 * marker while a key is below it, and their READ deletes it once none is.
 *
 *   vestige_read.c    a READ of a marker
 *   vestige_write.c   a WRITE of a marker with `as_keys`
 */
#ifndef KVFS_COMMON_CLIENT_NAMES_VESTIGE_H
#define KVFS_COMMON_CLIENT_NAMES_VESTIGE_H

#include "common/client/names/names.h"

/* These do what client_read() and client_write() do for such keys. */
struct op *vestige_read(struct client *c, const struct read_args *args, read_done_fn *done,
                        void *arg);
struct op *vestige_write(struct client *c, const struct write_args *args, write_done_fn *done,
                         void *arg);

#endif
