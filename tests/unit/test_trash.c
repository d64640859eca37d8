/* test_trash.c - the rules of docs/internals/trash.md, with a real client and real replicas. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <string.h>

#include <cmocka.h>

#include "common/client/trash/scan.h"
#include "tests/lib/sim/outcome.h"
#include "tests/lib/unit/edits.h"

#define N_NODES 3U
#define SECOND_US UINT64_C(1000000)
#define PAUSE_US (11 * SECOND_US) /* ends a streak */

struct fixture {
    struct sim_tap tap;
    struct sim *sim;
    struct client *client;
    struct outcome last;
    unsigned deaf;     /* a bit for each node that gets no ACCEPT */
    struct buf newest; /* the key of the first entry in the last scan */
    uint32_t page_rows;
};

static enum sim_fate route(struct sim_tap *tap, const struct sim_client *, unsigned node,
                           const struct message *m, bool)
{
    const struct fixture *f = container_of(tap, struct fixture, tap);

    return m->kind == MSG_ACCEPT && (f->deaf & 1U << node) ? SIM_RESET : SIM_DELIVER;
}

/* The client names an author only to nodes whose release it knows. */
static void deafen(struct fixture *f, unsigned nodes)
{
    f->deaf = nodes;
    sim_client_greet(f->sim->clients[0]);
    sim_run(f->sim, 1000);
}

static int setup(void **state)
{
    struct fixture *f = test_calloc(1, sizeof(*f));

    f->sim = sim_new_steady(N_NODES);
    f->tap.route = route;
    f->sim->tap = &f->tap;
    f->client = f->sim->clients[0]->client;
    for (unsigned i = 0; i < N_NODES; i++)
        assert_int_equal(retention_found(replica_retention(f->sim->nodes[i].replica), 1), 0);
    sim_run(f->sim, SECOND_US);
    deafen(f, 0);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    outcome_fini(&f->last);
    buf_fini(&f->newest);
    sim_free(f->sim);
    test_free(f);
    return 0;
}

/* --- operations --- */

static int store_text(void *ctx, const struct record *, struct value, struct draft *next)
{
    next->replaces = true;
    return value_copy(span_str(*(const char **)ctx), &next->value);
}

/* text NULL: deletes the key. */
static int try_put(struct fixture *f, const char *key, const char *text)
{
    struct write_args args = {
        .key = span_str(key), .edit = text != NULL ? store_text : store_tombstone, .ctx = &text};
    int err =
        outcome_await(&f->last, f->sim, client_write(f->client, &args, note_written, &f->last));

    sim_run(f->sim, 1000);
    return err;
}

static void put(struct fixture *f, const char *key, const char *text)
{
    assert_int_equal(try_put(f, key, text), 0);
}

static void describe(struct fixture *f, const struct trash_event *e, struct buf *out)
{
    static const char *const fates[] = {
        [TRASH_KEPT] = "kept",         [TRASH_BARE] = "bare",
        [TRASH_MISSING] = "missing",   [TRASH_REPEATED] = "repeated",
        [TRASH_UNSTATED] = "unstated", [TRASH_UNPROVEN] = "unproven"};

    buf_addf(out, "%s%.*s %s", out->len > 0 ? ", " : "", (int)e->name.len, e->name.data,
             fates[e->fate]);
    if (f->newest.len == 0)
        buf_add_span(&f->newest, e->entry_key);
    if (e->fate == TRASH_KEPT) {
        struct read_args args = trash_entry_read_args(e->entry_key, &e->entry->rec, READ_ALL);

        assert_int_equal(
            outcome_await(&f->last, f->sim, client_read(f->client, &args, note_read, &f->last)), 0);
        buf_u8(out, ' ');
        buf_add_span(out, value_span(f->last.read.value));
    }
}

static void assert_trash(struct fixture *f, const char *expected)
{
    struct trash_scan *s =
        trash_scan_new(&(struct trash_query){.is_thorough = true, .page_rows = f->page_rows});
    struct buf text = {0};
    struct trash_event e;

    buf_clear(&f->newest);
    for (int got; (got = trash_scan_next(s, &e)) != 0;) {
        if (got == 1)
            describe(f, &e, &text);
        else
            assert_int_equal(outcome_await(&f->last, f->sim,
                                           client_scan_trash(f->client, s, note_done, &f->last)),
                             0);
    }
    buf_u8(&text, 0);
    assert_string_equal(text.data, expected);
    buf_fini(&text);
    trash_scan_free(s);
}

static void drop_newest(struct fixture *f, unsigned node)
{
    assert_int_equal(replica_drop_entry(f->sim->nodes[node].replica, buf_span(&f->newest)), 0);
}

static unsigned n_messages(struct fixture *f)
{
    unsigned n = 0;

    for (unsigned i = 0; i < N_NODES; i++)
        for (unsigned kind = 0; kind <= MSG_TRASH; kind++)
            n += f->sim->nodes[i].n_calls[kind];
    sim_reset_counts(f->sim);
    return n;
}

/* --- tests --- */

static void each_removal_has_its_own_entry(void **state)
{
    struct fixture *f = *state;

    put(f, "k", "one");
    put(f, "other", "stays");
    assert_trash(f, "");
    put(f, "k", "two");
    put(f, "k", NULL);
    put(f, "k", "three");
    put(f, "k", "four");
    put(f, "k2", "five");
    put(f, "k2", NULL);
    for (f->page_rows = 0; f->page_rows < 4; f->page_rows++)
        assert_trash(f, "k kept three, k kept two, k kept one, k2 kept five");
}

