/* on_disks.c - faults of the nodes' disks. */
#include "tests/whole/faults/internal.h"

#include "common/base/minmax.h"
#include "tests/whole/machines/damage.h"
#include "tests/whole/machines/disk.h"
#include "tests/whole/machines/nodes.h"
#include "tests/whole/report/trace.h"

#define MARKS_SPREAD_US (3 * VT_S) /* by then its peers know that a node has stored something */
#define POLL_US (100 * VT_MS)

/* A node that is back at once meets rounds that still count the votes of its lost disk. */
bool wipe_disk(void)
{
    static bool is_recovering;
    struct node *n = is_recovering ? NULL : node_seize("loses its disk");
    bool is_back_at_once;

    if (n == NULL)
        return false;
    is_recovering = true;
    is_back_at_once = chance(400) && let_node_accept_first(n);
    node_kill(n);
    n->disk = disk_install(n->machine, world.sync_us);
    episode_begin(&n->wiped);
    if (!is_back_at_once)
        fault_last();
    node_start(n);
    (void)node_release(n);
    episode_end(&n->wiped);
    is_recovering = false;
    return true;
}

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

/* Only one disk is ever damaged. Nobody knows when it is repaired, so it stays impaired. */
bool damage_data(void)
{
    static struct node *victim;
    struct node *n = victim != NULL ? victim : fault_draw_node();

    if (n == NULL || !damage_disk(n))
        return false;
    trace(TRACE_CALLS, "FAULT: a bit flips on the disk of %s", n->machine->name);
    victim = n;
    node_impair(&n->impaired);
    world_sleep(world.duration_us);
    node_restore(&n->impaired);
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
    disk_set_lag(n->disk, lag_us);
    world_sleep(draw_scale(VT_S, 20 * VT_S));
    trace(TRACE_CALLS, "FAULT ENDS: the disk of %s is fast", n->machine->name);
    disk_set_lag(n->disk, 0);
    vt_sleep(lag_us);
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

/* --- an old copy of a disk --- */

static bool are_all_nodes_well(void)
{
    for (const struct node *n = world.nodes; n < world.nodes + NODES_MAX; n++)
        if (episode_touches(&n->impaired, vt_now()) || episode_touches(&n->full, vt_now()))
            return false;
    return !episode_touches(&world.outage, vt_now());
}

/* The manual promises to detect it only if the peers are up, and have seen a later state. */
static bool revert_if_detectable(struct node *n, uint64_t imaged_us)
{
    while (world.phase == PHASE_FAULTS &&
           (!are_all_nodes_well() ||
            disk_stored_us(n->disk) <= max_u64(imaged_us, world.node_started_us)))
        world_sleep(POLL_US);
    world_sleep(MARKS_SPREAD_US);
    if (world.phase != PHASE_FAULTS || !are_all_nodes_well() || world.has_changed_ring)
        return false;
    trace(TRACE_CALLS, "FAULT: the disk of %s is put back to %.6f s", n->machine->name,
          (double)imaged_us / 1e6);
    node_impair(&n->impaired);
    episode_begin(&n->wiped);
    node_kill(n);
    disk_revert(n->disk);
    node_start(n);
    node_await_health(n);
    episode_end(&n->wiped);
    node_restore(&n->impaired);
    return true;
}

bool revert_disk(void)
{
    static bool has_image;
    struct node *n = node_draw_member();
    uint64_t imaged_us = vt_now();
    bool is_done;

    if (has_image || world.has_changed_ring)
        return false;
    has_image = true;
    disk_take_image(n->disk);
    world_sleep(draw_between(0, world.duration_us / 2));
    faults_hold_back(true);
    is_done = revert_if_detectable(n, imaged_us);
    faults_hold_back(false);
    has_image = false;
    return is_done;
}
