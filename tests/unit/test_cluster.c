/*
 * test_cluster.c - the running client with three replicas in this process: blocking and
 * asynchronous calls, interrupts, nodes that come and go, and closing.
 */
#include "common/cluster/cluster.h"

#include <errno.h>
#include <pthread.h>
#include <semaphore.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "tests/lib/testbed/testbed.h"

#define N_NODES 3
#define TIMEOUT_MS 10000u
#define INCARNATION 42u /* of the process in which the client is, as its HELLOs say */

/* --- fixture ---------------------------------------------------------------------------------- */

struct fixture {
    struct testbed *bed;
    struct cluster_opts opts;
    struct cluster *c;
    bool listens[N_NODES];
    _Atomic unsigned n_hellos[N_NODES], n_failed[N_NODES]; /* probes, by node */
};

static void on_hello(void *arg, unsigned node, const struct hello_result *res)
{
    struct fixture *w = arg;

    atomic_fetch_add(res->err == 0 ? &w->n_hellos[node] : &w->n_failed[node], 1);
}

static void self_state(void *arg, unsigned node, struct message *hello)
{
    (void)arg, (void)node;
    hello->incarnation = INCARNATION;
}

static void set_listening(struct fixture *w, unsigned node, bool listens)
{
    w->listens[node] = listens;
    testbed_set_node(w->bed, node, listens ? TESTBED_NODE_UP : TESTBED_NODE_DOWN);
}

static void silence(struct fixture *w)
{
    for (unsigned i = 0; i < N_NODES; i++)
        testbed_set_node(w->bed, i, TESTBED_NODE_SILENT);
}

static void open_client(struct fixture *w)
{
    assert_int_equal(cluster_open(&w->opts, &w->c, &(struct err){0}), 0);
}

static void await_ready(struct fixture *w)
{
    assert_int_equal(cluster_wait_ready(w->c, TIMEOUT_MS, &(struct err){0}), 0);
}

/* The nodes do not listen yet, and there is no client. */
static int setup_dead(void **state)
{
    struct fixture *w = calloc(1, sizeof(*w));

    assert_non_null(w);
    w->bed = testbed_new(N_NODES, 1 << 20);
    for (unsigned i = 0; i < N_NODES; i++)
        set_listening(w, i, false);
    w->opts = (struct cluster_opts){.cfg = testbed_config(w->bed),
                                    .n_threads = 2,
                                    .timeout_ms = TIMEOUT_MS,
                                    .self = MESSAGE_NODE_NONE,
                                    .self_state = self_state,
                                    .on_hello = on_hello,
                                    .arg = w};
    *state = w;
    return 0;
}

static int setup_with_timeout(void **state, uint32_t timeout_ms)
{
    struct fixture *w;

    setup_dead(state);
    w = *state;
    w->opts.timeout_ms = timeout_ms;
    for (unsigned i = 0; i < N_NODES; i++)
        set_listening(w, i, true);
    open_client(w);
    await_ready(w);
    return 0;
}

static int setup(void **state)
{
    return setup_with_timeout(state, TIMEOUT_MS);
}

static int teardown(void **state)
{
    struct fixture *w = *state;

    cluster_close(w->c);
    testbed_free(w->bed);
    free(w);
    return 0;
}

/* --- helpers ---------------------------------------------------------------------------------- */

static uint64_t now_us(void)
{
    return clock_real()->mono_us(clock_real());
}

/* An edit_fn that stores the bytes of ctx, a struct span. */
static int put_text(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    (void)cur;
    (void)cur_value;
    return value_copy(*(const struct span *)ctx, &next->value);
}

static int put(struct fixture *w, const char *key, const char *text, struct waiter *waiter)
{
    struct span bytes = span_str(text);
    struct write_args args = {.key = span_str(key), .edit = put_text, .ctx = &bytes};
    struct write_result res;
    int err = cluster_write(w->c, &args, waiter, &res);

    assert_int_equal(err, res.err);
    write_result_fini(&res);
    return err;
}

