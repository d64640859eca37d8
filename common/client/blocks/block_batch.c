/* block_batch.c - the blocks of one message. */
#include "common/client/blocks/block_batch.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/client/blocks/block_map.h"
#include "common/proto/encodings/compressed.h"
#include "common/proto/encodings/delta.h"

int block_batch_add(struct block_batch *b, struct block_ref ref, struct block_ref origin,
                    struct value bytes)
{
    return block_batch_add_block(b, &(struct block){.ref = ref, .origin = origin}, bytes);
}

int block_batch_add_block(struct block_batch *b, const struct block *block, struct value bytes)
{
    struct block added = *block;

    assert(!block->is_partial || block->unchanged != 0);
    if (b->n == b->cap) {
        unsigned cap = b->cap > 0 ? 2 * b->cap : 8;
        struct block *blocks = reallocarray(b->blocks, cap, sizeof(*blocks));

        if (blocks == NULL)
            return -ENOMEM;
        b->blocks = blocks;
        b->cap = cap;
    }
    if (rope_add(&b->bytes, bytes) < 0)
        return -ENOMEM;
    added.bytes = value_span(bytes);
    b->blocks[b->n++] = added;
    if (added.unchanged != 0) {
        b->deltas_len += bytes.len;
        b->changed_len += delta_changed_len(&added);
    } else {
        b->saved_len += block_plain_len(&added) - bytes.len;
    }
    return 0;
}

static int add_copy(struct rope *out, struct span bytes)
{
    struct value shared = {0};
    int err = value_copy(bytes, &shared);

    if (err == 0)
        err = rope_add(out, shared);
    value_fini(&shared);
    return err;
}

int block_batch_encode(const struct block_batch *b, struct rope *out)
{
    static const uint8_t zeros[BLOCK_LIST_PADDED_TO];
    struct buf copied = {0};
    size_t n_zeros = 0;
    int err;

    if (b->n == 0)
        return 0;
    if (b->deltas_len > 0)
        delta_list_encode(&copied, b->blocks, b->n);
    else if (b->saved_len > 0)
        n_zeros = block_list_encode_padded_table(&copied, b->blocks, b->n);
    else
        block_list_encode_table(&copied, b->blocks, b->n);
    err = copied.err < 0 ? copied.err : add_copy(out, buf_span(&copied));
    for (size_t i = 0; b->deltas_len == 0 && i < b->bytes.n && err == 0; i++)
        err = rope_add(out, b->bytes.pieces[i]);
    if (err == 0 && n_zeros > 0)
        err = add_copy(out, span_of(zeros, n_zeros));
    buf_fini(&copied);
    return err;
}

uint32_t block_batch_expanded_len(const struct block_batch *b)
{
    return b->deltas_len > 0 ? (uint32_t)block_list_len(b->blocks, b->n) : 0;
}

void block_batch_origins(const struct block_batch *b, struct buf *refs)
{
    for (unsigned i = 0; i < b->n; i++)
        if (b->blocks[i].unchanged != 0 && !block_is_hole(b->blocks[i].origin))
            block_ref_encode(refs, b->blocks[i].origin);
}

int block_batch_dependencies(const struct block_batch *b, struct buf *refs)
{
    struct block_map inside = {0};
    int err = 0;

    for (unsigned i = 0; i < b->n && err == 0; i++) {
        const struct block *block = &b->blocks[i];
        unsigned n_children = block->ref.level > 0 ? block_n_refs(block->bytes) : 0;

        for (unsigned k = 0; k < n_children; k++) {
            struct block_ref child = block_ref_at(block->bytes, k);

            if (!block_is_hole(child) && block_map_find(&inside, child) == NULL)
                block_ref_encode(refs, child);
        }
        err = block_map_add(&inside, block->ref, (struct value){0});
    }
    block_map_fini(&inside);
    return err < 0 ? err : refs->err;
}

/* Borrows the bytes of a block of the batch. */
static struct value bytes_of(const struct block_batch *b, const struct block *block)
{
    const struct value *piece = b->bytes.pieces;

    while ((uintptr_t)block->bytes.data - (uintptr_t)piece->data >= piece->len) {
        piece++;
        assert(piece < b->bytes.pieces + b->bytes.n);
    }
    return (struct value){piece->blob, block->bytes.data, block->bytes.len};
}

