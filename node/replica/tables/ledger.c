/* ledger.c - a row of counters for each replica set of this node. */
#include "node/replica/tables/ledger.h"

#include <stdlib.h>

struct ledger {
    const struct ring *ring;
    unsigned self;
    struct usage *rows[]; /* by set; NULL for the sets of others */
};

bool ledger_counts(const struct ring *ring, const unsigned *set, unsigned self, struct span earlier)
{
    bool is_member = false;

    for (unsigned i = 0; i < ring_n_replicas(ring); i++) {
        if (set[i] / 8 < earlier.len && (earlier.data[set[i] / 8] >> set[i] % 8 & 1))
            return false;
        is_member |= set[i] == self;
    }
    return is_member;
}

struct ledger *ledger_new(const struct ring *ring, unsigned self, size_t n_quotas)
{
    struct ledger *l = calloc(1, sizeof(*l) + ring_n_sets(ring) * sizeof(struct usage *));

    if (l == NULL)
        return NULL;
    l->ring = ring;
    l->self = self;
    for (uint32_t i = 0; i < ring_n_sets(ring); i++) {
        if (!ledger_counts(ring, ring_set(ring, i), self, (struct span){0}))
            continue;
        l->rows[i] = calloc(n_quotas, sizeof(struct usage));
        if (l->rows[i] == NULL) {
            ledger_free(l);
            return NULL;
        }
    }
    return l;
}

void ledger_free(struct ledger *l)
{
    for (uint32_t i = 0; l != NULL && i < ring_n_sets(l->ring); i++)
        free(l->rows[i]);
    free(l);
}

bool ledger_is_of(const struct ledger *l, const struct ring *ring)
{
    return l != NULL && l->ring == ring;
}

struct usage *ledger_row(struct ledger *l, struct span key)
{
    return l != NULL ? l->rows[ring_set_of(l->ring, key)] : NULL;
}

void ledger_sum(const struct ledger *l, struct span earlier, struct usage_table *quotas)
{
    for (uint32_t i = 0; i < ring_n_sets(l->ring); i++) {
        if (l->rows[i] == NULL || !ledger_counts(l->ring, ring_set(l->ring, i), l->self, earlier))
            continue;
        for (size_t q = 0; q < quotas->n; q++)
            quotas->rows[q].used = usage_plus(quotas->rows[q].used, l->rows[i][q]);
    }
}
