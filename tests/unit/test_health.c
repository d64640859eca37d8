/* test_health.c - the table of what calls and probes have found out about each node. */
#include "common/client/round/health.h"

#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "common/proto/release.h"
#include "tests/lib/unit/layouts.h"

#define N_NODES 3

/* --- fixture ---------------------------------------------------------------------------------- */

struct world {
    struct layout *layout;
    struct membership *membership;
    struct health *h;
    unsigned n_changes, last_changed;
};

static void on_changed(void *arg, unsigned node)
{
    struct world *w = arg;

    w->n_changes++;
    w->last_changed = node;
}

static int setup(void **state)
{
    static struct world w;

    w = (struct world){0};
    w.layout = test_layout((const char *[]){"a", "b", "c"}, N_NODES, 1, RING_FNV1A, 3);
    if (membership_new(w.layout, &w.membership) < 0 || health_new(w.membership, &w.h) < 0)
        return -1;
    health_watch(w.h, on_changed, &w);
    *state = &w;
    return 0;
}

static int teardown(void **state)
{
    struct world *w = *state;

    health_free(w->h);
    membership_free(w->membership);
    layout_free(w->layout);
    return 0;
}

/* --- helpers ---------------------------------------------------------------------------------- */

static void answered(struct world *w, unsigned node, uint64_t now_us, uint64_t latency_us)
{
    health_answered(w->h, node, now_us, latency_us, false, 5000, 77);
}

/* --- up and down ------------------------------------------------------------------------------ */

static void nodes_begin_as_up_though_never_seen(void **state)
{
    struct world *w = *state;

    for (unsigned i = 0; i < N_NODES; i++) {
        struct health_info info = health_get(w->h, i);

        assert_true(health_up(w->h, i));
        assert_true(info.up);
        assert_int_equal(info.seen_us, 0);
        assert_int_equal(info.last_err, 0);
    }
}

static void a_node_that_was_never_down_is_up_since_its_first_answer(void **state)
{
    struct world *w = *state;

    assert_int_equal(health_get(w->h, 1).since_us, 0);
    answered(w, 1, 3000, 100);
    answered(w, 1, 5000, 100);
    assert_int_equal(health_get(w->h, 1).since_us, 3000);
}

static void a_failure_takes_one_node_down_until_it_answers(void **state)
{
    struct world *w = *state;

    health_failed(w->h, 1, 1000, -ECONNREFUSED);
    assert_false(health_up(w->h, 1));
    assert_true(health_up(w->h, 0) && health_up(w->h, 2));
    assert_int_equal(health_get(w->h, 1).since_us, 1000);
    assert_int_equal(health_get(w->h, 1).last_err, -ECONNREFUSED);

    answered(w, 1, 3000, 100);
    assert_true(health_up(w->h, 1));
    assert_int_equal(health_get(w->h, 1).since_us, 3000);
    assert_int_equal(health_get(w->h, 1).seen_us, 3000);
    assert_int_equal(health_get(w->h, 1).last_err, 0);
    assert_int_equal(health_get(w->h, 1).incarnation, 77);
}

static void a_slow_node_is_down_as_if_it_had_timed_out(void **state)
{
    struct world *w = *state;

    health_slow(w->h, 2, 4000);
    assert_false(health_up(w->h, 2));
    assert_int_equal(health_get(w->h, 2).last_err, -ETIMEDOUT);
}

static void one_call_that_hangs_does_not_take_down_a_node_that_answers_others(void **state)
{
    struct world *w = *state;
    uint64_t now = 1000000;

    answered(w, 2, now, 100);
    health_slow(w->h, 2, now + HEALTH_SLOW_MIN_US - 1);
    health_failed(w->h, 2, now + HEALTH_SLOW_MIN_US - 1, -ETIMEDOUT);
    assert_true(health_up(w->h, 2));
    health_slow(w->h, 2, now + HEALTH_SLOW_MIN_US);
    assert_false(health_up(w->h, 2));

    answered(w, 2, now, 100);
    health_failed(w->h, 2, now + 1, -ECONNRESET);
    assert_false(health_up(w->h, 2));
}

