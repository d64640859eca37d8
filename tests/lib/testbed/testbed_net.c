/* testbed_net.c - the network between the clients and the replicas, with its faults. */
#include "tests/lib/testbed/testbed_impl.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>

#include "common/base/minmax.h"
#include "common/proto/batch_frame.h"
#include "common/proto/status.h"
#include "node/replica/batch.h"

#define LATENCY_US 500u
#define REFUSAL_US 40000u    /* of a connection. If it were quick, retries would cost much more */
#define HOOK_DELAY_US 30000u /* enough for a hook's calls, and too short for a timeout */
#define QUIET_US (UINT64_C(3) * CALL_SPARE_US) /* by then an ended call sends nothing more */

struct request {
    struct list link;
    struct timer arrival;
    struct stepped_loop *loop;
    struct call *call;
    struct message first; /* of a batch, all are of one class */
    unsigned round;       /* 0: a probe, or from the other client */
    int err;              /* with which it is going to end; 0: not decided yet */
};

static struct request *request_at(struct list *link)
{
    return container_of(link, struct request, link);
}

static size_t call_len(const struct call *c)
{
    return c->head.len + c->body.len + c->blocks.len;
}

/* --- the nodes -------------------------------------------------------------------------------- */

static struct blob *blob_of(struct buf *bytes)
{
    struct value copy = {0};

    testbed_check(bytes->err < 0 ? bytes->err : value_copy(buf_span(bytes), &copy), "copy", NULL);
    buf_fini(bytes);
    return copy.blob;
}

static struct blob *read_reply(struct reply *reply)
{
    struct blob *all = blob_new(reply_len(reply));

    assert(all != NULL);
    for (uint64_t pos = 0; pos < all->len;) {
        int64_t n = reply_read(reply, pos, all->data + pos, all->len - pos);

        testbed_check(n < 0 ? (int)n : 0, "reading a response", NULL);
        pos += (uint64_t)n;
    }
    reply_fini(reply);
    return all;
}

static struct blob *serve(struct testbed *t, const struct call *c)
{
    struct replica *r = t->replicas[c->node];
    struct replica_request *rq = NULL;
    struct reply reply = REPLY_NONE;
    struct buf frame = {0};
    int err;

    if (batch_frame_detect(c->head)) {
        testbed_check(replica_serve_batch(r, NULL, c->head, &frame), "serving a batch", NULL);
        return blob_of(&frame);
    }
    testbed_check(replica_begin(r, call_len(c), &rq), "serving a request", NULL);
    err = replica_feed(rq, c->head);
    if (err == 0)
        err = replica_feed(rq, value_span(c->body));
    for (size_t i = 0; err == 0 && i < c->blocks.n; i++)
        err = replica_feed(rq, value_span(c->blocks.pieces[i]));
    replica_end(rq, &reply);
    return read_reply(&reply);
}

/* A client that gets this for a batch sends each of its messages alone. */
static struct blob *refuse(struct testbed *t, const struct request *rq, int err)
{
    const struct replica *r = t->replicas[rq->call->node];
    struct answer a = {.kind = ANS_ERROR,
                       .frame = rq->first.frame,
                       .format = (uint8_t)replica_format(r),
                       .cluster = replica_cluster(r),
                       .clock_ms = clock_now_us() / 1000,
                       .incarnation = replica_incarnation(r),
                       .status = status_from_errno(err),
                       .text = span_str("injected fault")};
    struct buf known = {0}, bytes = {0};

    if (err == -EDQUOT) {
        answer_add_known(&known, KNOWN_OVER_QUOTA, 1);
        a.known = buf_span(&known);
        a.n_known = 1;
    }
    answer_encode(&bytes, (struct span){0}, &a);
    buf_fini(&known);
    return blob_of(&bytes);
}

/* --- faults ----------------------------------------------------------------------------------- */

/* Returns the error that the request meets, or 0. */
static int fault_of(const struct testbed_net *net, const struct request *rq)
{
    const struct message *m = &rq->first;
    bool stores = m->kind == MSG_ACCEPT || m->kind == MSG_STAGE;
    int err = net->fault.err;

    if (net->fault_state != FAULT_ACTIVE || rq->loop->is_other)
        return 0;
    if (err == -ENOSPC || err == -EDQUOT)
        return stores && (err == -ENOSPC || !(m->flags & MSG_EXEMPT)) ? err : 0;
    return err == -EHOSTDOWN || m->kind != MSG_HELLO ? err : 0;
}

static void schedule(struct request *rq, uint64_t due_us)
{
    struct transport *t = &rq->loop->transport;

    t->ops->timer_set(t, &rq->arrival, min_u64(due_us, rq->call->deadline_us));
}

/* Keeps the operations under way from advancing while a hook runs. */
static void delay_all(struct testbed_net *net)
{
    for (struct list *l = net->in_flight.next; l != &net->in_flight; l = l->next)
        schedule(request_at(l), clock_now_us() + HOOK_DELAY_US);
}

