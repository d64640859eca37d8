/* live.c - a running cluster client and three replicas in this process. */
#include "tests/lib/testbed/live.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "common/proto/batch_frame.h"
#include "node/replica/batch.h"

/* --- nodes ------------------------------------------------------------------------------------ */

static bool send_reply(struct tiny_conn *c, struct reply *reply)
{
    struct blob *bytes = blob_new(reply_len(reply));
    char status[32];
    bool sent;

    if (bytes == NULL || reply_read(reply, 0, bytes->data, bytes->len) != (int64_t)bytes->len)
        abort(); /* small values are always read whole */
    snprintf(status, sizeof(status), "%u Some reason", reply->status);
    sent = tiny_send_answer(c, status, span_of(bytes->data, bytes->len));
    blob_unref(bytes);
    return sent;
}

static void serve(struct live_node *n, struct span request, struct reply *out)
{
    struct replica_request *rq;

    if (batch_frame_detect(request)) {
        if (replica_serve_batch(n->replica, NULL, request, &out->head) < 0)
            abort();
        return;
    }
    if (replica_begin(n->replica, request.len, &rq) < 0)
        abort();
    (void)replica_feed(rq, request);
    replica_end(rq, out);
}

static bool answer(void *arg, struct tiny_conn *c)
{
    struct live_node *n = arg;
    struct span items[BATCH_ITEMS_MAX];
    int n_batched = batch_frame_decode(buf_span(&c->in), items);
    struct reply reply = REPLY_NONE;
    struct message m;
    size_t head_len;
    bool sent, is_hello;

    is_hello = message_decode(buf_span(&c->in), &m, &head_len) == 0 && m.kind == MSG_HELLO;
    if (is_hello)
        atomic_store(&n->told, m.incarnation);
    if (atomic_load(&n->mood) == MOOD_SILENT) {
        for (int i = n_batched > 0 ? n_batched : !is_hello; i > 0; i--)
            sem_post(&n->asked);
        tiny_await_close(c);
        return false;
    }
    serve(n, buf_span(&c->in), &reply);
    sent = send_reply(c, &reply);
    reply_fini(&reply);
    return sent;
}

static struct config *make_config(const struct live *w, unsigned replication_factor)
{
    struct config *cfg;
    struct err err;
    char text[512];

    snprintf(text, sizeof(text),
             "{\"nodes\":[{\"id\":\"node-1\",\"addr\":\"127.0.0.1:%u\"},"
             "{\"id\":\"node-2\",\"addr\":\"127.0.0.1:%u\"},"
             "{\"id\":\"node-3\",\"addr\":\"127.0.0.1:%u\"}],\"replication_factor\":%u}",
             w->nodes[0].port, w->nodes[1].port, w->nodes[2].port, replication_factor);
    assert_int_equal(config_parse("test.json", span_str(text), &cfg, &err), 0);
    return cfg;
}

void live_node_listen(struct live_node *n)
{
    tiny_http_start(&n->srv, n->port, answer, n);
    n->listens = true;
}

void live_node_die(struct live_node *n)
{
    if (n->listens)
        tiny_http_stop(&n->srv);
    n->listens = false;
}

void live_node_open_new(struct live *w, unsigned i, unsigned replication_factor)
{
    struct live_node *n = &w->nodes[i];
    struct replica_opts opts = {.self = i, .clock = clock_real(), .seed = i + 1};
    struct err err;

    n->cfg = make_config(w, replication_factor);
    opts.layout = n->cfg->layout;
    assert_int_equal(store_memory_open(&n->store), 0);
    opts.store = n->store;
    assert_int_equal(replica_open(&opts, &n->replica, &err), 0);
}

void live_node_open(struct live *w, unsigned i, unsigned replication_factor)
{
    live_node_open_new(w, i, replication_factor);
    assert_int_equal(replica_found(w->nodes[i].replica, NULL, 0), 0);
}

void live_node_close(struct live_node *n)
{
    live_node_die(n);
    replica_close(n->replica);
    n->store->ops->close(n->store);
    config_free(n->cfg);
}

void live_silence(struct live *w)
{
    for (unsigned i = 0; i < LIVE_N_NODES; i++)
        atomic_store(&w->nodes[i].mood, MOOD_SILENT);
}

/* --- cluster ---------------------------------------------------------------------------------- */

static void on_hello(void *arg, unsigned node, const struct hello_result *res)
{
    struct live *w = arg;

    atomic_fetch_add(res->err == 0 ? &w->n_hellos[node] : &w->n_failed[node], 1);
}

static void self_state(void *arg, unsigned node, struct message *hello)
{
    (void)arg, (void)node;
    hello->incarnation = LIVE_INCARNATION;
}

void live_open(struct live *w)
{
    struct err err;

    assert_int_equal(cluster_open(&w->opts, &w->c, &err), 0);
}

void live_await_ready(struct live *w)
{
    struct err err;

    assert_int_equal(cluster_wait_ready(w->c, LIVE_TIMEOUT_MS, &err), 0);
}

int live_setup_dead(void **state)
{
    struct live *w = calloc(1, sizeof(*w));

    assert_non_null(w);
    for (unsigned i = 0; i < LIVE_N_NODES; i++) {
        w->nodes[i].port = tiny_refusing_port();
        assert_int_equal(sem_init(&w->nodes[i].asked, 0, 0), 0);
    }
    w->cfg = make_config(w, 3);
    for (unsigned i = 0; i < LIVE_N_NODES; i++)
        live_node_open(w, i, 3);
    w->opts = (struct cluster_opts){.cfg = w->cfg,
                                    .n_threads = 2,
                                    .timeout_ms = LIVE_TIMEOUT_MS,
                                    .self = MESSAGE_NODE_NONE,
                                    .self_state = self_state,
                                    .on_hello = on_hello,
                                    .arg = w};
    *state = w;
    return 0;
}

int live_setup(void **state)
{
    struct live *w;

    live_setup_dead(state);
    w = *state;
    for (unsigned i = 0; i < LIVE_N_NODES; i++)
        live_node_listen(&w->nodes[i]);
    live_open(w);
    live_await_ready(w);
    return 0;
}

int live_teardown(void **state)
{
    struct live *w = *state;

    cluster_close(w->c);
    for (unsigned i = 0; i < LIVE_N_NODES; i++) {
        live_node_close(&w->nodes[i]);
        sem_destroy(&w->nodes[i].asked);
    }
    config_free(w->cfg);
    free(w);
    return 0;
}
