/* block.c - names, verifies and encodes blocks. */
#include "common/proto/block.h"

#include <assert.h>
#include <errno.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/base/limits.h"

#define FANOUT_BITS 6u
#define HAS_COMPRESSED (UINT32_C(1) << 31) /* in the count of a list */

static_assert(sizeof(struct block_ref) == 24, "a reference is its own encoding");
static_assert(BLOCK_FANOUT == 1u << FANOUT_BITS, "block_reach() shifts");
static_assert((uint64_t)BLOCK_LEN_MAX << (FANOUT_BITS * BLOCK_LEVEL_MAX) >= VALUE_SIZE_LIMIT,
              "the highest tree holds the largest value");
static_assert((BLOCK_LEN_MAX + 64) * BLOCK_FETCH_MAX <= BLOCK_LIST_LEN_MAX,
              "the response to a FETCH is one list");

static void put_le(uint8_t *out, size_t len, uint64_t v)
{
    for (size_t i = 0; i < len; i++)
        out[i] = (uint8_t)(v >> (8 * i));
}

struct block_series block_series_of(uint64_t random_a, uint64_t random_b)
{
    struct block_series series = {0};

    put_le(series.id, 8, random_a);
    put_le(series.id + 8, sizeof(series.id) - 8, random_b | 1);
    return series;
}

static uint32_t n_data_of(struct block_ref ref)
{
    struct cursor c = cursor_of(span_of(ref.index.n_data, sizeof(ref.index.n_data)));

    return ref.level > 0 ? cursor_u32(&c) : !block_is_hole(ref);
}

static uint64_t n_data_below(struct span refs)
{
    uint64_t n = 0;

    for (unsigned i = 0; i < block_n_refs(refs); i++)
        n += n_data_of(block_ref_at(refs, i));
    return n;
}

static struct block_ref next_name(struct block_series *series, unsigned level, uint64_t sum)
{
    struct block_ref ref = {.level = (uint8_t)level};

    assert(level <= BLOCK_LEVEL_MAX && series->next < UINT32_MAX);
    memcpy(ref.series, series->id, sizeof(ref.series));
    put_le(level > 0 ? ref.index.number : ref.number, sizeof(ref.number),
           __builtin_bswap32(series->next++));
    put_le(ref.sum, sizeof(ref.sum), sum);
    return ref;
}

struct block_ref block_name(struct block_series *series, unsigned level, struct span bytes)
{
    struct block_ref ref = next_name(series, level, hash_xxh3(bytes));

    if (level > 0)
        put_le(ref.index.n_data, sizeof(ref.index.n_data), n_data_below(bytes));
    return ref;
}

struct block_ref block_name_by_sum(struct block_series *series, uint64_t sum)
{
    return next_name(series, 0, sum);
}

bool block_ref_eq(struct block_ref a, struct block_ref b)
{
    return memcmp(&a, &b, sizeof(a)) == 0;
}

bool block_is_hole(struct block_ref ref)
{
    return block_ref_eq(ref, BLOCK_HOLE);
}

bool block_is_zeros(struct span bytes)
{
    return bytes.len == 0 ||
           (bytes.data[0] == 0 && memcmp(bytes.data, bytes.data + 1, bytes.len - 1) == 0);
}

uint64_t block_ref_hash(struct block_ref ref)
{
    return hash_xxh3(span_of(&ref, sizeof(ref)));
}

void block_ref_encode(struct buf *out, struct block_ref ref)
{
    buf_add(out, &ref, sizeof(ref));
}

struct block_ref block_ref_decode(struct cursor *c)
{
    struct block_ref ref = block_ref_at(cursor_bytes(c, sizeof(struct block_ref)), 0);

    if (ref.level > BLOCK_LEVEL_MAX)
        c->err = -EBADMSG;
    return ref;
}

uint64_t block_reach(unsigned level)
{
    assert(level <= BLOCK_LEVEL_MAX);
    return (uint64_t)BLOCK_LEN_MAX << (FANOUT_BITS * level);
}

unsigned block_root_level(uint64_t size)
{
    unsigned level = 0;

    while (block_reach(level) < size)
        level++;
    return level;
}

uint64_t block_hole_len(struct block_ref root, uint64_t size)
{
    uint64_t stored = (uint64_t)n_data_of(root) * BLOCK_LEN_MAX;

    return stored < size ? size - stored : 0;
}

unsigned block_n_refs(struct span refs)
{
    return (unsigned)(refs.len / sizeof(struct block_ref));
}

