/*
 * fuzz_shard.c - any bytes as a block to shard, as a shard whose check is right, and as the other
 * node's copy. Two shards give the block or an error, and never other bytes.
 */
#include <errno.h>

#include "common/base/hash.h"
#include "node/store/shard.h"
#include "tests/fuzz/fuzz.h"

/* The room is as long as promised and no longer, so that the sanitizer sees an overrun. */
static int complete(const struct block *shard, struct span other)
{
    size_t len = shard_plain_len(shard->bytes);
    uint8_t *room = malloc(len);
    int err;

    CLAIM(room != nullptr && len <= BLOCK_LEN_MAX);
    err = shard_complete(shard, other, room);
    CLAIM(err == -EBADMSG || (err == 0 && block_verify(shard->ref, span_of(room, len)) == 0));
    free(room);
    return err;
}

static void claim_forged(struct block_ref ref, struct span input)
{
    struct buf forged = {};
    struct block b = {.ref = ref};

    buf_add_span(&forged, input);
    buf_u64(&forged, ~hash_xxh3(input) ^ block_ref_hash(ref));
    b.bytes = buf_span(&forged);
    if (block_is_shard(&b)) {
        (void)complete(&b, b.bytes);
        (void)complete(&b, input);
    }
    buf_fini(&forged);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static uint8_t bytes[BLOCK_LEN_MAX], first[SHARD_LEN_MAX], second[SHARD_LEN_MAX];
    struct block_series series = block_series_of(1, 1);
    struct cursor c = cursor_of(span_of(data, size));
    size_t len = cursor_u16(&c) % BLOCK_LEN_MAX + 1, flipped = cursor_u16(&c);
    unsigned a = cursor_u8(&c), b = cursor_u8(&c);
    struct block plain = {.bytes = span_of(bytes, len)}, shard;
    struct span other;

    if (c.err < 0 || !shard_is_worthwhile(len, len))
        return 0;
    for (size_t i = 0; i < len; i++)
        bytes[i] = (uint8_t)(data[i % size] + i / size);
    plain.ref = block_name(&series, 0, plain.bytes);
    shard = (struct block){plain.ref, .bytes = shard_make(&plain, a, first)};
    other = shard_make(&plain, b, second);
    CLAIM(block_is_shard(&shard) && other.len == shard_len(len));
    CLAIM((complete(&shard, other) == 0) == (a != b) && complete(&shard, plain.bytes) == 0);
    second[flipped % other.len] ^= 1;
    CLAIM(!block_is_shard(&(struct block){plain.ref, .bytes = other}));
    (void)complete(&shard, other);
    claim_forged(plain.ref, span_of(data, size));
    return 0;
}
