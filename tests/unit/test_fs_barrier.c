/* test_fs_barrier.c - barriers of a mount with write-behind (mount a), and how they fail. */
#include "tests/lib/testbed/mounts.h"

#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "tests/lib/unit/edits.h"

#define SWEEP_MAX 100u
#define RETRY_US 10000000u /* by then a failed batch was tried again */

static int barrier(struct world *w)
{
    return fs_barrier(w->a.fs, &w->a.root, BARRIER_REPORTS);
}

static bool holds(struct world *w, const char *path, const char *want)
{
    char key[KEY_LEN_MAX + 1];
    struct span value;

    snprintf(key, sizeof(key), MOUNTS_DELEGATED "%s", path);
    return testbed_get(w->bed, key, &value) && span_eq(value, span_str(want));
}

static unsigned n_stored(struct world *w)
{
    return testbed_n_live(w->bed) - 1; /* without the root's marker */
}

static void put_two(struct world *w)
{
    mounted_put(&w->a, "f", "1");
    mounted_put(&w->a, "g", "2");
    assert_int_equal(n_stored(w), 0);
}

static void assert_both_get_stored(struct world *w)
{
    testbed_pass_time(w->bed, RETRY_US);
    assert_int_equal(barrier(w), 0);
    assert_true(holds(w, "f", "1") && holds(w, "g", "2"));
    assert_int_equal(n_stored(w), 2);
}

static void a_barrier_stores_closed_and_open_files(void **state)
{
    struct world *w = *state;
    struct handle *h;

    put_two(w);
    h = mounted_create(&w->a, "open", 0644, 0, NULL);
    mounted_write(&w->a, h, 0, "3");
    assert_int_equal(barrier(w), 0);
    assert_true(holds(w, "f", "1") && holds(w, "g", "2") && holds(w, "open", "3"));
    mounted_close(&w->a, h);
}

static void a_barrier_reports_what_keeps_the_changes_back_and_loses_none(void **state)
{
    static const int errors[] = {-EHOSTDOWN, -ENOSPC, -EACCES};

    for (size_t i = 0; i < sizeof(errors) / sizeof(errors[0]); i++) {
        struct world *w = *state;

        put_two(w);
        testbed_fail(w->bed, (struct fault){.err = errors[i]});
        assert_int_equal(barrier(w), errors[i]);
        assert_int_equal(fs_sync(w->a.fs, &w->a.root), errors[i]);
        assert_int_equal(n_stored(w), 0);
        assert_true(testbed_heal(w->bed));
        assert_both_get_stored(w);
        assert_int_equal(mounts_teardown(state), 0);
        assert_int_equal(mounts_setup_write_behind(state), 0);
    }
}

static void an_fsync_fails_while_an_earlier_change_cannot_be_stored(void **state)
{
    struct world *w = *state;
    struct handle *h;

    mounted_put(&w->a, "f", "1");
    h = mounted_create(&w->a, "g", 0644, 0, NULL);
    mounted_write(&w->a, h, 0, "2");
    testbed_fail(w->bed, (struct fault){.err = -EHOSTDOWN});
    assert_int_equal(fs_fsync(w->a.fs, &w->a.root, h), -EHOSTDOWN);
    assert_true(testbed_heal(w->bed));
    assert_both_get_stored(w);
    mounted_close(&w->a, h);
}

static void a_write_waits_for_a_stalled_batch_no_longer_than_its_own_timeout(void **state)
{
    struct world *w = *state;
    struct write_args args = {.key = span_str("f"), .edit = store_empty, .timeout_ms = 5};
    struct write_result res = {0};
    uint64_t begun_us;

    put_two(w);
    testbed_fail(w->bed, (struct fault){.err = -EHOSTDOWN});
    assert_int_equal(barrier(w), -EHOSTDOWN);
    begun_us = vt_now();
    assert_int_equal(cluster_write(w->a.cluster, &args, NULL, &res), -EHOSTDOWN);
    assert_in_range(vt_now() - begun_us, 0, 2 * VT_MS * args.timeout_ms);
    write_result_fini(&res);
    assert_true(testbed_heal(w->bed));
    assert_both_get_stored(w);
}

