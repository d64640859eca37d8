/* testbed.c - opens and closes the replicas and the clients. */
#include "tests/lib/testbed/testbed_impl.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/base/log.h"
#include "common/client/round/health.h"

#define CLUSTER_ID 7u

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

static struct config *make_config(unsigned n_nodes, uint64_t max_value_size)
{
    struct config *cfg = NULL;
    struct buf text = {0};
    struct err why = {0};

    buf_addf(&text, "{\"max_value_size\":%llu,\"nodes\":[", (unsigned long long)max_value_size);
    for (unsigned i = 1; i <= n_nodes; i++) /* nothing connects to these addresses */
        buf_addf(&text, "%s{\"id\":\"node-%u\",\"addr\":\"127.0.0.1:%u\"}", i > 1 ? "," : "", i, i);
    buf_addf(&text, "],\"replication_factor\":%u}", n_nodes);
    testbed_check(config_parse("testbed.json", buf_span(&text), &cfg, &why), "config", &why);
    buf_fini(&text);
    return cfg;
}

static void open_node(struct testbed *t, unsigned i, unsigned format)
{
    struct replica_opts opts = {
        .layout = t->cfg->layout, .self = i, .clock = clock_real(), .seed = i + 1};
    struct err why = {0};

    testbed_check(store_memory_open(&t->stores[i]), "opening a store", NULL);
    opts.store = t->stores[i];
    testbed_check(replica_open(&opts, &t->replicas[i], &why), "opening a replica", &why);
    testbed_check(replica_found(t->replicas[i], NULL, 0), "founding the cluster", NULL);
    if (format > 1)
        testbed_check(replica_upgrade(t->replicas[i], format, CLUSTER_ID), "upgrading", NULL);
}

static bool are_nodes_healthy(void *arg)
{
    const struct testbed *t = arg;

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
    loops_run_until(are_nodes_healthy, t);
}

struct cluster *testbed_connect(struct testbed *t)
{
    struct cluster_opts opts = {
        .cfg = t->cfg, .n_threads = 1, .timeout_ms = TESTBED_TIMEOUT_MS, .self = MESSAGE_NODE_NONE};
    struct cluster *c = NULL;
    struct err why = {0};

    assert(t->n_clients < TESTBED_CLIENTS_MAX);
    testbed_check(cluster_open(&opts, &c, &why), "opening a client", &why);
    t->clients[t->n_clients++] = c;
    loops_run_until(are_nodes_healthy, t);
    return c;
}

struct testbed *testbed_new(unsigned format, unsigned n_nodes, uint64_t max_value_size)
{
    struct testbed *t = calloc(1, sizeof(*t));

    assert(t != NULL && n_nodes <= TESTBED_NODES_MAX);
    testbed_check(current != NULL ? -EBUSY : 0, "an earlier test has left its testbed open", NULL);
    log_open("testbed", LOG_LEVEL_ERROR);
    current = t;
    list_init(&t->net.in_flight);
    list_init(&t->calls.delayed);
    pthread_mutex_init(&t->calls.delayed_lock, NULL);
    loops_begin();
    t->n_nodes = n_nodes;
    t->cfg = make_config(n_nodes, max_value_size);
    for (unsigned i = 0; i < t->n_nodes; i++)
        open_node(t, i, format);
    assert(replica_format(t->replicas[0]) == format);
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
    loops_run_until(loops_are_stopped, NULL);
}

void testbed_free(struct testbed *t)
{
    assert(t->calls.held == NULL);
    testbed_stop(t);
    for (unsigned i = 0; i < t->n_clients; i++)
        cluster_close(t->clients[i]);
    for (unsigned i = 0; i < t->n_nodes; i++) {
        replica_close(t->replicas[i]);
        t->stores[i]->ops->close(t->stores[i]);
    }
    value_fini(&t->values[0]);
    value_fini(&t->values[1]);
    config_free(t->cfg);
    loops_end();
    pthread_mutex_destroy(&t->calls.delayed_lock);
    free(t);
    current = NULL;
}

void testbed_follow(struct testbed *t)
{
    for (unsigned i = 1; i < t->n_clients; i++)
        for (unsigned node = 0; node < t->n_nodes; node++)
            health_follow(cluster_health(t->clients[i]), node, clock_now_us());
}

void testbed_pass_time(struct testbed *t, uint64_t us)
{
    loops_run_for(us);
    calls_settle(t);
}
