/* testbed.c - opens and closes the replicas and the clients. */
#include "tests/lib/testbed/testbed_impl.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/base/log.h"
#include "common/client/round/health.h"
#include "tests/lib/unit/replica_shortcuts.h"
#include "tests/lib/unit/warming.h"

#define CLUSTER_ID 7u
#define FEED_LIFE 1u
#define POLL_US 500u

static struct testbed *current;

struct testbed *testbed_current(void)
{
    assert(current != NULL);
    return current;
}

void testbed_check(int err, const char *what, const struct err *why)
{
    if (err >= 0)
        return;
    (void)fprintf(stderr, "testbed: %s: %s: %s\n", what, strerrorname_np(-err),
                  why != NULL ? why->msg : "");
    abort();
}

void testbed_await_change(struct testbed *t)
{
    (void)vt_wait(&t->changed, VT_NEVER);
}

/* --- nodes ------------------------------------------------------------------------------------ */

static struct config *make_config(unsigned n_nodes, unsigned factor, uint64_t max_value_size)
{
    struct config *cfg = NULL;
    struct buf text = {0};
    struct err why = {0};

    buf_addf(&text, "{\"max_value_size\":%llu,\"nodes\":[", (unsigned long long)max_value_size);
    for (unsigned i = 1; i <= n_nodes; i++) /* the port is the node's number, from 1 */
        buf_addf(&text, "%s{\"id\":\"node-%u\",\"addr\":\"127.0.0.1:%u\"}", i > 1 ? "," : "", i, i);
    buf_addf(&text, "],\"replication_factor\":%u}", factor);
    testbed_check(config_parse("testbed.json", buf_span(&text), &cfg, &why), "config", &why);
    buf_fini(&text);
    return cfg;
}

static void open_node(struct testbed *t, unsigned i, unsigned replication_factor)
{
    struct testbed_node *n = &t->nodes[i];
    struct replica_opts opts = {.self = i, .clock = clock_real(), .seed = i + 1};
    struct err why = {0};

    n->cfg = make_config(t->n_nodes, replication_factor, t->cfg->max_value_size);
    testbed_check(store_memory_open(&n->store), "opening a store", NULL);
    opts.layout = n->cfg->layout;
    opts.store = n->store;
    testbed_check(replica_open(&opts, &n->replica, &why), "opening a replica", &why);
}

static void close_node(struct testbed_node *n)
{
    replica_close(n->replica);
    changes_free(n->changes);
    n->changes = NULL;
    n->store->ops->close(n->store);
    config_free(n->cfg);
}

void testbed_replace_node(struct testbed *t, unsigned node, unsigned replication_factor)
{
    close_node(&t->nodes[node]);
    open_node(t, node, replication_factor);
}

void testbed_let_vote(struct testbed *t, unsigned node)
{
    testbed_check(replica_found(t->nodes[node].replica, NULL, 0), "founding the cluster", NULL);
}

/* --- clients ---------------------------------------------------------------------------------- */

static bool are_nodes_healthy(const struct testbed *t)
{
    for (unsigned i = 0; i < t->n_clients; i++) {
        for (unsigned node = 0; node < t->n_nodes; node++) {
            struct health_info info = health_get(cluster_health(t->clients[i]), node);

            if (!health_alive(&info) || info.seen_us == 0 || info.doubtful)
                return false;
        }
    }
    return true;
}

void testbed_await_nodes(struct testbed *t)
{
    for (unsigned i = 0; i < t->n_clients && !are_nodes_healthy(t); i++)
        cluster_wake(t->clients[i]);
    while (!are_nodes_healthy(t))
        vt_sleep(POLL_US);
}

/* The client's threads belong to the process of this one. */
static void open_client(void *arg)
{
    struct testbed *t = arg;
    struct cluster_opts opts = {
        .cfg = t->cfg, .n_threads = 1, .timeout_ms = TESTBED_TIMEOUT_MS, .self = MESSAGE_NODE_NONE};
    struct err why = {0};

    opts.holder = t->next_holder;
    t->next_holder = 0;
    testbed_check(cluster_open(&opts, &t->clients[t->n_clients], &why), "opening a client", &why);
    t->n_clients++;
}

struct cluster *testbed_connect(struct testbed *t)
{
    unsigned i = t->n_clients;

