/* test_splice.c - the bytes that appends, renames and links of a small value send. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "tests/lib/sim/outcome.h"
#include "tests/lib/sim/sim.h"
#include "tests/lib/unit/edits.h"

#define SIZE 60000U
#define LINE 80U
#define LAST 2U /* the node that tests make differ */

struct fixture {
    struct sim_tap tap;
    struct sim *sim;
    struct client *client;
    uint8_t bytes[SIZE + LINE];
    size_t size;       /* that the next write stores of them */
    uint64_t n_served; /* bytes of values in responses */
    unsigned n_full;   /* nodes below this number have no room for values */
    struct outcome last;
};

static int serve(struct sim_tap *tap, struct sim_node *n, const struct sim_client *from,
                 struct span request, struct blob **out)
{
    struct fixture *f = container_of(tap, struct fixture, tap);
    struct message m;
    struct answer a;
    size_t len;
    int err;

    assert_int_equal(message_decode(request, &m, &len), 0);
    if (n->index < f->n_full && m.record.size > 0 && !(m.flags & MSG_SAME_VALUE))
        return sim_answer_disk_full(out);
    err = sim_node_serve(n, from, request, out);
    if (err == 0 && answer_decode(span_of((*out)->data, (*out)->len), m.key, &a, &len) == 0)
        f->n_served += (*out)->len - len;
    return err;
}

static void reset_counts(struct fixture *f)
{
    sim_reset_counts(f->sim);
    f->n_served = 0;
}

/* Also waits for the replicas beyond the quorum, and for the clearing of a rename. */
static int await(struct fixture *f, const struct op *op)
{
    (void)outcome_await(&f->last, f->sim, op);
    sim_drain(f->sim);
    return f->last.err;
}

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    const struct fixture *f = ctx;

    (void)cur, (void)cur_value;
    return value_copy(span_of(f->bytes, f->size), &next->value);
}

static int store(struct fixture *f, const char *key, size_t size)
{
    struct write_args args = {.key = span_str(key), .edit = edit, .ctx = f, .patches = true};

    reset_counts(f);
    f->size = size;
    return await(f, client_write(f->client, &args, note_written, &f->last));
}

static int move(struct fixture *f, const char *from, const char *to)
{
    struct rename_args args = {.from = span_str(from), .to = span_str(to), .edit = any_target};

    reset_counts(f);
    return await(f, client_rename(f->client, &args, note_written, &f->last));
}

static int add_link(struct fixture *f, const char *from, const char *to, bool has_links)
{
    struct link_args args = {.from = span_str(from), .to = span_str(to), .has_links = has_links};

    reset_counts(f);
    return await(f, client_link(f->client, &args, note_written, &f->last));
}

static void assert_sent(const struct fixture *f, uint64_t to_others, uint64_t to_last)
{
    for (unsigned i = 0; i <= LAST; i++)
        assert_int_equal(f->sim->nodes[i].n_value_bytes, i == LAST ? to_last : to_others);
}

static void assert_all_have(const struct fixture *f, const char *key, size_t size)
{
    const unsigned *replicas = ring_replicas(f->sim->ring, span_str(key));

    for (unsigned i = 0; i < 3; i++) {
        struct record_copy rec = {0};
        struct buf value = {0};

        assert_true(sim_disk_get(f->sim->nodes[replicas[i]].disk, span_str(key), &rec, &value));
        assert_true(span_eq(buf_span(&value), span_of(f->bytes, size)));
        record_copy_fini(&rec);
        buf_fini(&value);
    }
}

static void greet(struct fixture *f)
{
    sim_client_greet(f->sim->clients[0]);
    sim_drain(f->sim);
}

static struct fixture *fixture_new(unsigned n_nodes)
{
    struct fixture *f = test_calloc(1, sizeof(*f));

    f->sim = sim_new_steady(n_nodes);
    f->client = f->sim->clients[0]->client;
    f->tap.serve = serve;
    f->sim->tap = &f->tap;
    for (size_t i = 0; i < sizeof(f->bytes); i++)
        f->bytes[i] = (uint8_t)(i % 251);
    assert_int_equal(store(f, "a", SIZE), 0);
    return f;
}

static int setup(void **state)
{
    greet(*state = fixture_new(3));
    return 0;
}

static int setup_wide(void **state)
{
    greet(*state = fixture_new(6));
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    outcome_fini(&f->last);
    sim_free(f->sim);
    test_free(f);
    return 0;
}

/* Gives the others a value of this size under "a", which differs from LAST's in its first byte. */
static void leave_last_behind(struct fixture *f, size_t size)
{
    f->bytes[0]++;
    f->sim->nodes[LAST].refuses = true;
    assert_int_equal(store(f, "a", size), 0);
    f->sim->nodes[LAST].refuses = false;
    greet(f);
}

