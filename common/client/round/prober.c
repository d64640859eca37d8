/* prober.c - sends HELLOs to all nodes, mostly to those that other traffic says little about. */
#include "common/client/round/prober.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>

#include "common/base/minmax.h"
#include "common/proto/session_tag.h"

/*
 * Longer than the interval, so that a node that answers slowly does not look dead. One that has
 * come back refuses or answers at once.
 */
#define PROBE_TIMEOUT_MS 1000u

/* Other traffic shows that a node is there, but not its ring, state and disk: HELLO does. */
#define REFRESH_US 2000000u

#define RETRY_GAP_US 250000u
#define WAKE_GAP_US 50000u
/* Most phases of a change are short, so nodes ask for progress more often when one begins. */
#define PHASE_START_US 2000000u

#define N_NEIGHBOURS 3u

/* One node: waiting for its timer, or for the answer. Neither, if it is no member. */
struct probe {
    struct prober *prober;
    unsigned node;
    struct timer timer;
    struct op *op;               /* under way, else NULL */
    const struct layout *layout; /* in which that began */
    uint64_t sent_us;            /* and when */
    bool pushed;                 /* it carries the layout */
    bool forced;                 /* the next one is due at once */
    bool tended;                 /* this process sees to it that the node gets the layout */
    uint64_t heard_us;           /* when its last HELLO was answered; 0: never */
};

struct prober {
    struct prober_opts opts;
    bool stopped;
    bool undecided; /* this process is a node that waits to learn the cluster's id */
    void (*on_idle)(void *arg); /* after prober_stop() */
    void *on_idle_arg;
    unsigned n_under_way;
    const struct layout *layout; /* that the probes were set up for */
    uint64_t layout_us;          /* since when */
    uint64_t quiet_us;           /* how long a healthy node may go unheard */
    uint64_t eager_us;           /* between probes while news is awaited */
    uint64_t retry_us;           /* the latest time given out by pace_retry() */
    uint8_t state;               /* of this node, as last told to all */
    struct timer wake;
    bool wakes_all;
    uint64_t woken_us;
    unsigned n_probes;
    struct probe **probes; /* by node */
};

static void probe_again_at(struct probe *pr, uint64_t due_us)
{
    struct transport *t = pr->prober->opts.transport;

    t->ops->timer_set(t, &pr->timer, due_us);
}

/* Gets what to say about this process. True: it waits for others' answers. */
static bool self_state(const struct prober *p, unsigned node, struct message *hello)
{
    if (p->opts.self_state != NULL)
        p->opts.self_state(p->opts.arg, node, hello);
    return hello->recovering != NODE_WHOLE || p->undecided;
}

static bool is_probed(const struct prober *p, unsigned node)
{
    return node == p->opts.self || layout_is_member(health_layout(p->opts.health), node);
}

static bool is_small(const struct prober *p)
{
    return p->quiet_us == HEALTH_PROBE_US;
}

/* Only nodes may pass a layout on. One that was not heard since has most likely got it by now. */
static bool needs_layout(const struct probe *pr, const struct health_info *info)
{
    const struct prober *p = pr->prober;

    return p->opts.self != MESSAGE_NODE_NONE &&
           info->epoch < health_layout(p->opts.health)->epoch &&
           (pr->tended || info->seen_us > p->layout_us);
}

/* For /status only: a driver polls by itself. */
static bool is_progress_awaited(const struct prober *p, const struct health_info *info)
{
    return p->opts.self != MESSAGE_NODE_NONE && p->layout->phase != LAYOUT_STABLE &&
           !info->phase_done && is_small(p);
}

/* In a large cluster all probes share the same ticks, so that the loop wakes no more often. */
static uint64_t next_tick_us(const struct prober *p, uint64_t now)
{
    return now + HEALTH_PROBE_US - (p->quiet_us > HEALTH_PROBE_US ? now % HEALTH_PROBE_US : 0);
}

/*
 * Returns when to consider the next probe. That is soon if this process or the node is recovering:
 * each of them soon has news for the other.
 */
static uint64_t next_probe_us(const struct probe *pr, uint64_t now)
{
    struct prober *p = pr->prober;
    struct health_info info = health_get(p->opts.health, pr->node);

    if (pr->forced || (needs_layout(pr, &info) && !pr->pushed))
        return now;
    if (self_state(p, pr->node, &(struct message){0}) || info.recovering)
        return now + p->eager_us;
    if (is_progress_awaited(p, &info) && now < p->layout_us + PHASE_START_US)
        return now + min_u64(p->eager_us, HEALTH_PROBE_US);
    return next_tick_us(p, now);
}

/*
 * A timeout closes the connection. If overload caused it, new TLS handshakes with every node at
 * once would keep the overload going, so in a large cluster they take turns.
 */
