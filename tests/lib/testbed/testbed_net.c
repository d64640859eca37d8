/* testbed_net.c - the nodes' end of the simulated network, with its faults. */
#include "tests/lib/testbed/testbed_impl.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>

#include "common/base/minmax.h"
#include "common/proto/batch_frame.h"
#include "common/proto/status.h"
#include "node/replica/batch.h"
#include "tests/whole/net/connection.h"

#define LATENCY_US 500u
#define SPACING_US 70u       /* in which a response leads to the client's next request */
#define REFUSAL_US 40000u    /* of a connection. If it were quick, retries would cost much more */
#define HOOK_DELAY_US 30000u /* enough for a hook's calls, and too short for a timeout */
#define QUIET_US (UINT64_C(3) * CALL_SPARE_US) /* by then an ended call sends nothing more */

/* It lives on the stack of its connection's thread. */
struct request {
    struct list link;
    struct connection *connection;
    struct testbed_node *node;
    struct message first; /* of a batch, all are of one class */
    unsigned n_messages;
    bool stores, needs_quota; /* any of them */
    unsigned round;           /* 0: a probe, or not from a client of testbed_connect() */
    uint64_t due_us;
    int err; /* that it is going to meet, if decided already; -ECONNRESET: it has been served */
};

static struct request *request_at(struct list *link)
{
    return container_of(link, struct request, link);
}

/* --- the nodes -------------------------------------------------------------------------------- */

/* These nodes have no client with which to replay it. */
static void skip_journal(void *, struct span, uint64_t)
{
}

static void serve(const struct request *rq, struct buf *out)
{
    struct span bytes = buf_span(&rq->connection->body);
    struct replica_request *served = NULL;
    struct reply reply = REPLY_NONE;

    if (rq->node->changes != NULL)
        (void)replica_expire_delegations(rq->node->replica, skip_journal, NULL);
    if (batch_frame_detect(bytes)) {
        testbed_check(replica_serve_batch(rq->node->replica, NULL, NULL, bytes, out), "a batch",
                      NULL);
        return;
    }
    testbed_check(replica_begin(rq->node->replica, bytes.len, &served), "a request", NULL);
    (void)replica_feed(served, bytes); /* the reply has the error */
    replica_end(served, &reply);
    while (out->len < reply_len(&reply)) {
        uint8_t part[1U << 16];
        int64_t n =
            reply_read(&reply, out->len, part, min_u64(sizeof(part), reply_len(&reply) - out->len));

        testbed_check(n < 0 ? (int)n : out->err, "reading a response", NULL);
        buf_add(out, part, (size_t)n);
    }
    reply_fini(&reply);
}

/* A client that gets this for a batch sends each of its messages alone. */
static void refuse(const struct request *rq, int err, struct buf *out)
{
    const struct replica *r = rq->node->replica;
    struct answer a = {.kind = ANS_ERROR,
                       .cluster = replica_cluster(r),
                       .clock_ms = clock_now_us() / 1000,
                       .incarnation = replica_incarnation(r),
                       .status = status_from_errno(err),
                       .text = span_str("injected fault")};

    if (err == -EDQUOT)
        extension_set(&a.ext, EXT_OVER_QUOTA, 1);
    answer_encode(out, (struct span){0}, &a);
}

/* --- faults ----------------------------------------------------------------------------------- */

/* Returns the error that the request meets, or 0. */
static int fault_of(const struct testbed *t, const struct request *rq)
{
    int err = t->net.fault.err;

    if (rq->node->state == TESTBED_NODE_OVER_QUOTA)
        err = -EDQUOT;
    else if (t->net.fault_state != FAULT_ACTIVE || rq->connection->client != t->connected)
        return 0;
    if (err == -ENOSPC || err == -EDQUOT)
        return (err == -ENOSPC ? rq->stores : rq->needs_quota) ? err : 0;
    return err == -EHOSTDOWN || rq->first.kind != MSG_HELLO ? err : 0;
}

/* Keeps the operations under way from advancing while the hook runs. */
static void start_hook(struct testbed *t, testbed_hook_fn *fn, void *arg)
{
    for (struct list *l = t->net.in_flight.next; l != &t->net.in_flight; l = l->next)
        request_at(l)->due_us += HOOK_DELAY_US;
    calls_start_hook(t, fn, arg);
}