int block_batch_add_from(struct block_batch *b, const struct block_batch *from, unsigned i)
{
    const struct block *block = &from->blocks[i];

    return block_batch_add_block(b, block, bytes_of(from, block));
}

int block_batch_add_all(struct block_batch *b, const struct block_batch *from)
{
    int err = 0;

    for (unsigned i = 0; i < from->n && err == 0; i++)
        err = block_batch_add_from(b, from, i);
    return err;
}

int block_batch_add_expanded(struct block_batch *b, const struct block_batch *from)
{
    uint8_t room[BLOCK_LEN_MAX];
    int err = 0;

    for (unsigned i = 0; i < from->n && err == 0; i++) {
        struct block block = from->blocks[i];
        struct value plain = {0};

        err = block_expand(&block, room);
        if (err == 0)
            err = value_copy(block.bytes, &plain);
        if (err == 0)
            err = block_batch_add_block(b, &block, plain);
        value_fini(&plain);
    }
    return err;
}

/* Appends `as`, with the bytes of a block of `from`. Those that it lacks come from `origin`. */
static int add_filled(struct block_batch *b, const struct block *as, const struct block_batch *from,
                      const struct block *block, struct span origin)
{
    struct value filled;
    int err;

    if (!block->is_partial)
        return block_batch_add_block(b, as, bytes_of(from, block));
    if (value_copy(block->bytes, &filled) < 0)
        return -ENOMEM;
    delta_fill(block, origin, filled.blob->data);
    err = block_batch_add_block(b, as, filled);
    value_fini(&filled);
    return err;
}

int block_batch_add_whole(struct block_batch *b, const struct block_batch *from, unsigned i,
                          struct span origin)
{
    const struct block *block = &from->blocks[i];

    return add_filled(b, &(struct block){.ref = block->ref, .origin = block->origin}, from, block,
                      origin);
}

static bool is_parent(const struct block *b, struct block_ref child)
{
    for (size_t at = 0; b->ref.level == child.level + 1 && at < b->bytes.len; at += sizeof(child))
        if (memcmp(b->bytes.data + at, &child, sizeof(child)) == 0)
            return true;
    return false;
}

/* An origin helps only a replica that has it. So a block takes over that of a skipped one. */
static int add_rebased(struct block_batch *b, const struct block_batch *from, unsigned i,
                       const struct block_batch *skipped)
{
    struct block rebased = from->blocks[i];

    for (unsigned k = 0; k < skipped->n; k++) {
        const struct block *old = &skipped->blocks[k];

        if (block_ref_eq(old->ref, rebased.origin)) {
            rebased.origin = old->origin;
            rebased.unchanged &= old->unchanged;
            rebased.is_partial &= old->is_partial && rebased.unchanged != 0;
            return add_filled(b, &rebased, from, &from->blocks[i], old->bytes);
        }
    }
    return block_batch_add_from(b, from, i);
}

int block_batch_merge(const struct block_batch *earlier, const struct block_batch *later,
                      struct block_ref root, struct block_batch *out)
{
    bool *needed = calloc(earlier->n + 1, sizeof(*needed));
    int err = 0;

    if (needed == NULL)
        return -ENOMEM;
    for (unsigned i = earlier->n; i-- > 0;) {
        struct block_ref ref = earlier->blocks[i].ref;

        needed[i] = block_ref_eq(ref, root);
        for (unsigned k = 0; k < later->n && !needed[i]; k++)
            needed[i] = is_parent(&later->blocks[k], ref);
        for (unsigned k = i + 1; k < earlier->n && !needed[i]; k++)
            needed[i] = needed[k] && is_parent(&earlier->blocks[k], ref);
    }
    for (unsigned i = 0; i < earlier->n && err == 0; i++)
        if (needed[i])
            err = block_batch_add_from(out, earlier, i);
    for (unsigned i = 0; i < later->n && err == 0; i++)
        err = add_rebased(out, later, i, earlier);
    free(needed);
    return err;
}

void block_batch_fini(struct block_batch *b)
{
    rope_fini(&b->bytes);
    free(b->blocks);
    *b = (struct block_batch){0};
}
