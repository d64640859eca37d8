/*
 * shard.h - a node's shard of a data block: half its size, and any two nodes' shards rebuild it.
 *
 *   a + n * b in GF(256), u8 n, u16 plain length, u64 check
 *
 * a and b are the halves of the plain bytes, and n is the node's number modulo 256. The check
 * covers the rest and the block's reference, so a node can verify its shard alone.
 *
 * Any thread; nothing blocks or allocates.
 */
#ifndef KVFS_NODE_STORE_SHARD_H
#define KVFS_NODE_STORE_SHARD_H

#include "common/proto/block.h"

#define SHARD_TRAILER_LEN 11U
#define SHARD_LEN_MAX (BLOCK_LEN_MAX / 2 + SHARD_TRAILER_LEN)

static inline size_t shard_len(size_t plain_len)
{
    return (plain_len + 1) / 2 + SHARD_TRAILER_LEN;
}

/* True if a shard is an eighth smaller than the form in which the block is stored. */
static inline bool shard_is_worthwhile(size_t plain_len, size_t stored_len)
{
    return shard_len(plain_len) <= stored_len * 7 / 8;
}

/*
 * Writes the node's shard to `out`, which has room for shard_len() bytes, and decodes it once: a
 * wrong one would pass its own check for ever. Empty if that fails.
 */
struct span shard_make(const struct block *plain, unsigned node, uint8_t *out);
bool block_is_shard(const struct block *b); /* and intact */
size_t shard_plain_len(struct span shard);  /* of an intact one */
/*
 * Writes the plain block to `out`, which has room for shard_plain_len() bytes elsewhere, and
 * verifies it. `other` is another node's copy in any form, and may be damaged. 0 or -EBADMSG.
 */
int shard_complete(const struct block *shard, struct span other, uint8_t *out);

#endif
