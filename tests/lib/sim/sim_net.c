/*
 * sim_net.c - client processes, and the network between them and the nodes.
 *
 *   flight   a call and its packets; it stays until the last of them has arrived
 *   packet   the bytes of a request or an answer, and when they arrive
 */
#include "tests/lib/sim/sim.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/minmax.h"
#include "common/proto/batch_frame.h"
#include "common/transport/batcher.h"

struct flight {
    struct sim_client *from;
    unsigned node;
    struct call *call; /* NULL: has ended */
    struct blob *request;
    struct timer deadline;
    struct list link; /* in from->flights while call is set */
    unsigned refs;    /* one for the call, one for each packet and held request */
    struct packet *on_wire; /* or NULL */
    bool has_blocks;
    uint64_t n_crossed;     /* bytes of its earlier packets */
};

struct packet {
    struct timer arrive;
    struct flight *flight;
    struct list link; /* in from->packets */
    bool is_answer;
    int err; /* of an answer without bytes */
    struct blob *bytes;
    struct sim_transit transit;
    uint64_t delay_us; /* once it has crossed the links */
};

static void packet_free(struct packet *p);

static void flight_unref(struct flight *f)
{
    if (--f->refs > 0)
        return;
    blob_unref(f->request);
    free(f);
}

/* Takes over the reference to answer. */
static void flight_end(struct flight *f, int err, struct blob *answer)
{
    struct call *call = f->call;

    f->call = NULL;
    list_remove(&f->link);
    sim_timer_clear(f->from->sim, &f->deadline);
    if (f->on_wire != NULL) /* the connection is closed */
        packet_free(f->on_wire);
    call->priv = NULL;
    call->carrier = NULL;
    flight_unref(f);
    call->done(call, err, answer);
}

static void on_deadline(struct timer *t)
{
    struct flight *f = container_of(t, struct flight, deadline);
    uint64_t due_us = f->call->deadline_us - f->from->clock.mono_base;

    if (due_us > f->from->sim->now_us)
        sim_timer_set(f->from->sim, t, due_us, f->from);
    else
        flight_end(f, -ETIMEDOUT, NULL);
}

static void on_cancelled(struct timer *t)
{
    flight_end(container_of(t, struct flight, deadline), -ECANCELED, NULL);
}

/* --- packets --------------------------------------------------------------------------------- */

static void on_arrival(struct timer *t);

static void packet_free(struct packet *p)
{
    if (p->flight->on_wire == p) {
        list_remove(&p->transit.link);
        p->flight->on_wire = NULL;
    }
    list_remove(&p->link);
    sim_timer_clear(p->flight->from->sim, &p->arrive);
    blob_unref(p->bytes);
    flight_unref(p->flight);
    free(p);
}

/* True within a node, where nothing gets lost. */
static bool is_local(const struct flight *f)
{
    return f->from->node == f->node;
}

static enum sim_fate ask_tap(const struct flight *f, bool is_answer)
{
    struct sim_tap *tap = f->from->sim->tap;
    struct message m;
    size_t head_len;

    if (tap == NULL || tap->route == NULL ||
        message_decode(span_of(f->request->data, f->request->len), &m, &head_len) < 0)
        return SIM_DELIVER;
    return tap->route(tap, f->from, f->node, &m, is_answer);
}

static bool uses_links(const struct flight *f)
{
    return f->from->sim->opts.link_mbit > 0 && !is_local(f);
}

/* As over HTTP, a small request shows no progress. */
static uint64_t visible_len(const struct packet *p)
{
    return p->is_answer || p->bytes->len >= CALL_LARGE_LEN ? p->bytes->len : 0;
}

static void on_crossed(struct sim_transit *t)
{
    struct packet *p = container_of(t, struct packet, transit);
    struct sim *s = p->flight->from->sim;

    p->flight->on_wire = NULL;
    p->flight->n_crossed += visible_len(p);
    sim_timer_set(s, &p->arrive, s->now_us + p->delay_us, NULL);
}

static void packet_transmit(struct packet *p, uint64_t delay_us)
{
    struct flight *f = p->flight;
    struct sim_client *cl = f->from;
    struct sim_node *node = &cl->sim->nodes[f->node];
    struct sim_link *own = cl->node == SIM_NO_NODE ? &cl->wire : &cl->sim->nodes[cl->node].wire;

    f->on_wire = p;
    p->delay_us = delay_us;
    p->transit = (struct sim_transit){
        .from = p->is_answer ? &node->wire : own,
        .to = p->is_answer ? own : &node->wire,
        .blocked_until_us = {&node->thaw_us, (p->is_answer ? cl->cut_from : cl->cut_to) + f->node},
        .crossed = on_crossed,
    };
    /* A refused connection carries nothing. */
    sim_transit_begin(cl->sim, &p->transit, node->replica != NULL ? p->bytes->len : 0);
}

