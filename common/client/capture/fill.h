/* fill.h - copies the files of a cut into a snapshot, in bounded memory. */
#ifndef KVFS_COMMON_CLIENT_CAPTURE_FILL_H
#define KVFS_COMMON_CLIENT_CAPTURE_FILL_H

#include "common/client/cut/cut.h"
#include "common/proto/snapshot/catalog.h"

/*
 * Copies what is below snap's prefix, and the markers above it, whose permissions apply to the
 * snapshot too. Counts the former in *snap. previous: the number of a snapshot to share blocks
 * with, or 0. An operation as in core.h, without a deadline.
 */
struct op *fill_start(struct client *c, struct cut *cut, struct snap *snap, uint64_t previous,
                      op_done_fn *done, void *arg);

#endif
