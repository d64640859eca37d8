/*
 * sim_scale.c - counts requests and bytes by cluster size, for docs/internals/membership.md, and
 * checks that lookups, reads, writes and idle probes do not grow with it, and listings and changes
 * linearly.
 *
 * sim_scale [NODES...]; the default is 3, 12, 24 and 100.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>

#include <cmocka.h>

#include "common/client/keys/propose.h"
#include "common/client/listing/feed.h"
#include "tests/lib/sim/workload.h"

#define SECOND_US 1000000ull
#define ALL_ACTIVE_MAX 30u /* in a larger cluster the idle count is that of one node */

struct meter {
    struct sim_tap tap;
    const struct sim_client *client; /* whose requests count; NULL: those between nodes */
    uint64_t n_requests, n_hellos, n_bytes;
};

static int serve(struct sim_tap *tap, struct sim_node *n, const struct sim_client *from,
                 struct span request, struct blob **out)
{
    struct meter *meter = container_of(tap, struct meter, tap);
    int err = sim_node_serve(n, from, request, out);
    struct message m;
    size_t head_len;

    assert_int_equal(err, 0);
    if (meter->client != NULL ? from != meter->client
                              : from->node == SIM_NO_NODE || from->node == n->index)
        return 0;
    assert_int_equal(message_decode(request, &m, &head_len), 0);
    meter->n_requests++;
    meter->n_hellos += m.kind == MSG_HELLO;
    meter->n_bytes += request.len + (*out)->len;
    return 0;
}

static struct meter *measure(struct sim *s, const struct sim_client *client)
{
    static struct meter meter;

    meter = (struct meter){.tap.serve = serve, .client = client};
    s->tap = &meter.tap;
    return &meter;
}

static uint64_t report(const struct meter *m, const char *what, double per)
{
    print_message("%-26s %10.1f requests, %10.1f of them HELLO, %11.0f bytes\n", what,
                  (double)m->n_requests / per, (double)m->n_hellos / per, (double)m->n_bytes / per);
    return m->n_requests;
}

/* --- clients --------------------------------------------------------------------------------- */

static void on_read(void *arg, struct read_result *res)
{
    *(int *)arg = res->err;
}

static void on_listed(void *arg, struct list_result *res)
{
    *(int *)arg = res->err;
}

static uint64_t count_read(struct sim_client *cl, struct read_args args, const char *what)
{
    struct meter *m = measure(cl->sim, cl);
    int err = 1;

    assert_non_null(client_read(cl->client, &args, on_read, &err));
    sim_run(cl->sim, SECOND_US / 10);
    assert_int_equal(err, 0);
    return report(m, what, 1);
}

static int store_contents(void *ctx, const struct record *cur, struct value cur_value,
                          struct draft *next)
{
    (void)ctx, (void)cur, (void)cur_value;
    return value_copy(span_str("contents"), &next->value);
}

static void on_written(void *arg, struct write_result *res)
{
    *(int *)arg = res->err;
}

static void write_key(struct sim_client *cl, const char *key)
{
    struct write_args args = {.key = span_str(key), .edit = store_contents};
    int err = 1;

    assert_non_null(client_write(cl->client, &args, on_written, &err));
    sim_run(cl->sim, SECOND_US / 100);
    assert_int_equal(err, 0);
}

static void on_looked_up(void *arg, struct read_result *res)
{
    assert_int_equal(res->err, 0);
    *(size_t *)arg = res->value.len;
}