static void packet_route(struct packet *p, enum sim_fate fate, uint64_t delay_us)
{
    struct sim_client *cl = p->flight->from;

    if (fate == SIM_RESET) {
        blob_unref(p->bytes);
        p->bytes = NULL;
        p->is_answer = true;
        p->err = -ECONNRESET;
    }
    if (fate == SIM_HOLD)
        cl->n_held++;
    else if (uses_links(p->flight) && p->bytes != NULL && p->flight->call != NULL &&
             p->flight->on_wire == NULL)
        packet_transmit(p, delay_us);
    else
        sim_timer_set(cl->sim, &p->arrive, cl->sim->now_us + delay_us, NULL);
}

void sim_client_release(const struct sim_client *cl, unsigned node, enum sim_fate fate)
{
    for (struct list *at = cl->packets.next; at != &cl->packets; at = at->next) {
        struct packet *p = container_of(at, struct packet, link);

        if (p->arrive.slot == 0 && p->flight->node == node)
            packet_route(p, fate, 0);
    }
}

static uint64_t delay_of(const struct flight *f, bool is_answer, bool late)
{
    struct sim *s = f->from->sim;
    const struct sim_node *node = &s->nodes[f->node];
    bool local = is_local(f);
    uint64_t delay;

    if (s->opts.steady)
        return is_answer ? 0 : node->delay_us + (f->has_blocks ? node->blocks_us : 0);
    delay = rng_between(&s->rng, 20, local ? 60 : s->net.delay_us) + f->from->distance_us;
    if (late || (!local && rng_chance(&s->rng, s->net.linger)))
        delay += rng_below(&s->rng, s->net.linger_us + 1);
    return delay;
}

static void packet_send(struct flight *f, bool is_answer, int err, struct blob *bytes, bool late)
{
    struct packet *p = sim_alloc(sizeof *p);
    uint64_t delay = delay_of(f, is_answer, late);

    p->arrive.fire = on_arrival;
    p->flight = f;
    f->refs++;
    list_insert(&f->from->packets, &p->link);
    p->is_answer = is_answer;
    p->err = err;
    p->bytes = bytes != NULL ? blob_ref(bytes) : NULL;
    packet_route(p, ask_tap(f, is_answer), delay);
}

/* Returns a node that the ballot chooses; n_nodes: none. */
static unsigned chosen_by(const struct sim *s, struct ballot b, enum message_kind kind)
{
    return (unsigned)(rng_mix(b.counter ^ b.proposer ^ (uint64_t)kind << 60) %
                      (s->opts.n_nodes + 1));
}

/* True if the request must come late or, with *lost, not at all (see struct sim_net). */
static bool is_picked_out(struct flight *f, const struct blob *bytes, bool *lost)
{
    struct sim *s = f->from->sim;
    bool of_node = f->from->node != SIM_NO_NODE;
    struct message m;
    size_t head_len;

    *lost = false;
    if ((of_node ? s->net.lose_drop : s->net.straggle) == 0 ||
        message_decode(span_of(bytes->data, bytes->len), &m, &head_len) < 0)
        return false;
    if (of_node)
        *lost = m.kind == MSG_DROP && !is_local(f) &&
                f->node == chosen_by(s, m.ballot, m.kind) % s->opts.n_nodes &&
                rng_chance(&s->rng, s->net.lose_drop);
    else if (m.kind == MSG_ACCEPT)
        return f->node != chosen_by(s, m.record.version, m.kind) &&
               rng_chance(&s->rng, s->net.straggle);
    else if (m.kind == MSG_PREPARE)
        return f->node == chosen_by(s, m.ballot, m.kind) && rng_chance(&s->rng, s->net.straggle);
    return *lost;
}

static bool completes_turn(const struct blob *request)
{
    struct message m;
    size_t head_len;

    return message_decode(span_of(request->data, request->len), &m, &head_len) == 0 &&
           m.kind == MSG_TURN && m.turn.action == TURN_COMPLETE;
}

