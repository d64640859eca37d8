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
    MEMORY_INDEX_BLOCKS, /* a cache, as are the next two: the least recently used are evicted */
    MEMORY_DATA_BLOCKS,
    MEMORY_SKETCHES,
    MEMORY_REWRITE, /* stored data that one copy loads at a time; the rest follows in steps */
    /* On their way to one replica that lags. Writers wait briefly, and then leave it to repair. */
    MEMORY_LATE_BLOCKS,
    MEMORY_COMPRESSED, /* copies of blocks that wait to be sent; further ones travel plain */
    /*
     * Large flattened values for which no temporary file has room. Further ones fail with that
     * file's error: each needs all its parts at once, so waiting for each other would deadlock.
     */
    MEMORY_SPOOL,
    /* Of a mount. Only those of open files fail a call while the cluster takes writes. */
    /* Unflushed data. Files are committed or staged early, and their writers wait for that. */
    MEMORY_DIRTY,
    /* Replaces that for a file that could not be stored. Writers wait, and get the next error. */
    MEMORY_DIRTY_STUCK,
    /* The same for mapped pages. The kernel's write-back waits without a time limit. */
    MEMORY_DIRTY_PAGES,
    /* Requests without a thread in an outage. They go to temporary files, or stay in the kernel. */
    MEMORY_PARKED,
    /* Contents that open files fetch in advance. Further ones are fetched when read. */
    MEMORY_PREFETCH,
    /* All contents of open files. They go to temporary files (fs/file/spill.h). */
    MEMORY_OPEN_CONTENTS,
    MEMORY_N_OPEN,     /* files and directories; further opens fail */
    MEMORY_READ_AHEAD, /* windows shrink, and the least recently used blocks are evicted */
    MEMORY_KEY_CACHE,  /* stored entries are evicted; unstored ones have a limit of their own */
    MEMORY_LISTINGS,   /* old ones are evicted, and one that does not fit is read each time */
    MEMORY_N_NAMES,    /* unused names are evicted; those in use may exceed it */
    MEMORY_N_THREADS,  /* each may hold three copies of a write request; further calls wait */
    /* All threads in an outage. The further ones serve only calls with little data. */
    MEMORY_N_OUTAGE_THREADS,
    /* Of a node: */
    MEMORY_BODIES,       /* transfers use smaller buffers, and then queue (node/http/budget.h) */
    MEMORY_BLOCK_BODIES, /* beyond that, for replica messages; their senders back off and retry */
    MEMORY_FREE_HEAP,    /* more than this is given back to the kernel */
    MEMORY_TABLE_CACHE,  /* RocksDB evicts from it */
    MEMORY_WRITE_BUFFER, /* RocksDB has two for each column family; writers wait for a flush */
    MEMORY_REDIS_VIEWS,  /* the largest view is evicted and its walk fails; writers never wait */
    MEMORY_SCRUB,        /* its table of verified blocks; others are read for each snapshot */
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
