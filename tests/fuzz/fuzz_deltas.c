/*
 * fuzz_deltas.c - any bytes as a delta list, as an excerpt, and as changes to a block. A list
 * expands to exactly its stated length or is rejected, and changes survive their encoding.
 */
#include <errno.h>
#include <string.h>

#include "common/base/minmax.h"
#include "common/proto/encodings/delta.h"
#include "common/proto/encodings/sketch.h"
#include "tests/fuzz/fuzz.h"

static uint8_t old_bytes[BLOCK_LEN_MAX];

static int lend_origin(void *arg, struct block_ref origin, struct span *out)
{
    CLAIM(!block_is_hole(origin));
    *out = span_of(old_bytes, *(size_t *)arg);
    return 0;
}

static void claim_list(struct span bytes, size_t expanded_len)
{
    uint8_t *out = malloc(expanded_len + 1);
    size_t origin_len = 1000;
    struct block_list list;
    int err;

    CLAIM(out != NULL);
    err = delta_list_expand(bytes, lend_origin, &origin_len, out, expanded_len);
    CLAIM(err == 0 || err == -EBADMSG);
    CLAIM(err < 0 || (block_list_open(span_of(out, expanded_len), &list) == 0 && list.n > 0));
    free(out);
}

static void claim_excerpt(struct input in)
{
    struct block_series series = block_series_of(1, 1);
    struct block_ref ref = block_name(&series, 0, span_of(old_bytes, BLOCK_LEN_MAX));
    uint32_t omitted = (uint32_t)input_u64(&in);
    static uint8_t excerpt[SKETCH_LEN + BLOCK_LEN_MAX];
    struct span made = span_of(excerpt, excerpt_len(omitted));

    excerpt_make(old_bytes, omitted, excerpt);
    CLAIM(excerpt_verify(ref, omitted, made) == 0);
    CLAIM((excerpt_verify(ref, omitted, span_of(in.data, in.len)) == 0) ==
          span_eq(made, span_of(in.data, in.len)));
}

static void claim_changes(struct input in)
{
    static uint8_t new_bytes[BLOCK_LEN_MAX], expanded[2 * BLOCK_LEN_MAX];
    struct block_series series = block_series_of(1, 1);
    size_t origin_len = 1 + input_u16(&in) % BLOCK_LEN_MAX;
    struct block b = {.bytes = span_of(new_bytes, 1 + input_u16(&in) % BLOCK_LEN_MAX)};
    struct buf sent = {0}, plain = {0};

    memset(new_bytes, 0, BLOCK_LEN_MAX);
    memcpy(new_bytes, old_bytes, origin_len);
    while (in.len > 0) {
        size_t at = input_u16(&in) % BLOCK_LEN_MAX, len = input_u16(&in) % 2048;

        memset(new_bytes + at, input_u8(&in), min_u64(len, BLOCK_LEN_MAX - at));
    }
    b.origin = block_name(&series, 0, span_of(old_bytes, origin_len));
    b.ref = block_name(&series, 0, b.bytes);
    b.unchanged = delta_compare(0, span_of(old_bytes, origin_len), b.bytes);
    delta_list_encode(&sent, &b, 1);
    block_list_encode(&plain, &b, 1);
    CLAIM(delta_list_expand(buf_span(&sent), lend_origin, &origin_len, expanded, plain.len) == 0);
    CLAIM(memcmp(expanded, plain.data, plain.len) == 0);
    buf_fini(&sent);
    buf_fini(&plain);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct input in = {data, size};
    size_t expanded_len = input_u16(&in);

    for (size_t i = 0; old_bytes[BLOCK_LEN_MAX - 1] == 0; i++)
        old_bytes[i] = (uint8_t)(1 + i % 251);
    claim_list(span_of(in.data, in.len), expanded_len);
    claim_excerpt(in);
    claim_changes(in);
    return 0;
}