static void a_removal_costs_no_message(void **state)
{
    struct fixture *f = *state;
    unsigned n_to_create;

    (void)n_messages(f);
    put(f, "k", "one");
    n_to_create = n_messages(f);
    put(f, "k", "two");
    assert_int_equal(n_messages(f), n_to_create);
    put(f, "k", NULL);
    assert_int_equal(n_messages(f), n_to_create);
}

static void a_replica_that_has_missed_a_write_keeps_no_older_version(void **state)
{
    struct fixture *f = *state;

    put(f, "k", "old");
    deafen(f, 1U << 2);
    put(f, "k", "new");
    deafen(f, 1U << 1);
    put(f, "k", NULL);
    assert_trash(f, "k kept new, k kept old");
    drop_newest(f, 0);
    assert_trash(f, "k bare, k kept old");
}

static void the_entry_of_a_failed_write_does_not_count(void **state)
{
    struct fixture *f = *state;

    put(f, "k", "one");
    deafen(f, 1U << 0 | 1U << 1);
    assert_int_not_equal(try_put(f, "k", NULL), 0);
    deafen(f, 0);
    sim_node_crash(&f->sim->nodes[2], 100 * SECOND_US);
    put(f, "k", "two");
    sim_node_start(&f->sim->nodes[2]);
    deafen(f, 0);
    assert_trash(f, "k kept one");
}

static void one_copy_is_enough_and_a_lost_entry_is_noticed(void **state)
{
    struct fixture *f = *state;

    put(f, "k", "one");
    put(f, "k", "two");
    put(f, "k", NULL);
    assert_trash(f, "k kept two, k kept one");
    drop_newest(f, 0);
    drop_newest(f, 1);
    assert_trash(f, "k kept two, k kept one");
    drop_newest(f, 2);
    assert_trash(f, "k missing, k unproven");
}

static void a_streak_has_four_entries(void **state)
{
    static const char *const texts[] = {"0", "1", "2", "3", "4", "5", "6"};
    struct fixture *f = *state;

    for (unsigned i = 0; i < 7; i++)
        put(f, "k", texts[i]);
    assert_trash(f, "k repeated, k kept 3, k kept 2, k kept 1, k kept 0");
    sim_run(f->sim, PAUSE_US);
    put(f, "k", "7");
    assert_trash(f, "k kept 6, k repeated, k kept 3, k kept 2, k kept 1, k kept 0");
}

static void another_kind_of_removal_ends_a_streak(void **state)
{
    struct fixture *f = *state;

    for (unsigned i = 0; i < 7; i++)
        put(f, "k", i < 6 ? "x" : "last");
    put(f, "k", NULL);
    assert_trash(f, "k kept last, k repeated, k kept x, k kept x, k kept x, k kept x");
}

static const struct store_ops *real_ops;

static int put_unless_entry(struct store *s, struct span key, struct span record, struct span value,
                            struct store_file *file, bool keep)
{
    return key_class_of(key) == KEY_TRASH ? -ENOSPC
                                          : real_ops->put(s, key, record, value, file, keep);
}

static void a_full_disk_deletes_without_an_entry(void **state)
{
    struct fixture *f = *state;
    static struct store_ops ops;

    put(f, "k", "one");
    real_ops = sim_disk_inside(f->sim->nodes[0].disk)->ops;
    ops = *real_ops;
    ops.put = put_unless_entry;
    ops.put_many = NULL;
    for (unsigned i = 0; i < N_NODES; i++)
        sim_disk_inside(f->sim->nodes[i].disk)->ops = &ops;
    put(f, "k", NULL);
    assert_trash(f, "k missing");
}

static void stamps_rise_whatever_the_clock_says(void **)
{
    struct removal first = {.kind = REMOVAL_DELETED, .stamp = stamp_make(100 * SECOND_US, 7)};
    struct removal next = {.kind = REMOVAL_DELETED, .stamp = stamp_make(SECOND_US, 8)}, decoded;
    struct buf bytes = {0};

    next = removal_after(&first, next, false);
    assert_true(next.stamp > first.stamp && next.previous == first.stamp);
    assert_true(stamp_make(UINT64_C(1) << 53, 0) > first.stamp);
    removal_encode(&bytes, &next);
    assert_true(removal_decode(buf_span(&bytes), &decoded));
    assert_int_equal(decoded.stamp, next.stamp);
    assert_false(removal_decode(span_of(bytes.data, bytes.len - 1), &decoded));
    buf_fini(&bytes);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(each_removal_has_its_own_entry),
        TEST(a_removal_costs_no_message),
        TEST(a_replica_that_has_missed_a_write_keeps_no_older_version),
        TEST(the_entry_of_a_failed_write_does_not_count),
        TEST(one_copy_is_enough_and_a_lost_entry_is_noticed),
        TEST(a_streak_has_four_entries),
        TEST(another_kind_of_removal_ends_a_streak),
        TEST(a_full_disk_deletes_without_an_entry),
        cmocka_unit_test(stamps_rise_whatever_the_clock_says),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