static void lose_responses(struct testbed *t, unsigned round)
{
    for (struct list *l = t->net.in_flight.next; l != &t->net.in_flight; l = l->next) {
        struct request *rq = request_at(l);
        struct buf lost = {0};

        if (rq->round == round && rq->err == 0) {
            serve(rq, &lost);
            buf_fini(&lost);
            rq->err = -ECONNRESET;
        }
    }
}

static void begin_fault_if_due(struct testbed *t, const struct request *rq)
{
    struct testbed_net *net = &t->net;

    if (net->fault_state != FAULT_ARMED || rq->round < net->fault_round ||
        (net->fault.is_applied && rq->first.kind != MSG_ACCEPT))
        return;
    net->fault_state = FAULT_ACTIVE;
    if (net->fault.is_applied)
        lose_responses(t, rq->round);
}

/* Requests under way still meet it, or a write that it has failed might reach the last node. */
static void end_fault(struct testbed *t, enum fault_state next)
{
    for (struct list *l = t->net.in_flight.next; l != &t->net.in_flight; l = l->next)
        if (request_at(l)->err == 0)
            request_at(l)->err = fault_of(t, request_at(l));
    t->net.fault_state = next;
}

static void overwrite(void *unused)
{
    struct testbed *t = testbed_current();

    (void)unused;
    keys_overwrite(t, buf_span(&t->net.superseded_key), t->net.superseding);
    buf_fini(&t->net.superseded_key);
}

/* True if something else happens first, so that the request is due later. */
static bool intervene(struct testbed *t, const struct request *rq)
{
    struct testbed_net *net = &t->net;
    struct hook hook = net->before_round;

    if (hook.fn != NULL && rq->round >= hook.at) {
        net->before_round.fn = NULL;
        start_hook(t, hook.fn, hook.arg);
        return true;
    }
    if (!net->supersedes || rq->round == 0 || rq->first.kind != MSG_ACCEPT)
        return false;
    net->supersedes = false;
    buf_add_span(&net->superseded_key, rq->first.key);
    lose_responses(t, rq->round);
    start_hook(t, overwrite, NULL);
    return true;
}

/* --- requests --------------------------------------------------------------------------------- */

static void decode(struct request *rq)
{
    struct span items[BATCH_ITEMS_MAX] = {buf_span(&rq->connection->body)};
    int n = batch_frame_detect(items[0]) ? batch_frame_decode(items[0], items) : 1;
    size_t head_len;

    testbed_check(n, "decoding a batch", NULL);
    for (int i = n - 1; i >= 0; i--) {
        struct message *m = &rq->first;
        bool stores;

        testbed_check(message_decode(items[i], m, &head_len), "decoding a request", NULL);
        stores = m->kind == MSG_ACCEPT || m->kind == MSG_STAGE;
        rq->stores |= stores;
        rq->needs_quota |= stores && !(m->flags & MSG_EXEMPT);
    }
    rq->n_messages = (unsigned)n;
}

/* Requests arrive one by one, so each step of concurrent operations is a round of its own. */
static void join_round(struct testbed_net *net, struct request *rq)
{
    net->n_rounds += !net->is_round_open;
    net->is_round_open = true;
    rq->round = net->n_rounds;
    rq->due_us = net->last_due_us = max_u64(rq->due_us, net->last_due_us + SPACING_US);
}

/* False: its client has given up. */
static bool await_arrival(struct testbed *t, const struct request *rq)
{
    do {
        while (vt_now() < rq->due_us)
            (void)vt_wait(NULL, rq->due_us);
        if (rq->round != 0)
            t->net.is_round_open = false;
        if (connection_is_closed(rq->connection))
            return false;
    } while (intervene(t, rq));
    return true;
}

/* 0 or -ECONNREFUSED. */
static int respond(struct testbed *t, const struct request *rq)
{
    struct connection *c = rq->connection;
    int err = rq->err < 0 ? rq->err : fault_of(t, rq);

    if (err == -ECONNRESET) {
        c->end = END_RESET;
        return 0;
    }
    if (err == -EHOSTDOWN)
        vt_sleep(REFUSAL_US);
    if (err == -EHOSTDOWN || rq->node->state == TESTBED_NODE_DOWN)
        return -ECONNREFUSED;
    if (rq->first.kind == MSG_HELLO && c->client == t->test)
        rq->node->incarnation_told = rq->first.incarnation;
    if (rq->node->state == TESTBED_NODE_SILENT) {
        rq->node->n_ignored += rq->first.kind != MSG_HELLO ? rq->n_messages : 0;
        return 0;
    }
    if (err < 0)
        refuse(rq, err, &c->unsent);
    else
        serve(rq, &c->unsent);
    if (rq->round != 0) {
        rq->node->n_sent += c->body.len;
        t->net.n_received += c->unsent.len;
    }
    c->status = 200;
    c->end = END_COMPLETE;
    return 0;
}

