/* memory_room.c - measures the memory after each megabyte, since other programs use it too. */
#include "node/store/memory_room.h"

#include <stdatomic.h>

#include "common/base/minmax.h"
#include "common/host/budgets.h"
#include "common/host/memory.h"

#define CREDIT_MAX (1U << 20)

static uint64_t reserve_len(void)
{
    return memory_budget(MEMORY_BODIES) + 2 * memory_budget(MEMORY_BLOCK_BODIES);
}

void memory_room_measure(struct store_stats *out)
{
    struct host_memory m = host_memory();

    out->disk_total = m.total;
    out->disk_free = m.available;
    out->disk_room = m.available - min_u64(m.available, reserve_len());
}

bool memory_room_take(struct memory_room *room, uint64_t len)
{
    struct store_stats now;

    if (len == 0 || atomic_fetch_sub(&room->credit, (int64_t)len) >= (int64_t)len)
        return true;
    memory_room_measure(&now);
    room->credit = (int64_t)min_u64(now.disk_room - min_u64(now.disk_room, len), CREDIT_MAX);
    return len <= now.disk_room;
}

bool memory_room_lends(struct store *s, uint64_t len, struct reserve_floor floor)
{
    (void)s;
    return host_memory().available >= len + reserve_len() * floor.sixty_fourths / 64;
}