static void assert_reads(struct fixture *w, const char *key, const char *text)
{
    struct read_args args = {.key = span_str(key), .want_value = true, .length = READ_ALL};
    struct read_result res;

    assert_int_equal(cluster_read(w->c, &args, NULL, &res), 0);
    assert_true(record_is_live(&res.rec.rec));
    assert_true(span_eq(value_span(res.value), span_str(text)));
    read_result_fini(&res);
}

static int get(struct fixture *w, const char *key, struct waiter *waiter, struct err *why)
{
    struct read_args args = {.key = span_str(key)};
    struct read_result res;
    int err = cluster_read(w->c, &args, waiter, &res);

    if (why != NULL)
        *why = res.why;
    read_result_fini(&res);
    return err;
}

/* A blocking read on its own thread. */
struct getter {
    struct fixture *w;
    struct waiter *waiter;
    pthread_t thread;
    int err;
    struct err why;
};

static void *get_thread(void *arg)
{
    struct getter *g = arg;

    g->err = get(g->w, "some key", g->waiter, &g->why);
    return NULL;
}

static void getter_start(struct getter *g, struct fixture *w)
{
    g->w = w;
    assert_int_equal(pthread_create(&g->thread, NULL, get_thread, g), 0);
}

static void getter_join(struct getter *g)
{
    assert_int_equal(pthread_join(g->thread, NULL), 0);
}

/* --- calls ------------------------------------------------------------------------------------ */

static void what_was_written_is_read_and_listed(void **state)
{
    struct fixture *w = *state;
    struct list_args args = {.limit = 10, .timeout_ms = TIMEOUT_MS};
    struct list_result list;
    struct cursor at;
    struct entry e;

    assert_int_equal(put(w, "a", "first", NULL), 0);
    assert_int_equal(put(w, "b", "second", NULL), 0);
    assert_int_equal(put(w, "a", "third", NULL), 0);
    assert_reads(w, "a", "third");
    assert_reads(w, "b", "second");

    assert_int_equal(cluster_list(w->c, &args, NULL, &list), 0);
    assert_int_equal(list.n, 2);
    at = cursor_of(buf_span(&list.entries));
    assert_int_equal(entry_next(&at, &e), 1);
    assert_true(span_eq(e.key, span_str("a")));
    list_result_fini(&list);
}

struct async {
    struct write_args args;
    char key[16];
    sem_t *ended;
    _Atomic unsigned n_done;
    int err;
    bool certain;
};

static void on_written(void *arg, struct write_result *res)
{
    struct async *a = arg;

    a->err = res->err;
    a->certain = res->certain;
    atomic_fetch_add(&a->n_done, 1);
    sem_post(a->ended);
}

static void asyncs_start(struct fixture *w, struct async *as, unsigned n, sem_t *ended)
{
    assert_int_equal(sem_init(ended, 0, 0), 0);
    for (unsigned i = 0; i < n; i++) {
        snprintf(as[i].key, sizeof(as[i].key), "key %u", i);
        as[i].args = (struct write_args){.key = span_str(as[i].key), .edit = put_text};
        as[i].args.ctx = &as[i].args.key; /* the value is the key */
        as[i].ended = ended;
        assert_int_equal(cluster_write_async(w->c, &as[i].args, on_written, &as[i]), 0);
    }
}

static void many_calls_at_once_end_each_once(void **state)
{
    struct fixture *w = *state;
    enum { N = 100 };
    struct async *as = calloc(N, sizeof(*as));
    sem_t ended;

    assert_non_null(as);
    asyncs_start(w, as, N, &ended);
    for (unsigned i = 0; i < N; i++)
        sem_wait(&ended);
    for (unsigned i = 0; i < N; i++) {
        assert_int_equal(as[i].n_done, 1);
        assert_int_equal(as[i].err, 0);
        assert_reads(w, as[i].key, as[i].key);
    }
    sem_destroy(&ended);
    free(as);
}

/* --- interrupts ------------------------------------------------------------------------------- */