    assert(i < TESTBED_CLIENTS_MAX);
    vt_spawn_in(i == 0 ? t->other : t->connected, "open", open_client, t);
    while (t->n_clients == i || !are_nodes_healthy(t))
        vt_sleep(POLL_US);
    return t->clients[i];
}

struct cluster *testbed_connect_holder(struct testbed *t)
{
    for (struct testbed_node *n = t->nodes; n < t->nodes + t->n_nodes && n->changes == NULL; n++) {
        testbed_check(changes_new(FEED_LIFE, 1, CHANGES_BYTES_MAX, &n->changes), "a feed", NULL);
        n->replica->opts.changes = n->changes;
    }
    t->next_holder = t->n_clients + 1;
    return testbed_connect(t);
}

const struct config *testbed_config(struct testbed *t)
{
    return t->cfg;
}

/* --- the whole -------------------------------------------------------------------------------- */

/* Each test meets the same chance and the same part of a second, at whose end reservations do. */
static void reset_scheduler(void)
{
    vt_sleep(VT_S - vt_now() % VT_S);
    vt_rng.state = 0;
}

struct testbed *testbed_new(unsigned n_nodes, uint64_t max_value_size)
{
    static struct vt_process *other, *connected; /* the scheduler never frees a process */
    struct testbed *t = calloc(1, sizeof(*t));

    assert(t != NULL && n_nodes <= TESTBED_NODES_MAX);
    testbed_check(current != NULL ? -EBUSY : 0, "an earlier test has left its testbed open", NULL);
    log_open("testbed", LOG_LEVEL_ERROR);
    reset_scheduler();
    current = t;
    t->test = vt_process();
    if (other == NULL) {
        other = vt_process_new(t->test->machine, false);
        connected = vt_process_new(t->test->machine, false);
    }
    t->other = other;
    t->connected = connected;
    list_init(&t->net.in_flight);
    list_init(&t->calls.delayed);
    t->n_nodes = n_nodes;
    t->cfg = make_config(n_nodes, n_nodes, max_value_size);
    for (unsigned i = 0; i < n_nodes; i++) {
        open_node(t, i, n_nodes);
        testbed_let_vote(t, i);
        testbed_check(replica_join(t->nodes[i].replica, CLUSTER_ID), "joining", NULL);
    }
    (void)testbed_connect(t);
    return t;
}

void testbed_stop(struct testbed *t)
{
    if (t->is_stopped)
        return;
    t->is_stopped = true;
    for (unsigned i = 0; i < t->n_clients; i++)
        cluster_stop(t->clients[i]);
    calls_settle(t, 0);
}

void testbed_free(struct testbed *t)
{
    assert(t->calls.held == NULL);
    testbed_stop(t);
    for (unsigned i = 0; i < t->n_clients; i++)
        cluster_close(t->clients[i]);
    net_drain(t);
    for (unsigned i = 0; i < t->n_nodes; i++)
        close_node(&t->nodes[i]);
    value_fini(&t->values[0]);
    value_fini(&t->values[1]);
    config_free(t->cfg);
    free(t);
    current = NULL;
}

void testbed_follow(struct testbed *t)
{
    for (unsigned i = 1; i < t->n_clients; i++)
        for (unsigned node = 0; node < t->n_nodes; node++)
            health_follow(cluster_health(t->clients[i]), node, clock_now_us());
}

/* The mount hears of a recall with its next renewal. */
void testbed_delegate(struct testbed *t, struct cluster *c, const char *dir)
{
    for (unsigned node = 0; node < t->n_nodes; node++)
        health_note_feed(cluster_health(c), node, change_stamp(FEED_LIFE, UINT32_MAX));
    while (!keycache_warm(cluster_keycache(c), span_str(dir)))
        vt_sleep(POLL_US);
}

void testbed_drop_blocks(struct testbed *t)
{
    for (unsigned node = 0; node < t->n_nodes; node++) {
        struct store *s = t->nodes[node].store;
        struct block_ref ref;

        while (s->ops->blocks_list(s, BLOCK_HOLE, &ref, 1) > 0)
            testbed_check(s->ops->blocks_drop(s, &ref, 1), "dropping a block", NULL);
    }
}

void testbed_pass_time(struct testbed *t, uint64_t us)
{
    unsigned n_hooks = t->calls.n_hooks;

    vt_sleep(us);
    calls_settle(t, n_hooks);
}