static uint64_t pace_retry(struct prober *p, uint64_t due_us)
{
    if (is_small(p))
        return due_us;
    p->retry_us = max_u64(due_us, p->retry_us + RETRY_GAP_US);
    return p->retry_us;
}

/* Returns until when the node needs no probe, as things stand. */
static uint64_t spared_until_us(const struct probe *pr, const struct health_info *info)
{
    const struct prober *p = pr->prober;

    if (pr->forced || !health_alive(info) || info->recovering || info->doubtful || info->wanted ||
        info->seen_us == 0 || needs_layout(pr, info) || is_progress_awaited(p, info))
        return 0;
    return min_u64(info->seen_us + p->quiet_us, pr->heard_us + max_u64(REFRESH_US, p->quiet_us));
}

static void notice_layout(struct prober *p)
{
    if (p->layout != health_layout(p->opts.health))
        prober_follow(p);
}

/* Each step of a recovery waits for all nodes, which a large cluster would probe only slowly. */
static void notice_state(struct prober *p)
{
    struct message hello = {0};

    (void)self_state(p, p->opts.self, &hello);
    if (hello.recovering != p->state && !is_small(p))
        prober_wake(p);
    p->state = hello.recovering;
}

static void on_hello(void *arg, struct ask_result *asked)
{
    struct probe *pr = arg;
    struct prober *p = pr->prober;
    struct hello_result res = {.err = asked->err};
    uint64_t now = transport_now_us(p->opts.transport), due_us;

    pr->op = NULL;
    p->n_under_way--;
    if (p->stopped) {
        if (p->n_under_way == 0)
            p->on_idle(p->on_idle_arg);
        return;
    }
    if (asked->answer != NULL)
        res.answer = *asked->answer;
    if (res.err == 0)
        pr->heard_us = now;
    if (res.err == 0 && pr->node == p->opts.self)
        p->undecided = res.answer.undecided;
    notice_layout(p);
    due_us = next_probe_us(pr, now);
    if (res.err == -ETIMEDOUT || (res.err < 0 && now >= pr->sent_us + PROBE_TIMEOUT_MS * 1000ull))
        due_us = pace_retry(p, due_us);
    probe_again_at(pr, due_us);
    if (is_probed(p, pr->node) &&
        layout_same_node(pr->layout, health_layout(p->opts.health), pr->node))
        p->opts.on_result(p->opts.arg, pr->node, &res);
    notice_state(p);
}

static void send_hello(struct probe *pr, struct message m, bool push)
{
    struct prober *p = pr->prober;
    struct ask_args args = {.node = pr->node, .m = &m, .timeout_ms = PROBE_TIMEOUT_MS};
    struct buf encoded = {0};

    pr->layout = health_layout(p->opts.health);
    pr->sent_us = transport_now_us(p->opts.transport);
    pr->pushed = push;
    pr->forced = false;
    health_want_probe(p->opts.health, pr->node, false);
    if (push)
        layout_encode(&encoded, pr->layout);
    m.layout = buf_span(&encoded);
    if (encoded.err == 0)
        pr->op = client_ask(p->opts.client, &args, on_hello, pr);
    buf_fini(&encoded);
    if (pr->op == NULL) /* out of memory: try later */
        probe_again_at(pr, pr->sent_us + HEALTH_PROBE_US);
    else
        p->n_under_way++;
}

static void on_timer(struct timer *t)
{
    struct probe *pr = container_of(t, struct probe, timer);
    struct prober *p = pr->prober;
    struct health_info info = health_get(p->opts.health, pr->node);
    uint64_t now = transport_now_us(p->opts.transport), until = spared_until_us(pr, &info);
    struct message m = {.kind = MSG_HELLO, .node = p->opts.self};
    bool urgent = self_state(p, pr->node, &m);

    if (p->opts.lease_session != 0)
        m.incarnation = session_tag(p->opts.lease_session, now);
    notice_layout(p);
    if (!is_probed(p, pr->node))
        return;
    if (urgent || now >= until)
        send_hello(pr, m, needs_layout(pr, &info));
    else /* at each tick, in case other traffic finds the node failing */
        probe_again_at(pr, p->quiet_us > HEALTH_PROBE_US ? next_tick_us(p, now) : until);
}

static int add_probes(struct prober *p, unsigned n)
{
    struct probe **probes = reallocarray(p->probes, n, sizeof(*probes));

    if (probes == NULL)
        return -ENOMEM;
    for (p->probes = probes; p->n_probes < n; p->n_probes++) {
        struct probe *pr = malloc(sizeof(*pr));

        if (pr == NULL)
            return -ENOMEM;
        *pr = (struct probe){.prober = p, .node = p->n_probes, .timer.fire = on_timer};
        probes[p->n_probes] = pr;
    }
    return 0;
}

uint64_t prober_idle_interval_us(const struct layout *l, uint64_t small_us)
{
    unsigned n = layout_n_members(l);

    return n > PROBER_SMALL_CLUSTER ? small_us * n / 3 : small_us;
}

