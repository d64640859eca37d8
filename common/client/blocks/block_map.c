/* block_map.c - a hash table of blocks with an LRU list. */
#include "common/client/blocks/block_map.h"

#include <errno.h>
#include <stdlib.h>

struct block_entry {
    struct hash_link link;
    struct list lru;
    struct block_ref ref;
    struct value bytes;
};

static struct block_entry *find(struct block_map *m, struct block_ref ref, uint64_t hash)
{
    for (struct hash_link *l = NULL; (l = hash_table_find(&m->by_ref, hash, l)) != NULL;)
        if (block_ref_eq(container_of(l, struct block_entry, link)->ref, ref))
            return container_of(l, struct block_entry, link);
    return NULL;
}

const struct value *block_map_find(struct block_map *m, struct block_ref ref)
{
    struct block_entry *e = find(m, ref, block_ref_hash(ref));

    if (e == NULL)
        return NULL;
    list_move(&m->lru, &e->lru);
    return &e->bytes;
}

int block_map_add(struct block_map *m, struct block_ref ref, struct value bytes)
{
    uint64_t hash = block_ref_hash(ref);
    struct block_entry *e;

    if (find(m, ref, hash) != NULL)
        return 0;
    e = malloc(sizeof(*e));
    if (e == NULL)
        return -ENOMEM;
    *e = (struct block_entry){.ref = ref, .bytes = value_ref(bytes)};
    if (m->by_ref.n == 0)
        list_init(&m->lru);
    hash_table_add(&m->by_ref, &e->link, hash);
    list_insert(&m->lru, &e->lru);
    m->n_bytes += sizeof(*e) + bytes.len;
    return 0;
}

void block_map_trim(struct block_map *m, size_t n_bytes)
{
    struct list *at = m->lru.next;

    while (m->n_bytes > n_bytes) {
        struct block_entry *e = container_of(at, struct block_entry, lru);

        at = at->next;
        hash_table_remove(&m->by_ref, &e->link);
        list_remove(&e->lru);
        m->n_bytes -= sizeof(*e) + e->bytes.len;
        value_fini(&e->bytes);
        free(e);
    }
}

void block_map_fini(struct block_map *m)
{
    block_map_trim(m, 0);
    *m = (struct block_map){0};
}
