/* disks.c - combines the nodes' disks by replica set. */
#include "common/client/usage/disks.h"

#include <errno.h>
#include <stdlib.h>

#include "common/base/minmax.h"
#include "common/proto/encodings/parity_setting.h"

#define UNKNOWN UINT64_MAX

enum measure { MEASURE_TOTAL, MEASURE_FREE, MEASURE_ROOM };

struct disk {
    uint64_t bytes;
    bool is_usable;
};

static struct disk disk_of(const struct health *h, unsigned node, enum measure what)
{
    struct health_info info = health_get(h, node);
    const uint64_t bytes[] = {[MEASURE_TOTAL] = info.disk_total,
                              [MEASURE_FREE] = info.disk_free,
                              [MEASURE_ROOM] = info.disk_room};

    return (struct disk){info.disk_total > 0 ? bytes[what] : UNKNOWN,
                         what != MEASURE_ROOM || health_alive(&info)};
}

/*
 * Returns the most that a majority of the n disks each have. Nodes that are down do not count,
 * unless too few are left: an outage must not look like a full disk.
 */
static uint64_t of_majority(const struct disk *disks, unsigned n)
{
    unsigned majority = n / 2 + 1, n_usable = 0;
    uint64_t most = 0;

    for (unsigned i = 0; i < n; i++)
        n_usable += disks[i].is_usable;
    for (unsigned i = 0; i < n; i++) {
        unsigned n_enough = 0;

        for (unsigned k = 0; k < n; k++)
            n_enough +=
                disks[k].bytes >= disks[i].bytes && (disks[k].is_usable || n_usable < majority);
        if (n_enough >= majority)
            most = max_u64(most, disks[i].bytes);
    }
    return most;
}

uint64_t disks_room_for(const struct health *h, struct span key)
{
    const struct ring *ring = health_layout(h)->ring;
    const unsigned *set = ring_replicas(ring, key);
    unsigned n = ring_n_replicas(ring);
    struct disk *disks = calloc(n, sizeof(*disks));
    uint64_t room;

    if (disks == NULL)
        return UNKNOWN;
    for (unsigned i = 0; i < n; i++)
        disks[i] = disk_of(h, set[i], MEASURE_ROOM);
    room = of_majority(disks, n);
    free(disks);
    return room;
}

int disks_refuse(const struct health *h, struct span key, struct err *why)
{
    const struct ring *ring = health_layout(h)->ring;
    bool is_held_up = false;

    for (unsigned i = 0; i < ring_n_replicas(ring); i++)
        is_held_up |= health_get(h, ring_replicas(ring, key)[i]).is_held_up;
    return err_set(why, -ENOSPC, "no space left on a majority of the key's replicas%s",
                   is_held_up ? PARITY_HELD_UP_TEXT : "");
}

/* A node that holds a tenth of all keys is full when the cluster holds ten times its disk. */
static struct disk scaled(struct disk d, double load)
{
    d.bytes = (double)d.bytes < load * 0x1p63 ? (uint64_t)((double)d.bytes / load) : UNKNOWN;
    return d;
}

static uint64_t of_fullest_set(const struct health *h, enum measure what)
{
    const struct ring *ring = health_layout(h)->ring;
    unsigned n_nodes = ring_n_nodes(ring), n_replicas = ring_n_replicas(ring);
    struct disk *by_node = calloc(n_nodes + n_replicas, sizeof(*by_node)), *set;
    uint64_t least = UNKNOWN;

    if (by_node == NULL)
        return 0;
    set = by_node + n_nodes;
    for (unsigned i = 0; i < n_nodes; i++)
        by_node[i] = scaled(disk_of(h, i, what), ring_load(ring, i));
    for (uint32_t i = 0; i < ring_n_sets(ring); i++) {
        for (unsigned k = 0; k < n_replicas; k++)
            set[k] = by_node[ring_set(ring, i)[k]];
        least = min_u64(least, of_majority(set, n_replicas));
    }
    if (least == UNKNOWN) { /* no majority has responded so far, so go by those that have */
        for (unsigned i = 0; i < n_nodes; i++)
            least = min_u64(least, by_node[i].bytes);
    }
    free(by_node);
    return least != UNKNOWN ? least : 0;
}

struct capacity disks_capacity(const struct health *h)
{
    return (struct capacity){of_fullest_set(h, MEASURE_TOTAL), of_fullest_set(h, MEASURE_FREE),
                             of_fullest_set(h, MEASURE_ROOM)};
}
