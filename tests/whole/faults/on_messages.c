/*
 * on_messages.c - holds up the requests of some kinds, or their responses. Probes still pass, so
 * clients keep counting on those nodes, and protocols stop at one particular step.
 */
#include "tests/whole/faults/internal.h"

#include <string.h>

#include "common/proto/batch_frame.h"
#include "tests/whole/machines/nodes.h"
#include "tests/whole/report/trace.h"

#define KIND(name) (1U << MSG_##name)
#define NODE_TIMEOUT_US (5 * VT_S) /* after which the sender of a lost message has given up */

static const struct target {
    const char *name;
    unsigned kinds;
} targets[] = {
    {"ACCEPT", KIND(ACCEPT)},
    {"ACCEPT and STAGE", KIND(ACCEPT) | KIND(STAGE)},
    {"ACCEPT and repair", KIND(ACCEPT) | KIND(DIGEST) | KIND(KEYS) | KIND(DROP) | KIND(REAP)},
    {"PREPARE and ACCEPT", KIND(PREPARE) | KIND(ACCEPT)},
    {"PREPARE and TURN", KIND(PREPARE) | KIND(TURN)},
    {"READ and LIST", KIND(READ) | KIND(LIST)},
    {"DELEGATE", KIND(DELEGATE)},
    {"blocks and cuts", KIND(STAGE) | KIND(FETCH) | KIND(RESUME) | KIND(VIEW)},
};

static struct {
    const struct target *target;
    bool is_hit[VT_MACHINES_MAX]; /* by the number of the server */
    bool hits_requests;
    unsigned share; /* per mille */
    struct net_weather weather;
} filter;

static bool has_targeted_kind(struct span body)
{
    struct span items[BATCH_ITEMS_MAX] = {body};
    int n = batch_frame_detect(body) ? batch_frame_decode(body, items) : 1;
    struct message m;
    size_t len;

    for (int i = 0; i < n; i++)
        if (message_decode(items[i], &m, &len) == 0 && (filter.target->kinds & 1U << m.kind))
            return true;
    return false;
}

static const struct net_weather *pick_weather(const struct vt_machine *server, struct span request,
                                              bool is_request)
{
    bool is_hit = filter.is_hit[server->number] && is_request == filter.hits_requests &&
                  has_targeted_kind(request) && chance(filter.share);

    return is_hit ? &filter.weather : &net_weather;
}

static void apply_filter(uint64_t us)
{
    net_local_weather = pick_weather;
    world_sleep(us);
    trace(TRACE_CALLS, "FAULT ENDS: messages of all kinds pass");
    net_local_weather = NULL;
    memset(filter.is_hit, 0, sizeof(filter.is_hit));
}

static void hinder(const char *whose)
{
    struct net_weather *w = &filter.weather;

    filter.target = &targets[draw_between(0, sizeof(targets) / sizeof(targets[0]) - 1)];
    filter.hits_requests = chance(650);
    filter.share = chance(400) ? 1000 : (unsigned)draw_between(200, 900);
    *w = (struct net_weather){.delay_us = net_weather.delay_us};
    if (chance(500))
        w->delay_us = draw_scale(50 * VT_MS, 8 * VT_S);
    else
        w->lost = 1000;
    trace(TRACE_CALLS, "FAULT: %u of 1000 %s %s for %s are %s", filter.share,
          filter.hits_requests ? "requests to" : "responses of", whose, filter.target->name,
          w->lost > 0 ? "lost" : "late");
    apply_filter(draw_scale(200 * VT_MS, 12 * VT_S));
    vt_sleep(w->lost > 0 ? NODE_TIMEOUT_US : w->delay_us);
}

bool hinder_messages_of_node(void)
{
    struct node *n = net_local_weather == NULL ? fault_draw_node() : NULL;

    if (n == NULL)
        return false;
    filter.is_hit[n->machine->number] = true;
    node_impair(&n->impaired);
    episode_begin(&world.lagging_node);
    hinder(n->machine->name);
    episode_end(&world.lagging_node);
    node_restore(&n->impaired);
    return true;
}

/* What reaches only the spared node stays on a minority. */
static void hit_all_but(const struct node *n)
{
    memset(filter.is_hit, true, sizeof(filter.is_hit));
    filter.is_hit[n->machine->number] = false;
}

bool hinder_messages_of_most(void)
{
    if (net_local_weather != NULL)
        return false;
    hit_all_but(node_draw_member());
    disruption_begin();
    hinder("all nodes but one");
    disruption_end();
    return true;
}

static void await_late_accepts(void *unused)
{
    (void)unused;
    vt_sleep(world.timeout_s * VT_S);
    disruption_end();
    world.n_faults--;
}

bool let_node_accept_first(const struct node *n)
{
    if (net_local_weather != NULL || world.spares_majority)
        return false;
    hit_all_but(n);
    filter.target = &targets[0];
    filter.hits_requests = true;
    filter.share = 1000;
    filter.weather = (struct net_weather){.delay_us = world.timeout_s * VT_S};
    trace(TRACE_CALLS, "FAULT: ACCEPTs are late, except to %s", n->machine->name);
    disruption_begin();
    apply_filter(draw_scale(100 * VT_MS, VT_S));
    world.n_faults++;
    vt_spawn("fault", await_late_accepts, NULL);
    return true;
}
