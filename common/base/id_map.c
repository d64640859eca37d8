/* id_map.c - open addressing with linear probing. A removed id keeps its slot until a rehash. */
#include "common/base/id_map.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>

#include "common/base/hash.h"

#define CAP_MIN 16u

void id_map_fini(struct id_map *m)
{
    free(m->slots);
    *m = (struct id_map){0};
}

/* Returns the slot of the id, or the free one where it belongs. */
static struct id_slot *probe(const struct id_map *m, uint64_t id)
{
    size_t i = hash_fmix64(id) & (m->cap - 1);

    while (m->slots[i].id != 0 && m->slots[i].id != id)
        i = (i + 1) & (m->cap - 1);
    return &m->slots[i];
}

uint64_t id_map_get(const struct id_map *m, uint64_t id)
{
    return m->cap > 0 ? probe(m, id)->value : 0;
}

int id_map_rehash(struct id_map *m)
{
    struct id_map next = {.cap = CAP_MIN};

    for (size_t i = 0; i < m->cap; i++)
        next.n_used += m->slots[i].value != 0;
    while (next.cap < 2 * next.n_used)
        next.cap *= 2;
    next.slots = calloc(next.cap, sizeof(*next.slots));
    if (next.slots == NULL)
        return -ENOMEM;
    for (size_t i = 0; i < m->cap; i++)
        if (m->slots[i].value != 0)
            *probe(&next, m->slots[i].id) = m->slots[i];
    free(m->slots);
    *m = next;
    return 0;
}

static bool is_full(const struct id_map *m)
{
    return m->n_used >= m->cap / 4 * 3;
}

size_t id_map_len_after_add(const struct id_map *m)
{
    return (m->cap == 0 ? CAP_MIN : is_full(m) ? 2 * m->cap : m->cap) * sizeof(*m->slots);
}

int id_map_set(struct id_map *m, uint64_t id, uint64_t value)
{
    assert(id != 0);
    if (m->cap == 0 || probe(m, id)->id != id) {
        if (value == 0)
            return 0;
        if (is_full(m) && id_map_rehash(m) < 0)
            return -ENOMEM;
        m->n_used++;
    }
    *probe(m, id) = (struct id_slot){id, value};
    return 0;
}
