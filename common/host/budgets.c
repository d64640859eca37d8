/* budgets.c - below AMPLE_MEMORY, each budget is proportional to the memory, down to a minimum. */
#include "common/host/budgets.h"

#include <stdatomic.h>

#include "common/base/minmax.h"
#include "common/host/memory.h"

#define MIB (UINT64_C(1) << 20)
#define AMPLE_MEMORY (2048 * MIB)
#define MEMORY_PER_THREAD (6 * MIB)
#define OUTAGE_THREADS_FACTOR 4U
#define MEMORY_PER_OPEN 8192U /* several times what an open file takes without contents */
#define OPEN_CONTENTS_PART 32U

/* clang-format off */
static const struct {
    uint64_t max, min;
} budgets[N_MEMORY_USES] = {
    [MEMORY_INDEX_BLOCKS] = { 16 * MIB,  2 * MIB}, /* the index of about 20 GiB */
    [MEMORY_DATA_BLOCKS]  = {  8 * MIB,  2 * MIB},
    [MEMORY_SKETCHES]     = {  4 * MIB,  MIB / 2}, /* those of about 60 MiB */
    [MEMORY_REWRITE]      = {  4 * MIB,  MIB / 2},
    [MEMORY_LATE_BLOCKS]  = { 32 * MIB,  8 * MIB},
    [MEMORY_COMPRESSED]   = { 64 * MIB,  8 * MIB},
    [MEMORY_SPOOL]        = {512 * MIB, 32 * MIB}, /* the parts of 256 MiB, and their join */
    [MEMORY_DIRTY]        = {128 * MIB, 16 * MIB},
    [MEMORY_DIRTY_STUCK]  = {128 * MIB, 64 * MIB},
    [MEMORY_DIRTY_PAGES]  = {512 * MIB, 64 * MIB},
    [MEMORY_PARKED]       = {128 * MIB,  8 * MIB},
    [MEMORY_READ_AHEAD]   = { 64 * MIB, 16 * MIB},
    [MEMORY_PREFETCH]     = { 32 * MIB,  4 * MIB},
    [MEMORY_KEY_CACHE]    = { 64 * MIB,  8 * MIB},
    [MEMORY_LISTINGS]     = { 32 * MIB,  4 * MIB},
    [MEMORY_N_NAMES]      = {   100000,    10000},
    [MEMORY_N_THREADS]    = {     1024,       16},
    [MEMORY_N_OUTAGE_THREADS] = { 1024,       64},
    [MEMORY_BODIES]       = {256 * MIB, 32 * MIB},
    [MEMORY_BLOCK_BODIES] = { 64 * MIB, 16 * MIB},
    [MEMORY_FREE_HEAP]    = { 32 * MIB,  4 * MIB},
    [MEMORY_TABLE_CACHE]  = { 32 * MIB,  8 * MIB},
    [MEMORY_WRITE_BUFFER] = { 16 * MIB,  4 * MIB},
    [MEMORY_REDIS_VIEWS]  = { 64 * MIB, 16 * MIB},
    [MEMORY_SCRUB]        = { 64 * MIB,  2 * MIB},
};
/* clang-format on */

static _Atomic uint64_t total; /* 0: not known yet */

void memory_budgets_set_total(uint64_t bytes)
{
    total = bytes;
    host_memory_set_limit(bytes);
}

uint64_t memory_budget(enum memory_use use)
{
    uint64_t share;

    if (total == 0)
        total = host_memory().total;
    /* These are no caches: programs decide how much they need, so any memory is of use. */
    if (use == MEMORY_OPEN_CONTENTS)
        return total / OPEN_CONTENTS_PART;
    if (use == MEMORY_N_OPEN)
        return total / MEMORY_PER_OPEN;
    if (total >= AMPLE_MEMORY)
        return budgets[use].max;
    if (use == MEMORY_N_THREADS)
        share = total / MEMORY_PER_THREAD;
    else if (use == MEMORY_N_OUTAGE_THREADS)
        share = min_u64(total / MEMORY_PER_THREAD * OUTAGE_THREADS_FACTOR, budgets[use].max);
    else
        share = budgets[use].max * total / AMPLE_MEMORY;
    return max_u64(share, budgets[use].min);
}