/* Sends bytes one way through the network. If they are NULL, the client gets err instead. */
static void post(struct flight *f, bool is_answer, int err, struct blob *bytes)
{
    struct sim *s = f->from->sim;
    bool lost = false, late = !is_answer && is_picked_out(f, bytes, &lost);

    if (!is_answer && completes_turn(bytes)) /* also for a write that the workload does not see */
        f->from->wrote_us = s->now_us;
    if (!lost && (is_local(f) || !rng_chance(&s->rng, s->net.lose)))
        packet_send(f, is_answer, err, bytes, late);
    if (!is_answer && !lost && !is_local(f) && rng_chance(&s->rng, s->net.duplicate))
        packet_send(f, is_answer, err, bytes, true);
}

static void on_served(void *flight, int err, struct blob *answer)
{
    struct flight *f = flight;

    if (answer != NULL)
        sim_trace_exchange(&f->from->sim->nodes[f->node], f->from,
                           span_of(f->request->data, f->request->len), answer);
    if (f->call != NULL)
        post(f, true, err, answer);
    blob_unref(answer);
    flight_unref(f);
}

/* True if the request is one that the node may answer later. */
static bool begin_serving(struct flight *f, struct sim_node *node, struct span request)
{
    bool has_begun;

    f->refs++;
    has_begun = node->replica != NULL && !node->refuses &&
                (sim_node_turn(node, request, on_served, f) ||
                 (uses_links(f) && sim_node_pull(node, request, on_served, f)));
    f->refs -= !has_begun;
    return has_begun;
}

static void arrive_at_node(struct packet *p)
{
    struct flight *f = p->flight;
    struct sim *s = f->from->sim;
    struct sim_node *node = &s->nodes[f->node];
    struct span request = span_of(p->bytes->data, p->bytes->len);
    struct blob *answer = NULL;
    int err;

    if (f->from->cut_to[f->node] > s->now_us || begin_serving(f, node, request))
        return;
    if (node->replica == NULL || node->refuses)
        err = -ECONNREFUSED;
    else if (s->tap != NULL && s->tap->serve != NULL)
        err = s->tap->serve(s->tap, node, f->from, request, &answer);
    else
        err = sim_node_serve(node, f->from, request, &answer);
    sim_trace_exchange(node, f->from, request, answer);
    if (!is_local(f) &&
        rng_chance(&s->rng, s->net.lose / 4)) { /* the connection breaks, at an unknown moment */
        blob_unref(answer);
        answer = NULL;
        err = -ECONNRESET;
    }
    post(f, true, err, answer);
    blob_unref(answer);
}

static void note_contention(struct sim_client *cl, struct span answer)
{
    struct answer a;
    size_t head_len;
    int err = answer_decode(answer, (struct span){0}, &a, &head_len);

    if (err == 0 && a.kind == ANS_TURN && a.turn.status != TURN_NOT_QUEUED)
        cl->queued_us = cl->sim->now_us;
    if (err == 0 && a.kind == ANS_REFUSE &&
        ballot_owner(a.ballot) != client_options(cl->client)->proposer)
        cl->outbid_us = cl->sim->now_us;
}

static void note_answers(struct sim_client *cl, struct span body)
{
    struct span answers[BATCH_ITEMS_MAX] = {body};
    int n = batch_frame_detect(body) ? batch_frame_decode(body, answers) : 1;

    for (int i = 0; i < n; i++)
        note_contention(cl, answers[i]);
}

static void arrive_at_client(struct packet *p)
{
    struct flight *f = p->flight;

    if (f->call == NULL || f->from->cut_from[f->node] > f->from->sim->now_us)
        return;
    if (p->bytes != NULL)
        note_answers(f->from, span_of(p->bytes->data, p->bytes->len));
    flight_end(f, p->err, p->bytes != NULL ? blob_ref(p->bytes) : NULL);
}

static void on_arrival(struct timer *t)
{
    struct packet *p = container_of(t, struct packet, arrive);
    struct sim_client *cl = p->flight->from;
    struct sim *s = cl->sim;
    uint64_t thaw_us = p->is_answer ? cl->thaw_us : s->nodes[p->flight->node].thaw_us;

    if (thaw_us > s->now_us) { /* waits in a socket of the frozen process */
        sim_timer_set(s, t, thaw_us + rng_below(&s->rng, 500), NULL);
        return;
    }
    if (!cl->killed || !p->is_answer) {
        if (p->is_answer)
            arrive_at_client(p);
        else
            arrive_at_node(p);
    }
    packet_free(p);
}

/* --- the transport --------------------------------------------------------------------------- */

static void count_call(struct sim_node *node, const struct call *call)
{
    struct message m;
    size_t head_len;

    if (message_decode(call->head, &m, &head_len) < 0)
        abort();
    node->n_calls[m.kind]++;
    node->n_value_bytes += call->body.len + call->blocks.len;
}