REPLACES(server_machine_at);
const struct vt_machine *__wrap_server_machine_at(const char *addr)
{
    (void)addr;
    return testbed_current()->test->machine;
}

REPLACES(server_accept);
int __wrap_server_accept(struct connection *c)
{
    struct testbed *t = testbed_current();
    unsigned long port = strtoul(strrchr((const char *)c->addr.data, ':') + 1, NULL, 10);
    struct request rq = {
        .connection = c, .node = &t->nodes[port - 1], .due_us = vt_now() + LATENCY_US};
    int err = 0;

    decode(&rq);
    if (c->client == t->connected && rq.first.kind != MSG_HELLO)
        join_round(&t->net, &rq);
    list_insert(&t->net.in_flight, &rq.link);
    c->end = END_SILENT;
    if (await_arrival(t, &rq)) {
        begin_fault_if_due(t, &rq);
        err = respond(t, &rq);
    }
    list_remove(&rq.link);
    vt_wake(&t->changed);
    return err;
}

void net_drain(struct testbed *t)
{
    do /* a connection's thread also runs before and after its time in that list */
        vt_sleep(LATENCY_US);
    while (!list_empty(&t->net.in_flight));
    vt_sleep(LATENCY_US);
}

/* --- for the tests ---------------------------------------------------------------------------- */

void testbed_set_node(struct testbed *t, unsigned node, enum testbed_node_state state)
{
    t->nodes[node].state = state;
}

void testbed_await_ignored(struct testbed *t, unsigned node)
{
    while (t->nodes[node].n_ignored == 0)
        testbed_await_change(t);
    t->nodes[node].n_ignored--;
}

uint64_t testbed_incarnation_told(struct testbed *t, unsigned node)
{
    return t->nodes[node].incarnation_told;
}

/* Lets earlier calls finish, so that they do not meet what is meant for the next. */
static void await_quiet(void)
{
    vt_sleep(QUIET_US);
}

void testbed_fail(struct testbed *t, struct fault fault)
{
    (void)testbed_heal(t);
    await_quiet();
    t->net.fault = fault;
    t->net.fault_state = FAULT_ARMED;
    t->net.fault_round = t->net.n_rounds + 1 + fault.after_rounds;
}

void net_note_failed_call(struct testbed *t)
{
    if (t->net.fault_state == FAULT_ACTIVE && t->net.fault.once)
        end_fault(t, FAULT_ENDED);
}

bool testbed_heal(struct testbed *t)
{
    bool has_begun = t->net.fault_state == FAULT_ACTIVE || t->net.fault_state == FAULT_ENDED;

    end_fault(t, FAULT_NONE);
    if (has_begun)
        vt_sleep(REFUSAL_US + UINT64_C(10) * LATENCY_US); /* so that no refusal comes later */
    testbed_await_nodes(t);
    return has_begun;
}

void testbed_supersede(struct testbed *t, const char *value)
{
    await_quiet();
    t->net.supersedes = true;
    t->net.superseding = value;
}

void testbed_before_round(struct testbed *t, unsigned n, testbed_hook_fn *fn, void *arg)
{
    t->net.before_round = (struct hook){fn, arg, t->net.n_rounds + 1 + n};
}

bool testbed_cancel_before_round(struct testbed *t)
{
    bool was_set = t->net.before_round.fn != NULL;

    t->net.before_round.fn = NULL;
    return was_set;
}

uint64_t testbed_n_sent(struct testbed *t)
{
    uint64_t most = 0;

    await_quiet();
    for (unsigned i = 0; i < t->n_nodes; i++)
        most = max_u64(most, t->nodes[i].n_sent);
    return most;
}

uint64_t testbed_n_received(struct testbed *t)
{
    await_quiet();
    return t->net.n_received;
}