static void connections_from_before_an_outage_stay_suspect_after_it(void **state)
{
    struct world *w = *state;

    health_slow(w->h, 1, 1000);
    health_failed(w->h, 1, 2000, -EPROTO); /* a node that is not ready needs no new handshakes */
    answered(w, 1, 3000, 100);
    assert_int_equal(health_get(w->h, 1).suspect_us, 1000);
    assert_int_equal(health_get(w->h, 2).suspect_us, 0);
}

static void a_call_that_hangs_makes_idle_connections_suspect_unless_the_link_is_full(void **state)
{
    struct world *w = *state;
    uint64_t now = 1000000;

    answered(w, 1, now, 100);
    health_slow(w->h, 1, now);
    assert_true(health_up(w->h, 1));
    assert_int_equal(health_get(w->h, 1).suspect_us, now - HEALTH_SLOW_MIN_US);

    answered(w, 2, now, 100);
    health_note_remote(w->h, 2, true);
    health_note_progress(w->h, 2, now);
    health_slow(w->h, 2, now);
    assert_int_equal(health_get(w->h, 2).suspect_us, 0);
}

static void a_high_latency_does_not_hide_an_outage(void **state)
{
    struct world *w = *state;

    for (unsigned node = 1; node <= 2; node++) {
        answered(w, node, 1000000, 900000);
        health_slow(w->h, node, 2500000);
        assert_true(health_up(w->h, node));
    }
    health_note_progress(w->h, 2, 4000000);
    health_slow(w->h, 1, 4500000);
    health_slow(w->h, 2, 4500000);
    assert_false(health_up(w->h, 1));
    assert_int_equal(health_get(w->h, 1).missed_us, 2500000);
    assert_true(health_up(w->h, 2));
}

static void each_change_is_reported_once(void **state)
{
    struct world *w = *state;

    answered(w, 0, 100, 10);
    assert_int_equal(w->n_changes, 0);
    health_failed(w->h, 2, 1000, -ECONNRESET);
    health_failed(w->h, 2, 1100, -ECONNREFUSED);
    health_slow(w->h, 2, 1200);
    assert_int_equal(w->n_changes, 1);
    assert_int_equal(w->last_changed, 2);
    assert_int_equal(health_get(w->h, 2).since_us, 1000);
    answered(w, 2, 2000, 10);
    answered(w, 2, 2100, 10);
    assert_int_equal(w->n_changes, 2);
}

static void what_hello_tells_is_kept_per_node(void **state)
{
    struct world *w = *state;

    health_hello(w->h, 1, 10, 20, 30, true);
    assert_int_equal(health_get(w->h, 1).disk_free, 10);
    assert_int_equal(health_get(w->h, 1).disk_total, 20);
    assert_int_equal(health_get(w->h, 1).n_keys, 30);
    assert_true(health_get(w->h, 1).recovering);
    assert_int_equal(health_get(w->h, 0).disk_total, 0);
    assert_false(health_get(w->h, 0).recovering);
}

/* --- latency ---------------------------------------------------------------------------------- */

static void latency_starts_at_the_first_call_and_follows_slowly(void **state)
{
    struct world *w = *state;

    answered(w, 0, 1, 800);
    assert_int_equal(health_get(w->h, 0).latency_us, 800);
    answered(w, 0, 2, 1600);
    assert_int_equal(health_get(w->h, 0).latency_us, 900); /* 7/8 of 800 and 1/8 of 1600 */
    for (unsigned i = 0; i < 100; i++)
        answered(w, 0, 3, 4000);
    assert_in_range(health_get(w->h, 0).latency_us, 3990, 4000);
    assert_int_equal(health_get(w->h, 1).latency_us, 0);
}

static void a_large_answer_says_nothing_of_latency(void **state)
{
    struct world *w = *state;

    answered(w, 0, 1, 800);
    health_answered(w->h, 0, 2, 9000000, true, 5000, 77);
    assert_int_equal(health_get(w->h, 0).latency_us, 800);
    assert_int_equal(health_get(w->h, 0).seen_us, 2);
    health_answered(w->h, 1, 2, 9000000, true, 5000, 77);
    assert_int_equal(health_get(w->h, 1).latency_us, 0);
}

