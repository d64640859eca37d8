/* faults.c - the table of faults, their schedule, and when they amount to an outage. */
#include "tests/whole/faults/internal.h"

#include "tests/whole/machines/nodes.h"
#include "tests/whole/report/tally.h"
#include "tests/whole/report/trace.h"

enum trait {
    NEEDS_MAJORITY = 1, /* it affects several nodes, or every link */
    DELAYS_LONG = 2,    /* it can hold a client's write back, or misdate it, by many seconds */
    LOSES_COPIES = 4,   /* a world has at most one such kind, or together they could lose data */
};

static const struct fault {
    const char *name;
    fault_fn *run;
    unsigned traits;
} faults[] = {
    {"late messages", delay_messages, NEEDS_MAJORITY | DELAYS_LONG},
    {"lost messages", lose_messages, NEEDS_MAJORITY | DELAYS_LONG},
    {"partition of a node", isolate_node, 0},
    {"partition of one link", cut_link, 0},
    {"partition of a mount", isolate_mount, DELAYS_LONG},
    {"slow link of a mount", slow_mount_link, DELAYS_LONG},
    {"slow link of a node", slow_node_link, DELAYS_LONG},
    {"pause of a node", pause_node, 0},
    {"pause of a mount", pause_mount, DELAYS_LONG},
    {"crash of a node", crash_node, 0},
    {"crash of a mount", crash_mount, 0},
    {"restart of a node", restart_node, 0},
    {"restart of a mount", restart_mount, 0},
    {"power cut of a node", cut_node_power, 0},
    {"power cut of a mount", cut_mount_power, 0},
    {"power cut of all nodes", cut_all_power, NEEDS_MAJORITY | DELAYS_LONG},
    {"wiped disk", wipe_disk, LOSES_COPIES},
    {"damaged data", damage_data, LOSES_COPIES},
    {"full disk", fill_disk, 0},
    {"wrong clock of a node", set_node_clock, DELAYS_LONG},
    {"wrong clock of a mount", set_mount_clock, DELAYS_LONG},
    {"ring change", change_ring, 0},
};

#define N_FAULTS (sizeof(faults) / sizeof(faults[0]))

/* --- drawing --- */

static bool is_drawn(unsigned i)
{
    return world.faults & 1U << i;
}

static bool is_any_drawn(unsigned traits)
{
    for (unsigned i = 0; i < N_FAULTS; i++)
        if (is_drawn(i) && (faults[i].traits & traits))
            return true;
    return false;
}

void faults_draw(void)
{
    for (unsigned i = 0; i < N_FAULTS; i++)
        tally_add(TOPIC_FAULT, faults[i].name, 0);
    for (uint64_t n = chance(50) ? 0 : draw_scale(1, 8); n > 0;) {
        unsigned i = (unsigned)draw_between(0, N_FAULTS - 1);

        if ((world.spares_majority && (faults[i].traits & NEEDS_MAJORITY)) ||
            is_any_drawn(faults[i].traits & LOSES_COPIES))
            continue;
        world.faults |= 1U << i;
        trace(TRACE_CALLS, "this world has the fault: %s", faults[i].name);
        n--;
    }
}

bool faults_keep_delays_short(void)
{
    return world.spares_majority && !is_any_drawn(DELAYS_LONG);
}

bool faults_damage_data(void)
{
    for (unsigned i = 0; i < N_FAULTS; i++)
        if (is_drawn(i) && faults[i].run == damage_data)
            return true;
    return false;
}

/* --- what the kinds share --- */

void fault_last(void)
{
    world_sleep_to_beat(chance(300) ? draw_between(3, 5) * world.timeout_s * VT_S
                                    : draw_scale(20 * VT_MS, 10 * VT_S));
}

int64_t fault_draw_skew(void)
{
    int64_t us = (int64_t)draw_scale(VT_S, 30 * 86400 * VT_S);

    if (chance(250)) /* a boot without a battery clock */
        return -(int64_t)VT_EPOCH_US;
    return chance(500) ? us : -us;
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

    if (n->is_manipulated || (world.spares_majority && count_others_affected(n) > 0))
        return NULL;
    return n;
}

/* Full disks alone are no outage. But one node that is down and one that is full can be. */
static void review_outage(void)
{
    static bool is_outage;
    bool was_outage = is_outage;

    is_outage = false;
    for (const struct node *n = world.nodes; n < world.nodes + NODES_MAX; n++)
        is_outage |= n->role != NODE_RETIRED && episode_touches(&n->impaired, vt_now()) &&
                     count_others_affected(n) > 0;
    if (is_outage && !was_outage)
        episode_begin(&world.outage);
    else if (was_outage && !is_outage)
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

static void run_one(void *arg)
{
    const struct fault *f = &faults[(uintptr_t)arg];

    tally_add(TOPIC_FAULT, f->name, f->run());
    world.n_faults--;
}

void faults_run(void)
{
    uint64_t end_us = vt_now() + world.duration_us;

    for (;;) {
        uint64_t gap_us = chance(200) ? 0 : draw_between(0, 2 * world.fault_gap_us);
        uintptr_t i;

        if (world.faults == 0 || vt_now() + gap_us >= end_us)
            break;
        world_sleep_to_beat(gap_us);
        do
            i = draw_between(0, N_FAULTS - 1);
        while (!is_drawn((unsigned)i));
        world.n_faults++;
        vt_spawn("fault", run_one, (void *)i);
    }
    (void)vt_wait(NULL, end_us);
}
