/* on_network.c - faults of messages and links. */
#include "common/base/minmax.h"
#include "common/base/limits.h"
#include "tests/whole/faults/internal.h"

#include "tests/whole/machines/nodes.h"
#include "tests/whole/report/trace.h"

/* With the nodes' heartbeats, a mount still hears of each change within the manual's second. */
#define FEED_LAG_MAX_US (700 * VT_MS)
#define DEFAULT_TIMEOUT_S 5U

/* --- every link: any message may be affected, so any call may fail --- */

bool delay_messages(void)
{
    uint64_t late_max_us = draw_scale(50 * VT_MS, 16 * VT_S);

    if (net_weather.late > 0)
        return false;
    net_weather.late = (unsigned)draw_scale(2, 200);
    net_weather.late_max_us = late_max_us;
    trace(TRACE_CALLS, "FAULT: %u of 1000 messages are late, by up to %.3f s", net_weather.late,
          (double)late_max_us / 1e6);
    disruption_begin();
    world_sleep(draw_scale(VT_S, 30 * VT_S));
    trace(TRACE_CALLS, "FAULT ENDS: no more messages are late");
    net_weather.late = 0;
    vt_sleep(late_max_us);
    disruption_end();
    return true;
}

bool lose_messages(void)
{
    if (net_weather.lost + net_weather.reset > 0)
        return false;
    net_weather.lost = chance(300) ? 0 : (unsigned)draw_scale(2, 100);
    net_weather.reset = (unsigned)draw_scale(1, 200);
    trace(TRACE_CALLS, "FAULT: of 1000 messages, %u are lost and %u reset", net_weather.lost,
          net_weather.reset);
    disruption_begin();
    world_sleep(draw_scale(VT_S, 30 * VT_S));
    trace(TRACE_CALLS, "FAULT ENDS: no more messages are lost");
    net_weather.lost = net_weather.reset = 0;
    vt_sleep(world.timeout_s * VT_S); /* until their senders have given up */
    disruption_end();
    return true;
}

/* --- partitions --- */

static void isolate(const struct vt_machine *m)
{
    trace(TRACE_CALLS, "FAULT: %s is cut off", m->name);
    net_block_all(m, true);
    fault_last();
    trace(TRACE_CALLS, "FAULT ENDS: %s is connected", m->name);
    net_block_all(m, false);
}

bool isolate_node(void)
{
    struct node *n = fault_draw_node();

    if (n == NULL)
        return false;
    node_impair(&n->impaired);
    isolate(n->machine);
    node_restore(&n->impaired);
    return true;
}

bool isolate_mount(void)
{
    struct seat *s = fault_draw_seat();

    if (s->area->kind == AREA_EXCLUSIVE && s->area->latest != NULL && chance(700))
        s = s->area->latest->seat;
    episode_begin(&s->cut_off);
    isolate(s->machine);
    episode_end(&s->cut_off);
    return true;
}

/* Blocks one direction between a node and another node or a mount. */
bool cut_link(void)
{
    struct node *n = fault_draw_node();
    const struct vt_machine *other = chance(500)
                                         ? node_draw_member()->machine
                                         : world.seats[draw_between(0, world.n_seats - 1)].machine;
    const struct vt_machine *from, *to;

    if (n == NULL || other == n->machine)
        return false;
    from = chance(500) ? n->machine : other;
    to = from == other ? n->machine : other;
    trace(TRACE_CALLS, "FAULT: packets from %s to %s are blocked", from->name, to->name);
    node_impair(&n->impaired);
    net_block(from, to, true);
    fault_last();
    trace(TRACE_CALLS, "FAULT ENDS: packets from %s to %s pass", from->name, to->name);
    net_block(from, to, false);
    node_restore(&n->impaired);
    return true;
}

/* --- slow links, which excuse no error --- */

static void note_slow_transfer(uint64_t since_us)
{
    timeline_add(&world.slow_transfers, since_us);
}

/*
 * KNOWN: a small value travels in each PROMISE and ACCEPT, whose deadline no progress extends.
 * mount.md, Errors: "down to about 1 Mbit/s with three replicas, or 3 Mbit/s with more". limits.md:
 * "A shorter `timeout` needs a faster link".
 */
static unsigned lowest_mbit(void)
{
    uint64_t n_bits = UINT64_C(2) * world.n_replicas * INLINE_VALUE_MAX * 8;
    uint64_t for_copies = world.n_replicas > REPLICAS_USUAL ? n_bits / world.timeout_s / VT_S : 0;

    return (unsigned)max_u64(1 + for_copies,
                             (DEFAULT_TIMEOUT_S + world.timeout_s - 1) / world.timeout_s);
}

static bool slow_down(const struct vt_machine *m, struct episode *slow)
{
    unsigned mbit = (unsigned)max_u64(draw_scale(1, 16), lowest_mbit());

    if (slow->depth > 0)
        return false;
    trace(TRACE_CALLS, "FAULT: the link of %s has %u Mbit/s", m->name, mbit);
    episode_begin(slow);
    net_on_slow_packet = note_slow_transfer;
    net_set_rate(m, mbit);
    world_sleep(draw_between(world.duration_us / 2, world.duration_us));
    trace(TRACE_CALLS, "FAULT ENDS: the link of %s is fast", m->name);
    net_set_rate(m, 0);
    episode_end(slow);
    return true;
}

bool slow_mount_link(void)
{
    struct seat *s = fault_draw_seat();

    return slow_down(s->machine, &s->slow);
}

/* A node's link carries all clients' data, so it can be too slow for its peers' probes. */
bool slow_node_link(void)
{
    struct node *n = fault_draw_node();
    bool is_done;

    if (n == NULL)
        return false;
    node_impair(&n->impaired);
    is_done = slow_down(n->machine, &world.slow_node);
    node_restore(&n->impaired);
    return is_done;
}

/* --- late change feeds, which excuse nothing --- */

static void set_feed_lag(const struct seat *only, uint64_t us)
{
    for (const struct seat *s = world.seats; s < world.seats + world.n_seats; s++)
        if (only == NULL || s == only)
            net_set_stream_lag(s->machine, us);
}

/* Locks, reads and writes stay fast, so a mount acts on caches that it has not yet invalidated. */
bool delay_feeds(void)
{
    static bool is_late;
    const struct seat *only = chance(600) ? NULL : fault_draw_seat();
    uint64_t lag_us = draw_between(FEED_LAG_MAX_US / 10, FEED_LAG_MAX_US);

    if (is_late)
        return false;
    is_late = true;
    trace(TRACE_CALLS, "FAULT: the change feed of %s is %.3f s late",
          only != NULL ? only->machine->name : "each mount", (double)lag_us / 1e6);
    set_feed_lag(only, lag_us);
    world_sleep(draw_between(world.duration_us / 4, world.duration_us));
    trace(TRACE_CALLS, "FAULT ENDS: the change feeds are prompt");
    set_feed_lag(only, 0);
    is_late = false;
    return true;
}
