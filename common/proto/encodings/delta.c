/* delta.c - compares, encodes and expands the slots of blocks. */
#include "common/proto/encodings/delta.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/minmax.h"
#include "common/proto/encodings/sketch.h"

#define N_SLOTS 64U
#define SECTOR_LEN (BLOCK_LEN_MAX / N_SLOTS)

static_assert(N_SLOTS == BLOCK_FANOUT, "each reference of an index block is a slot");
static_assert(PART_LEN == 2 * SECTOR_LEN, "a part is two slots");

/* The bytes of one slot in a block of some length. */
struct slot {
    size_t at, len;
};

static size_t slot_len(unsigned level)
{
    return level > 0 ? sizeof(struct block_ref) : SECTOR_LEN;
}

static struct slot slot_in(size_t block_len, unsigned level, unsigned i)
{
    size_t at = min_u64(i * slot_len(level), block_len);

    return (struct slot){at, min_u64(slot_len(level), block_len - at)};
}

/* Returns the slot of a delta if that is changed, and otherwise an empty one. */
static struct slot changed_slot(const struct block *b, unsigned i)
{
    return b->unchanged >> i & 1 ? (struct slot){0} : slot_in(b->bytes.len, b->ref.level, i);
}

/* Copies len bytes from `at` on, of which those beyond the block's end are zeros. */
static void copy_padded(uint8_t *to, struct span block, size_t at, size_t len)
{
    size_t n = at < block.len ? min_u64(len, block.len - at) : 0;

    if (n > 0)
        memcpy(to, block.data + at, n);
    memset(to + n, 0, len - n);
}

uint64_t delta_compare(unsigned level, struct span origin, struct span bytes)
{
    size_t len = slot_len(level);
    uint64_t unchanged = 0;

    for (unsigned i = 0; i < N_SLOTS; i++) {
        uint8_t before[SECTOR_LEN], after[SECTOR_LEN];

        copy_padded(before, origin, i * len, len);
        copy_padded(after, bytes, i * len, len);
        unchanged |= (uint64_t)(memcmp(before, after, len) == 0) << i;
    }
    return unchanged;
}

uint64_t delta_slots_of_parts(uint32_t parts)
{
    uint64_t slots = 0;

    for (unsigned i = 0; i < N_SLOTS; i++)
        slots |= (uint64_t)(parts >> i / 2 & 1) << i;
    return slots;
}

size_t delta_changed_len(const struct block *b)
{
    size_t len = 0;

    for (unsigned i = 0; i < N_SLOTS; i++)
        len += changed_slot(b, i).len;
    return len;
}

void delta_fill(const struct block *b, struct span origin, uint8_t *bytes)
{
    for (unsigned i = 0; i < N_SLOTS; i++) {
        struct slot s = slot_in(b->bytes.len, b->ref.level, i);

        if (b->unchanged >> i & 1)
            copy_padded(bytes + s.at, origin, s.at, s.len);
    }
}

void delta_list_encode(struct buf *out, const struct block *blocks, unsigned n)
{
    buf_u32(out, n);
    for (const struct block *b = blocks; b < blocks + n; b++) {
        block_ref_encode(out, b->ref);
        block_ref_encode(out, b->origin);
        buf_u64(out, b->unchanged);
        buf_u32(out, (uint32_t)b->bytes.len);
    }
    for (const struct block *b = blocks; b < blocks + n; b++)
        for (unsigned i = 0; i < N_SLOTS; i++)
            buf_add(out, b->bytes.data + changed_slot(b, i).at, changed_slot(b, i).len);
}

/* Reads n rows, whose `bytes` get only a length, and checks them against the rest of the list. */
static int read_table(struct cursor *c, struct block *blocks, unsigned n)
{
    size_t changed_len = 0;

    for (struct block *b = blocks; b < blocks + n; b++) {
        b->ref = block_ref_decode(c);
        b->origin = block_ref_decode(c);
        b->unchanged = cursor_u64(c);
        b->bytes.len = cursor_u32(c);
        if (c->err != 0 || b->bytes.len > N_SLOTS * slot_len(b->ref.level) ||
            (b->origin.level != b->ref.level && !block_is_hole(b->origin)))
            return -EBADMSG;
        changed_len += delta_changed_len(b);
    }
    return changed_len == cursor_left(c) ? 0 : -EBADMSG;
}

static int expand_block(const struct block *b, struct cursor *changed, delta_origin_fn *load_origin,
                        void *arg, uint8_t *out)
{
    struct span origin = {0};

    if (b->unchanged != 0 && !block_is_hole(b->origin)) {
        int err = load_origin(arg, b->origin, &origin);

        if (err < 0)
            return err;
    }
    delta_fill(b, origin, out);
    for (unsigned i = 0; i < N_SLOTS; i++) {
        struct slot s = changed_slot(b, i);

        copy_padded(out + s.at, cursor_bytes(changed, s.len), 0, s.len);
    }
    return 0;
}

int delta_list_expand(struct span list, delta_origin_fn *load_origin, void *arg, uint8_t *out,
                      size_t out_len)
{
    struct cursor c = cursor_of(list);
    uint32_t n = cursor_u32(&c);
    struct buf table = {0};
    struct block *blocks;
    int err;

    if (n == 0 || n > DELTA_BLOCKS_MAX)
        return -EBADMSG;
    blocks = calloc(n, sizeof(*blocks));
    if (blocks == NULL)
        return -ENOMEM;
    err = read_table(&c, blocks, n);
    if (err == 0 && block_list_len(blocks, n) != out_len)
        err = -EBADMSG;
    if (err == 0) {
        block_list_encode_table(&table, blocks, n);
        err = table.err;
    }
    if (err == 0)
        out = mempcpy(out, table.data, table.len);
    for (unsigned i = 0; err == 0 && i < n; out += blocks[i++].bytes.len)
        err = expand_block(&blocks[i], &c, load_origin, arg, out);
    buf_fini(&table);
    free(blocks);
    return err;
}
