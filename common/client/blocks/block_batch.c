/* block_batch.c - the blocks of one message. */
#include "common/client/blocks/block_batch.h"

#include <errno.h>
#include <stdlib.h>

#include "common/client/blocks/block_map.h"

int block_batch_add(struct block_batch *b, struct block_ref ref, struct block_ref origin,
                    struct value bytes)
{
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
    b->blocks[b->n++] = (struct block){ref, origin, value_span(bytes)};
    return 0;
}

int block_batch_encode(const struct block_batch *b, struct rope *out)
{
    struct buf table = {0};
    struct value shared = {0};
    int err;

    if (b->n == 0)
        return 0;
    block_list_encode_table(&table, b->blocks, b->n);
    err = table.err < 0 ? table.err : value_copy(buf_span(&table), &shared);
    if (err == 0)
        err = rope_add(out, shared);
    for (size_t i = 0; i < b->bytes.n && err == 0; i++)
        err = rope_add(out, b->bytes.pieces[i]);
    value_fini(&shared);
    buf_fini(&table);
    return err;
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

void block_batch_fini(struct block_batch *b)
{
    rope_fini(&b->bytes);
    free(b->blocks);
    *b = (struct block_batch){0};
}
