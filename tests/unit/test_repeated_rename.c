/*
 * test_repeated_rename.c - a rename that the next worker repeats after a crash.
 *
 * Mount a is the old worker, and b the new one. Only the word `progress` passes between them.
 */
#include "tests/lib/testbed/mounts.h"

#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

#include "fs/cache/invalidate.h"
#include "fs/file/file.h"

#define ROOT 1u

static int rename_with(struct mounted *m, _Atomic uint64_t *progress, unsigned flags)
{
    int err;

    m->root.progress = progress;
    err = fs_rename(m->fs, &m->root, ROOT, "from", ROOT, "to", flags);
    m->root.progress = NULL;
    return err;
}

/* The old worker's connections end after each possible number of rounds. */
static void it_succeeds_wherever_the_crash_comes(void **state)
{
    struct world *w = *state;
    bool was_cut = true;

    for (unsigned n = 0; was_cut; n++) {
        _Atomic uint64_t progress = 0;

        mounted_put(&w->a, "from", "moving");
        testbed_fail(w->bed, (struct fault){.err = -EHOSTDOWN, .after_rounds = n});
        was_cut = rename_with(&w->a, &progress, 0) < 0;
        (void)testbed_heal(w->bed);
        assert_true(was_cut || n > 0);
        assert_int_equal(rename_with(&w->b, &progress, 0), 0);
        assert_holds(w, "from", NULL);
        assert_holds(w, "to", "moving");
        assert_int_equal(fs_unlink(w->a.fs, &w->a.root, ROOT, "to"), 0);
    }
}

static void it_starts_again_if_nothing_has_changed(void **state)
{
    struct world *w = *state;
    _Atomic uint64_t progress = 0;

    mounted_put(&w->a, "from", "moving");
    mounted_put(&w->a, "to", "in the way");
    assert_int_equal(rename_with(&w->a, &progress, RENAME_NOREPLACE), -EEXIST);
    assert_int_equal(rename_with(&w->b, &progress, RENAME_NOREPLACE), -EEXIST);
    testbed_delete(w->bed, "to");
    assert_int_equal(rename_with(&w->b, &progress, RENAME_NOREPLACE), 0);
    assert_holds(w, "to", "moving");
}

static void it_succeeds_although_the_cache_had_another_file(void **state)
{
    struct world *w = *state;
    _Atomic uint64_t progress = 0;

    testbed_follow(w->bed);
    cache_on_live(fs_inodes(w->a.fs), true);
    mounted_put(&w->a, "from", "cached");
    assert_int_equal(fs_lookup(w->a.fs, &w->a.root, ROOT, "from", &(struct fs_entry){0}), 0);
    mounted_put(&w->b, "new", "moving");
    testbed_rename(w->bed, "new", "from");
    /* The kernel would move its outdated entry, so it has to look the name up and ask again. */
    assert_int_equal(rename_with(&w->a, NULL, 0), -ESTALE);
    assert_holds(w, "from", "moving");
    assert_int_equal(rename_with(&w->a, &progress, 0), 0);
    assert_int_equal(rename_with(&w->b, &progress, 0), 0);
    assert_holds(w, "to", "moving");
}

static void finish_first_attempt_and_reuse_the_name(void *arg)
{
    struct world *w = arg;

    testbed_rename(w->bed, "from", "to");
    testbed_put(w->bed, "from", "the next file");
}

static void it_leaves_the_next_file_of_that_name_alone(void **state)
{
    struct world *w = *state;
    _Atomic uint64_t progress = 0;

    mounted_put(&w->a, "from", "moving");
    assert_int_equal(rename_with(&w->a, &progress, 0), 0);
    for (unsigned n_calls = 1; n_calls <= 3; n_calls++) { /* two lookups, and the rename */
        testbed_rename(w->bed, "to", "from");
        testbed_before_call(w->bed, n_calls, finish_first_attempt_and_reuse_the_name, w);
        assert_int_equal(rename_with(&w->b, &progress, 0), 0);
        assert_holds(w, "to", "moving");
        assert_holds(w, "from", "the next file");
    }
}

static void an_exchange_happens_once_wherever_the_crash_comes(void **state)
{
    struct world *w = *state;
    bool was_cut = true;

    for (unsigned n = 0; was_cut; n++) {
        _Atomic uint64_t progress = 0;

        mounted_put(&w->a, "from", "one");
        mounted_put(&w->a, "to", "two");
        testbed_fail(w->bed, (struct fault){.err = -EHOSTDOWN, .after_rounds = n});
        was_cut = rename_with(&w->a, &progress, RENAME_EXCHANGE) < 0;
        (void)testbed_heal(w->bed);
        assert_true(was_cut || n > 0);
        assert_int_equal(rename_with(&w->b, &progress, RENAME_EXCHANGE), 0);
        assert_holds(w, "from", "two");
        assert_holds(w, "to", "one");
        assert_int_equal(fs_unlink(w->a.fs, &w->a.root, ROOT, "from"), 0);
        assert_int_equal(fs_unlink(w->a.fs, &w->a.root, ROOT, "to"), 0);
    }
}

static void it_does_not_undo_an_exchange_with_a_directory(void **state)
{
    struct world *w = *state;
    _Atomic uint64_t progress = 0;

    mounted_put(&w->a, "from", "file");
    assert_int_equal(fs_mkdir(w->a.fs, &w->a.root, ROOT, "to", 0755, &(struct fs_entry){0}), 0);
    assert_int_equal(rename_with(&w->a, &progress, RENAME_EXCHANGE), 0);
    assert_int_equal(rename_with(&w->b, &progress, RENAME_EXCHANGE), FILE_CRASHED);
    assert_holds(w, "to", "file");
}

static void put_half(struct mounted *m, const char *name)
{
    struct loss loss = {.key = span_str(name), .cause = LOSS_CRASH, .err = FILE_CRASHED};
    struct fs_entry entry;

    mounted_put(m, name, "half");
    assert_int_equal(fs_lookup(m->fs, &m->root, ROOT, name, &entry), 0);
    loss.file = entry.st.st_ino;
    losses_record(&m->fs->losses, &loss);
}

static void an_exchange_refuses_a_target_that_has_lost_data(void **state)
{
    struct world *w = *state;

    mounted_put(&w->a, "from", "good");
    put_half(&w->a, "to");
    assert_int_equal(rename_with(&w->a, NULL, RENAME_EXCHANGE), FILE_CRASHED);
    assert_holds(w, "from", "good");
    assert_int_equal(rename_with(&w->a, NULL, RENAME_EXCHANGE), 0);
}

static void it_still_refuses_a_file_that_has_lost_data(void **state)
{
    struct world *w = *state;
    _Atomic uint64_t progress = 0;

    put_half(&w->a, "from");
    assert_int_equal(rename_with(&w->a, &progress, 0), FILE_CRASHED);
    assert_int_equal(rename_with(&w->b, &progress, 0), FILE_CRASHED);
    assert_holds(w, "to", NULL);
    assert_int_equal(rename_with(&w->a, NULL, 0), 0); /* the loss is reported once */
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, mounts_setup, mounts_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(it_succeeds_wherever_the_crash_comes),
        TEST(it_starts_again_if_nothing_has_changed),
        TEST(it_succeeds_although_the_cache_had_another_file),
        TEST(it_leaves_the_next_file_of_that_name_alone),
        TEST(an_exchange_happens_once_wherever_the_crash_comes),
        TEST(it_does_not_undo_an_exchange_with_a_directory),
        TEST(an_exchange_refuses_a_target_that_has_lost_data),
        TEST(it_still_refuses_a_file_that_has_lost_data),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
