/* timeline.h - all periods in which a condition held. {0} is empty; it is never freed. */
#ifndef KVFS_TESTS_WHOLE_CHECKS_TIMELINE_H
#define KVFS_TESTS_WHOLE_CHECKS_TIMELINE_H

#include "common/base/buf.h"

struct timeline {
    struct buf periods;
};

/* How much of a timeline lies after some time. */
struct overlap {
    uint64_t total_us, longest_us;
    unsigned n_periods;
};

/* Adds a period that ends now. It joins those that it touches. */
void timeline_add(struct timeline *t, uint64_t from_us);
struct overlap timeline_overlap(const struct timeline *t, uint64_t since_us);

#endif
