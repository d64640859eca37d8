/*
 * test_guest.c - the guest of a cluster (cluster.h), which shares the prober's I/O thread, and jobs
 * that are posted to that thread.
 */
#include "common/cluster/cluster.h"

#include <errno.h>
#include <pthread.h>
#include <semaphore.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdlib.h>

#include <cmocka.h>

#include "tests/lib/testbed/testbed.h"

/* --- fixture ---------------------------------------------------------------------------------- */

/* A guest that always has one READ under way. Its thread owns the fields, except where noted. */
struct guest {
    struct client *client;
    struct timer begin;
    struct transport *transport;
    struct op *op;
    bool stopping;
    void (*idle)(void *idle_arg);
    void *idle_arg;
    pthread_t thread;
    _Atomic unsigned n_reads, n_stops; /* for any thread, as are the next two */
    _Atomic bool is_idle;
    sem_t began;
};

static void guest_read(struct timer *t);

static void on_guest_read(void *arg, struct read_result *res)
{
    struct guest *g = arg;

    (void)res;
    g->op = NULL;
    atomic_fetch_add(&g->n_reads, 1);
    if (!g->stopping) {
        guest_read(&g->begin);
        return;
    }
    atomic_store(&g->is_idle, true);
    g->idle(g->idle_arg);
}

static void guest_read(struct timer *t)
{
    struct guest *g = container_of(t, struct guest, begin);
    struct read_args args = {.key = span_str("a guest's")};

    g->thread = pthread_self();
    g->op = client_read(g->client, &args, on_guest_read, g);
    if (atomic_load(&g->n_reads) == 0)
        sem_post(&g->began);
}

static int guest_start(void *arg, struct client *client, struct transport *transport)
{
    struct guest *g = arg;

    g->client = client;
    g->transport = transport;
    g->begin.fire = guest_read;
    transport->ops->timer_set(transport, &g->begin, 0);
    return 0;
}

static void guest_stop(void *arg, void (*idle)(void *idle_arg), void *idle_arg)
{
    struct guest *g = arg;

    atomic_fetch_add(&g->n_stops, 1);
    g->stopping = true;
    g->idle = idle;
    g->idle_arg = idle_arg;
    op_cancel(g->op); /* on_guest_read() comes later, and only then is the guest idle */
}

struct fixture {
    struct testbed *bed;
    struct cluster_opts opts;
    struct cluster *c;
    struct guest guest;
};

/* Sets up nodes and a guest, but no cluster yet. */
static int setup_apart(void **state)
{
    struct fixture *w = calloc(1, sizeof(*w));

    assert_non_null(w);
    assert_int_equal(sem_init(&w->guest.began, 0, 0), 0);
    w->bed = testbed_new(TESTBED_NODES_MAX, 1 << 20);
    w->opts = (struct cluster_opts){.cfg = testbed_config(w->bed),
                                    .n_threads = 2,
                                    .timeout_ms = 10000,
                                    .self = MESSAGE_NODE_NONE,
                                    .guest_start = guest_start,
                                    .guest_stop = guest_stop,
                                    .arg = &w->guest};
    *state = w;
    return 0;
}

static int setup(void **state)
{
    struct fixture *w;
    struct err err;

    setup_apart(state);
    w = *state;
    assert_int_equal(cluster_open(&w->opts, &w->c, &err), 0);
    assert_int_equal(cluster_wait_ready(w->c, w->opts.timeout_ms, &err), 0);
    sem_wait(&w->guest.began);
    return 0;
}

static int teardown(void **state)
{
    struct fixture *w = *state;

    cluster_close(w->c);
    testbed_free(w->bed);
    sem_destroy(&w->guest.began);
    free(w);
    return 0;
}

/* --- tests ------------------------------------------------------------------------------------ */

struct visit {
    struct loop_job job;
    pthread_t thread;
    sem_t came;
};

static void on_visit(struct loop_job *job)
{
    struct visit *v = container_of(job, struct visit, job);

    v->thread = pthread_self();
    sem_post(&v->came);
}

static void a_job_that_is_posted_runs_on_the_guest_s_thread(void **state)
{
    struct fixture *w = *state;
    const struct guest *g = &w->guest;
    struct visit v = {.job.fn = on_visit};

    assert_int_equal(sem_init(&v.came, 0, 0), 0);
    assert_true(cluster_post(w->c, &v.job));
    sem_wait(&v.came);
    assert_true(pthread_equal(v.thread, g->thread));
    cluster_stop(w->c);
    assert_false(cluster_post(w->c, &v.job));
    assert_int_equal(sem_trywait(&v.came), -1); /* the job that was refused did not run */
    sem_destroy(&v.came);
}

struct later {
    struct delayed_job job;
    struct clock *clock;
    uint64_t at_us;
    pthread_t thread;
    sem_t came;
};

static void on_later(struct delayed_job *job)
{
    struct later *v = container_of(job, struct later, job);

    v->thread = pthread_self();
    v->at_us = v->clock->mono_us(v->clock);
    sem_post(&v->came);
}

static void a_delayed_job_runs_on_the_guest_s_thread_when_it_is_due(void **state)
{
    struct fixture *w = *state;
    const struct guest *g = &w->guest;
    static struct later v; /* must be valid until the cluster is closed */
    struct later late = {.job.fn = on_later};
    uint64_t begun_us;

    v = (struct later){.job.fn = on_later, .clock = clock_real()};
    begun_us = v.clock->mono_us(v.clock);
    assert_int_equal(sem_init(&v.came, 0, 0), 0);
    assert_true(cluster_post_after(w->c, &v.job, 30));
    sem_wait(&v.came);
    assert_true(pthread_equal(v.thread, g->thread));
    assert_true(v.at_us >= begun_us + 30000);
    assert_true(cluster_post_after(w->c, &v.job, 600000)); /* cluster_stop() does not wait for it */
    cluster_stop(w->c);
    assert_false(cluster_post_after(w->c, &late.job, 0));
    assert_int_equal(sem_trywait(&v.came), -1);
    sem_destroy(&v.came);
}

static void stopping_the_cluster_waits_until_the_guest_has_nothing_under_way(void **state)
{
    struct fixture *w = *state;
    struct guest *g = &w->guest;

    for (unsigned i = 0; i < TESTBED_NODES_MAX; i++)
        testbed_set_node(w->bed, i, TESTBED_NODE_SILENT);
    testbed_await_ignored(w->bed, 0);
    assert_false(atomic_load(&g->is_idle));
    cluster_stop(w->c);
    assert_true(atomic_load(&g->is_idle));
    assert_int_equal(atomic_load(&g->n_stops), 1);
}

static int refuse_to_start(void *arg, struct client *client, struct transport *transport)
{
    (void)arg;
    (void)client;
    (void)transport;
    return -ENOMEM;
}

static void a_guest_that_cannot_start_is_not_stopped_and_there_is_no_cluster(void **state)
{
    struct fixture *w = *state;
    const struct guest *g = &w->guest;
    struct err err;

    w->opts.guest_start = refuse_to_start;
    assert_int_equal(cluster_open(&w->opts, &w->c, &err), -ENOMEM);
    assert_null(w->c);
    assert_int_equal(atomic_load(&g->n_stops), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_job_that_is_posted_runs_on_the_guest_s_thread, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_delayed_job_runs_on_the_guest_s_thread_when_it_is_due,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(
            stopping_the_cluster_waits_until_the_guest_has_nothing_under_way, setup, teardown),
        cmocka_unit_test_setup_teardown(
            a_guest_that_cannot_start_is_not_stopped_and_there_is_no_cluster, setup_apart,
            teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
