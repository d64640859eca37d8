/*
 * encoding.h - chooses between whole blocks and their shorter encodings, by the measured times of
 * the link and of the replicas' disks (docs/internals/transfers.md). A wrong choice costs only
 * time, and in doubt blocks travel whole. Any thread; never blocks.
 */
#ifndef KVFS_COMMON_CLIENT_BLOCKS_ENCODING_H
#define KVFS_COMMON_CLIENT_BLOCKS_ENCODING_H

#include "common/client/round/health.h"

enum delta_use {
    DELTAS_NONE,
    DELTAS_ON_TRIAL, /* up to READ_TIME_TRIAL_BLOCKS, so that the replicas measure their reads */
    DELTAS_ALL,
};

/* Returns which blocks of a write with so many changed ranges should travel as deltas (delta.h). */
enum delta_use encoding_for_write(const struct health *h, struct span key, uint64_t now_us,
                                  size_t n_changes);
/* True if a short read of this key should fetch an excerpt (sketch.h) instead of its block. */
bool encoding_prefers_excerpt(const struct health *h, struct span key, uint64_t now_us);

#endif
