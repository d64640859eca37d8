/* block_map.c - a chained hash table of blocks with an LRU list. */
#include "common/client/blocks/block_map.h"

#include <errno.h>
#include <stdlib.h>

#define BUCKETS_MIN 16u

struct block_entry {
    struct block_entry *next; /* in its bucket */
    struct list lru;
    struct block_ref ref;
    struct value bytes;
};

/* Returns the link that points to the block's entry, or the NULL at the end of its bucket. */
static struct block_entry **link_to(const struct block_map *m, struct block_ref ref)
{
    struct block_entry **link = &m->buckets[block_ref_hash(ref) & (m->n_buckets - 1)];

    while (*link != NULL && !block_ref_eq((*link)->ref, ref))
        link = &(*link)->next;
    return link;
}

static int grow(struct block_map *m)
{
    size_t n = m->n_buckets > 0 ? 4 * m->n_buckets : BUCKETS_MIN;
    struct block_entry **buckets = calloc(n, sizeof(struct block_entry *));

    if (buckets == NULL)
        return -ENOMEM;
    if (m->n_buckets == 0)
        list_init(&m->lru);
    free(m->buckets);
    m->buckets = buckets;
    m->n_buckets = n;
    for (struct list *at = m->lru.next; at != &m->lru; at = at->next) {
        struct block_entry *e = container_of(at, struct block_entry, lru);

        e->next = NULL;
        *link_to(m, e->ref) = e;
    }
    return 0;
}

const struct value *block_map_find(struct block_map *m, struct block_ref ref)
{
    struct block_entry *e = m->n > 0 ? *link_to(m, ref) : NULL;

    if (e == NULL)
        return NULL;
    list_remove(&e->lru);
    list_insert(&m->lru, &e->lru);
    return &e->bytes;
}

int block_map_add(struct block_map *m, struct block_ref ref, struct value bytes)
{
    struct block_entry **link, *e;

    if (m->n == m->n_buckets && grow(m) < 0)
        return -ENOMEM;
    link = link_to(m, ref);
    if (*link != NULL)
        return 0;
    e = malloc(sizeof(*e));
    if (e == NULL)
        return -ENOMEM;
    *e = (struct block_entry){.ref = ref, .bytes = value_ref(bytes)};
    *link = e;
    list_insert(&m->lru, &e->lru);
    m->n++;
    m->n_bytes += sizeof(*e) + bytes.len;
    return 0;
}

void block_map_trim(struct block_map *m, size_t n_bytes)
{
    struct list *at = m->lru.next;

    while (m->n_bytes > n_bytes) {
        struct block_entry *e = container_of(at, struct block_entry, lru);

        at = at->next;
        *link_to(m, e->ref) = e->next;
        list_remove(&e->lru);
        m->n--;
        m->n_bytes -= sizeof(*e) + e->bytes.len;
        value_fini(&e->bytes);
        free(e);
    }
}

void block_map_fini(struct block_map *m)
{
    block_map_trim(m, 0);
    free(m->buckets);
    *m = (struct block_map){0};
}
