/* world.c - the transport between a client and replicas in one process. */
#include "tests/lib/sim/world.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/base/log.h"
#include "common/base/minmax.h"
#include "tests/lib/unit/layouts.h"

#define CLUSTER_ID 7u

static uint64_t now_us(struct clock *c)
{
    return container_of(c, struct world, clock)->now_us;
}

static void timer_clear(struct transport *t, struct timer *timer)
{
    struct world *w = container_of(t, struct world, transport);

    if (timer->slot > 0)
        w->timers[timer->slot - 1] = NULL;
    timer->slot = 0;
}

static void timer_set(struct transport *t, struct timer *timer, uint64_t due_us)
{
    struct world *w = container_of(t, struct world, transport);
    unsigned i = 0;

    timer_clear(t, timer);
    while (w->timers[i] != NULL)
        assert_true(++i < WORLD_QUEUE_MAX);
    w->timers[i] = timer;
    timer->slot = i + 1;
    timer->due_us = due_us;
}

static int read_all(struct reply *reply, struct blob *out)
{
    for (uint64_t pos = 0; pos < out->len;) {
        int64_t n = reply_read(reply, pos, out->data + pos, out->len - pos);

        if (n < 0)
            return (int)n;
        pos += (uint64_t)n;
    }
    return 0;
}

/* Lets the node answer. Without memory for the answer the connection fails, as over a network. */
static void serve(struct world *w, struct call *call)
{
    struct replica_request *rq;
    struct reply reply = REPLY_NONE;
    struct blob *blob = NULL;
    size_t len = call->head.len + call->body.len + call->blocks.len;
    int err = replica_begin(w->nodes[call->node].replica, len, &rq);

    if (err == 0) {
        if (replica_feed(rq, call->head) == 0 && replica_feed(rq, value_span(call->body)) == 0)
            for (size_t i = 0; i < call->blocks.n; i++)
                (void)replica_feed(rq, value_span(call->blocks.pieces[i]));
        replica_end(rq, &reply);
        blob = reply_len(&reply) > 0 ? blob_new(reply_len(&reply)) : NULL;
        err = blob == NULL ? -ENOMEM : read_all(&reply, blob);
        reply_fini(&reply);
    }
    if (err < 0) {
        blob_unref(blob);
        call->done(call, -ECONNRESET, NULL);
    } else {
        call->done(call, 0, blob);
    }
}

static void on_call_due(struct timer *timer)
{
    struct world_call *slot = container_of(timer, struct world_call, timer);
    struct call *call = slot->call;

    slot->call = NULL;
    if (slot->world->nodes[call->node].dead)
        call->done(call, -ECONNREFUSED, NULL);
    else if (slot->world->now_us >= call->deadline_us)
        call->done(call, -ETIMEDOUT, NULL);
    else
        serve(slot->world, call);
}

static void send_call(struct transport *t, struct call *call)
{
    struct world *w = container_of(t, struct world, transport);
    struct world_node *node = &w->nodes[call->node];
    uint64_t due_us = w->now_us + node->delay_us + (call->blocks.len > 0 ? node->blocks_us : 0);
    struct message m;
    size_t head_len;
    unsigned i = 0;

    assert_int_equal(message_decode(call->head, &m, &head_len), 0);
    node->n_calls[m.kind]++;
    node->n_bytes += call->body.len + call->blocks.len;
    while (w->calls[i].call != NULL)
        assert_true(++i < WORLD_QUEUE_MAX);
    w->calls[i] = (struct world_call){.timer.fire = on_call_due, .world = w, .call = call};
    timer_set(t, &w->calls[i].timer, min_u64(due_us, call->deadline_us));
}

static bool step_until(struct world *w, uint64_t until_us)
{
    struct timer *next = NULL;

    for (unsigned i = 0; i < WORLD_QUEUE_MAX; i++)
        if (w->timers[i] != NULL && (next == NULL || w->timers[i]->due_us < next->due_us))
            next = w->timers[i];
    if (next == NULL || next->due_us > until_us)
        return false;
    w->now_us = max_u64(w->now_us, next->due_us);
    timer_clear(&w->transport, next);
    next->fire(next);
    return true;
}

bool world_step(struct world *w)
{
    return step_until(w, UINT64_MAX);
}

void world_run(struct world *w, uint64_t for_us)
{
    uint64_t until_us = w->now_us + for_us;

    while (step_until(w, until_us))
        continue;
    w->now_us = until_us;
}

void world_reset_counts(struct world *w)
{
    for (unsigned i = 0; i < WORLD_NODES_MAX; i++) {
        memset(w->nodes[i].n_calls, 0, sizeof(w->nodes[i].n_calls));
        w->nodes[i].n_bytes = 0;
    }
}

void world_upgrade(struct world *w, unsigned format)
{
    for (unsigned i = 0; i < ring_n_nodes(w->ring); i++)
        assert_int_equal(replica_upgrade(w->nodes[i].replica, format, CLUSTER_ID), 0);
    health_pin_cluster(w->health, CLUSTER_ID);
    health_note_format(w->health, CLUSTER_ID, format);
}

void world_open(struct world *w, unsigned n_nodes, unsigned format)
{
    static const char *const ids[WORLD_NODES_MAX] = {"n0", "n1", "n2", "n3", "n4", "n5"};
    static const struct transport_ops ops = {
        .send = send_call, .timer_set = timer_set, .timer_clear = timer_clear};
    struct client_opts opts = {
        .seed = 1, .proposer = 1, .timeout_ms = 1000, .flat_size_max = FLAT_SIZE_DEFAULT_MAX};
    struct err err = {""};

    log_open("world", LOG_LEVEL_WARN);
    *w = (struct world){.clock = {now_us, now_us}, .now_us = 1000000};
    w->transport = (struct transport){&ops, &w->clock};
    w->layout = test_layout(ids, n_nodes, 8, RING_FNV1A_MIX, 3);
    w->ring = w->layout->ring;
    assert_int_equal(membership_new(w->layout, &w->membership), 0);
    assert_int_equal(health_new(w->membership, &w->health), 0);
    for (unsigned i = 0; i < n_nodes; i++) {
        struct replica_opts ro = {.layout = w->layout, .self = i, .clock = &w->clock, .seed = i};
        struct world_node *node = &w->nodes[i];

        node->delay_us = 100;
        assert_int_equal(store_memory_open(&node->store), 0);
        ro.store = node->store;
        assert_int_equal(replica_open(&ro, &node->replica, &err), 0);
        assert_int_equal(replica_found(node->replica, NULL, 0), 0);
    }
    if (format > 1)
        world_upgrade(w, format);
    opts.transport = &w->transport;
    opts.health = w->health;
    assert_int_equal(client_new(&opts, &w->client), 0);
}

void world_close(struct world *w)
{
    client_stop_background(w->client);
    while (world_step(w))
        continue;
    client_free(w->client);
    health_free(w->health);
    membership_free(w->membership);
    for (unsigned i = 0; i < ring_n_nodes(w->ring); i++) {
        replica_close(w->nodes[i].replica);
        w->nodes[i].store->ops->close(w->nodes[i].store);
    }
    layout_free(w->layout);
}