/* Also if the write at which the outage begins is stored, and the mount does not hear of it. */
static void a_barrier_that_fails_anywhere_is_completed_without_a_conflict(void **state)
{
    unsigned n_failures = 0;

    for (unsigned i = 0; i < 2; i++) {
        struct fault fault = {.err = -EHOSTDOWN, .is_applied = i == 1};

        for (bool was_hit = true; was_hit; fault.after_rounds++) {
            struct world *w = *state;
            int err;

            assert_true(fault.after_rounds < SWEEP_MAX);
            put_two(w);
            testbed_fail(w->bed, fault);
            err = barrier(w);
            assert_true(err == -EHOSTDOWN ||
                        (err == 0 && holds(w, "f", "1") && holds(w, "g", "2")));
            n_failures += err < 0;
            was_hit = testbed_heal(w->bed);
            assert_both_get_stored(w);
            assert_int_equal(mounts_teardown(state), 0);
            assert_int_equal(mounts_setup_write_behind(state), 0);
        }
    }
    assert_true(n_failures > 2);
}

static void a_conflict_fails_one_barrier_and_one_sync(void **state)
{
    struct world *w = *state;

    mounted_put(&w->a, "f", "mine");
    testbed_fail(w->bed, (struct fault){.err = -EHOSTDOWN});
    testbed_pass_time(w->bed, UINT64_C(2) * DELEGATION_EXPIRY_US);
    testbed_put(w->bed, MOUNTS_DELEGATED "f", "theirs");
    assert_true(testbed_heal(w->bed));
    testbed_pass_time(w->bed, RETRY_US);
    assert_int_equal(fs_barrier(w->a.fs, &w->a.root, BARRIER_DRAINS), 0);
    assert_int_equal(barrier(w), -ESTALE);
    assert_int_equal(barrier(w), 0);
    assert_int_equal(fs_sync(w->a.fs, &w->a.root), -ESTALE);
    assert_int_equal(fs_sync(w->a.fs, &w->a.root), 0);
    assert_true(holds(w, "f", "theirs"));
    assert_int_equal(n_stored(w), 2); /* with the conflict copy */
}

static void expired_data_of_an_open_file_fails_one_barrier(void **state)
{
    static char large[5 << 20];
    struct world *w = *state;
    struct mounted *a = &w->a;
    struct handle *from, *to;
    uint64_t n;

    mounted_put(&w->b, "g", "old");
    mounted_put(&w->b, "f", memset(large, 'x', sizeof(large) - 1));
    from = mounted_open(a, "f", O_RDONLY, NULL);
    assert_int_equal(fs_unlink(a->fs, &a->root, 1, "f"), 0);
    to = mounted_open(a, "g", O_RDWR, NULL);
    assert_int_equal(fs_copy_range(a->fs, &a->root, from, 0, to, 0, 1 << 20, &n), 0);
    mounted_close(a, from);
    testbed_drop_blocks(w->bed);
    assert_int_equal(barrier(w), -EIO);
    assert_int_equal(barrier(w), 0);
    mounted_write(a, to, 0, "more");
    assert_int_equal(barrier(w), -EIO);
    assert_int_equal(fs_flush(a->fs, &a->root, to), -ESTALE);
    (void)fs_release(a->fs, &a->root, to);
    assert_int_equal(barrier(w), 0);
    assert_true(holds(w, "g", "old"));
}

static void another_mount_recalls_closed_files(void **state)
{
    struct world *w = *state;

    put_two(w);
    (void)mounted_id(&w->b, 1, "g");
    assert_true(holds(w, "f", "1") && holds(w, "g", "2"));
    mounted_put(&w->a, "h", "3");
    assert_true(holds(w, "h", "3"));
}

static void a_stopped_caller_leaves_the_changes_to_the_next_barrier(void **state)
{
    struct world *w = *state;

    put_two(w);
    caller_stop(&w->a.user);
    assert_int_equal(fs_barrier(w->a.fs, &w->a.user, BARRIER_REPORTS), -EINTR);
    assert_both_get_stored(w);
}

