/*
 * compression.h - compresses new blocks before they are staged, once for all replicas
 * (docs/internals/transfers.md). Batches take their turns on the client's loop, in steps that are
 * short enough not to hold up other calls.
 */
#ifndef KVFS_COMMON_CLIENT_BLOCKS_COMPRESSION_H
#define KVFS_COMMON_CLIENT_BLOCKS_COMPRESSION_H

#include "common/client/blocks/block_batch.h"
#include "common/client/round/job.h"

/* Of one client. */
struct compressions {
    struct list queue;    /* oldest first; only that one works */
    uint64_t held_len;    /* of the compressed batches that have not been released */
    uint64_t untried_len; /* plain bytes since a batch last tried the link */
};

void compressions_init(struct compressions *all);
/* Decides whether to compress a batch for these replicas. Call it once for each batch. */
bool compression_choose(struct client *c, const struct lineup *replicas,
                        const struct block_batch *batch);
/*
 * A child (job.h) that fills the empty *out with the batch, compressed as far as it shrinks and the
 * memory budget allows. Borrows both. Fails only with -ENOMEM, or as any job.
 */
struct op *compression_start(struct job *parent, const struct block_batch *batch,
                             struct block_batch *out);
/* Frees such a batch, however the job has ended. */
void compression_release(struct client *c, struct block_batch *compressed);

#endif
