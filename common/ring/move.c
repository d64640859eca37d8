/* move.c - compares two rings range by range. Each range ends at a point of one of them. */
#include "common/ring/move.h"

#include <stdlib.h>

struct move {
    const struct ring *old;
    struct buf sets; /* of const unsigned *: old replicas, possibly repeated */
    bool needs[];    /* by node */
};

static bool are_same(const struct layout *l, const unsigned *old, const unsigned *next)
{
    unsigned n = ring_n_replicas(l->ring);

    if (n != ring_n_replicas(l->next))
        return false;
    for (unsigned i = 0; i < n; i++)
        if (!ring_set_has(old, n, next[i]))
            return false;
    return true;
}

bool move_concerns(const struct layout *l, struct span key, unsigned node)
{
    return ring_is_replica(l->next, key, node) &&
           !are_same(l, ring_replicas(l->ring, key), ring_replicas(l->next, key));
}

static void add_set(struct move *m, const unsigned *set)
{
    buf_add(&m->sets, (const void *)&set, sizeof(set));
    for (unsigned i = 0; i < ring_n_replicas(m->old); i++)
        m->needs[set[i]] = true;
}

static void add_ranges(struct move *m, const struct layout *l, const struct ring *ends,
                       unsigned node)
{
    for (unsigned i = 0; i < ring_n_points(ends); i++) {
        uint64_t end = ring_point(ends, i);

        if (ring_is_replica_at(l->next, end, node) &&
            !are_same(l, ring_replicas_at(l->ring, end), ring_replicas_at(l->next, end)))
            add_set(m, ring_replicas_at(l->ring, end));
    }
}

struct move *move_new(const struct layout *l, unsigned node)
{
    struct move *m = calloc(1, sizeof(*m) + l->n_nodes * sizeof(m->needs[0]));

    if (m == NULL)
        return NULL;
    m->old = l->ring;
    if (ring_hash(l->ring) == ring_hash(l->next)) {
        add_ranges(m, l, l->ring, node);
        add_ranges(m, l, l->next, node);
    } else if (ring_has(l->next, node)) { /* its keys may come from anywhere */
        for (uint32_t i = 0; i < ring_n_sets(l->ring); i++)
            add_set(m, ring_set(l->ring, i));
    }
    if (m->sets.err == 0)
        return m;
    move_free(m);
    return NULL;
}

void move_free(struct move *m)
{
    if (m == NULL)
        return;
    buf_fini(&m->sets);
    free(m);
}

bool move_needs(const struct move *m, unsigned source)
{
    return m->needs[source];
}

bool move_covered(const struct move *m, const bool *answered)
{
    const unsigned *const *sets = (const void *)m->sets.data;

    for (size_t s = 0; s < m->sets.len / sizeof(*sets); s++) {
        unsigned n = 0;

        for (unsigned i = 0; i < ring_n_replicas(m->old); i++)
            n += answered[sets[s][i]];
        if (n < ring_majority(m->old))
            return false;
    }
    return true;
}