/* As when an exclusive mount has lost its tree. */
static void an_overwrite_that_the_cache_refuses_is_queued_and_shows_on_its_mount(void **state)
{
    struct world *w = *state;
    struct value seen = {0};
    struct handle *h;

    mounted_put(&w->b, "f", "the old");
    testbed_delegate(w->bed, w->a.cluster, MOUNTS_DELEGATED);
    h = mounted_overwrite(&w->a, "f");
    mounted_write(&w->a, h, 0, "new");
    keycache_refuse_changes(cluster_keycache(w->a.cluster), -EROFS, "lost");
    assert_int_equal(fs_fsync(w->a.fs, &w->a.root, h), -EROFS);
    assert_int_equal(fs_release(w->a.fs, &w->a.root, h), -EROFS);
    h = mounted_open(&w->a, "f", O_RDONLY, NULL);
    assert_int_equal(fs_read(w->a.fs, &w->a.root, h, 0, 100, &seen), 0);
    assert_true(span_eq(value_span(seen), span_str("new")));
    value_fini(&seen);
    mounted_close(&w->a, h);
    assert_true(holds(w, "f", "the old"));
    keycache_refuse_changes(cluster_keycache(w->a.cluster), 0, "");
    assert_int_equal(barrier(w), 0);
    assert_true(holds(w, "f", "new"));
}

/* Makes a file with a key of KEY_LEN_MAX - 1 bytes below d. *rest: its path, without the "d". */
static void make_deep_file(struct mounted *m, struct buf *rest)
{
    char name[201] = {0};
    struct fs_entry e;

    memset(name, 'n', sizeof(name) - 1);
    assert_int_equal(fs_mkdir(m->fs, &m->root, 1, "d", 0755, &e), 0);
    buf_u8(rest, '/');
    while (rest->len + sizeof(name) < KEY_LEN_MAX - 4) {
        assert_int_equal(fs_mkdir(m->fs, &m->root, e.id, name, 0755, &e), 0);
        buf_add_span(rest, span_str(name));
        buf_u8(rest, '/');
    }
    name[KEY_LEN_MAX - 4 - rest->len] = '\0';
    assert_int_equal(fs_symlink(m->fs, &m->root, "deep", e.id, name, &e), 0);
    buf_add_span(rest, span_str(name));
}

/* A rename that has returned cannot be refused later, when the cluster meets the key. */
static void a_directory_rename_may_defer_only_if_all_keys_below_it_fit(void **state)
{
    struct world *w = *state;
    struct mounted *a = &w->a;
    char key[KEY_LEN_MAX + 1];
    struct buf rest = {0};

    make_deep_file(a, &rest);
    snprintf(key, sizeof(key), "dd%.*s", (int)rest.len, (const char *)rest.data);
    buf_fini(&rest);
    assert_int_equal(fs_rename(a->fs, &a->root, 1, "d", 1, "dd", 0), 0);
    assert_false(testbed_get(w->bed, MOUNTS_DELEGATED "dd/", NULL));
    assert_int_equal(fs_rename(a->fs, &a->root, 1, "dd", 1, "ddd", 0), -ENAMETOOLONG);
    assert_int_equal(barrier(w), 0);
    assert_true(holds(w, key, "deep"));
    assert_false(testbed_get(w->bed, MOUNTS_DELEGATED "ddd/", NULL));
}

static void cache_listing(struct mounted *m, const char *dir)
{
    struct list_args args = {.prefix = span_str(dir), .delimiter = true, .limit = LIST_LIMIT_MAX};
    struct list_result page = {0};

    assert_int_equal(cluster_list(m->cluster, &args, NULL, &page), 0);
    list_result_fini(&page);
}

