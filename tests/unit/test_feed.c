/* test_feed.c - which nodes count as followed, and when. The test writes the nodes' streams. */
#include "common/client/listing/feed.h"

#include <errno.h>
#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "common/client/round/op.h"
#include "tests/lib/unit/hand.h"
#include "tests/lib/unit/layouts.h"

#define N_NODES 3u
#define LIFE 0xabcu
#define SEEN_MAX 64u

struct fixture {
    struct hand h;
    struct feed *feed;
    bool live;
    unsigned n_true, n_false, n_idle;
    bool swapped; /* nodes 1 and 2 answer at each other's address */
    unsigned n_changes;
    struct ballot last_version;
    char changes[SEEN_MAX][64]; /* "put KEY COUNTER" */
};

static void on_changed(void *arg, struct span key, struct ballot version, enum feed_kind kind)
{
    struct fixture *f = arg;

    assert_true(f->n_changes < SEEN_MAX);
    f->last_version = version;
    (void)snprintf(f->changes[f->n_changes++], sizeof(f->changes[0]), "%s %.*s %" PRIu64,
                   kind == FEED_PUT ? "put" : "delete", (int)key.len, (const char *)key.data,
                   version.counter);
}

static void on_recalled(void *arg, uint64_t tag, struct span prefix)
{
    struct fixture *f = arg;

    (void)snprintf(f->changes[f->n_changes++], sizeof(f->changes[0]), "recall %.*s %" PRIx64,
                   (int)prefix.len, (const char *)prefix.data, tag);
}

static void on_live(void *arg, bool live)
{
    struct fixture *f = arg;

    assert_int_not_equal(f->live, live); /* only changes are reported */
    f->live = live;
    f->n_true += live;
    f->n_false += !live;
}

static void on_idle(void *arg)
{
    ((struct fixture *)arg)->n_idle++;
}

static void on_probed(void *arg, struct hello_result *res)
{
    (void)arg;
    assert_int_equal(res->err, 0);
}

static int setup_with(void **state, const char *query)
{
    struct fixture *f = calloc(1, sizeof *f);
    struct feed_opts opts = {
        .changed = on_changed, .recalled = on_recalled, .live = on_live, .arg = f, .query = query};

    assert_non_null(f);
    hand_init(&f->h, N_NODES, N_NODES, 1000);
    opts.client = f->h.client;
    opts.transport = &f->h.transport;
    assert_int_equal(feed_new(&opts, &f->feed), 0);
    hand_run(&f->h);
    *state = f;
    return 0;
}

static int setup(void **state)
{
    return setup_with(state, NULL);
}

static int setup_prefix(void **state)
{
    return setup_with(state, "prefix=p");
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    feed_stop(f->feed, on_idle, f);
    assert_int_equal(f->n_idle, 1);
    for (unsigned i = 0; i < N_NODES; i++)
        assert_null(f->h.streams[i]);
    feed_free(f->feed);
    hand_fini(&f->h);
    free(f);
    return 0;
}

/* --- what a node says ------------------------------------------------------------------------- */

static void greet_as(struct fixture *f, unsigned node, uint64_t life, uint64_t number,
                     uint64_t latest, uint64_t ring)
{
    char line[400];

    (void)snprintf(line, sizeof(line),
                   "{\"position\":\"%016" PRIx64 "-%016" PRIx64 "\",\"node\":\"n%u\","
                   "\"ring\":\"%016" PRIx64 "\",\"latest\":\"%016" PRIx64 "-%016" PRIx64 "\"}\n",
                   life, number, f->swapped && node > 0 ? 3 - node : node, ring, life, latest);
    hand_stream_text(&f->h, node, line);
}

/* The greeting of a node that has nothing new. */
static void greet(struct fixture *f, unsigned node, uint64_t number)
{
    greet_as(f, node, LIFE + node, number, number, ring_fingerprint(f->h.cfg->ring));
}