/* The requests that a mount makes: a lookup, and then a write, or a read unless the value came. */
static void count_files(struct sim_client *cl)
{
    struct read_args lookup = {.key = span_str("dir/file"), .peek = true, .prepare = true};
    struct read_args read = {.key = lookup.key, .want_value = true, .length = READ_ALL};
    struct meter *m;
    size_t len = 0;

    write_key(cl, "dir/");
    write_key(cl, "dir/first");
    m = measure(cl->sim, cl);
    assert_non_null(client_read(cl->client, &lookup, on_looked_up, &len));
    sim_run(cl->sim, SECOND_US / 100);
    write_key(cl, "dir/file");
    assert_in_range(report(m, "create", 1), 5, 8);
    m = measure(cl->sim, cl);
    lookup.prepare = false;
    for (unsigned i = 0; i < 2 && len == 0; i++) {
        assert_non_null(client_read(cl->client, i == 0 ? &lookup : &read, on_looked_up, &len));
        sim_run(cl->sim, SECOND_US / 100);
    }
    assert_int_equal(len, 8);
    assert_int_equal(report(m, "first read", 1), 4);
}

static void count_operations(struct workload *w, struct sim_client *cl)
{
    struct sim *s = w->sim;
    struct meter *m = measure(s, cl);
    struct read_args read = {.key = s->keys[0]};
    int err = 1;

    workload_begin(w, 0, HISTORY_SET);
    sim_run(s, SECOND_US / 10);
    assert_int_equal(w->n_outcomes[HISTORY_OK], 1);
    assert_in_range(report(m, "write", 1), 5, 6);
    assert_int_equal(count_read(cl, read, "read"), 2);
    read.peek = true;
    assert_int_equal(count_read(cl, read, "lookup"), s->opts.n_nodes > 3 ? 4 : 2);
    count_files(cl);
    assert_non_null(client_list(cl->client, &(struct list_args){.limit = 100}, on_listed, &err));
    sim_run(s, SECOND_US / 10); /* which brings the member list, as a mount's probes do */
    m = measure(s, cl);
    assert_non_null(client_list(cl->client, &(struct list_args){.limit = 100}, on_listed, &err));
    sim_run(s, SECOND_US / 10);
    assert_int_equal(err, 0);
    assert_in_range(report(m, "listing", 1), 2, s->opts.n_nodes);
    assert_in_range(m->n_bytes, 1, 300 * s->opts.n_nodes + 1200);
}

static unsigned n_streams;

static int open_stream(struct transport *t, struct stream *stream)
{
    (void)t, (void)stream;
    n_streams++;
    return 0;
}

static void close_stream(struct transport *t, struct stream *stream)
{
    (void)t, (void)stream;
}

static void on_idle(void *arg)
{
    *(bool *)arg = true;
}

static void count_streams(struct sim_client *cl)
{
    const struct transport_ops *usual = cl->transport.ops;
    struct feed_opts opts = {.client = cl->client, .transport = &cl->transport};
    struct transport_ops ops = *usual;
    struct feed *feed;
    bool idle = false;

    ops.stream_open = open_stream;
    ops.stream_close = close_stream;
    cl->transport.ops = &ops;
    n_streams = 0;
    assert_int_equal(feed_new(&opts, &feed), 0);
    sim_run(cl->sim, FEED_SILENT_US / 2);
    feed_stop(feed, on_idle, &idle);
    while (!idle)
        sim_step(cl->sim);
    feed_free(feed);
    cl->transport.ops = usual;
    print_message("%-26s %8u\n", "feed streams", n_streams);
    assert_int_equal(n_streams, cl->sim->opts.n_nodes);
}

/* --- nodes ----------------------------------------------------------------------------------- */

/* Without anti-entropy, since its peers have no digests. */
static void activate_one(struct sim *s)
{
    struct sim_node *n = &s->nodes[0];

    s->opts.repair = true;
    sim_node_crash(n, 0);
    sim_node_start(n);
    sim_timer_clear(s, &n->index_timer);
    sim_timer_clear(s, &n->scrub_timer);
}