/* Mount a has d/f open, which b has renamed to g before the delegation. */
static void move_directory_that_an_open_file_has_left(struct world *w, bool may_defer)
{
    struct mounted *a = &w->a, *b = &w->b;
    struct fs_entry dir, file;
    struct handle *h;

    assert_int_equal(fs_mkdir(a->fs, &a->root, 1, "d", 0755, &dir), 0);
    assert_int_equal(fs_create(a->fs, &a->root, dir.id, "f", 0644, O_RDWR | O_CREAT, &file, &h), 0);
    assert_int_equal(fs_fsync(a->fs, &a->root, h), 0);
    assert_int_equal(fs_rename(b->fs, &b->root, mounted_id(b, 1, "d"), "f", 1, "g", 0), 0);
    keycache_note_live(cluster_keycache(a->cluster), false); /* the testbed has no feed */
    keycache_note_live(cluster_keycache(a->cluster), true);
    testbed_delegate(w->bed, a->cluster, MOUNTS_DELEGATED);
    if (may_defer) {
        cache_listing(a, MOUNTS_DELEGATED);
        cache_listing(a, MOUNTS_DELEGATED "d/");
    }
    assert_int_equal(fs_rename(a->fs, &a->root, 1, "d", 1, "e", 0), 0);
    mounted_write(a, h, 0, "data");
    mounted_close(a, h);
    assert_int_equal(barrier(w), 0);
    assert_true(holds(w, "g", "data"));
    assert_false(testbed_get(w->bed, MOUNTS_DELEGATED "e/f", NULL));
}

static void a_direct_move_leaves_an_open_file_that_was_renamed(void **state)
{
    move_directory_that_an_open_file_has_left(*state, false);
}

static void a_move_of_cached_keys_leaves_an_open_file_that_was_renamed(void **state)
{
    move_directory_that_an_open_file_has_left(*state, true);
}

/* The value is large, so that the cluster gives it another id than the cache has. */
static void a_linked_file_keeps_its_ctime_if_its_flush_waits_for_the_previous_value(void **state)
{
    struct world *w = *state;
    struct mounted *a = &w->a;
    struct fs_entry stored;
    struct stat shown;
    uint64_t id;
    struct handle *h = mounted_create(a, "f", 0644, 0, &id);

    mounted_write(a, h, 3ULL * INLINE_VALUE_MAX, "1");
    assert_int_equal(fs_flush(a->fs, &a->root, h), 0);
    assert_int_equal(fs_link(a->fs, &a->root, id, 1, "g", &stored), 0);
    assert_int_equal(fs_getattr(a->fs, &a->root, id, h, &shown), 0);
    mounted_write(a, h, 0, "2");
    assert_int_equal(fs_getattr(a->fs, &a->root, id, h, &shown), 0);
    assert_int_equal(n_stored(w), 0);
    mounted_close(a, h);
    assert_int_equal(barrier(w), 0);
    assert_int_equal(fs_lookup(w->b.fs, &w->b.root, 1, "f", &stored), 0);
    assert_int_equal(attr_ns_of(stored.st.st_ctim), attr_ns_of(shown.st_ctim));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, mounts_setup_write_behind, mounts_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_barrier_stores_closed_and_open_files),
        TEST(a_barrier_reports_what_keeps_the_changes_back_and_loses_none),
        TEST(an_fsync_fails_while_an_earlier_change_cannot_be_stored),
        TEST(a_write_waits_for_a_stalled_batch_no_longer_than_its_own_timeout),
        TEST(a_barrier_that_fails_anywhere_is_completed_without_a_conflict),
        TEST(a_conflict_fails_one_barrier_and_one_sync),
        TEST(expired_data_of_an_open_file_fails_one_barrier),
        TEST(another_mount_recalls_closed_files),
        TEST(a_stopped_caller_leaves_the_changes_to_the_next_barrier),
        TEST(an_overwrite_that_the_cache_refuses_is_queued_and_shows_on_its_mount),
        TEST(a_directory_rename_may_defer_only_if_all_keys_below_it_fit),
        TEST(a_direct_move_leaves_an_open_file_that_was_renamed),
        TEST(a_move_of_cached_keys_leaves_an_open_file_that_was_renamed),
        TEST(a_linked_file_keeps_its_ctime_if_its_flush_waits_for_the_previous_value),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
