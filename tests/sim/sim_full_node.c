/*
 * sim_full_node.c - nodes whose disks are full lack copies. Repair waits for room, and neither a
 * change of the ring nor the recovery of another node waits for them.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "tests/lib/batch.h"
#include "tests/lib/script.h"

#define SECOND_US UINT64_C(1000000)
#define LARGE_LEN (256U << 10)

/* --- waiting for room ------------------------------------------------------------------------- */

struct fetch_counter {
    struct sim_tap tap;
    unsigned n_fetches; /* requests of node 2 for the bytes of values */
};

static enum sim_fate count_fetch(struct sim_tap *tap, const struct sim_client *from, unsigned node,
                                 const struct message *m, bool is_answer)
{
    struct fetch_counter *c = container_of(tap, struct fetch_counter, tap);

    c->n_fetches += from->node == 2 && node != 2 && !is_answer &&
                    (m->kind == MSG_FETCH || (m->flags & MSG_WANT_VALUE));
    return SIM_DELIVER;
}

static uint64_t n_missing(const struct sim_node *n)
{
    struct repair_progress p;

    repair_get_progress(n->repair, &p);
    return p.n_missing;
}

static void wait_for_room(size_t padding)
{
    struct sim_opts sim_opts = {.seed = schedule_first_seed(1),
                                .n_nodes = 3,
                                .replication_factor = 3,
                                .net = {.delay_us = 300},
                                .repair = true,
                                .scrub_us = UINT64_MAX / 2,
                                .repair_timeout_ms = 1000};
    struct workload_opts writes = {.n_clients = 1,
                                   .n_actors = 1,
                                   .n_keys = 8,
                                   .n_ops = 100,
                                   .kinds = 1U << HISTORY_SET,
                                   .timeout_ms = 1000,
                                   .padding = padding};
    struct fetch_counter counter = {{.route = count_fetch}, 0};
    struct workload w;
    struct err why;
    struct sim *s;

    assert_int_equal(sim_new(&sim_opts, &s), 0);
    sim_disk_set_full(s->nodes[2].disk, true);
    workload_start(&w, s, &writes);
    workload_finish(&w);
    sim_run(s, 300 * SECOND_US);
    s->tap = &counter.tap;
    sim_run(s, 300 * SECOND_US);
    assert_int_equal(n_missing(&s->nodes[2]), writes.n_keys);
    assert_in_range(counter.n_fetches, 0, writes.n_keys - 1);
    sim_disk_set_full(s->nodes[2].disk, false);
    sim_run(s, 4 * SECOND_US); /* two probes, and far less than the rest between comparisons */
    assert_true(sim_converged(s, &why));
    assert_int_equal(n_missing(&s->nodes[2]), 0);
    sim_free(s);
    workload_fini(&w);
}

static void repair_waits_for_room_and_resumes(void **state)
{
    (void)state;
    wait_for_room(0);
    wait_for_room(LARGE_LEN);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(repair_waits_for_room_and_resumes),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
