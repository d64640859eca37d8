/*
 * test_resume.c - a write that is cut off after any number of events, and resumed after others have
 * changed the file, takes effect exactly once.
 */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "common/proto/rename_note.h"
#include "tests/lib/sim/outcome.h"
#include "tests/lib/sim/sim.h"
#include "tests/lib/unit/edits.h"

#define FILE_ID 7U
#define STEPS_MAX 100U
#define HIDING (RECENT_MAX + 1) /* writes that displace an operation id */

static struct sim *sim;

/* An append of `len` times one letter, in two extents. */
struct append {
    char letter;
    size_t len;
    bool is_opaque; /* not declared as an append, so its bytes are not looked for */
    bool replaces;
    struct write_resume resume;
    struct pinned *bytes;
    struct extent extents[2];
    struct patch patch;
    struct outcome last;
};

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    struct append *a = ctx;
    uint64_t end = a->replaces ? 0 : cur->size;

    (void)cur_value;
    if (next->maybe_applied)
        return -ESTALE;
    a->extents[0] = (struct extent){end, 1, a->bytes, 0};
    a->extents[1] = (struct extent){end + 1, a->len - 1, a->bytes, 1};
    a->patch = (struct patch){end, end + a->len, a->extents, 2};
    next->patch = &a->patch;
    next->replaces = a->replaces;
    next->rec.rdev = FILE_ID;
    return 0;
}

static struct op *start(struct append *a, const char *key)
{
    struct write_args args = {.key = span_str(key),
                              .edit = edit,
                              .ctx = a,
                              .patches = true,
                              .file = FILE_ID,
                              .resume = &a->resume,
                              .appends = !a->is_opaque};
    struct op *op;

    if (a->bytes == NULL) {
        struct blob *blob = blob_new(a->len);

        memset(blob->data, a->letter, a->len);
        a->bytes = pinned_of_value((struct value){blob, blob->data, a->len});
        blob_unref(blob);
    }
    a->last.done = false;
    op = client_write(sim->clients[0]->client, &args, note_written, &a->last);
    assert_non_null(op);
    return op;
}

static int await(struct append *a)
{
    while (!a->last.done)
        sim_step(sim);
    return a->last.err;
}

static void append_fini(struct append *a)
{
    write_resume_fini(&a->resume);
    outcome_fini(&a->last);
    pinned_unref(a->bytes);
}

static void write_other(const char *key, bool replaces)
{
    struct append other = {.letter = '-', .len = 2, .replaces = replaces};

    start(&other, key);
    assert_int_equal(await(&other), 0);
    append_fini(&other);
}

static void rename_file(const char *from, const char *to)
{
    struct rename_args args = {.from = span_str(from), .to = span_str(to), .edit = any_target};
    struct append result = {0};

    assert_non_null(client_rename(sim->clients[0]->client, &args, note_written, &result.last));
    assert_int_equal(await(&result), 0);
    append_fini(&result);
}

static size_t count_appended(void)
{
    struct read_args args = {
        .key = span_str("a"), .file = FILE_ID, .want_value = true, .length = READ_ALL};
    struct outcome o = {0};
    struct op *op = client_read(sim->clients[0]->client, &args, note_read, &o);
    size_t n = 0;

    assert_int_equal(outcome_await(&o, sim, op), 0);
    for (size_t i = 0; i < o.read.value.len; i++)
        n += o.read.value.data[i] == 'x';
    outcome_fini(&o);
    return n;
}

/* Deletes the key, and drops its tombstone from all replicas ten minutes later. */
static void purge(const char *key)
{
    struct write_args args = {.key = span_str(key), .edit = store_tombstone};
    struct append result = {0};

    assert_non_null(client_write(sim->clients[0]->client, &args, note_written, &result.last));
    assert_int_equal(await(&result), 0);
    append_fini(&result);
    sim_run(sim, 600000000);
    for (unsigned i = 0; i < 3; i++)
        assert_int_equal(store_drop_many(sim_disk_inside(sim->nodes[i].disk), &args.key, 1), 0);
}

/* What others do between the cut and the resumption, in this order. */
struct meanwhile {
    unsigned n_appends;
    bool replace, rename, purge;
};

struct tallies {
    unsigned n_applied, n_void, n_refused; /* of the writes that were in doubt */
};

/* Returns false if the write ended before the cut. */
static bool cut_and_resume(struct append a, struct meanwhile m, const char *key, unsigned n_steps,
                           struct tallies *t)
{
    struct op *op = start(&a, "a");
    bool was_cut, in_doubt, applied;

