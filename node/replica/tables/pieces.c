/* pieces.c - a small map, which each stage and commit scans while an upload is under way. */
#include "node/replica/tables/pieces.h"

#include "common/base/hash.h"

#define PIECES_MAX 8192u /* bounds those scans; 32 GiB in pieces of the usual size */

/* The name of a data block begins like that of an index block of its series. */
static uint64_t series_of(struct block_ref ref)
{
    return hash_xxh3(span_of(ref.index.series, sizeof(ref.index.series))) | 1;
}

void pieces_add(struct pieces *p, uint64_t id, struct block_ref root)
{
    if (p->n < PIECES_MAX && id_map_get(&p->owners, id) == 0 &&
        id_map_set(&p->owners, id, series_of(root)) == 0)
        p->n++;
}

void pieces_remove(struct pieces *p, uint64_t id)
{
    if (id_map_get(&p->owners, id) == 0)
        return;
    (void)id_map_set(&p->owners, id, 0);
    if (--p->n == 0)
        pieces_fini(p);
}

void pieces_adopt(struct pieces *p, const struct block *blocks, unsigned n)
{
    struct id_map heirs = {0};

    for (const struct block *b = blocks; p->n > 0 && b < blocks + n; b++)
        for (unsigned i = 0; b->ref.level > 0 && i < block_n_refs(b->bytes); i++)
            (void)id_map_set(&heirs, series_of(block_ref_at(b->bytes, i)), series_of(b->ref));
    for (size_t i = 0; i < p->owners.cap; i++) {
        uint64_t *owner = &p->owners.slots[i].value;

        if (*owner != 0 && id_map_get(&heirs, *owner) != 0)
            *owner = id_map_get(&heirs, *owner);
    }
    id_map_fini(&heirs);
}

void pieces_commit(struct pieces *p, struct block_ref root, void (*fn)(void *arg, uint64_t id),
                   void *arg)
{
    uint64_t series = series_of(root);

    for (size_t i = 0; i < p->owners.cap; i++) {
        struct id_slot piece = p->owners.slots[i];

        if (piece.value == series) {
            fn(arg, piece.id);
            pieces_remove(p, piece.id);
        }
    }
}

void pieces_fini(struct pieces *p)
{
    id_map_fini(&p->owners);
    p->n = 0;
}