static void say(struct fixture *f, unsigned node, uint64_t number, const char *members)
{
    char line[400];

    (void)snprintf(line, sizeof(line), "{\"position\":\"%016x-%016" PRIx64 "\"%s}\n", LIFE + node,
                   number, members);
    hand_stream_text(&f->h, node, line);
}

static void change(struct fixture *f, unsigned node, uint64_t number, const char *key,
                   unsigned counter)
{
    char members[200];

    (void)snprintf(members, sizeof(members),
                   ",\"key\":\"%s\",\"version\":\"%016x-%016x\",\"kind\":\"put\"", key, counter, 1);
    say(f, node, number, members);
}

static void greet_all(struct fixture *f)
{
    for (unsigned i = 0; i < N_NODES; i++)
        greet(f, i, 5);
}

static uint64_t followed_us(struct fixture *f, unsigned node)
{
    return health_get(f->h.health, node).followed_us;
}

/* Lets this much time pass, with heartbeats from these nodes. */
static void beat(struct fixture *f, const bool *nodes, uint64_t us)
{
    uint64_t until = f->h.now_us + us;

    while (f->h.now_us < until) {
        hand_run_until(&f->h, f->h.now_us + 200000);
        for (unsigned i = 0; i < N_NODES; i++)
            if (nodes[i])
                say(f, i, 5, "");
    }
}

/* --- live ------------------------------------------------------------------------------------- */

static void it_is_live_when_a_majority_of_each_set_is_followed(void **state)
{
    struct fixture *f = *state;

    greet(f, 0, 5);
    assert_false(f->live);
    greet(f, 2, 0);
    assert_true(f->live);
    greet(f, 1, 7);
    assert_int_equal(f->n_true, 1);
    assert_int_equal(f->n_false, 0);
}

static void a_node_counts_only_once_it_has_sent_all_earlier_changes(void **state)
{
    struct fixture *f = *state;

    greet(f, 0, 5);
    greet_as(f, 1, LIFE + 1, 5, 7, ring_fingerprint(f->h.cfg->ring));
    assert_false(f->live);
    change(f, 1, 6, "a", 1);
    assert_false(f->live);
    change(f, 1, 7, "b", 2);
    assert_true(f->live);
    assert_int_equal(f->n_changes, 2);
}

static void a_node_with_another_ring_does_not_count(void **state)
{
    struct fixture *f = *state;

    greet(f, 0, 5);
    greet_as(f, 1, LIFE, 5, 5, 12345);
    assert_null(f->h.streams[1]);
    assert_false(f->live);
    assert_int_equal(followed_us(f, 1), 0);
    hand_run_until(&f->h, f->h.now_us + 400000);
    assert_null(f->h.streams[1]); /* there is a pause before it is asked again */
}

static void a_node_that_gives_another_name_does_not_count(void **state)
{
    struct fixture *f = *state;

    f->swapped = true;
    greet_all(f);
    assert_false(f->live);
    assert_int_not_equal(followed_us(f, 0), 0);
    assert_true(followed_us(f, 1) == 0 && f->h.streams[1] == NULL);
    assert_true(followed_us(f, 2) == 0 && f->h.streams[2] == NULL);
}

static void a_lost_node_is_reported_even_if_the_others_cover_the_ring(void **state)
{
    struct fixture *f = *state;

    greet_all(f);
    assert_int_not_equal(followed_us(f, 0), 0);
    hand_stream_end(&f->h, 0, -ECONNREFUSED);
    assert_true(f->live);
    assert_int_equal(f->n_false, 1);
    assert_int_equal(f->n_true, 2);
    assert_int_equal(followed_us(f, 0), 0);
    hand_stream_end(&f->h, 1, 0); /* the node has closed it */
    assert_false(f->live);
}

