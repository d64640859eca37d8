/* verified.c - blocks that were written together have neighbouring ids, and share a slot. */
#include "node/replica/tables/verified.h"

#include "common/host/budgets.h"
#include "node/replica/tables/leases.h"

#define RUN_MASK UINT64_C(63) /* the bits of a block id that select a bit in a slot */

void verified_fini(struct verified *v)
{
    id_map_fini(&v->runs);
}

bool verified_has(const struct verified *v, struct block_ref ref)
{
    uint64_t id = block_id(ref);

    return id_map_get(&v->runs, id | RUN_MASK) >> (id & RUN_MASK) & 1;
}

/* A full table keeps what it has. Snapshots repeat the same order, so eviction would never hit. */
void verified_add(struct verified *v, struct block_ref ref)
{
    uint64_t id = block_id(ref), bits = id_map_get(&v->runs, id | RUN_MASK);

    if (bits != 0 || id_map_len_after_add(&v->runs) <= memory_budget(MEMORY_SCRUB))
        (void)id_map_set(&v->runs, id | RUN_MASK, bits | UINT64_C(1) << (id & RUN_MASK));
}