static void net_send(struct transport *t, struct call *call)
{
    struct sim_client *cl = container_of(t, struct sim_client, transport);
    uint64_t sim_deadline = call->deadline_us - cl->clock.mono_base;
    struct flight *f = sim_alloc(sizeof *f);
    struct blob *bytes = sim_blob_new(call->head.len + call->body.len + call->blocks.len);

    assert(call->node < cl->sim->opts.n_nodes && call->deadline_us >= cl->clock.mono_base);
    if (cl->sim->opts.steady)
        count_call(&cl->sim->nodes[call->node], call);
    memcpy(bytes->data, call->head.data, call->head.len);
    if (call->body.len > 0)
        memcpy(bytes->data + call->head.len, call->body.data, call->body.len);
    (void)rope_read(&call->blocks, 0, bytes->data + call->head.len + call->body.len,
                    call->blocks.len);
    f->from = cl;
    f->node = call->node;
    f->call = call;
    f->request = bytes;
    f->has_blocks = call->blocks.len > 0;
    f->refs = 1;
    f->deadline.fire = on_deadline;
    call->priv = f;
    call->carrier = t;
    call->is_remote = uses_links(f);
    list_insert(&cl->flights, &f->link);
    sim_timer_set(cl->sim, &f->deadline, sim_deadline, cl);
    if (!cl->killed)
        post(f, false, 0, bytes);
}

static uint64_t net_poll(struct call *call)
{
    const struct flight *f = call->priv;
    uint64_t len = f->on_wire != NULL ? visible_len(f->on_wire) : 0;

    return f->n_crossed + (len > 0 ? len - min_u64(len, f->on_wire->transit.n_left) : 0);
}

static void net_cancel(struct call *call)
{
    struct flight *f = call->priv;

    f->deadline.fire = on_cancelled;
    sim_timer_set(f->from->sim, &f->deadline, 0, f->from);
}

static void net_timer_set(struct transport *t, struct timer *timer, uint64_t due_us)
{
    struct sim_client *cl = container_of(t, struct sim_client, transport);
    uint64_t base = cl->clock.mono_base;

    sim_timer_set(cl->sim, timer, due_us > base ? due_us - base : 0, cl);
    timer->due_us = due_us;
}

static void net_timer_clear(struct transport *t, struct timer *timer)
{
    sim_timer_clear(container_of(t, struct sim_client, transport)->sim, timer);
}

static const struct transport_ops net_ops = {
    .send = net_send,
    .poll = net_poll,
    .cancel = net_cancel,
    .timer_set = net_timer_set,
    .timer_clear = net_timer_clear,
};

/* --- client processes ------------------------------------------------------------------------ */

static void probed(void *arg, struct hello_result *res)
{
    (void)arg;
    (void)res;
}

void sim_client_greet(struct sim_client *cl)
{
    struct hello_args args = {.self = MESSAGE_NODE_NONE, .timeout_ms = 400};

    for (; args.node < client_layout(cl->client)->n_nodes; args.node++)
        client_hello(cl->client, &args, probed, NULL);
}

/* Asks nodes that are down, or may be, how they are, like the prober of a real process. */
static void on_probe(struct timer *t)
{
    struct sim_client *cl = container_of(t, struct sim_client, probe);
    struct hello_args args = {.self = MESSAGE_NODE_NONE, .timeout_ms = 400};
    const struct layout *l = health_layout(cl->health);

    for (args.node = 0; args.node < l->n_nodes; args.node++) {
        struct health_info info = health_get(cl->health, args.node);

        if (layout_is_member(l, args.node) &&
            (!info.up || info.recovering || info.doubtful || cl->sim->opts.clients_probe_all))
            client_hello(cl->client, &args, probed, NULL);
    }
    sim_timer_set(cl->sim, t, cl->sim->now_us + HEALTH_PROBE_US, cl);
}

static struct sim_client *process_new(struct sim *s, unsigned node, struct client_opts opts)
{
    struct sim_client *cl = sim_alloc(sizeof *cl);
    int err;