static void a_hedge_waits_four_times_the_usual_latency_within_bounds(void **state)
{
    struct world *w = *state;

    assert_int_equal(health_hedge_us(w->h, 0), HEALTH_HEDGE_MAX_US); /* not measured yet */
    answered(w, 0, 1, 100);
    assert_int_equal(health_hedge_us(w->h, 0), HEALTH_HEDGE_MIN_US);
    answered(w, 1, 1, 2500);
    assert_int_equal(health_hedge_us(w->h, 1), 10000);
    answered(w, 2, 1, 1000000);
    assert_int_equal(health_hedge_us(w->h, 2), HEALTH_HEDGE_MAX_US);
}

static void a_call_is_slow_after_eight_times_the_usual_latency_with_a_minimum(void **state)
{
    struct world *w = *state;

    assert_int_equal(health_slow_us(w->h, 0), HEALTH_SLOW_MIN_US);
    answered(w, 0, 1, 100);
    assert_int_equal(health_slow_us(w->h, 0), HEALTH_SLOW_MIN_US);
    answered(w, 1, 1, 100000);
    assert_int_equal(health_slow_us(w->h, 1), 800000);
}

/* --- the node's clock ------------------------------------------------------------------------- */

static void a_deadline_counts_in_the_clock_of_its_node(void **state)
{
    struct world *w = *state;

    assert_int_equal(health_node_deadline_ms(w->h, 0, 1000000, 500), 0); /* never heard from */
    answered(w, 0, 1000000, 100);                                        /* its clock: 5000 ms */
    assert_int_equal(health_node_deadline_ms(w->h, 0, 1000000, 500), 5500);
    assert_int_equal(health_node_deadline_ms(w->h, 0, 3000000, 500), 7500);
    /* another thread heard from the node after this one read the clock */
    assert_int_equal(health_node_deadline_ms(w->h, 0, 999000, 500), 5500);
}

/* By the clock at its beginning, every message that follows would be late. */
static void an_answer_that_took_a_minute_to_arrive_does_not_set_the_clock_back(void **state)
{
    struct world *w = *state;

    answered(w, 0, 1000000, 100); /* its clock: 5000 ms */
    health_answered(w->h, 0, 61000000, 60000000, true, 5001, 77);
    assert_int_equal(health_node_deadline_ms(w->h, 0, 61000000, 500), 65500);
    health_answered(w->h, 1, 61000000, 60000000, true, 5001, 77);
    assert_int_equal(health_node_deadline_ms(w->h, 1, 61000000, 500), 0); /* not known yet */
}

static void a_node_whose_process_ended_has_no_known_clock(void **state)
{
    struct world *w = *state;

    answered(w, 0, 1000000, 100);
    health_failed(w->h, 0, 1500000, -ETIMEDOUT); /* if frozen, it must drop late messages */
    assert_int_equal(health_node_deadline_ms(w->h, 0, 1000000, 500), 5500);
    assert_false(health_up(w->h, 0));
    health_failed(w->h, 0, 1600000, -ECONNREFUSED);
    assert_int_equal(health_node_deadline_ms(w->h, 0, 1000000, 500), 0);
}

/* --- recovering, doubtful or ailing ----------------------------------------------------------- */

static void a_node_that_recovers_is_up_and_not_fit(void **state)
{
    struct world *w = *state;

    answered(w, 1, 1000, 100);
    health_hello(w->h, 1, 1, 2, 3, true);
    assert_true(health_up(w->h, 1));
    assert_false(health_fit(w->h, 1));
    answered(w, 1, 2000, 100); /* even a refusal counts as an answer */
    assert_false(health_fit(w->h, 1));
    health_hello(w->h, 1, 1, 2, 3, false);
    assert_true(health_fit(w->h, 1));
    health_failed(w->h, 1, 3000, -ECONNREFUSED);
    assert_false(health_fit(w->h, 1));
}

static void a_node_that_cannot_answer_is_doubtful_until_its_next_hello(void **state)
{
    struct world *w = *state;

    answered(w, 1, 1000, 100);
    health_refused(w->h, 1);
    assert_true(health_fit(w->h, 1)); /* it may only be busy */
    assert_true(health_get(w->h, 1).doubtful);
    answered(w, 1, 2000, 100);
    assert_true(health_get(w->h, 1).doubtful);
    health_hello(w->h, 1, 1, 2, 3, false);
    assert_false(health_get(w->h, 1).doubtful);
}