static void force(struct probe *pr)
{
    pr->forced = pr->tended = true;
    if (pr->op == NULL)
        probe_again_at(pr, 0);
}

/*
 * The neighbours of node i are the first live members from i + 1, 2i and 2i + 1 on. Passed from
 * each node to its neighbours, a layout reaches all in about log2(N) steps (a de Bruijn graph).
 */
static void force_neighbours(struct prober *p)
{
    const unsigned self = p->opts.self, n = p->n_probes;
    const unsigned firsts[N_NEIGHBOURS] = {self + 1, 2 * self, 2 * self + 1};

    force(p->probes[self]);
    for (unsigned k = 0; k < N_NEIGHBOURS; k++) {
        for (unsigned i = 0; i < n; i++) {
            unsigned node = (firsts[k] + i) % n;

            if (node != self && is_probed(p, node) && health_up(p->opts.health, node)) {
                force(p->probes[node]);
                break;
            }
        }
    }
}

static int probe_now(struct prober *p)
{
    const struct layout *l = health_layout(p->opts.health), *old = p->layout;
    bool all;

    if (l->n_nodes > p->n_probes && add_probes(p, l->n_nodes) < 0)
        return -ENOMEM;
    p->woken_us = transport_now_us(p->opts.transport);
    if (l != old)
        p->layout_us = p->woken_us;
    p->layout = l;
    p->quiet_us = prober_idle_interval_us(l, HEALTH_PROBE_US);
    p->eager_us = prober_idle_interval_us(l, HEALTH_PROBE_RECOVERING_US);
    all = p->wakes_all || is_small(p) || self_state(p, p->opts.self, &(struct message){0});
    p->wakes_all = false;
    for (unsigned i = 0; i < p->n_probes; i++) {
        struct probe *pr = p->probes[i];
        bool rests = pr->op == NULL && pr->timer.slot == 0; /* it was no member */

        pr->tended &= l == old;
        if (all || !layout_same_node(old, l, i) || (rests && is_probed(p, i)))
            force(pr);
    }
    if (p->opts.self < p->n_probes)
        force_neighbours(p);
    return 0;
}

static void on_wake(struct timer *timer)
{
    struct prober *p = container_of(timer, struct prober, wake);
    struct transport *t = p->opts.transport;

    if (probe_now(p) < 0)
        t->ops->timer_set(t, timer, transport_now_us(t) + HEALTH_PROBE_US);
}

void prober_follow(struct prober *p)
{
    struct transport *t = p->opts.transport;
    bool is_new = p->layout != health_layout(p->opts.health);

    if (!p->stopped)
        t->ops->timer_set(t, &p->wake, is_new ? 0 : p->woken_us + WAKE_GAP_US);
}

void prober_wake(struct prober *p)
{
    p->wakes_all = true;
    prober_follow(p);
}

int prober_new(const struct prober_opts *opts, struct prober **out)
{
    struct prober *p = calloc(1, sizeof(*p));

    if (p == NULL)
        return -ENOMEM;
    p->opts = *opts;
    p->wake.fire = on_wake;
    p->wakes_all = true;
    if (probe_now(p) < 0) {
        prober_free(p);
        return -ENOMEM;
    }
    *out = p;
    return 0;
}

static void on_farewell(void *arg, struct hello_result *res)
{
    struct prober *p = arg;

    (void)res; /* a node that misses it takes this client for asleep */
    if (--p->n_under_way == 0)
        p->on_idle(p->on_idle_arg);
}

static void end_session(struct prober *p, unsigned node)
{
    struct health_info info = health_get(p->opts.health, node);
    struct hello_args args = {.node = node,
                              .self = MESSAGE_NODE_NONE,
                              .incarnation = p->opts.lease_session | SESSION_ENDED,
                              .timeout_ms = PROBE_TIMEOUT_MS};

    if (p->opts.lease_session != 0 && is_probed(p, node) && health_alive(&info))
        p->n_under_way += client_hello(p->opts.client, &args, on_farewell, p) != NULL;
}

void prober_stop(struct prober *p, void (*on_idle)(void *arg), void *arg)
{
    struct transport *t = p->opts.transport;

    assert(!p->stopped);
    p->stopped = true;
    p->on_idle = on_idle;
    p->on_idle_arg = arg;
    t->ops->timer_clear(t, &p->wake);
    for (unsigned i = 0; i < p->n_probes; i++) {
        t->ops->timer_clear(t, &p->probes[i]->timer);
        op_cancel(p->probes[i]->op);
        end_session(p, i);
    }
}

bool prober_idle(const struct prober *p)
{
    return p->n_under_way == 0;
}

void prober_free(struct prober *p)
{
    if (p == NULL)
        return;
    for (unsigned i = 0; i < p->n_probes; i++)
        free(p->probes[i]);
    free(p->probes);
    free(p);
}