    for (unsigned i = 0; i < n_steps && !a.last.done; i++)
        sim_step(sim);
    was_cut = !a.last.done;
    if (was_cut)
        op_cancel(op);
    in_doubt = await(&a) < 0 && !a.last.write.certain;
    for (unsigned i = 0; i < m.n_appends; i++)
        write_other("a", false);
    applied = m.n_appends > 0 && count_appended() > 0;
    if (m.replace)
        write_other("a", true);
    if (m.rename)
        rename_file("a", "b");
    if (m.purge && in_doubt)
        purge("a");

    start(&a, key);
    if (await(&a) == 0) {
        assert_int_equal(count_appended(), m.replace && applied ? 0 : a.len);
        assert_int_equal(record_file_id(&a.last.write.rec.rec), FILE_ID);
        assert_int_equal(pinned_size(a.last.write.pinned), a.last.write.rec.rec.size);
        assert_int_equal(a.last.write.moved_to.len > 0, m.rename && key[0] == 'a');
        t->n_applied += in_doubt && a.last.write.rec_is == WRITE_SUPERSEDED;
        t->n_void += in_doubt && a.last.write.rec_is == WRITE_AS_DRAFTED;
    } else {
        assert_int_equal(a.last.write.err, -ESTALE);
        assert_false(a.last.write.certain);
        t->n_refused++;
    }
    append_fini(&a);
    return was_cut;
}

static struct tallies sweep(struct append a, struct meanwhile m, const char *key)
{
    struct tallies t = {0};

    a.letter = 'x';
    for (unsigned slow = 0; slow < 2; slow++) {
        bool was_cut = true;

        for (unsigned n = 0; was_cut; n++) {
            assert_true(n < STEPS_MAX);
            sim = sim_new_steady(3);
            write_other("a", false);
            write_other("a", false);
            for (unsigned i = 0; i < 3; i++) /* if its blocks are slow, other writes overtake it */
                sim->nodes[i].blocks_us = slow * 10000U;
            was_cut = cut_and_resume(a, m, key, n, &t);
            sim_free(sim);
        }
    }
    return t;
}

static void assert_exactly_once(struct meanwhile m, const char *key)
{
    struct tallies small = sweep((struct append){.len = 3}, m, key);
    struct tallies large = sweep((struct append){.len = INLINE_VALUE_MAX + 1}, m, key);

    assert_true(small.n_applied > 0 && large.n_applied > 0);
    assert_true(large.n_void > 0);
    assert_int_equal(small.n_refused + large.n_refused, 0);
}

static void a_resumed_write_is_known_by_its_id(void **state)
{
    (void)state;
    assert_exactly_once((struct meanwhile){0}, "a");
    assert_exactly_once((struct meanwhile){.n_appends = 3}, "a");
}

static void a_resumed_write_follows_a_rename(void **state)
{
    (void)state;
    assert_exactly_once((struct meanwhile){.rename = true}, "a");
}

static void a_write_resumed_under_the_new_key_looks_at_the_old_one_first(void **state)
{
    (void)state;
    assert_exactly_once((struct meanwhile){.rename = true}, "b");
}

static void a_hidden_append_is_known_by_its_bytes(void **state)
{
    struct meanwhile hide = {.n_appends = HIDING};

    (void)state;
    assert_exactly_once(hide, "a");
    assert_exactly_once((struct meanwhile){.n_appends = HIDING, .rename = true}, "a");
}

static void the_edit_decides_on_a_hidden_write_that_cannot_be_recognized(void **state)
{
    struct meanwhile hide = {.n_appends = HIDING}, replace = {.n_appends = HIDING, .replace = true};
    struct tallies opaque = sweep((struct append){.len = 3, .is_opaque = true}, hide, "a");
    struct tallies replaced = sweep((struct append){.len = 3}, replace, "a");

    (void)state;
    assert_true(opaque.n_refused > 0 && opaque.n_applied + opaque.n_void == 0);
    assert_true(replaced.n_refused > 0 && replaced.n_applied + replaced.n_void == 0);
}

static void a_key_whose_tombstone_was_dropped_counts_as_never_written(void **state)
{
    struct append a = {.len = 3, .is_opaque = true};
    struct tallies t = sweep(a, (struct meanwhile){.purge = true}, "a");

    (void)state;
    assert_true(t.n_void > 0);
    assert_int_equal(t.n_applied + t.n_refused, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_resumed_write_is_known_by_its_id),
        cmocka_unit_test(a_resumed_write_follows_a_rename),
        cmocka_unit_test(a_write_resumed_under_the_new_key_looks_at_the_old_one_first),
        cmocka_unit_test(a_hidden_append_is_known_by_its_bytes),
        cmocka_unit_test(the_edit_decides_on_a_hidden_write_that_cannot_be_recognized),
        cmocka_unit_test(a_key_whose_tombstone_was_dropped_counts_as_never_written),
    };

    return cmocka_run_group_tests_name("resume", tests, NULL, NULL);
}
