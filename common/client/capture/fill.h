/* fill.h - copies the files of a cut into a snapshot, in bounded memory. */
#ifndef KVFS_COMMON_CLIENT_CAPTURE_FILL_H
#define KVFS_COMMON_CLIENT_CAPTURE_FILL_H

#include "common/client/capture/capture.h"
#include "common/client/cut/cut.h"

/*
 * Copies what is below the prefix, and the markers above it, whose permissions apply to the
 * snapshot too. Counts the former in args->snap. previous: the number of a snapshot to share blocks
 * with, or 0. An operation as in core.h, without a deadline.
 */
struct op *fill_start(struct client *c, struct cut *cut, struct capture_args *args,
                      uint64_t previous, op_done_fn *done, void *arg);

#endif