static void a_silent_node_is_lost_after_a_second(void **state)
{
    struct fixture *f = *state;
    const bool one[N_NODES] = {true, false, false};

    greet_all(f);
    beat(f, one, 800000);
    assert_int_equal(f->n_false, 0);
    beat(f, one, 400000);
    assert_false(f->live);
    assert_int_not_equal(followed_us(f, 0), 0);
    assert_int_equal(followed_us(f, 1), 0);
    hand_run(&f->h);
    assert_true(f->h.n_streams > N_NODES); /* it is opened again */
}

static void a_pause_of_the_process_loses_all_nodes_before_any_timer_fires(void **state)
{
    struct fixture *f = *state;

    greet_all(f);
    assert_false(health_feed_is_overdue(f->h.health, f->h.now_us));
    f->h.now_us += FEED_SILENT_US;
    assert_true(health_feed_is_overdue(f->h.health, f->h.now_us));
    say(f, 0, 5, "");
    assert_false(f->live);
    assert_false(health_feed_is_overdue(f->h.health, f->h.now_us));
    hand_run_until(&f->h, f->h.now_us + 2 * FEED_SILENT_US);
    assert_false(health_feed_is_overdue(f->h.health, f->h.now_us)); /* it follows none */
}

/* --- a backlog -------------------------------------------------------------------------------- */

/* The node's response to a probe names its latest change. */
static void probe(struct fixture *f, unsigned node, uint64_t life, uint64_t latest)
{
    struct hello_args args = {.node = node, .self = MESSAGE_NODE_NONE, .timeout_ms = 1000};
    struct answer hello = {.kind = ANS_HELLO};

    assert_non_null(client_hello(f->h.client, &args, on_probed, NULL));
    hand_run(&f->h);
    extension_set(&hello.ext, EXT_FEED, change_stamp(life, latest));
    hand_answer(&f->h, hand_find(&f->h, MSG_HELLO, node), hello, 1);
}

/* Node 0's stream delivers these changes, 100 ms apart. The other nodes are idle. */
static void trickle(struct fixture *f, uint64_t first, uint64_t last)
{
    for (uint64_t number = first; number <= last; number++) {
        change(f, 0, number, "a", 1);
        say(f, 1, 5, "");
        say(f, 2, 5, "");
        hand_run_until(&f->h, f->h.now_us + FEED_SILENT_US / 10);
    }
}

static void a_node_whose_changes_come_a_second_late_is_lost_until_they_catch_up(void **state)
{
    struct fixture *f = *state;

    greet_all(f);
    probe(f, 0, LIFE, 20);
    trickle(f, 6, 14);
    assert_int_equal(f->n_false, 0);
    trickle(f, 15, 15);
    assert_int_equal(f->n_false, 1); /* the cache is emptied */
    assert_int_equal(followed_us(f, 0), 0);

    probe(f, 0, LIFE, 40);
    trickle(f, 16, 39); /* it passes 20, but is no less late */
    assert_int_equal(f->n_false, 1);
    assert_int_equal(followed_us(f, 0), 0);
    trickle(f, 40, 40);
    assert_int_not_equal(followed_us(f, 0), 0);
    assert_int_equal(f->n_changes, 35);
    assert_int_equal(f->h.n_streams, N_NODES); /* none was opened again */
}

static void a_node_that_is_always_a_little_behind_counts(void **state)
{
    struct fixture *f = *state;

    greet_all(f);
    for (uint64_t number = 6; number < 56; number += 5) {
        probe(f, 0, LIFE, number + 8);
        trickle(f, number, number + 4);
    }
    assert_int_equal(f->n_false, 0);
}

static void a_position_from_another_run_of_the_node_is_no_backlog(void **state)
{
    struct fixture *f = *state;

    greet_all(f);
    probe(f, 0, LIFE + N_NODES, 1000);
    trickle(f, 6, 30);
    assert_int_equal(f->n_false, 0);
}

/* --- resuming --------------------------------------------------------------------------------- */