static void count_idle(struct sim *s)
{
    unsigned n = s->opts.n_nodes, n_active = n > ALL_ACTIVE_MAX ? 1 : n, seconds = 20 + n / 3;
    unsigned n_peers = 0;
    struct meter *m;

    for (unsigned i = 1; i < n; i++)
        n_peers += ring_shares(s->ring, 0, i);
    print_message("%-26s %8u\n", "peers that share keys", n_peers);
    if (n_active < n)
        activate_one(s);
    sim_run(s, seconds * SECOND_US / 2);
    m = measure(s, NULL);
    sim_run(s, seconds * SECOND_US);
    report(m, "idle, per node and second", n_active * seconds);
    assert_in_range(m->n_hellos / n_active / seconds, 1, 8);
}

static void on_proposed(void *arg, int err, const struct err *why)
{
    (void)arg, (void)why;
    assert_int_equal(err, 0);
}

static void count_change(struct sim_client *cl)
{
    struct sim *s = cl->sim;
    struct meter *m = measure(s, NULL);
    uint64_t began_us = s->now_us;
    struct sim_change c = {0};
    struct layout *next;

    sim_change_node(&c, NODE_ADD, s->opts.n_nodes);
    next = sim_change_apply(s, &c);
    assert_non_null(client_propose(cl->client, next, on_proposed, NULL));
    layout_free(next);
    for (unsigned i = 0; s->layout->epoch == 0 || !sim_layout_settled(s); i++) {
        assert_true(i < 1000);
        sim_run(s, SECOND_US / 10);
    }
    assert_in_range(report(m, "adding a node", 1), 1, 100 * s->opts.n_nodes);
    print_message("%-26s %10.1f s\n", "which takes", (double)(s->now_us - began_us) / SECOND_US);
    print_message("%-26s %8zu bytes\n", "layout", s->chosen[s->layout->epoch].len);
}

static struct sim *start(unsigned n, bool repair, struct workload *w)
{
    struct workload_opts client = {.n_clients = 1, .n_actors = 1, .n_keys = 1, .timeout_ms = 5000};
    struct sim_opts opts = {.seed = 2, /* its client has reservations, like a mount */
                            .n_nodes = n,
                            .replication_factor = 3,
                            .virtual_nodes = 100,
                            .net.delay_us = 100,
                            .clocks_apart_us = 1000,
                            .repair = repair,
                            .scrub_us = 3600 * SECOND_US,
                            .repair_timeout_ms = 5000};
    struct sim *s;

    assert_int_equal(sim_new(&opts, &s), 0);
    for (unsigned i = 0; repair && i < n; i++) /* or all first probes are in memory at once */
        s->nodes[i].agent->thaw_us = s->now_us + i * SECOND_US / n;
    workload_start(w, s, &client);
    workload_finish(w);
    client_stop_background(s->clients[0]->client);
    return s;
}

static void operations_stay_within_bounds(void **state)
{
    unsigned n = *(unsigned *)*state;
    struct workload w;
    struct sim *s = start(n, n <= ALL_ACTIVE_MAX, &w);

    count_operations(&w, s->clients[0]);
    count_streams(s->clients[0]);
    count_idle(s);
    workload_fini(&w);
    sim_free(s);
}

static void a_change_takes_linear_requests(void **state)
{
    struct workload w;
    struct sim *s = start(*(unsigned *)*state, true, &w);

    sim_run(s, 3 * SECOND_US);
    count_change(s->clients[0]);
    workload_fini(&w);
    sim_free(s);
}

static int run(unsigned n_nodes)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_prestate(operations_stay_within_bounds, &n_nodes),
        cmocka_unit_test_prestate(a_change_takes_linear_requests, &n_nodes),
    };

    print_message("%u nodes\n", n_nodes);
    return cmocka_run_group_tests(tests, NULL, NULL);
}

int main(int argc, char **argv)
{
    int n_failed = argc > 1 ? 0 : run(3) + run(12) + run(24) + run(100);

    for (int i = 1; i < argc; i++)
        n_failed += run((unsigned)strtoul(argv[i], NULL, 10));
    return n_failed;
}
