/* block_rows.c - encodes and decodes the database rows of blocks. */
#include "node/store/disk/block_rows.h"

#include <endian.h>
#include <errno.h>
#include <string.h>

static struct row_key key_of(enum row_kind kind, const void *rest, size_t len)
{
    struct row_key key = {.len = (uint8_t)(1 + len), .bytes = {(uint8_t)kind}};

    memcpy(key.bytes + 1, rest, len);
    return key;
}

struct row_key row_of_block(enum row_kind kind, struct block_ref ref)
{
    return key_of(kind, &ref, sizeof(ref));
}

struct row_key row_of_pack(uint64_t pack)
{
    uint64_t rest = htole64(pack);

    return key_of(ROW_PACK, &rest, sizeof(rest));
}

struct row_key row_of_plain_pack(uint64_t pack)
{
    uint64_t rest = htole64(pack);

    return key_of(ROW_PLAIN_PACK, &rest, sizeof(rest));
}

struct row_key row_of_whole_pack(struct queue_place at)
{
    uint64_t rest[] = {htobe64(at.written_s), htole64(at.pack)};

    return key_of(ROW_WHOLE_PACK, rest, sizeof(rest));
}

struct row_key row_of_garbage(uint64_t pack, uint64_t id)
{
    uint64_t rest[] = {htole64(pack), htole64(id)};

    return key_of(ROW_GARBAGE, rest, sizeof(rest));
}

struct row_key row_first(enum row_kind kind)
{
    return key_of(kind, "", 0);
}

struct block_ref row_ref(struct row_key key)
{
    return block_ref_at(span_of(key.bytes + 1, sizeof(struct block_ref)), 0);
}

uint64_t row_pack(struct row_key key)
{
    struct cursor c = cursor_of(span_of(key.bytes + 1, sizeof(uint64_t)));

    return cursor_u64(&c);
}

struct queue_place row_place(struct row_key key)
{
    uint64_t rest[2];

    memcpy(rest, key.bytes + 1, sizeof(rest));
    return (struct queue_place){be64toh(rest[0]), le64toh(rest[1])};
}

int row_get(struct rocks *r, struct row_key key, struct rocks_slice *out)
{
    return rocks_get(r, ROCKS_STATE, span_of(key.bytes, key.len), out);
}

void row_put(struct rocks_batch *b, struct row_key key, struct span value)
{
    rocks_batch_put(b, ROCKS_STATE, span_of(key.bytes, key.len), value, (struct span){0});
}

void row_delete(struct rocks_batch *b, struct row_key key)
{
    rocks_batch_delete(b, ROCKS_STATE, span_of(key.bytes, key.len));
}

int row_list(struct rocks *r, struct row_key after, struct row_key *out, unsigned cap)
{
    const uint8_t next_kind = after.bytes[0] + 1;
    struct rocks_iter *it = rocks_iter_below(r, ROCKS_STATE, span_of(&next_kind, 1));
    struct span from = span_of(after.bytes, after.len);
    unsigned n = 0;
    int err;

    if (it == NULL)
        return -ENOMEM;
    for (rocks_iter_seek(it, from); n < cap && rocks_iter_valid(it); rocks_iter_next(it)) {
        struct span key = rocks_iter_key(it);

        if (key.len <= sizeof(after.bytes) && !span_eq(key, from))
            out[n++] = key_of((enum row_kind)key.data[0], key.data + 1, key.len - 1);
    }
    err = rocks_iter_err(it);
    rocks_iter_free(it);
    return err < 0 ? err : (int)n;
}

static struct location location_decode(struct span row)
{
    struct cursor c = cursor_of(row);
    struct location at = {.kind = LOCATION_INLINE, .len = cursor_u16(&c)};

    at.saved_len = cursor_u16(&c);
    if (cursor_left(&c) > 1) {
        at.kind = LOCATION_PACK;
        at.pack = cursor_u64(&c);
        at.offset = cursor_u32(&c);
    }
    if (cursor_left(&c) > 0)
        at.flags = cursor_u8(&c);
    if (c.err < 0 || cursor_left(&c) > 0 || at.flags > BLOCK_FLAGS_ALL ||
        at.len + at.saved_len > BLOCK_LEN_MAX)
        return (struct location){.kind = LOCATION_CORRUPT};
    return at;
}

int location_get(struct rocks *r, struct block_ref ref, struct location *out)
{
    struct rocks_slice row;
    int err = row_get(r, row_of_block(ROW_LOCATION, ref), &row);

    if (err < 0)
        return err;
    *out = (struct location){.kind = LOCATION_ABSENT};
    if (row.bytes.data != NULL)
        *out = location_decode(row.bytes);
    rocks_slice_fini(&row);
    return 0;
}

int location_scan(struct rocks *r, const struct block_ref *refs, unsigned n, struct location *out)
{
    struct row_key last = row_of_block(ROW_LOCATION, refs[n - 1]);
    uint8_t end[sizeof(last.bytes) + 1] = {0}; /* or a step might cross any number of deletions */
    struct rocks_iter *it;
    unsigned i;
    int err;

    memcpy(end, last.bytes, last.len);
    it = rocks_iter_below(r, ROCKS_STATE, span_of(end, sizeof(end)));
    if (it == NULL)
        return -ENOMEM;
    for (i = 0; i < n; i++) {
        struct row_key key = row_of_block(ROW_LOCATION, refs[i]);

        if (i == 0)
            rocks_iter_seek(it, span_of(key.bytes, key.len));
        else
            rocks_iter_next(it);
        if (!rocks_iter_valid(it) || !span_eq(rocks_iter_key(it), span_of(key.bytes, key.len)))
            break;
        out[i] = location_decode(rocks_iter_value(it));
    }
    err = rocks_iter_err(it);
    rocks_iter_free(it);
    return err < 0 ? err : (int)i;
}

int location_list(struct rocks *r, struct block_ref after, uint8_t mask, uint8_t wanted,
                  struct block_ref *out, unsigned cap)
{
    const uint8_t next_kind = ROW_LOCATION + 1;
    struct rocks_iter *it = rocks_iter_below(r, ROCKS_STATE, span_of(&next_kind, 1));
    struct row_key first = row_of_block(ROW_LOCATION, after);
    struct span from = span_of(first.bytes, first.len);
    unsigned n = 0;
    int err;

    if (it == NULL)
        return -ENOMEM;
    for (rocks_iter_seek(it, from); n < cap && rocks_iter_valid(it); rocks_iter_next(it)) {
        struct span key = rocks_iter_key(it);

        if (key.len == from.len && !span_eq(key, from) &&
            (location_decode(rocks_iter_value(it)).flags & mask) == wanted)
            out[n++] = block_ref_at(span_of(key.data + 1, key.len - 1), 0);
    }
    err = rocks_iter_err(it);
    rocks_iter_free(it);
    return err < 0 ? err : (int)n;
}

void location_put(struct rocks_batch *b, struct block_ref ref, struct location at)
{
    uint32_t row[] = {htole32(at.len | at.saved_len << 16), htole32((uint32_t)at.pack),
                      htole32((uint32_t)(at.pack >> 32)), htole32(at.offset), 0};
    size_t n_words = at.kind == LOCATION_PACK ? 4 : 1;

    row[n_words] = htole32(at.flags);
    row_put(b, row_of_block(ROW_LOCATION, ref),
            span_of(row, n_words * sizeof(row[0]) + (at.flags != 0)));
}