static void a_node_whose_store_fails_is_up_and_not_alive(void **state)
{
    struct world *w = *state;
    struct health_info info;

    answered(w, 1, 1000, 100);
    health_store(w->h, 1, 2000, 77, span_str("rocksdb"), span_str("I/O\nerror \xff"));
    info = health_get(w->h, 1);
    assert_true(health_up(w->h, 1));
    assert_false(health_alive(&info));
    assert_false(health_fit(w->h, 1));
    assert_int_equal(info.since_us, 2000);
    assert_int_equal(info.n_bytes, 77);
    assert_string_equal(health_get_about(w->h, 1).store, "rocksdb");
    assert_string_equal(health_get_about(w->h, 1).ailment, "I/O?error ?");
    assert_int_equal(w->n_changes, 1);
    answered(w, 1, 3000, 100); /* it answers, but its store still fails */
    health_failed(w->h, 1, 3000000, -ECONNREFUSED);
    assert_int_equal(health_get(w->h, 1).since_us, 2000); /* it has not been alive since then */
    answered(w, 1, 4000000, 100);
    assert_int_equal(w->n_changes, 1);
    health_store(w->h, 1, 5000000, 77, span_str("rocksdb"), (struct span){0});
    assert_true(health_fit(w->h, 1));
    assert_int_equal(health_get(w->h, 1).since_us, 5000000);
    assert_int_equal(w->n_changes, 2);
}

static uint64_t cluster_after(struct health *h, unsigned node, uint64_t incarnation, uint64_t id)
{
    health_note_frame(h, node, &(struct answer){.incarnation = incarnation, .cluster = id});
    return health_cluster(h);
}

static void the_cluster_id_is_that_of_most_nodes_unless_pinned(void **state)
{
    struct health *h = ((struct world *)*state)->h;

    assert_int_equal(cluster_after(h, 0, 1, 7), 7);
    assert_int_equal(cluster_after(h, 1, 1, 0), 7); /* undecided */
    assert_int_equal(cluster_after(h, 0, 1, 0), 7); /* a late answer */
    assert_int_equal(cluster_after(h, 0, 2, 0), 0); /* another store */
    assert_int_equal(cluster_after(h, 2, 2, 7), 7);
    assert_int_equal(cluster_after(h, 0, 2, 8), 7);
    assert_int_equal(cluster_after(h, 1, 2, 8), 8);
    health_pin_cluster(h, 7);
    assert_int_equal(cluster_after(h, 2, 3, 8), 7);
}

static void the_table_grows_and_forgets_a_node_that_moves(void **state)
{
    struct world *w = *state;

    health_failed(w->h, 0, 1, -ECONNREFUSED);
    health_failed(w->h, 1, 1, -ECONNREFUSED);
    test_change_node(w->membership, (struct node_change){NODE_ADD, "d", .addr = "new:1"},
                     LAYOUT_STABLE);
    test_change_node(w->membership, (struct node_change){NODE_UPDATE, "b", .addr = "moved:1"},
                     LAYOUT_STABLE);
    health_sent(w->h, 3);
    assert_false(health_up(w->h, 0));
    assert_true(health_up(w->h, 1));
    assert_int_equal(health_get(w->h, 3).n_requests, 1);
}

static int note_hello(struct health *h, struct answer hello, enum extension e, uint64_t number)
{
    hello.kind = ANS_HELLO;
    extension_set(&hello.ext, e, number);
    return health_note_frame(h, 0, &hello);
}

static void no_answer_counts_while_the_last_hello_names_too_old_a_release(void **state)
{
    struct health *h = ((struct world *)*state)->h;
    const struct answer hello = {.cluster = 7}, other = {.kind = ANS_STATE, .cluster = 7};

    assert_int_equal(note_hello(h, hello, EXT_DISK_ROOM, 1), -EPROTONOSUPPORT); /* 0.10.0 */
    assert_int_equal(health_note_frame(h, 0, &other), -EPROTONOSUPPORT);
    assert_int_equal(note_hello(h, hello, EXT_RELEASE, RELEASE_PREVIOUS - 1), -EPROTONOSUPPORT);
    assert_int_equal(health_cluster(h), 0);

    assert_int_equal(note_hello(h, hello, EXT_RELEASE, RELEASE_PREVIOUS), 0);
    assert_int_equal(health_get(h, 0).release, RELEASE_PREVIOUS);
    assert_int_equal(health_note_frame(h, 0, &other), 0);
    assert_int_equal(note_hello(h, hello, EXT_RELEASE, RELEASE_THIS + 1), 0);
    assert_true(release_is_at_least(health_get(h, 0).release, RELEASE_THIS));
    health_failed(h, 0, 1, -ECONNREFUSED); /* it may come back as the previous release */
    assert_false(release_is_at_least(health_get(h, 0).release, RELEASE_THIS));
}

