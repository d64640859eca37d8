/* on_disks.c - full, slow and failing disks, which keep their data. */
#include "tests/whole/faults/internal.h"

#include "tests/whole/machines/disk.h"
#include "tests/whole/machines/nodes.h"
#include "tests/whole/report/trace.h"

/* All replicas get the same data, so when one disk is full, the next is often close. */
static void fill_next_disk(void *unused)
{
    (void)unused;
    world_sleep_to_beat(draw_scale(VT_MS, 3 * VT_S));
    for (unsigned i = 0; i < NODES_MAX && world.phase == PHASE_FAULTS && !fill_disk(); i++)
        continue;
    world.n_faults--;
}

bool fill_disk(void)
{
    uint64_t room = chance(500) ? 0 : draw_scale(1024, 4 * world.value_len_max + 1024);
    unsigned reserve_mib = chance(600) ? DISK_RESERVE_LEN >> 20 : (unsigned)draw_between(2, 32);
    struct node *n = fault_draw_node();

    if (n == NULL || n->full.depth > 0)
        return false;
    trace(TRACE_CALLS, "FAULT: the disk of %s has %llu bytes left, and %u MiB of its reserve",
          n->machine->name, (unsigned long long)room, reserve_mib);
    node_impair(&n->full);
    episode_begin(&world.full);
    disk_set_room(n->disk, room, (uint64_t)reserve_mib << 20);
    if (chance(750)) {
        world.n_faults++;
        vt_spawn("fault", fill_next_disk, NULL);
    }
    world_sleep(draw_scale(2 * VT_S, 30 * VT_S));
    trace(TRACE_CALLS, "FAULT ENDS: the disk of %s has room", n->machine->name);
    disk_set_room(n->disk, DISK_ROOM_AMPLE, DISK_RESERVE_LEN);
    episode_end(&world.full);
    node_restore(&n->full);
    return true;
}

/* This stretches the windows in which a node's threads can overtake each other. */
bool slow_disk(void)
{
    uint64_t lag_us = draw_scale(10 * VT_MS, 2 * VT_S);
    struct node *n = fault_draw_node();

    if (n == NULL)
        return false;
    trace(TRACE_CALLS, "FAULT: the disk of %s lags by up to %.3f s", n->machine->name,
          (double)lag_us / 1e6);
    node_impair(&n->impaired);
    episode_begin(&world.lagging_node);
    disk_set_lag(n->disk, lag_us);
    world_sleep(draw_scale(VT_S, 20 * VT_S));
    trace(TRACE_CALLS, "FAULT ENDS: the disk of %s is fast", n->machine->name);
    disk_set_lag(n->disk, 0);
    vt_sleep(lag_us);
    episode_end(&world.lagging_node);
    node_restore(&n->impaired);
    return true;
}

/* Shared storage fails under many nodes at once. The manual's remedy is a restart. */
bool fail_disk(void)
{
    struct node *failing[NODES_MAX];
    unsigned n_failing = 0;

    for (unsigned n_draws = chance(300) ? 2 * NODES_MAX : 1; n_draws > 0; n_draws--) {
        struct node *n = node_seize("gets write errors from its disk");

        if (n != NULL) {
            disk_fail(n->disk);
            failing[n_failing++] = n;
        }
    }
    if (n_failing == 0)
        return false;
    world_sleep(draw_scale(200 * VT_MS, 10 * VT_S));
    for (unsigned i = 0; i < n_failing; i++) {
        node_kill(failing[i]);
        disk_reopen(failing[i]->disk);
        node_start(failing[i]);
    }
    for (unsigned i = 0; i < n_failing; i++)
        (void)node_release(failing[i]);
    return true;
}
