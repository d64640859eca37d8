/* shard.c - a Reed-Solomon code with two data symbols, computed by ISA-L. */
#include "node/store/shard.h"

#include <endian.h>
#include <errno.h>
#include <isa-l/erasure_code.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/proto/encodings/compressed.h"

#define CHECK_LEN sizeof(uint64_t)
#define TABLE_LEN 32U /* for each coefficient */

struct trailer {
    uint8_t number;
    size_t plain_len;
    uint64_t check;
};

static struct trailer trailer_of(struct span shard)
{
    struct cursor c =
        cursor_of(span_of(shard.data + shard.len - SHARD_TRAILER_LEN, SHARD_TRAILER_LEN));
    struct trailer t = {.number = cursor_u8(&c)};

    t.plain_len = cursor_u16(&c);
    t.check = cursor_u64(&c);
    return t;
}

/* The complement keeps it apart from a compressed block's check. */
static uint64_t check_of(struct block_ref ref, struct span shard)
{
    return ~hash_xxh3(span_of(shard.data, shard.len - CHECK_LEN)) ^ block_ref_hash(ref);
}

/* Writes a row of `out` for each row of the matrix, which has a column for x and for y. */
static void multiply(uint8_t *matrix, int n_rows, const uint8_t *x, const uint8_t *y, size_t len,
                     uint8_t **out)
{
    uint8_t tables[2 * 2 * TABLE_LEN], *in[2];

    memcpy((void *)in, (const void *)(const uint8_t *[]){x, y}, sizeof(in)); /* only read */
    ec_init_tables(2, n_rows, matrix, tables);
    ec_encode_data((int)len, 2, n_rows, tables, in, out);
}

static struct span encode(const struct block *plain, uint8_t number, uint8_t *out)
{
    size_t len = plain->bytes.len, half = (len + 1) / 2;
    struct span shard = span_of(out, shard_len(len));
    uint8_t row[] = {1, number}, padded[BLOCK_LEN_MAX / 2];
    const uint8_t *b = plain->bytes.data + half;
    uint16_t plain_len = htole16((uint16_t)len);
    uint64_t check;

    if (len % 2 != 0) {
        b = memcpy(padded, b, half - 1);
        padded[half - 1] = 0;
    }
    multiply(row, 1, plain->bytes.data, b, half, (uint8_t *[]){out});
    out[half] = number;
    memcpy(out + half + 1, &plain_len, sizeof(plain_len));
    check = htole64(check_of(plain->ref, shard));
    memcpy(out + shard.len - CHECK_LEN, &check, CHECK_LEN);
    return shard;
}

struct span shard_make(const struct block *plain, unsigned node, uint8_t *out)
{
    struct block shard = {plain->ref, .bytes = encode(plain, (uint8_t)node, out)};
    uint8_t other[SHARD_LEN_MAX], whole[BLOCK_LEN_MAX];

    if (shard_complete(&shard, encode(plain, (uint8_t)(node + 1), other), whole) < 0)
        return (struct span){};
    return shard.bytes;
}

bool block_is_shard(const struct block *b)
{
    struct trailer t;

    if (b->ref.level > 0 || b->bytes.len <= SHARD_TRAILER_LEN || b->bytes.len > SHARD_LEN_MAX)
        return false;
    t = trailer_of(b->bytes);
    return t.plain_len >= b->bytes.len && shard_len(t.plain_len) == b->bytes.len &&
           t.check == check_of(b->ref, b->bytes);
}

size_t shard_plain_len(struct span shard)
{
    return trailer_of(shard).plain_len;
}

/* The block's own checksum also verifies the other shard. */
static int join(const struct block *shard, struct span other, uint8_t *out)
{
    struct trailer t = trailer_of(shard->bytes);
    uint8_t matrix[] = {1, t.number, 1, trailer_of(other).number}, inverse[sizeof(matrix)];
    size_t half = (t.plain_len + 1) / 2;
    uint8_t padded[BLOCK_LEN_MAX / 2], *b = t.plain_len % 2 != 0 ? padded : out + half;

    if (gf_invert_matrix(matrix, inverse, 2) != 0)
        return -EBADMSG;
    multiply(inverse, 2, shard->bytes.data, other.data, half, (uint8_t *[]){out, b});
    if (b == padded)
        memcpy(out + half, padded, half - 1);
    return block_verify(shard->ref, span_of(out, t.plain_len));
}

int shard_complete(const struct block *shard, struct span other, uint8_t *out)
{
    struct block whole = {shard->ref, .bytes = other};
    uint8_t room[BLOCK_LEN_MAX];

    if (other.len == shard->bytes.len && join(shard, other, out) == 0)
        return 0;
    if (block_expand(&whole, room) < 0 || whole.bytes.len != shard_plain_len(shard->bytes))
        return -EBADMSG;
    memcpy(out, whole.bytes.data, whole.bytes.len);
    return 0;
}