static void an_append_sends_only_the_new_bytes(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(store(f, "a", SIZE + LINE), 0);
    assert_sent(f, LINE, LINE);
    assert_all_have(f, "a", SIZE + LINE);
}

static void a_change_sends_the_bytes_from_the_first_that_differs(void **state)
{
    struct fixture *f = *state;

    f->bytes[SIZE - LINE]++;
    assert_int_equal(store(f, "a", SIZE), 0);
    assert_sent(f, LINE, LINE);
    assert_int_equal(store(f, "a", SIZE / 2), 0);
    assert_sent(f, 0, 0);
    assert_all_have(f, "a", SIZE / 2);
}

static void a_rename_fetches_one_copy_and_sends_none(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(move(f, "a", "b"), 0);
    assert_sent(f, 0, 0);
    assert_int_equal(f->n_served, SIZE);
    assert_all_have(f, "b", SIZE);
}

static void only_the_first_link_fetches_the_value(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(add_link(f, "a", "b", false), 0);
    assert_sent(f, 0, 0);
    assert_int_equal(f->n_served, SIZE);
    assert_int_equal(add_link(f, "b", "c", true), 0);
    assert_sent(f, 0, 0);
    assert_int_equal(f->n_served, 0);
    assert_all_have(f, "b", SIZE);
}

static void a_replica_that_is_behind_gets_the_value_even_after_the_write(void **state)
{
    struct fixture *f = *state;

    leave_last_behind(f, SIZE);
    f->sim->nodes[LAST].delay_us += 5000;
    assert_int_equal(store(f, "a", SIZE + LINE), 0);
    assert_sent(f, LINE, LINE + SIZE + LINE);
    assert_all_have(f, "a", SIZE + LINE);
}

static void nothing_is_omitted_if_the_promises_differ(void **state)
{
    struct fixture *f = *state;

    leave_last_behind(f, SIZE);
    f->sim->nodes[0].delay_us += 5000;
    assert_int_equal(store(f, "a", SIZE + LINE), 0);
    assert_sent(f, SIZE + LINE, SIZE + LINE);
}

static void a_replica_that_is_behind_gets_a_renamed_value(void **state)
{
    struct fixture *f = *state;

    leave_last_behind(f, SIZE);
    assert_int_equal(move(f, "a", "b"), 0);
    assert_all_have(f, "b", SIZE);
}

static void a_quorum_may_include_the_replica_that_is_behind(void **state)
{
    struct fixture *f = *state;

    leave_last_behind(f, SIZE);
    f->sim->nodes[0].refuses = true;
    assert_int_equal(move(f, "a", "b"), 0);
    assert_int_equal(store(f, "b", SIZE + LINE), 0);
    assert_int_equal(f->sim->nodes[LAST].n_value_bytes, LINE);
}

static void only_replicas_that_lack_the_source_get_a_renamed_value(void **state)
{
    struct fixture *f = *state;
    unsigned n_spared = 0, n_sent = 0;
    char from[16] = "a", to[16];

    for (unsigned k = 0; k < 10; k++, memcpy(from, to, sizeof(to))) {
        (void)snprintf(to, sizeof(to), "%u-moved", k);
        assert_int_equal(move(f, from, to), 0);
        assert_all_have(f, to, SIZE);
        for (unsigned i = 0; i < f->sim->opts.n_nodes; i++) {
            bool has = ring_is_replica(f->sim->ring, span_str(from), i);
            bool needs = ring_is_replica(f->sim->ring, span_str(to), i);

            assert_int_equal(f->sim->nodes[i].n_value_bytes, needs && !has ? SIZE : 0);
            n_spared += needs && has;
            n_sent += needs && !has;
        }
    }
    assert_true(n_spared > 0 && n_sent > 0);
}

static void full_disks_refuse_a_splice_and_get_no_value_for_it(void **state)
{
    struct fixture *f = *state;

    f->n_full = 3;
    assert_int_equal(store(f, "a", SIZE + LINE), -ENOSPC);
    assert_true(f->sim->nodes[0].n_value_bytes < SIZE);
    assert_int_equal(move(f, "a", "b"), -ENOSPC);
    assert_all_have(f, "a", SIZE);
}

#define TEST(name, setup) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(an_append_sends_only_the_new_bytes, setup),
        TEST(a_change_sends_the_bytes_from_the_first_that_differs, setup),
        TEST(a_rename_fetches_one_copy_and_sends_none, setup),
        TEST(only_the_first_link_fetches_the_value, setup),
        TEST(a_replica_that_is_behind_gets_the_value_even_after_the_write, setup),
        TEST(nothing_is_omitted_if_the_promises_differ, setup),
        TEST(a_replica_that_is_behind_gets_a_renamed_value, setup),
        TEST(a_quorum_may_include_the_replica_that_is_behind, setup),
        TEST(only_replicas_that_lack_the_source_get_a_renamed_value, setup_wide),
        TEST(full_disks_refuse_a_splice_and_get_no_value_for_it, setup),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