static void a_broken_connection_is_resumed_after_the_last_change(void **state)
{
    struct fixture *f = *state;
    uint64_t since;

    greet_all(f);
    change(f, 1, 6, "a", 1);
    since = followed_us(f, 1);
    hand_stream_end(&f->h, 1, -ECONNRESET);
    hand_run(&f->h); /* at once */
    assert_string_equal(f->h.targets[1], "/watch?after=0000000000000abd-0000000000000006");
    greet_as(f, 1, LIFE + 1, 6, 8, ring_fingerprint(f->h.cfg->ring));
    change(f, 1, 7, "b", 2);
    change(f, 1, 8, "c", 3);
    assert_int_equal(f->n_changes, 3);
    assert_int_equal(f->n_false, 0); /* nothing was missed */
    assert_int_equal(followed_us(f, 1), since);
}

static void a_node_whose_connection_is_resumed_too_late_was_lost(void **state)
{
    struct fixture *f = *state;
    const bool others[N_NODES] = {true, false, true};

    greet_all(f);
    hand_stream_end(&f->h, 1, -ECONNRESET);
    beat(f, others, 1200000);
    assert_int_equal(f->n_false, 1);
    assert_int_equal(followed_us(f, 1), 0);
    hand_run(&f->h);
    greet(f, 1, 5);
    assert_int_equal(f->n_false, 1);
    assert_int_equal(followed_us(f, 1), f->h.now_us);
}

static void a_node_that_catches_up_too_slowly_is_lost(void **state)
{
    struct fixture *f = *state;
    const bool others[N_NODES] = {true, false, true};

    greet_all(f);
    hand_stream_end(&f->h, 1, -ECONNRESET);
    hand_run(&f->h);
    greet_as(f, 1, LIFE + 1, 5, 100, ring_fingerprint(f->h.cfg->ring));
    for (unsigned i = 6; i < 10; i++) {
        beat(f, others, 200000);
        change(f, 1, i, "a", i);
    }
    assert_int_equal(f->n_false, 0);
    beat(f, others, 400000);
    assert_int_equal(f->n_false, 1);
    assert_non_null(f->h.streams[1]); /* the stream stays open */
}

static void a_recall_names_a_prefix_and_its_holder(void **state)
{
    struct fixture *f = *state;

    greet_all(f);
    say(f, 0, 6, ",\"recall\":\"d/\",\"holder\":\"00000000000000ab\"");
    say(f, 1, 6, ",\"recall_base64\":\"/y8=\",\"holder\":\"00000000000000ab\"");
    say(f, 2, 6, ",\"recall\":\"d/\"");
    assert_int_equal(f->n_changes, 2);
    assert_string_equal(f->changes[0], "recall d/ ab");
    assert_string_equal(f->changes[1], "recall \xff/ ab");
    assert_int_equal(followed_us(f, 2), 0); /* its line was malformed */
}

static void a_gap_and_another_life_lose_the_node(void **state)
{
    struct fixture *f = *state;

    greet_all(f);
    say(f, 0, 900, ",\"gap\":\"too slow\"");
    assert_int_equal(f->n_false, 1);
    assert_int_not_equal(followed_us(f, 0), 0); /* followed anew, from here on */
    hand_stream_end(&f->h, 2, -ECONNRESET);
    hand_run(&f->h);
    greet_as(f, 2, 4711, 0, 0, ring_fingerprint(f->h.cfg->ring));
    assert_int_equal(f->n_false, 2);
    assert_true(f->live);
}

static void a_node_that_is_away_is_not_asked_in_a_loop(void **state)
{
    struct fixture *f = *state;
    unsigned n = 0;

    for (uint64_t end = f->h.now_us + 10000000; f->h.now_us < end;) {
        hand_run_until(&f->h, f->h.now_us + 1000);
        if (f->h.streams[1] != NULL) {
            hand_stream_end(&f->h, 1, -ECONNREFUSED);
            n++;
        }
    }
    assert_in_range(n, 15, 30);
    hand_run_until(&f->h, f->h.now_us + 500000);
    assert_non_null(f->h.streams[1]); /* but it is asked again soon */
}