static void progress_counts_only_in_its_epoch(void **state)
{
    struct world *w = *state;
    struct answer done = {.epoch = 2, .phase_done = true};

    note_hello(w->h, done, EXT_RELEASE, RELEASE_THIS);
    assert_true(health_get(w->h, 0).phase_done);
    health_note_frame(w->h, 0, &(struct answer){.kind = ANS_ERROR, .epoch = 3});
    note_hello(w->h, done, EXT_RELEASE, RELEASE_THIS); /* late */
    assert_int_equal(health_get(w->h, 0).epoch, 3);
    assert_false(health_get(w->h, 0).phase_done);
}

static void one_unreported_departure_outweighs_a_majority_of_earlier_answers(void **state)
{
    struct health *h = ((struct world *)*state)->h;
    struct span marker = span_str("dir/");

    for (unsigned node = 0; node < N_NODES; node++) {
        health_follow(h, node, 1);
        health_note_feed(h, node, change_stamp(7, 10));
        assert_int_equal(health_feed_has_passed(h, marker, 100), node > N_NODES / 2);
        health_note_departure(h, node, 100, change_stamp(7, 10));
    }
    assert_false(health_feed_has_passed(h, marker, 101));

    health_note_departure(h, 0, 200, change_stamp(7, 11));
    health_note_departure(h, 0, 150, change_stamp(7, 10)); /* overtaken */
    assert_false(health_feed_has_passed(h, marker, 100));
    health_note_feed(h, 0, change_stamp(7, 11));
    assert_true(health_feed_has_passed(h, marker, 100));
    health_follow(h, 0, 0);
    assert_false(health_feed_has_passed(h, marker, 100));
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        T(nodes_begin_as_up_though_never_seen),
        T(a_node_that_was_never_down_is_up_since_its_first_answer),
        T(a_failure_takes_one_node_down_until_it_answers),
        T(a_slow_node_is_down_as_if_it_had_timed_out),
        T(one_call_that_hangs_does_not_take_down_a_node_that_answers_others),
        T(the_cluster_id_is_that_of_most_nodes_unless_pinned),
        T(a_high_latency_does_not_hide_an_outage),
        T(connections_from_before_an_outage_stay_suspect_after_it),
        T(a_call_that_hangs_makes_idle_connections_suspect_unless_the_link_is_full),
        T(each_change_is_reported_once),
        T(what_hello_tells_is_kept_per_node),
        T(a_node_whose_store_fails_is_up_and_not_alive),
        T(latency_starts_at_the_first_call_and_follows_slowly),
        T(a_large_answer_says_nothing_of_latency),
        T(a_hedge_waits_four_times_the_usual_latency_within_bounds),
        T(a_call_is_slow_after_eight_times_the_usual_latency_with_a_minimum),
        T(a_deadline_counts_in_the_clock_of_its_node),
        T(an_answer_that_took_a_minute_to_arrive_does_not_set_the_clock_back),
        T(a_node_whose_process_ended_has_no_known_clock),
        cmocka_unit_test_setup_teardown(a_node_that_recovers_is_up_and_not_fit, setup, teardown),
        cmocka_unit_test_setup_teardown(a_node_that_cannot_answer_is_doubtful_until_its_next_hello,
                                        setup, teardown),
        T(the_table_grows_and_forgets_a_node_that_moves),
        T(progress_counts_only_in_its_epoch),
        T(no_answer_counts_while_the_last_hello_names_too_old_a_release),
        T(one_unreported_departure_outweighs_a_majority_of_earlier_answers),
    };
#undef T

    return cmocka_run_group_tests(tests, NULL, NULL);
}
