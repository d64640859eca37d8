/* sums.c - puts correct checksums into bytes that should look like a record or a message. */
#include "tests/fuzz/sums.h"

#include <string.h>

#include "common/base/hash.h"
#include "common/proto/message.h"

#define SUM_LEN 8u
#define FIXED_LEN 8u        /* of a head: magic, version, length */
#define ENTRY_FIXED_LEN 76u /* of an entry after its key: prefix_len to atime, without the sum */
#define ENTRY_FORMAT_2 (1u << 30)
#define EPOCH_LEN 4u
#define ID_LEN (8u + EPOCH_LEN) /* what format 2 adds to a frame, and to an entry */

static void put_le(uint8_t *at, uint64_t v, unsigned n)
{
    for (unsigned i = 0; i < n; i++)
        at[i] = (uint8_t)(v >> (8 * i));
}

static uint64_t get_le(const uint8_t *at, unsigned n)
{
    uint64_t v = 0;

    for (unsigned i = 0; i < n; i++)
        v |= (uint64_t)at[i] << (8 * i);
    return v;
}

void sums_record(uint8_t *data, size_t len, struct span key)
{
    uint8_t both[16];

    if (len < SUM_LEN)
        return;
    put_le(both, hash_xxh3(key), 8);
    put_le(both + 8, hash_xxh3(span_of(data, len - SUM_LEN)), 8);
    put_le(data + len - SUM_LEN, hash_xxh3(span_of(both, sizeof both)), 8);
}

/* Sets the sum of the entry at the start of data. Returns its length; 0: it does not fit. */
static size_t sum_entry(uint8_t *data, size_t len)
{
    size_t key_len = len >= 2 ? get_le(data, 2) : 0, at = 2 + key_len + ENTRY_FIXED_LEN;

    if (len >= at && (get_le(data + key_len + 22, 4) & ENTRY_FORMAT_2))
        at += ID_LEN;
    if (len < at + 4)
        return 0;
    put_le(data + at, hash_xxh3(span_of(data, at)), 4);
    return at + 4;
}

void sums_entries(uint8_t *data, size_t len)
{
    size_t n;

    while ((n = sum_entry(data, len)) > 0) {
        data += n;
        len -= n;
    }
}

/* Sets the sum of a record after its u32 length. Returns its end; len: it does not fit. */
static size_t sum_record_at(uint8_t *data, size_t at, size_t len, struct span key)
{
    size_t n;

    if (at > len || len - at < 4)
        return len;
    n = get_le(data + at, 4);
    at += 4;
    if (n > len - at)
        return len;
    sums_record(data + at, n, key);
    return at + n;
}

/* Returns the length of the head, corrected if impossible. 0: no room. */
static size_t head_len(uint8_t *data, size_t len)
{
    size_t n;

    if (len < FIXED_LEN + SUM_LEN)
        return 0;
    n = get_le(data + 4, 4);
    if (n < FIXED_LEN + SUM_LEN || n > len) {
        n = len;
        put_le(data + 4, n, 4);
    }
    return n;
}

/* Returns the offset of a head's kind. */
static size_t kind_offset(const uint8_t *data, size_t n)
{
    return n >= FIXED_LEN + ID_LEN + SUM_LEN && data[3] != 1 ? FIXED_LEN + ID_LEN : FIXED_LEN;
}

static void sum_head(uint8_t *data, size_t n)
{
    put_le(data + n - SUM_LEN, hash_xxh3(span_of(data, n - SUM_LEN)), 8);
}

void sums_request(uint8_t *data, size_t len)
{
    size_t n = head_len(data, len), end = n - SUM_LEN, key_len;
    size_t kind = kind_offset(data, n), at = kind + 27;

    if (n == 0)
        return;
    if (end >= at && data[kind] == MSG_ACCEPT) {
        key_len = get_le(data + kind + 25, 2);
        if (key_len <= end - at) {
            at += key_len;
            if (data[kind + 1] & MSG_SAME_VALUE)
                at += kind == FIXED_LEN ? 16 : 16 + EPOCH_LEN;
            (void)sum_record_at(data, at, end, span_of(data + kind + 27, key_len));
        }
    }
    sum_head(data, n);
}

void sums_answer(uint8_t *data, size_t len, struct span key)
{
    size_t n = head_len(data, len), end = n - SUM_LEN, kind = kind_offset(data, n), at = kind + 21;

    if (n == 0)
        return;
    if (end >= at && (data[kind] == ANS_PROMISE || data[kind] == ANS_STATE)) {
        size_t n_known = get_le(data + kind + 17, 4);

        at = n_known <= (end - at) / 12 ? sum_record_at(data, at + 12 * n_known, end, key) : end;
        if (end - at > 10) /* has_value, value_offset, has_peek, and then an entry */
            (void)sum_entry(data + at + 10, end - at - 10);
    }
    sum_head(data, n);
    if (n < len && (data[kind] == ANS_LIST || data[kind] == ANS_KEYS))
        sums_entries(data + n, len - n);
}