static void one_that_greets_and_ends_is_not_asked_in_a_loop(void **state)
{
    struct fixture *f = *state;
    unsigned n = 0;

    for (uint64_t end = f->h.now_us + 10000000; f->h.now_us < end;) {
        hand_run_until(&f->h, f->h.now_us + 1000);
        if (f->h.streams[1] != NULL) {
            greet(f, 1, 5);
            hand_stream_end(&f->h, 1, -ECONNRESET);
            n++;
        }
    }
    assert_in_range(n, 10, 40);
}

/* --- lines ------------------------------------------------------------------------------------ */

static void lines_come_in_any_pieces(void **state)
{
    struct fixture *f = *state;
    const char *text =
        "{\"position\":\"0000000000000abc-0000000000000006\",\"key\":\"a/\\u00e4\","
        "\"version\":\"0000000000000007-0000000000000001\",\"kind\":\"delete\"}\n"
        "{\"position\":\"0000000000000abc-0000000000000007\",\"key_base64\":\"/w==\","
        "\"version\":\"0000000000000008-0000000000000001\",\"kind\":\"put\"}\n";

    greet(f, 0, 5);
    for (const char *p = text; *p != '\0'; p++)
        hand_stream_text(&f->h, 0, (const char[]){*p, '\0'});
    assert_int_equal(f->n_changes, 2);
    assert_string_equal(f->changes[0], "delete a/\xc3\xa4 7");
    assert_string_equal(f->changes[1], "put \xff 8");
}

static void what_makes_no_sense_ends_the_stream(void **state)
{
    static const char *const bad[] = {
        "\n",
        "[]\n",
        "{}\n",
        "{\"position\":7}\n",
        "{\"position\":\"0000000000000abc-0000000000000005\",\"key\":\"a\"}\n",
        "{\"position\":\"0000000000000abc-0000000000000004\"}\n", /* goes back */
        "{\"position\":\"0000000000000abd-0000000000000006\"}\n", /* another life */
        "{\"position\":\"0000000000000abc-0000000000000006\",\"key\":\"\","
        "\"version\":\"0000000000000007-0000000000000001\",\"kind\":\"put\"}\n",
        "{\"position\":\"0000000000000abc-0000000000000006\",\"key\":\"a\","
        "\"version\":\"0000000000000007-0000000000000001\",\"kind\":\"other\"}\n",
        "{\"position\":\"0000000000000abc-0000000000000005\",\"key\":\"a\"," /* does not advance */
        "\"version\":\"0000000000000007-0000000000000001\",\"kind\":\"put\"}\n",
    };
    struct fixture *f = *state;

    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        greet(f, 0, 5);
        assert_int_not_equal(followed_us(f, 0), 0);
        hand_stream_text(&f->h, 0, bad[i]);
        assert_null(f->h.streams[0]);
        assert_int_equal(followed_us(f, 0), 0);
        hand_run_until(&f->h, f->h.now_us + 2500000);
        assert_non_null(f->h.streams[0]);
    }
    assert_int_equal(f->n_changes, 0);
}

static void a_line_without_end_is_not_kept(void **state)
{
    struct fixture *f = *state;
    char text[4001];
    unsigned i = 0;

    memset(text, 'x', sizeof(text) - 1);
    text[sizeof(text) - 1] = '\0';
    while (f->h.streams[0] != NULL && i++ < 100)
        hand_stream_text(&f->h, 0, text);
    assert_in_range(i, 2, 10);
}

