/* test_reaper.c - when the reaper drops (docs/internals/repair.md, "Dropping tombstones"). */
#include "node/upkeep/reaper.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#include "tests/lib/sim/sim.h"
#include "tests/lib/unit/edits.h"

#define MINUTE_US UINT64_C(60000000)
#define AGE_MINUTES 60U
#define REST_MINUTES 10U
#define KEY span_str("k")

static struct sim *sim;

static void on_done(void *result, int err, const struct err *why)
{
    (void)why;
    *(int *)result = err;
}

/* The simulation's client stands in for the node's cluster. */
/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
typeof(cluster_now) __wrap_cluster_now;
typeof(cluster_run) __wrap_cluster_run;

struct time_reading __wrap_cluster_now(struct cluster *c)
{
    (void)c;
    return client_time(sim->clients[0]->client);
}

int __wrap_cluster_run(struct cluster *c, cluster_start_fn *start, void *args, struct waiter *w,
                       struct err *why)
{
    int result = 1;

    (void)c, (void)w, (void)why;
    assert_non_null(start(sim->clients[0]->client, args, on_done, &result));
    while (result > 0)
        sim_step(sim);
    return result;
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

static void on_deleted(void *arg, struct write_result *res)
{
    (void)arg;
    assert_int_equal(res->err, 0);
}

static unsigned count_tombstones(void)
{
    unsigned n = 0;

    for (unsigned node = 0; node < sim->opts.n_nodes; node++)
        n += !ballot_is_none(sim_disk_version(sim->nodes[node].disk, KEY));
    return n;
}

static void reap_for(struct reaper *r, unsigned n_minutes)
{
    for (unsigned i = 0; i < n_minutes; i++) {
        sim_run(sim, MINUTE_US);
        assert_true(reaper_step(r, &(struct bg_step){0}) >= 0);
    }
}

static void only_an_old_tombstone_is_reaped(void **state)
{
    struct write_args args = {.key = KEY, .edit = store_tombstone};
    struct reaper_opts opts = {.age_us = AGE_MINUTES * MINUTE_US};
    struct reaper *r;

    (void)state;
    sim = sim_new_steady(3);
    assert_non_null(client_write(sim->clients[0]->client, &args, on_deleted, NULL));
    sim_drain(sim);
    opts.self = ring_replicas(sim->ring, KEY)[0];
    opts.replica = sim->nodes[opts.self].replica;
    opts.clock = &sim->nodes[opts.self].clock.clock;
    r = reaper_new(&opts);
    assert_non_null(r);
    reap_for(r, AGE_MINUTES + REST_MINUTES - 1);
    assert_int_equal(count_tombstones(), 3);
    reap_for(r, AGE_MINUTES);
    assert_int_equal(count_tombstones(), 0);
    reaper_free(r);
    sim_free(sim);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_an_old_tombstone_is_reaped),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