    cl->sim = s;
    cl->node = node;
    cl->wire.mbit = s->opts.link_mbit;
    list_init(&cl->flights);
    list_init(&cl->packets);
    cl->cut_to = sim_alloc(2 * s->n_nodes_max * sizeof *cl->cut_to);
    cl->cut_from = cl->cut_to + s->n_nodes_max;
    sim_clock_init(&cl->clock, s);
    cl->transport = (struct transport){&net_ops, &cl->clock.clock};
    if (node == SIM_NO_NODE)
        sim_view_init(&cl->view, s, s->layout->epoch);
    err = health_new(node == SIM_NO_NODE ? cl->view.membership : s->nodes[node].view.membership,
                     &cl->health);
    assert(err == 0);
    if (node == SIM_NO_NODE && s->opts.message_timeout_ms != 0) {
        opts.hard_ms = opts.timeout_ms;
        opts.timeout_ms = s->opts.message_timeout_ms;
    }
    opts.transport = &cl->transport;
    opts.health = cl->health;
    opts.seed = rng_next(&s->rng);
    opts.proposer = cl->proposer = (rng_next(&s->rng) & ~BALLOT_STEP_MAX) | (BALLOT_STEP_MAX + 1);
    opts.thrifty = (s->opts.seed & 2) || s->opts.as_shipped;
    if (opts.thrifty) /* unless as shipped, also among rivals */
        opts.reservations = cl->reservations =
            reservations_new(s->opts.as_shipped ? CONTENDED_US : 0);
    if (s->opts.may_batch && rng_mix(s->opts.seed) % 3 == 0 &&
        !sim_lies_need_messages(&s->opts.lies)) {
        err = batcher_new(&(struct batcher_opts){.inner = &cl->transport}, &cl->batcher);
        assert(err == 0);
        opts.transport = cl->batcher;
    }
    err = client_new(&opts, &cl->client);
    assert(err == 0);
    return cl;
}

struct sim_client *sim_client_start(struct sim *s, uint32_t timeout_ms)
{
    return sim_client_start_exclusive(s, timeout_ms, NULL, NULL);
}

struct sim_client *sim_client_start_exclusive(struct sim *s, uint32_t timeout_ms,
                                              struct client_fence *fence, struct seals *seals)
{
    struct client_opts opts = {.timeout_ms = timeout_ms, .fence = fence, .seals = seals};
    struct sim_client *cl = process_new(s, SIM_NO_NODE, opts);

    cl->index = s->n_clients++;
    s->clients = realloc(s->clients, s->n_clients * sizeof(struct sim_client *));
    assert(s->clients != NULL);
    s->clients[cl->index] = cl;
    cl->probe.fire = on_probe;
    if (!s->opts.steady)
        sim_timer_set(s, &cl->probe, s->now_us + HEALTH_PROBE_US, cl);
    return cl;
}

struct sim_client *sim_client_of_node(struct sim *s, unsigned node, uint32_t timeout_ms)
{
    struct sim_client *cl = process_new(s, node, (struct client_opts){.timeout_ms = timeout_ms});

    cl->index = UINT_MAX - node; /* unlike that of any client process */
    cl->clock.wall_base = s->nodes[node].clock.wall_base;
    return cl;
}

static void free_packets(struct sim_client *cl, bool requests_too)
{
    for (struct list *at = cl->packets.next, *next; at != &cl->packets; at = next) {
        struct packet *p = container_of(at, struct packet, link);

        next = at->next;
        if (p->is_answer || is_local(p->flight) || requests_too)
            packet_free(p);
    }
}

void sim_client_hang_up(struct sim_client *cl)
{
    assert(cl->killed);
    if (cl->batcher != NULL)
        batcher_stop(cl->batcher);
    free_packets(cl, false);
    for (unsigned n = 0; !list_empty(&cl->flights); n++) {
        assert(n < 10000); /* else each call that ends starts another one */
        flight_end(container_of(cl->flights.next, struct flight, link), -ECANCELED, NULL);
    }
}

static void process_end(struct sim_client *cl)
{
    cl->killed = true;
    cl->thaw_us = 0;
    sim_timer_clear(cl->sim, &cl->probe);
    client_stop_background(cl->client);
    sim_client_hang_up(cl);
    client_free(cl->client);
    batcher_free(cl->batcher);
    reservations_free(cl->reservations);
    health_free(cl->health);
    sim_view_fini(&cl->view);
}

static void remains_free(struct sim_client *cl)
{
    free_packets(cl, true);
    free(cl->cut_to);
    free(cl);
}

void sim_client_bury(struct sim_client *cl)
{
    process_end(cl);
    list_insert(&cl->sim->buried, &cl->link);
}

void sim_client_free_buried(struct sim *s)
{
    while (!list_empty(&s->buried)) {
        struct sim_client *cl = container_of(s->buried.next, struct sim_client, link);

        list_remove(&cl->link);
        remains_free(cl);
    }
}

void sim_client_free(struct sim_client *cl)
{
    process_end(cl);
    remains_free(cl);
}
