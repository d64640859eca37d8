/*
 * budgets.h - the limits of caches and buffers, which shrink with the memory of a small machine or
 * cgroup. Any thread. The first call reads that size, which then holds for the life of the process.
 */
#ifndef KVFS_COMMON_HOST_BUDGETS_H
#define KVFS_COMMON_HOST_BUDGETS_H

#include <stdint.h>

/* In bytes, unless the name begins with N. */
enum memory_use {
    /* Of any process: */
    MEMORY_INDEX_BLOCKS,
    MEMORY_DATA_BLOCKS,
    MEMORY_LATE_BLOCKS, /* on their way to one replica that lags */
    MEMORY_SPOOL,       /* large values for which no temporary file has room */
    /* Of a mount: */
    MEMORY_DIRTY,       /* unflushed data at which writers wait */
    MEMORY_DIRTY_PAGES, /* the same for mapped pages, while nothing can be stored */
    MEMORY_READ_AHEAD,
    MEMORY_PREFETCH, /* the contents of small open files */
    MEMORY_KEY_CACHE,
    MEMORY_LISTINGS,
    MEMORY_N_NAMES,
    MEMORY_N_THREADS, /* each may hold three copies of a write request */
    /* Of a node: */
    MEMORY_BODIES,
    MEMORY_BLOCK_BODIES, /* beyond that, for blocks: the uploads that fill it wait for them */
    MEMORY_FREE_HEAP,    /* that is not given back to the kernel */
    MEMORY_TABLE_CACHE,  /* of RocksDB, as is the next */
    MEMORY_WRITE_BUFFER, /* a busy node has two for each column family */
    MEMORY_REDIS_VIEWS,
    N_MEMORY_USES,
};

#define MEMORY_TOTAL_MIN (64 << 20) /* the least that an option may state */

/*
 * Derives the budgets from this size instead, and limits host_memory() to it; 0: the measured size.
 * Call it at start-up, because users of a budget may keep the value that they have read.
 */
void memory_budgets_set_total(uint64_t bytes);
uint64_t memory_budget(enum memory_use use);

#endif
