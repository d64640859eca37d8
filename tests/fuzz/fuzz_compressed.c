/*
 * fuzz_compressed.c - any bytes as a block to compress, and as the frame of a compressed block
 * whose check is right. A frame never yields more than its block's length.
 */
#include <errno.h>

#include "common/base/hash.h"
#include "common/proto/encodings/compressed.h"
#include "tests/fuzz/fuzz.h"

static struct block named(struct span bytes)
{
    struct block_series series = block_series_of(1, 1);

    return (struct block){block_name(&series, 0, bytes), .bytes = bytes};
}

/* Returns the result of expanding the block in a list, which then has the announced length. */
static int expand_in_list(const struct block *b)
{
    struct buf encoded = {0};
    size_t n_zeros = block_list_encode_padded_table(&encoded, b, 1);
    struct block_list list;
    struct value v;
    struct block got;
    int err;

    buf_add_span(&encoded, b->bytes);
    while (n_zeros-- > 0)
        buf_u8(&encoded, 0);
    CLAIM(value_copy(buf_span(&encoded), &v) == 0);
    err = block_list_expand(&v);
    CLAIM(err == 0 || err == -EBADMSG);
    if (err == 0) {
        CLAIM(block_list_open(value_span(v), &list) == 0 && block_list_next(&list, &got));
        CLAIM(!list.has_compressed && got.bytes.len == block_plain_len(b));
    }
    value_fini(&v);
    buf_fini(&encoded);
    return err;
}

/* The room is as long as allowed and no longer, so that the sanitizer sees an overrun. */
static void claim_frame(struct block_ref ref, struct span frame, uint16_t plain_len)
{
    uint8_t *room = malloc(BLOCK_LEN_MAX);
    struct buf forged = {0};
    struct block b = {.ref = ref};
    int in_list, err;

    buf_add_span(&forged, frame);
    buf_u16(&forged, plain_len);
    buf_u64(&forged, hash_xxh3(buf_span(&forged)) ^ block_ref_hash(ref));
    b.bytes = buf_span(&forged);
    CLAIM(room != NULL && (!block_is_compressed(&b) || block_plain_len(&b) <= BLOCK_LEN_MAX));
    in_list = expand_in_list(&b);
    err = block_expand(&b, room);
    CLAIM(err == -EBADMSG || (err == 0 && in_list == 0 && block_verify(ref, b.bytes) == 0));
    buf_fini(&forged);
    free(room);
}

/* Random bytes are no frame, so the input also changes a real one. */
static void claim_round_trip(struct span input)
{
    static uint8_t plain[BLOCK_LEN_MAX], compressed[BLOCK_LEN_MAX], room[BLOCK_LEN_MAX];
    size_t len = (input.len * 8) % BLOCK_LEN_MAX + 1;
    struct span frame;
    struct block b;

    for (size_t i = 0; i < len; i++)
        plain[i] = input.data[i % input.len];
    b = named(span_of(plain, len));
    b.bytes = block_compress(&(struct compressor){0}, &b, compressed);
    if (b.bytes.len == 0)
        return;
    frame = span_of(compressed, b.bytes.len - sizeof(uint16_t) - sizeof(uint64_t));
    CLAIM(b.bytes.len <= len * 7 / 8 && block_plain_len(&b) == len && expand_in_list(&b) == 0);
    CLAIM(block_expand(&b, room) == 0 && span_eq(b.bytes, span_of(plain, len)));
    for (size_t i = 0; i + 1 < input.len && i < 8; i += 2) {
        compressed[input.data[i] % frame.len] ^= input.data[i + 1];
        claim_frame(b.ref, frame, (uint16_t)len);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct cursor c = cursor_of(span_of(data, size));
    uint16_t plain_len = cursor_u16(&c);

    if (c.err < 0)
        return 0;
    claim_frame(named(span_of(data, size)).ref, cursor_bytes(&c, cursor_left(&c)), plain_len);
    claim_round_trip(span_of(data, size));
    return 0;
}
