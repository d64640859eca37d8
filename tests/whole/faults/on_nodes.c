/* on_nodes.c - faults of the nodes' processes, power and clocks. */
#include "tests/whole/faults/internal.h"

#include "common/client/round/cluster_time.h"
#include "tests/whole/machines/disk.h"
#include "tests/whole/machines/nodes.h"
#include "tests/whole/net/net.h"
#include "tests/whole/report/trace.h"

/* --- processes --- */

struct node *node_seize(const char *what)
{
    struct node *n = fault_draw_node();

    if (n == NULL)
        return NULL;
    trace(TRACE_CALLS, "FAULT: %s %s", n->machine->name, what);
    n->is_manipulated = true;
    node_impair(&n->impaired);
    return n;
}

bool node_release(struct node *n)
{
    trace(TRACE_CALLS, "FAULT ENDS: %s runs again", n->machine->name);
    n->is_manipulated = false;
    node_await_health(n);
    node_restore(&n->impaired);
    return true;
}

static bool start_later(struct node *n)
{
    fault_last();
    node_start(n);
    return node_release(n);
}

bool crash_node(void)
{
    struct node *n = node_seize("is killed");

    if (n != NULL)
        node_kill(n);
    return n != NULL && start_later(n);
}

bool restart_node(void)
{
    struct node *n = node_seize("is stopped");

    if (n != NULL)
        node_stop(n);
    return n != NULL && start_later(n);
}

bool pause_node(void)
{
    struct node *n = node_seize("is paused");

    if (n == NULL)
        return false;
    vt_pause(n->process);
    fault_last();
    vt_resume(n->process);
    return node_release(n);
}

/* --- power --- */

static void switch_off(struct node *n)
{
    net_set_power(n->machine, false);
    node_kill(n);
    disk_lose_power(n->disk);
}

static void boot(struct node *n)
{
    n->machine->uptime_offset_us = (int64_t)draw_between(5 * VT_S, 50 * VT_S) - (int64_t)vt_now();
    net_set_power(n->machine, true);
    node_start(n);
}

bool cut_node_power(void)
{
    struct node *n = node_seize("loses its power");

    if (n == NULL)
        return false;
    switch_off(n);
    fault_last();
    boot(n);
    return node_release(n);
}

static bool is_running(const struct node *n)
{
    return n->role == NODE_MEMBER || n->role == NODE_WAITING;
}

static void set_all_clocks(unsigned nodes, int64_t offset_us)
{
    for (unsigned i = 0; i < NODES_MAX; i++)
        if (nodes & 1U << i)
            world.nodes[i].machine->wall_offset_us = offset_us;
}

/* The machines may boot with the same wrong clock, until NTP corrects it. */
bool cut_all_power(void)
{
    int64_t skew_us = chance(700) ? fault_draw_skew() : 0;
    struct episode *wrong = skew_us > 0 ? &world.clocks_ahead : &world.clocks_behind;
    unsigned nodes = 0;

    if (world.clocks_ahead.depth + world.clocks_behind.depth > 0)
        return false;
    for (const struct node *n = world.nodes; n < world.nodes + NODES_MAX; n++) {
        if (n->is_manipulated)
            return false;
        nodes |= (unsigned)is_running(n) << (n - world.nodes);
    }
    trace(TRACE_CALLS, "FAULT: all nodes lose their power, and boot %lld s ahead",
          (long long)(skew_us / (int64_t)VT_S));
    disruption_begin();
    for (unsigned i = 0; i < NODES_MAX; i++) {
        world.nodes[i].is_manipulated = nodes & 1U << i;
        if (nodes & 1U << i)
            switch_off(&world.nodes[i]);
    }
    world_sleep(chance(400) ? draw_between(1, 2) * world.timeout_s * VT_S + VT_S
                            : draw_scale(20 * VT_MS, 5 * VT_S));
    episode_begin(wrong);
    set_all_clocks(nodes, skew_us);
    if (skew_us < 0 && -skew_us <= CLOCK_SKEW_WARNING_US + (int64_t)net_weather.delay_us * 2)
        world.unnoticed_step_us += (uint64_t)-skew_us;
    for (unsigned i = 0; i < NODES_MAX; i++) {
        if (nodes & 1U << i) {
            boot(&world.nodes[i]);
            world.nodes[i].is_manipulated = false;
        }
    }
    for (unsigned i = 0; i < NODES_MAX; i++)
        if (nodes & 1U << i)
            node_await_health(&world.nodes[i]);
    disruption_end();
    world_sleep(draw_between(3 * VT_S, 20 * VT_S));
    trace(TRACE_CALLS, "FAULT ENDS: all clocks are right");
    set_all_clocks(nodes, 0);
    episode_end(wrong);
    return true;
}

/* --- clocks --- */

bool set_node_clock(void)
{
    static unsigned n_wrong;
    const struct node *n = node_draw_member();
    struct vt_machine *m = n->machine;
    bool may_be_majority = n_wrong > 0 || world.ring.n_members == 1;
    /* A node that trusts a wrong time refuses the ballots of a token that knows the right one. */
    bool may_refuse = may_be_majority && world.has_tokens && world.clock_wait_s != 0;

    if (m->wall_offset_us != 0 || (may_be_majority && world.spares_majority))
        return false;
    m->wall_offset_us = fault_draw_skew();
    trace(TRACE_CALLS, "FAULT: the clock of %s is %lld s ahead", m->name,
          (long long)(m->wall_offset_us / (int64_t)VT_S));
    n_wrong++;
    if (may_be_majority) {
        episode_begin(&world.clocks_ahead);
        episode_begin(&world.clocks_behind);
    }
    if (may_refuse)
        disruption_begin();
    fault_last();
    trace(TRACE_CALLS, "FAULT ENDS: the clock of %s is right", m->name);
    m->wall_offset_us = 0;
    /* The others go by the last time that they have heard. */
    while (n->role == NODE_MEMBER && n->impaired.depth > 0)
        vt_sleep(100 * VT_MS);
    if (may_refuse)
        disruption_end();
    if (may_be_majority) {
        episode_end(&world.clocks_ahead);
        episode_end(&world.clocks_behind);
    }
    vt_sleep(EPISODE_AFTERMATH_US);
    n_wrong--;
    return true;
}