/* Operations outlast the test, so a call that is not woken up hangs instead of timing out. */
static int setup_without_timeout(void **state)
{
    return setup_with_timeout(state, 24 * 3600 * 1000);
}

static void an_interrupt_ends_a_waiting_call_at_once_and_every_later_one(void **state)
{
    struct fixture *w = *state;
    struct getter g = {0};

    assert_int_equal(waiter_new(&g.waiter), 0);
    silence(w);
    getter_start(&g, w);
    testbed_await_ignored(w->bed, 0);
    waiter_interrupt(g.waiter);
    waiter_interrupt(g.waiter); /* twice is harmless */
    getter_join(&g);
    assert_int_equal(g.err, -EINTR);

    assert_int_equal(get(w, "some key", g.waiter, NULL), -EINTR);
    assert_int_equal(put(w, "some key", "text", g.waiter), -EINTR);
    waiter_free(g.waiter);
}

static void an_interrupt_may_come_at_any_moment(void **state)
{
    struct fixture *w = *state;
    unsigned n_interrupted = 0;

    for (unsigned i = 0; i < 300; i++) {
        struct getter g = {0};

        assert_int_equal(waiter_new(&g.waiter), 0);
        getter_start(&g, w);
        vt_sleep(i * 3); /* so the interrupt comes before, during or after the call */
        waiter_interrupt(g.waiter);
        getter_join(&g);
        assert_true(g.err == 0 || g.err == -EINTR);
        n_interrupted += g.err == -EINTR;
        waiter_free(g.waiter);
    }
    assert_in_range(n_interrupted, 1, 299);
}

/* --- readiness and health --------------------------------------------------------------------- */

static void await_first_probes(struct fixture *w)
{
    uint64_t limit = now_us() + 10000000;

    for (unsigned i = 0; i < N_NODES; i++) {
        while (atomic_load(w->listens[i] ? &w->n_hellos[i] : &w->n_failed[i]) == 0) {
            assert_true(now_us() < limit);
            vt_sleep(5 * VT_MS);
        }
    }
}

static void waiting_for_readiness_names_the_missing_nodes_and_needs_a_quorum(void **state)
{
    struct fixture *w = *state;
    struct err err;

    set_listening(w, 0, true);
    open_client(w);
    await_first_probes(w);
    assert_int_equal(cluster_wait_ready(w->c, 300, &err), -EHOSTDOWN);
    assert_non_null(strstr(err.msg, "node-2 at 127.0.0.1:2: Connection refused"));
    assert_non_null(strstr(err.msg, "node-3"));
    assert_null(strstr(err.msg, "node-1"));

    set_listening(w, 1, true);
    await_ready(w);
    assert_int_equal(put(w, "k", "with two of three", NULL), 0);
    assert_reads(w, "k", "with two of three");
}

static void a_node_with_another_ring_is_named(void **state)
{
    struct fixture *w = *state;
    struct err err;

    for (unsigned i = 0; i < 2; i++) {
        testbed_replace_node(w->bed, i, 2);
        testbed_let_vote(w->bed, i);
        set_listening(w, i, true);
    }
    set_listening(w, 2, true);
    open_client(w);
    assert_int_equal(cluster_wait_ready(w->c, 10000, &err), -EBADE);
    assert_non_null(strstr(err.msg, "node-1 at 127.0.0.1:"));
    assert_non_null(strstr(err.msg, ": another ring: replication_factor: 2 there, 3 in "));
    assert_null(strstr(err.msg, "node-3"));
}

/* A mount must not start while too few nodes vote. */
static void a_node_that_recovers_does_not_count_for_readiness(void **state)
{
    struct fixture *w = *state;
    struct err err;

    for (unsigned i = 0; i < 2; i++)
        testbed_replace_node(w->bed, i, 3);
    for (unsigned i = 0; i < N_NODES; i++)
        set_listening(w, i, true);
    open_client(w);
    await_first_probes(w);
    assert_int_equal(cluster_wait_ready(w->c, 500, &err), -EHOSTDOWN);
    assert_non_null(strstr(err.msg, "node-1 at 127.0.0.1:"));
    assert_non_null(strstr(err.msg, ": recovering"));
    assert_null(strstr(err.msg, "node-3"));
    assert_true(health_up(cluster_health(w->c), 0));
    testbed_let_vote(w->bed, 1);
    await_ready(w);
}

