/* minmax.h - the smaller and the larger of two offsets, lengths or times. */
#ifndef KVFS_COMMON_BASE_MINMAX_H
#define KVFS_COMMON_BASE_MINMAX_H

#include <stdint.h>

static inline uint64_t min_u64(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static inline uint64_t max_u64(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

/* Compares two uint64_t, for qsort() and bsearch(). */
static inline int u64_cmp(const void *a, const void *b)
{
    const uint64_t *x = a, *y = b;

    return (*x > *y) - (*x < *y);
}

#endif
