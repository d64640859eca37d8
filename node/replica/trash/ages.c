/* ages.c - the histogram, and the choice of a horizon. */
#include "node/replica/trash/ages.h"

#include "common/base/minmax.h"

#define RECORD_LEN 192U /* about: without key and attributes */
#define LEAST_PART 8U

struct bulk bulk_of(struct span key, const struct record *rec)
{
    uint64_t len = record_is_tree(rec) ? rec->size - block_hole_len(rec->root, rec->size) : 0;

    if (ballot_is_none(rec->version))
        return (struct bulk){0};
    return (struct bulk){1, key.len + RECORD_LEN + rec->attrs.len, record_flat_size(rec),
                         (len + BLOCK_LEN_MAX - 1) / BLOCK_LEN_MAX * BLOCK_LEN_MAX};
}

struct bulk bulk_plus(struct bulk a, struct bulk b)
{
    return (struct bulk){a.n + b.n, a.record_len + b.record_len, a.flat_len + b.flat_len,
                         a.tree_len + b.tree_len};
}

struct bulk bulk_minus(struct bulk a, struct bulk b)
{
    return (struct bulk){
        a.n - min_u64(a.n, b.n), a.record_len - min_u64(a.record_len, b.record_len),
        a.flat_len - min_u64(a.flat_len, b.flat_len), a.tree_len - min_u64(a.tree_len, b.tree_len)};
}

static uint64_t bucket_of(uint64_t age_us)
{
    uint64_t age = age_us / 1000, n_doublings = 0;

    for (; age >= 2 * AGES_PER_DOUBLING; age /= 2)
        n_doublings++;
    return min_u64(n_doublings * AGES_PER_DOUBLING + age, AGES_N_BUCKETS - 1);
}

void ages_add(struct ages *a, uint64_t time_us, struct bulk bulk)
{
    struct age_bucket *b;

    a->oldest_us = a->total.n == 0 ? time_us : min_u64(a->oldest_us, time_us);
    a->total = bulk_plus(a->total, bulk);
    if (time_us >= a->now_us) {
        a->n_postdated++;
        return;
    }
    b = &a->buckets[bucket_of(a->now_us - time_us)];
    b->bulk = bulk_plus(b->bulk, bulk);
    b->newest_us = max_u64(b->newest_us, time_us);
}

uint64_t ages_choose_horizon(const struct ages *a, struct excess excess)
{
    uint64_t n = excess.n > 0 ? max_u64(excess.n, a->total.n / LEAST_PART) : 0;
    uint64_t len = excess.len > 0 ? max_u64(excess.len, bulk_len(a->total) / LEAST_PART) : 0;
    uint64_t horizon_us = 0;
    struct bulk gone = {0};

    for (unsigned i = AGES_N_BUCKETS; i-- > 0 && (gone.n < n || bulk_len(gone) < len);) {
        const struct age_bucket *b = &a->buckets[i];

        if (b->bulk.n > 0 &&
            (gone.n < n || !excess.spares_authors || bulk_contents_len(b->bulk) > 0))
            horizon_us = b->newest_us + 1;
        gone = bulk_plus(gone, b->bulk);
    }
    return horizon_us;
}