static void every_result_of_a_probe_is_reported(void **state)
{
    struct fixture *w = *state;
    uint64_t limit = now_us() + 10000000;

    set_listening(w, 0, true);
    open_client(w);
    while (atomic_load(&w->n_hellos[0]) == 0 || atomic_load(&w->n_failed[1]) < 2) {
        assert_true(now_us() < limit);
        vt_sleep(5 * VT_MS);
    }
    assert_int_equal(atomic_load(&w->n_failed[0]), 0);
    assert_int_equal(atomic_load(&w->n_hellos[1]), 0);
    assert_int_equal(testbed_incarnation_told(w->bed, 0), INCARNATION);
}

static bool up(struct fixture *w, unsigned node)
{
    return health_up(cluster_health(w->c), node);
}

static void await_up(struct fixture *w, unsigned node, bool want)
{
    uint64_t limit = now_us() + 10000000;

    while (up(w, node) != want) {
        assert_true(now_us() < limit);
        vt_sleep(5 * VT_MS);
    }
}

static void a_node_without_traffic_is_missed_and_found_again_by_probes(void **state)
{
    struct fixture *w = *state;
    uint64_t began;
    unsigned n_hellos;

    assert_true(atomic_load(&w->n_hellos[2]) > 0 || atomic_load(&w->n_hellos[1]) > 0);
    set_listening(w, 2, false);
    await_up(w, 2, false);
    assert_int_not_equal(health_get(cluster_health(w->c), 2).last_err, 0);
    assert_true(up(w, 0) && up(w, 1));
    n_hellos = atomic_load(&w->n_hellos[2]);

    set_listening(w, 2, true);
    began = now_us();
    await_up(w, 2, true);
    while (atomic_load(&w->n_hellos[2]) == n_hellos) {
        assert_true(now_us() - began < 10000000);
        vt_sleep(5 * VT_MS);
    }
}

static void a_node_that_answers_other_traffic_is_still_asked_for_its_state(void **state)
{
    struct fixture *w = *state;
    unsigned n_hellos = atomic_load(&w->n_hellos[0]);
    uint64_t limit = now_us() + 10000000;

    /* The first HELLO may have been under way already. */
    while (atomic_load(&w->n_hellos[0]) < n_hellos + 2) {
        assert_true(now_us() < limit);
        assert_int_equal(put(w, "k", "traffic to all three", NULL), 0);
    }
}

/* --- closing ---------------------------------------------------------------------------------- */

static void closing_ends_whoever_waits(void **state)
{
    struct fixture *w = *state;
    enum { N_GETTERS = 4, N_ASYNCS = 100 };
    struct getter getters[N_GETTERS] = {0};
    struct async *as = calloc(N_ASYNCS, sizeof(*as));
    sem_t ended;

    assert_non_null(as);
    silence(w);
    for (unsigned i = 0; i < N_GETTERS; i++) {
        assert_int_equal(waiter_new(&getters[i].waiter), 0);
        getter_start(&getters[i], w);
    }
    for (unsigned i = 0; i < N_GETTERS; i++) /* a read that began later would have no cluster */
        testbed_await_ignored(w->bed, 0);
    asyncs_start(w, as, N_ASYNCS, &ended);
    testbed_await_ignored(w->bed, 0);
    waiter_interrupt(getters[0].waiter);
    cluster_close(w->c);
    w->c = NULL;
    for (unsigned i = 0; i < N_GETTERS; i++) {
        getter_join(&getters[i]);
        assert_true(getters[i].err == -EHOSTDOWN || (i == 0 && getters[i].err == -EINTR));
        waiter_free(getters[i].waiter);
    }
    for (unsigned i = 0; i < N_ASYNCS; i++) {
        assert_int_equal(as[i].n_done, 1);
        assert_int_equal(as[i].err, -EHOSTDOWN);
    }
    sem_destroy(&ended);
    free(as);
}