static void lose_responses(struct testbed *t, unsigned round)
{
    for (struct list *l = t->net.in_flight.next; l != &t->net.in_flight; l = l->next) {
        struct request *rq = request_at(l);

        if (rq->round == round && rq->err == 0) {
            blob_unref(serve(t, rq->call));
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

static void overwrite(void *key)
{
    struct testbed *t = testbed_current();

    keys_overwrite(t, buf_span(key), t->net.superseding);
}

/* True if something else has happened first. The request then arrives later, or has by now. */
static bool intervene(struct testbed *t, const struct request *rq)
{
    struct testbed_net *net = &t->net;
    struct hook hook = net->before_round;
    struct buf key = {0};

    if (hook.fn != NULL && rq->round >= hook.at) {
        net->before_round.fn = NULL;
        delay_all(net);
        loops_call_out(hook.fn, hook.arg);
        return true;
    }
    if (!net->supersedes || rq->round == 0 || rq->first.kind != MSG_ACCEPT)
        return false;
    net->supersedes = false;
    buf_add_span(&key, rq->first.key);
    lose_responses(t, rq->round);
    delay_all(net);
    loops_call_out(overwrite, &key);
    buf_fini(&key);
    return true;
}

/* --- requests --------------------------------------------------------------------------------- */

static void end_request(struct request *rq, int err, struct blob *response)
{
    struct transport *t = &rq->loop->transport;
    struct call *call = rq->call;

    t->ops->timer_clear(t, &rq->arrival);
    list_remove(&rq->link);
    free(rq);
    call->done(call, err, response);
}

static void respond(struct testbed *t, struct request *rq)
{
    int err = fault_of(&t->net, rq);
    struct blob *response;

    if (rq->err < 0) {
        end_request(rq, rq->err, NULL);
        return;
    }
    if (err == -EHOSTDOWN) {
        rq->err = -ECONNREFUSED;
        schedule(rq, clock_now_us() + REFUSAL_US);
        return;
    }
    response = err < 0 ? refuse(t, rq, err) : serve(t, rq->call);
    if (rq->round != 0) {
        t->net.n_sent[rq->call->node] += call_len(rq->call);
        t->net.n_received += response->len;
    }
    end_request(rq, 0, response);
}

static void on_arrival(struct timer *timer)
{
    struct request *rq = container_of(timer, struct request, arrival);
    struct testbed *t = testbed_current();

    if (rq->round != 0)
        t->net.is_round_open = false;
    if (clock_now_us() >= rq->call->deadline_us) {
        end_request(rq, -ETIMEDOUT, NULL);
    } else if (!intervene(t, rq)) {
        begin_fault_if_due(t, rq);
        respond(t, rq);
    }
}

static struct message first_message(const struct call *c)
{
    struct span items[BATCH_ITEMS_MAX] = {c->head};
    struct message m;
    size_t head_len;

    if (batch_frame_detect(c->head))
        testbed_check(batch_frame_decode(c->head, items), "decoding a batch", NULL);
    testbed_check(message_decode(items[0], &m, &head_len), "decoding a request", NULL);
    return m;
}

void net_send(struct transport *transport, struct call *call)
{
    struct testbed_net *net = &testbed_current()->net;
    struct request *rq = malloc(sizeof(*rq));

    assert(rq != NULL);
    *rq = (struct request){.arrival.fire = on_arrival,
                           .loop = container_of(transport, struct stepped_loop, transport),
                           .call = call,
                           .first = first_message(call)};
    if (!rq->loop->is_other && rq->first.kind != MSG_HELLO) {
        net->n_rounds += !net->is_round_open;
        net->is_round_open = true;
        rq->round = net->n_rounds;
    }
    list_insert(&net->in_flight, &rq->link);
    schedule(rq, clock_now_us() + LATENCY_US);
}

bool net_cancel_one(struct stepped_loop *loop)
{
    struct list *all = &testbed_current()->net.in_flight;

    for (struct list *l = all->next; l != all; l = l->next) {
        if (request_at(l)->loop == loop) {
            end_request(request_at(l), -ECANCELED, NULL);
            return true;
        }
    }
    return false;
}

/* --- for the tests ---------------------------------------------------------------------------- */

/* Lets earlier calls finish, so that they do not meet what is meant for the next. Then locks. */
static void lock_when_quiet(void)
{
    loops_run_for(QUIET_US);
    loops_lock();
}

void testbed_fail(struct testbed *t, struct fault fault)
{
    (void)testbed_heal(t);
    lock_when_quiet();
    t->net.fault = fault;
    t->net.fault_state = FAULT_ARMED;
    t->net.fault_round = t->net.n_rounds + 1 + fault.after_rounds;
    loops_unlock();
}

void net_note_failed_call_locked(struct testbed *t)
{
    if (t->net.fault_state == FAULT_ACTIVE && t->net.fault.once)
        t->net.fault_state = FAULT_ENDED;
}

bool testbed_heal(struct testbed *t)
{
    bool has_begun;

    loops_lock();
    has_begun = t->net.fault_state == FAULT_ACTIVE || t->net.fault_state == FAULT_ENDED;
    t->net.fault_state = FAULT_NONE;
    loops_unlock();
    if (has_begun)
        loops_run_for(REFUSAL_US); /* so that none comes later */
    testbed_await_nodes(t);
    return has_begun;
}

void testbed_supersede(struct testbed *t, const char *value)
{
    lock_when_quiet();
    t->net.supersedes = true;
    t->net.superseding = value;
    loops_unlock();
}

void testbed_before_round(struct testbed *t, unsigned n, testbed_hook_fn *fn, void *arg)
{
    loops_lock();
    t->net.before_round = (struct hook){fn, arg, t->net.n_rounds + 1 + n};
    loops_unlock();
}

bool testbed_cancel_before_round(struct testbed *t)
{
    bool was_set;

    loops_lock();
    was_set = t->net.before_round.fn != NULL;
    t->net.before_round.fn = NULL;
    loops_unlock();
    return was_set;
}

uint64_t testbed_n_sent(struct testbed *t)
{
    uint64_t most = 0;

    lock_when_quiet();
    for (unsigned i = 0; i < t->n_nodes; i++)
        most = max_u64(most, t->net.n_sent[i]);
    loops_unlock();
    return most;
}

uint64_t testbed_n_received(struct testbed *t)
{
    uint64_t n;

    lock_when_quiet();
    n = t->net.n_received;
    loops_unlock();
    return n;
}