static void greet_in_epoch(struct fixture *f, unsigned node, uint32_t epoch, unsigned cluster)
{
    char members[200];

    (void)snprintf(members, sizeof(members),
                   ",\"node\":\"n%u\",\"ring\":\"%016" PRIx64 "\",\"epoch\":%u,"
                   "\"cluster_id\":\"%016x\",\"latest\":\"%016x-%016x\"",
                   node, ring_fingerprint(f->h.cfg->ring), epoch, cluster, LIFE + node, 6);
    say(f, node, 6, members);
}

static void a_node_in_a_later_epoch_does_not_count(void **state)
{
    struct fixture *f = *state;

    greet(f, 0, 5);
    greet(f, 1, 5);
    say(f, 0, 6, ",\"gap\":\"layout\",\"epoch\":1");
    assert_false(f->live);
    greet_in_epoch(f, 2, 1, TEST_LAYOUT_CLUSTER);
    assert_false(f->live);
}

static void during_a_migration_both_rings_must_be_followed(void **state)
{
    struct fixture *f = *state;

    greet_all(f);
    test_change_node(f->h.membership, (struct node_change){NODE_ADD, "n3", .addr = "new:1"},
                     LAYOUT_MOVING);
    say(f, 0, 5, "");
    hand_run(&f->h);
    assert_int_equal(followed_us(f, 1), 0);
    greet_in_epoch(f, 0, 2, TEST_LAYOUT_CLUSTER);
    greet_in_epoch(f, 1, 2, TEST_LAYOUT_CLUSTER);
    greet_in_epoch(f, 2, 2, TEST_LAYOUT_CLUSTER + 1);
    greet_in_epoch(f, 3, 1, TEST_LAYOUT_CLUSTER);
    assert_false(f->live);
    hand_run(&f->h);
    greet_in_epoch(f, 3, 2, TEST_LAYOUT_CLUSTER);
    assert_true(f->live);
    say(f, 3, 7,
        ",\"key\":\"k\",\"version\":\"0000000000000001-0000000000000001\",\"epoch\":2,"
        "\"kind\":\"put\"");
    assert_int_equal(f->last_version.epoch, 2);
}

static void a_slot_is_named_to_the_nodes(void **state)
{
    struct fixture *f = *state;

    greet_all(f);
    feed_set_slot(f->feed, 64);
    hand_run(&f->h);
    assert_non_null(strstr(f->h.targets[1], "/watch?prefix=p&slot=64&after="));
}

int main(void)
{
#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(it_is_live_when_a_majority_of_each_set_is_followed),
        TEST(a_node_counts_only_once_it_has_sent_all_earlier_changes),
        TEST(a_node_with_another_ring_does_not_count),
        TEST(a_node_that_gives_another_name_does_not_count),
        TEST(a_lost_node_is_reported_even_if_the_others_cover_the_ring),
        TEST(a_silent_node_is_lost_after_a_second),
        TEST(a_pause_of_the_process_loses_all_nodes_before_any_timer_fires),
        TEST(a_node_whose_changes_come_a_second_late_is_lost_until_they_catch_up),
        TEST(a_node_that_is_always_a_little_behind_counts),
        TEST(a_position_from_another_run_of_the_node_is_no_backlog),
        TEST(a_broken_connection_is_resumed_after_the_last_change),
        TEST(a_node_whose_connection_is_resumed_too_late_was_lost),
        TEST(a_node_that_catches_up_too_slowly_is_lost),
        TEST(a_recall_names_a_prefix_and_its_holder),
        TEST(a_gap_and_another_life_lose_the_node),
        TEST(a_node_that_is_away_is_not_asked_in_a_loop),
        TEST(one_that_greets_and_ends_is_not_asked_in_a_loop),
        TEST(lines_come_in_any_pieces),
        TEST(what_makes_no_sense_ends_the_stream),
        TEST(a_line_without_end_is_not_kept),
        TEST(a_node_in_a_later_epoch_does_not_count),
        TEST(during_a_migration_both_rings_must_be_followed),
        cmocka_unit_test_setup_teardown(a_slot_is_named_to_the_nodes, setup_prefix,
                                        teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
