/* timeline.c - disjoint periods, oldest first. */
#include "tests/whole/checks/timeline.h"

#include "common/base/minmax.h"
#include "tests/whole/sched/vt.h"

struct period {
    uint64_t from_us, to_us;
};

static size_t n_periods(const struct timeline *t)
{
    return t->periods.len / sizeof(struct period);
}

static struct period period_at(const struct timeline *t, size_t i)
{
    return ((const struct period *)(const void *)t->periods.data)[i];
}

void timeline_add(struct timeline *t, uint64_t from_us)
{
    struct period added = {from_us, vt_now()};

    for (size_t i = n_periods(t); i > 0 && period_at(t, i - 1).to_us >= added.from_us; i--) {
        added.from_us = min_u64(added.from_us, period_at(t, i - 1).from_us);
        t->periods.len -= sizeof(added);
    }
    buf_add(&t->periods, &added, sizeof(added));
}

struct overlap timeline_overlap(const struct timeline *t, uint64_t since_us)
{
    struct overlap o = {0};

    for (size_t i = n_periods(t); i > 0 && period_at(t, i - 1).to_us > since_us; i--) {
        struct period p = period_at(t, i - 1);
        uint64_t len_us = p.to_us - max_u64(p.from_us, since_us);

        o.n_periods++;
        o.total_us += len_us;
        o.longest_us = max_u64(o.longest_us, len_us);
    }
    return o;
}