struct block_ref block_ref_at(struct span refs, unsigned i)
{
    struct block_ref ref = BLOCK_HOLE;

    if (i < block_n_refs(refs))
        memcpy(&ref, refs.data + i * sizeof(ref), sizeof(ref));
    return ref;
}

uint64_t block_refs_len_max(struct span refs, size_t data_len)
{
    uint64_t len = 0;

    for (unsigned i = 0; i < block_n_refs(refs); i++)
        len += block_ref_at(refs, i).level > 0 ? BLOCK_FANOUT * sizeof(struct block_ref) : data_len;
    return len;
}

static bool index_is_well_formed(struct block_ref ref, struct span bytes)
{
    if (bytes.len % sizeof(struct block_ref) != 0 || block_n_refs(bytes) > BLOCK_FANOUT)
        return false;
    for (unsigned i = 0; i < block_n_refs(bytes); i++) {
        struct block_ref child = block_ref_at(bytes, i);

        if (child.level != ref.level - 1 && !block_is_hole(child))
            return false;
    }
    return n_data_of(ref) == n_data_below(bytes);
}

int block_verify(struct block_ref ref, struct span bytes)
{
    struct cursor sum = cursor_of(span_of(ref.sum, sizeof(ref.sum)));

    if (block_is_hole(ref) || ref.level > BLOCK_LEVEL_MAX || bytes.len == 0 ||
        bytes.len > BLOCK_LEN_MAX || hash_xxh3(bytes) != cursor_u64(&sum))
        return -EBADMSG;
    return ref.level == 0 || index_is_well_formed(ref, bytes) ? 0 : -EBADMSG;
}

void block_list_encode_row(struct buf *out, const struct block *b)
{
    block_ref_encode(out, b->ref);
    if (b->ref.level > 0)
        block_ref_encode(out, b->origin);
    buf_u32(out, (uint32_t)b->bytes.len);
}

static void encode_table(struct buf *out, const struct block *blocks, uint32_t count)
{
    buf_u32(out, count);
    for (unsigned i = 0; i < (count & ~HAS_COMPRESSED); i++)
        block_list_encode_row(out, &blocks[i]);
}

void block_list_encode_table(struct buf *out, const struct block *blocks, unsigned n)
{
    encode_table(out, blocks, n);
}

static size_t padding_after(uint64_t len)
{
    return (BLOCK_LIST_PADDED_TO - len % BLOCK_LIST_PADDED_TO) % BLOCK_LIST_PADDED_TO;
}

size_t block_list_encode_padded_table(struct buf *out, const struct block *blocks, unsigned n)
{
    encode_table(out, blocks, n | HAS_COMPRESSED);
    return padding_after(block_list_len(blocks, n));
}

void block_list_encode(struct buf *out, const struct block *blocks, unsigned n)
{
    block_list_encode_table(out, blocks, n);
    for (unsigned i = 0; i < n; i++)
        buf_add_span(out, blocks[i].bytes);
}

size_t block_list_len(const struct block *blocks, unsigned n)
{
    size_t len = sizeof(uint32_t);

    for (const struct block *b = blocks; b < blocks + n; b++)
        len += sizeof(b->ref) * (b->ref.level > 0 ? 2 : 1) + sizeof(uint32_t) + b->bytes.len;
    return len;
}

/* Reads one row of a list's table, and returns the length of its block. */
static uint32_t read_row(struct cursor *table, struct block *out)
{
    *out = (struct block){.ref = block_ref_decode(table)};
    out->origin = out->ref.level > 0 ? block_ref_decode(table) : BLOCK_HOLE;
    return cursor_u32(table);
}

int block_list_open(struct span encoded, struct block_list *out)
{
    struct cursor c = cursor_of(encoded);
    uint32_t count = encoded.len > 0 ? cursor_u32(&c) : 0, n = count & ~HAS_COMPRESSED;
    struct cursor table = c;
    uint64_t total = 0;
    struct block block;

    for (uint32_t i = 0; i < n && c.err == 0; i++)
        total += read_row(&c, &block);
    if (count & HAS_COMPRESSED)
        total += padding_after(encoded.len - cursor_left(&c) + total);
    if (c.err != 0 || total != cursor_left(&c))
        return -EBADMSG;
    table.end = c.pos;
    *out = (struct block_list){n, count & HAS_COMPRESSED, table, c};
    return 0;
}

bool block_list_next(struct block_list *list, struct block *out)
{
    if (cursor_left(&list->table) == 0)
        return false;
    out->bytes = cursor_bytes(&list->bytes, read_row(&list->table, out));
    return true;
}
