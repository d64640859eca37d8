/* faults.c - the table of faults, their schedule, and when they amount to an outage. */
#include "tests/whole/faults/internal.h"

#include <stdlib.h>
#include <string.h>

#include "common/base/minmax.h"
#include "common/base/text.h"
#include "tests/whole/faults/triggers.h"
#include "tests/whole/machines/nodes.h"
#include "tests/whole/report/tally.h"
#include "tests/whole/report/trace.h"

static const struct fault {
    const char *name;
    fault_fn *run;
    unsigned weight; /* how often a world has it */
    unsigned traits;
} faults[] = {
    {"late messages", delay_messages, 4, NEEDS_MAJORITY | DELAYS_LONG},
    {"lost messages", lose_messages, 5, NEEDS_MAJORITY | DELAYS_LONG},
    {"hindered messages of a node", hinder_messages_of_node, 3, 0},
    {"hindered messages of most nodes", hinder_messages_of_most, 5, NEEDS_MAJORITY | DELAYS_LONG},
    {"partition of a node", isolate_node, 2, 0},
    {"partition of one link", cut_link, 2, 0},
    {"partition of a mount", isolate_mount, 2, DELAYS_LONG},
    {"slow link of a mount", slow_mount_link, 3, DELAYS_LONG | SLOWS_TRANSFERS},
    {"slow link of a node", slow_node_link, 1, DELAYS_LONG | SLOWS_TRANSFERS},
    {"late change feed", delay_feeds, 4, 0},
    {"pause of a node", pause_node, 2, 0},
    {"pause of a mount", pause_mount, 2, DELAYS_LONG},
    {"crash of a node", crash_node, 2, 0},
    {"crash of a mount", crash_mount, 2, 0},
    {"restart of a node", restart_node, 1, 0},
    {"restart of a mount", restart_mount, 1, 0},
    {"power cut of a node", cut_node_power, 2, 0},
    {"power cut of a mount", cut_mount_power, 1, 0},
    {"power cut of all nodes", cut_all_power, 5, NEEDS_MAJORITY | DELAYS_LONG | SKEWS_CLOCKS},
    {"wiped disk", wipe_disk, 5, LOSES_COPIES},
    {"reverted disk", revert_disk, 2, LOSES_COPIES | REVERTS_DISKS},
    {"slow disk", slow_disk, 3, 0},
    {"failing disk", fail_disk, 2, 0},
    {"damaged data", damage_data, 4, LOSES_COPIES | DAMAGES_DATA},
    {"full disk", fill_disk, 5, 0},
    {"wrong clock of a node", set_node_clock, 2, DELAYS_LONG | SKEWS_CLOCKS},
    {"wrong clock of a mount", set_mount_clock, 1, DELAYS_LONG},
    {"ring change", change_ring, 8, CHANGES_RING},
};

#define WEIGHT_MAX 8U
#define N_FAULTS (sizeof(faults) / sizeof(faults[0]))

/* --- drawing --- */

static bool is_drawn(unsigned i)
{
    return world.faults & 1U << i;
}

bool faults_include(unsigned traits)
{
    for (unsigned i = 0; i < N_FAULTS; i++)
        if (is_drawn(i) && (faults[i].traits & traits))
            return true;
    return false;
}

static bool has_fault_named(struct span part)
{
    for (unsigned i = 0; i < N_FAULTS; i++)
        if (is_drawn(i) &&
            memmem(faults[i].name, strlen(faults[i].name), part.data, part.len) != NULL)
            return true;
    return false;
}

bool faults_are_wanted(void)
{
    const char *wanted = getenv("KVFS_SIM_FAULT");

    for (struct span rest = span_str(wanted != NULL ? wanted : ""); rest.len > 0;)
        if (!has_fault_named(text_until(&rest, ',')))
            return false;
    return true;
}

static void add_all_with(enum fault_trait trait)
{
    for (unsigned i = 0; i < N_FAULTS; i++)
        world.faults |= faults[i].traits & trait ? 1U << i : 0;
}

/* Independent draws would rarely bring these together. */
static void add_companions(void)
{
    if (faults_include(LOSES_COPIES) && world.n_replicas > 1 && chance(300))
        add_all_with(LOSES_COPIES);
    if ((faults_include(REVERTS_DISKS) && chance(300)) || (world.has_parity && chance(400)) ||
        (world.replicas_min < REPLICAS_USUAL && world.n_replicas == REPLICAS_USUAL))
        add_all_with(CHANGES_RING);
}

