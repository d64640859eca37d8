/*
 * fuzz_block_list.c - any bytes as a block list. They are rejected, or encode to the same bytes
 * again. A block that verifies is safe to descend into.
 */
#include <errno.h>

#include "common/proto/block.h"
#include "tests/fuzz/fuzz.h"

/* Names the block afresh, to get past its checksum. */
static void claim_block(struct block b)
{
    struct block_series series = block_series_of(1, 1);
    struct block_ref ref = block_name(&series, b.ref.level, b.bytes);

    if (block_verify(ref, b.bytes) < 0) {
        CLAIM(block_verify(b.ref, b.bytes) == -EBADMSG);
        return;
    }
    CLAIM(b.bytes.len > 0 && b.bytes.len <= BLOCK_LEN_MAX);
    for (unsigned i = 0; ref.level > 0 && i < block_n_refs(b.bytes); i++) {
        struct block_ref child = block_ref_at(b.bytes, i);

        CLAIM(i < BLOCK_FANOUT && (block_is_hole(child) || child.level + 1 == ref.level));
    }
    ref.sum[0] ^= 1;
    CLAIM(block_verify(ref, b.bytes) == -EBADMSG);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct block_list list;
    struct block *blocks;
    struct buf again = {0};
    size_t n_zeros = 0;
    unsigned n = 0;
    int err = block_list_open(span_of(data, size), &list);

    CLAIM(err == 0 || err == -EBADMSG);
    if (err < 0 || size == 0)
        return 0;
    CLAIM(list.n <= size / sizeof(struct block_ref));
    blocks = calloc(list.n + 1, sizeof *blocks);
    CLAIM(blocks != NULL);
    while (block_list_next(&list, &blocks[n]))
        claim_block(blocks[n++]);
    CLAIM(n == list.n);
    if (list.has_compressed)
        n_zeros = block_list_encode_padded_table(&again, blocks, n);
    else
        block_list_encode_table(&again, blocks, n);
    for (unsigned i = 0; i < n; i++)
        buf_add_span(&again, blocks[i].bytes);
    CLAIM(n_zeros < BLOCK_LIST_PADDED_TO &&
          span_eq(buf_span(&again), span_of(data, size - n_zeros)));
    CLAIM(block_list_open(span_of(data, size - 1), &list) == -EBADMSG);
    buf_fini(&again);
    free(blocks);
    return 0;
}