static void calls_after_the_stop_fail_until_it_is_closed(void **state)
{
    struct fixture *w = *state;
    struct read_args args = {.key = span_str("k")};
    struct read_result res;

    cluster_stop(w->c);
    assert_int_equal(cluster_read_async(w->c, &args, NULL, NULL), -EHOSTDOWN);
    assert_int_equal(cluster_read(w->c, &args, NULL, &res), -EHOSTDOWN);
    read_result_fini(&res);
    assert_true(health_get(cluster_health(w->c), 0).up);
}

static void a_cluster_that_nobody_answers_closes_as_well(void **state)
{
    struct fixture *w = *state;
    struct err err;

    open_client(w);
    assert_int_equal(cluster_wait_ready(w->c, 1, &err), -EHOSTDOWN);
}

/* The third replica has stored the write, so the settling of the key completes it. */
static void a_write_at_its_quota_does_not_wait_for_a_silent_replica(void **state)
{
    struct fixture w = {.bed = testbed_new(N_NODES, 1 << 20)};

    (void)state;
    w.c = testbed_connect(w.bed);
    testbed_set_node(w.bed, 0, TESTBED_NODE_OVER_QUOTA);
    testbed_set_node(w.bed, 1, TESTBED_NODE_SILENT);
    assert_int_equal(put(&w, "k", "value", NULL), 0);
    assert_reads(&w, "k", "value");
    testbed_free(w.bed);
}

/* Responses that a pause has delayed make a node look as if it were very far away. */
static void a_read_hedges_in_time_whatever_latency_it_expects(void **state)
{
    (void)state;
    for (unsigned silent = 0; silent < N_NODES; silent++) {
        struct fixture w = {.bed = testbed_new(N_NODES, 1 << 20)};

        testbed_put(w.bed, "k", "value");
        w.c = testbed_connect(w.bed);
        for (unsigned i = 0; i < 100 * N_NODES; i++) {
            struct health *h = cluster_health(w.c);
            struct health_info was = health_get(h, i % N_NODES);

            health_note_remote(h, i % N_NODES, true);
            health_answered(h, i % N_NODES, now_us(), TESTBED_TIMEOUT_MS * 1000, false,
                            was.node_clock_ms, was.incarnation);
        }
        testbed_set_node(w.bed, silent, TESTBED_NODE_SILENT);
        assert_reads(&w, "k", "value");
        testbed_free(w.bed);
    }
}

#define TEST(test, setup) cmocka_unit_test_setup_teardown(test, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(what_was_written_is_read_and_listed, setup),
        TEST(many_calls_at_once_end_each_once, setup),
        TEST(an_interrupt_ends_a_waiting_call_at_once_and_every_later_one, setup_without_timeout),
        TEST(an_interrupt_may_come_at_any_moment, setup),
        TEST(waiting_for_readiness_names_the_missing_nodes_and_needs_a_quorum, setup_dead),
        TEST(a_node_with_another_ring_is_named, setup_dead),
        TEST(a_node_without_traffic_is_missed_and_found_again_by_probes, setup),
        TEST(a_node_that_answers_other_traffic_is_still_asked_for_its_state, setup),
        TEST(a_node_that_recovers_does_not_count_for_readiness, setup_dead),
        TEST(every_result_of_a_probe_is_reported, setup_dead),
        TEST(closing_ends_whoever_waits, setup_without_timeout),
        TEST(calls_after_the_stop_fail_until_it_is_closed, setup),
        TEST(a_cluster_that_nobody_answers_closes_as_well, setup_dead),
        cmocka_unit_test(a_write_at_its_quota_does_not_wait_for_a_silent_replica),
        cmocka_unit_test(a_read_hedges_in_time_whatever_latency_it_expects),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