void faults_draw(void)
{
    for (uint64_t n = chance(40) ? 0 : draw_between(1, 6); n > 0;) {
        unsigned i = (unsigned)draw_between(0, N_FAULTS - 1);

        if (draw_between(1, WEIGHT_MAX) > faults[i].weight ||
            (world.spares_majority && (faults[i].traits & NEEDS_MAJORITY)))
            continue;
        world.faults |= 1U << i;
        n--;
    }
    add_companions();
    for (unsigned i = 0; i < N_FAULTS; i++) {
        tally_add(TOPIC_FAULT, faults[i].name, 0);
        if (is_drawn(i))
            trace(TRACE_CALLS, "this world has the fault: %s", faults[i].name);
    }
}

/* --- what the kinds share --- */

void fault_last(void)
{
    /* The long ones outlast a lock's lease. */
    world_sleep_to_beat(chance(300) ? draw_between(3, 5) * world.lock_lease_s * VT_S / 3
                                    : draw_scale(20 * VT_MS, 10 * VT_S));
}

int64_t fault_draw_skew(void)
{
    int64_t us = (int64_t)draw_scale(VT_S, 30 * 86400 * VT_S);

    if (chance(400)) /* a boot without a battery clock */
        return -(int64_t)VT_EPOCH_US;
    return chance(400) ? us : -us;
}

static bool is_affected(const struct node *n)
{
    return episode_touches(&n->impaired, vt_now()) || episode_touches(&n->full, vt_now());
}

static unsigned count_others_affected(const struct node *n)
{
    unsigned count = 0;

    for (const struct node *other = world.nodes; other < world.nodes + NODES_MAX; other++)
        count += other != n && other->role != NODE_RETIRED && is_affected(other);
    return count;
}

struct node *fault_draw_node(void)
{
    struct node *n = node_draw_member();

    for (struct node *actor = world.nodes; actor < world.nodes + NODES_MAX; actor++)
        if (actor->role == NODE_MEMBER && actor->machine == trigger_machine() && chance(600))
            n = actor;
    if (n->is_manipulated || (world.spares_majority && count_others_affected(n) > 0))
        return NULL;
    return n;
}

struct seat *fault_draw_seat(void)
{
    for (struct seat *s = world.seats; s < world.seats + world.n_seats; s++)
        if (s->machine == trigger_machine())
            return s;
    return &world.seats[draw_between(0, world.n_seats - 1)];
}

/* Full disks alone are no outage. But one node that is down and one that is full can be. */
static void review_outage(void)
{
    static bool is_outage;
    bool was_outage = is_outage;

    is_outage = false;
    for (const struct node *n = world.nodes; n < world.nodes + NODES_MAX; n++)
        is_outage |= n->role != NODE_RETIRED && episode_touches(&n->impaired, vt_now()) &&
                     (count_others_affected(n) > 0 || world.ring.n_replicas < REPLICAS_USUAL);
    if (is_outage && !was_outage)
        episode_begin(&world.outage);
    else if (was_outage && !is_outage)
        episode_end(&world.outage);
}

void faults_note_ring(struct ring_size size)
{
    world.ring = size;
    review_outage();
}

void disruption_begin(void)
{
    episode_begin(&world.disruption);
    episode_begin(&world.outage);
}

void disruption_end(void)
{
    episode_end(&world.disruption);
    episode_end(&world.outage);
}

void node_impair(struct episode *e)
{
    episode_begin(e);
    review_outage();
}

void node_restore(struct episode *e)
{
    episode_end(e);
    vt_sleep(EPISODE_AFTERMATH_US + 1);
    review_outage();
}

/* --- the schedule --- */

static bool is_holding_back;

void faults_hold_back(bool holds)
{
    is_holding_back = holds;
}

static void run_one(void *arg)
{
    const struct fault *f = &faults[(uintptr_t)arg];

    tally_add(TOPIC_FAULT, f->name, !is_holding_back && f->run());
    world.n_faults--;
}

/* Waits about that long: for a step of the product, or else for the beat of the programs. */
static void await_moment(uint64_t us)
{
    if (chance(500)) {
        world_sleep_to_beat(us);
        return;
    }
    world_sleep(us / 2);
    if (world.phase == PHASE_FAULTS)
        (void)trigger_await(vt_now() + us + VT_S);
}

/* Each kind comes early at least once, and then again at its own pace. */
static void repeat(void *arg)
{
    uint64_t gap_us = world.duration_us / draw_scale(1, 16);

    await_moment(draw_between(0, min_u64(gap_us, world.duration_us / 4)));
    while (world.phase == PHASE_FAULTS) {
        world.n_faults++;
        vt_spawn("fault", run_one, arg);
        await_moment(chance(200) ? 0 : draw_between(0, 2 * gap_us));
    }
}

void faults_run(void)
{
    for (uintptr_t i = 0; i < N_FAULTS; i++)
        if (is_drawn((unsigned)i))
            vt_spawn("faults", repeat, (void *)i);
    vt_sleep(world.duration_us);
}
