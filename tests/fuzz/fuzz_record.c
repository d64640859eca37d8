/*
 * fuzz_record.c - any bytes as a record. They are rejected, or encoding what was decoded gives the
 * same bytes.
 *
 * Input: how (1: with the correct checksum), length of the key, key, the record.
 */
#include "tests/fuzz/fuzz.h"

#include <errno.h>
#include <string.h>

#include "common/proto/record.h"
#include "tests/fuzz/sums.h"

/* Every attribute can be found, and adding them one by one makes the same list. */
static void claim_attrs(struct span attrs)
{
    struct buf again = {0};
    enum attr_kind kind;
    struct span name, value, found;
    size_t pos = 0;
    int more;

    while ((more = attr_next(attrs, &pos, &kind, &name, &value)) == 1) {
        CLAIM(attr_find(attrs, kind, name, &found) == 0);
        attr_add(&again, kind, name, value);
    }
    CLAIM(more == 0 && pos == attrs.len);
    CLAIM(span_eq(buf_span(&again), attrs));
    buf_fini(&again);
}

static void claim_copy(const struct record *r, struct span key, struct span bytes)
{
    struct record_copy copy = {0};
    struct buf again = {0};

    CLAIM(record_copy(r, &copy) == 0);
    record_encode(&again, key, &copy.rec);
    CLAIM(span_eq(buf_span(&again), bytes));
    record_copy_fini(&copy);
    buf_fini(&again);
}

/* Verifying any part of the value is safe, and refused beyond its end. */
static void claim_verify(const struct record *r)
{
    static uint8_t zeros[CHUNK_SIZE];
    const size_t lens[] = {0, 32, 64, CHUNK_SIZE};
    const uint64_t offsets[] = {0,
                                1,
                                CHUNK_SIZE,
                                r->size,
                                r->size - r->size % CHUNK_SIZE,
                                r->size + CHUNK_SIZE,
                                UINT64_MAX,
                                UINT64_MAX - CHUNK_SIZE + 1}; /* with a chunk, it ends at 2^64 */

    CLAIM(r->sums.len == (record_is_tree(r) ? 0 : record_n_chunks(r->size) * 8));
    CLAIM(block_is_hole(r->root) || block_reach(r->root.level) >= r->size);
    for (size_t i = 0; i < sizeof offsets / sizeof offsets[0]; i++)
        for (size_t k = 0; k < sizeof lens / sizeof lens[0]; k++) {
            int err = record_verify(r, offsets[i], span_of(zeros, lens[k]));

            CLAIM(err == 0 || err == -EBADMSG || err == -EINVAL);
            CLAIM(err == -EINVAL || (offsets[i] <= r->size && lens[k] <= r->size - offsets[i]));
        }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct input in = {data, size};
    unsigned how = input_u8(&in);
    struct span key = input_bytes(&in, input_u8(&in)), rest = input_rest(&in);
    struct buf bytes = {0}, other = {0};
    struct record r = {0}, untouched = {0};
    int err;

    buf_add_span(&bytes, rest);
    if (how & 1)
        sums_record(bytes.data, bytes.len, key);
    err = record_decode(buf_span(&bytes), key, &r);
    CLAIM(err == 0 || err == -EBADMSG || err == -EPROTO);
    if (err < 0) {
        CLAIM(memcmp(&r, &untouched, sizeof r) == 0);
    } else {
        claim_attrs(r.attrs);
        claim_copy(&r, key, buf_span(&bytes));
        claim_verify(&r);
        CLAIM(r.n_recent <= RECENT_MAX && r.size <= VALUE_SIZE_LIMIT);
        /* Invalid under another key, cut short, or extended. */
        buf_add_span(&other, key);
        buf_u8(&other, 'x');
        CLAIM(record_decode(buf_span(&bytes), buf_span(&other), &r) == -EBADMSG);
        CLAIM(record_decode(span_of(bytes.data, bytes.len - 1), key, &r) == -EBADMSG);
        buf_u8(&bytes, 0);
        CLAIM(record_decode(buf_span(&bytes), key, &r) == -EBADMSG);
    }
    buf_fini(&bytes);
    buf_fini(&other);
    return 0;
}
