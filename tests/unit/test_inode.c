/*
 * test_inode.c - the table of inodes: one per key, its references and renames, and the identity
 * and validity of its attributes.
 */
#include "fs/cache/inode.h"

#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/clock.h"
#include "tests/lib/testbed/testbed.h" /* for its virtual clock */

#define N_MANY 5000

static const struct found a_file = {.kind = INODE_FILE, .meta.mode = S_IFREG | 0644};
static const struct found a_dir = {.kind = INODE_DIR, .meta.mode = S_IFDIR | 0755};

static int fixture(void **state)
{
    return inode_table_new(span_str(""), &a_dir.meta, (struct inode_table **)state);
}

static int unfixture(void **state)
{
    inode_table_free(*state);
    return 0;
}

static struct cache_mark now(struct inode_table *t)
{
    return cache_mark(t, span_str(""), span_str(""));
}

/* Looks the key up as the kernel does, and keeps no reference. Returns the id of the inode. */
static uint64_t look_up(struct inode_table *t, const char *key, const struct found *found)
{
    struct cache_mark mark = now(t);
    struct inode *in;
    uint64_t id;

    assert_int_equal(inode_remember(t, span_str(key), found, &mark, &in), 0);
    id = in->id;
    inode_put(t, in);
    return id;
}

static void assert_key(struct inode_table *t, uint64_t id, const char *want)
{
    struct inode *in = inode_get(t, id);
    struct buf key = {0};

    assert_non_null(in);
    assert_int_equal(inode_key(t, in, &key), 0);
    assert_true(span_eq(buf_span(&key), span_str(want)));
    buf_fini(&key);
    inode_put(t, in);
}

static void one_key_is_one_inode_while_the_kernel_knows_it(void **state)
{
    struct inode_table *t = *state;
    uint64_t id = look_up(t, "a", &a_file);

    assert_int_equal(look_up(t, "a", &a_file), id);
    assert_true(look_up(t, "a/", &a_dir) != id);
    inode_forget(t, id, 1);
    assert_key(t, id, "a");
    inode_forget(t, id, 1);
    assert_null(inode_get(t, id));
    assert_true(look_up(t, "a", &a_file) != id); /* an id is never used twice */
}

static void a_reference_keeps_what_the_kernel_forgot(void **state)
{
    struct inode_table *t = *state;
    uint64_t id = look_up(t, "a", &a_file);
    struct inode *in = inode_get(t, id);

    inode_forget(t, id, 1);
    assert_key(t, id, "a");
    inode_put(t, in);
    assert_null(inode_get(t, id));
}

static void the_root_is_never_forgotten(void **state)
{
    struct inode_table *t = *state;

    inode_forget(t, INODE_ROOT, 1000);
    assert_key(t, INODE_ROOT, "");
}

static void a_dropped_inode_is_gone_and_its_key_free(void **state)
{
    struct inode_table *t = *state;
    uint64_t id = look_up(t, "a", &a_file);
    struct inode *in = inode_get(t, id);
    struct buf key = {0};

    inode_set_state(t, in, INODE_UNLINKED);
    assert_int_equal(inode_key(t, in, &key), -ENOENT);
    assert_true(look_up(t, "a", &a_file) != id);
    assert_int_equal(inode_last_key(t, in, &key), 0);
    assert_true(span_eq(buf_span(&key), span_str("a")));
    buf_fini(&key);
    inode_put(t, in);
}

static void a_rename_takes_the_place_of_what_was_there(void **state)
{
    struct inode_table *t = *state;
    uint64_t a = look_up(t, "a", &a_file), b = look_up(t, "b", &a_file);
    struct inode *old = inode_get(t, b), *moved = inode_get(t, a);

    assert_int_equal(inode_move(t, moved, span_str("a"), span_str("b"), &(struct cache_mark){}), 0);
    inode_put(t, moved);
    assert_key(t, a, "b");
    assert_int_equal(old->state, INODE_DISPLACED);
    assert_int_equal(look_up(t, "b", &a_file), a);
    inode_put(t, old);
}

static void move_tree(struct inode_table *t, uint64_t id, const char *from, const char *to)
{
    struct inode *dir = inode_get(t, id);

    assert_int_equal(inode_move_tree(t, dir, span_str(from), span_str(to), MOVED_HERE), 0);
    inode_put(t, dir);
}

static void a_directory_takes_all_below_it_along_and_nothing_else(void **state)
{
    struct inode_table *t = *state;
    uint64_t dir = look_up(t, "d/", &a_dir), sub = look_up(t, "d/s/", &a_dir),
             in = look_up(t, "d/s/f", &a_file);
    uint64_t beside = look_up(t, "d", &a_file), other = look_up(t, "dd/f", &a_file);

    move_tree(t, dir, "d/", "longer/name/");
    assert_key(t, dir, "longer/name/");
    assert_key(t, sub, "longer/name/s/");
    assert_key(t, in, "longer/name/s/f");
    assert_key(t, beside, "d");
    assert_key(t, other, "dd/f");
}

static void what_was_looked_up_before_a_rename_is_looked_up_again(void **state)
{
    struct inode_table *t = *state;
    struct cache_mark mark = now(t);
    struct inode *in;

    assert_int_equal(inode_move(t, NULL, span_str("x"), span_str("y"), &(struct cache_mark){}), 0);
    assert_int_equal(inode_remember(t, span_str("x"), &a_file, &mark, &in), LOOK_AGAIN);
    assert_int_equal(inode_remember(t, span_str("y"), &a_file, &mark, &in), LOOK_AGAIN);
    /* Other names need not be, or lookups would never end while many files are renamed. */
    assert_int_equal(inode_remember(t, span_str("z"), &a_file, &mark, &in), 0);
    inode_put(t, in);
    move_tree(t, look_up(t, "d/", &a_dir), "d/", "e/");
    assert_int_equal(inode_remember(t, span_str("z"), &a_file, &mark, &in), LOOK_AGAIN);
}

static void another_type_under_the_same_key_is_another_inode(void **state)
{
    static const struct found a_link = {.kind = INODE_FILE, .meta.mode = S_IFLNK | 0777};
    struct inode_table *t = *state;
    uint64_t id = look_up(t, "a", &a_file);

    assert_true(look_up(t, "a", &a_link) != id);
}

static void an_inode_stays_with_its_file(void **state)
{
    struct found found = {.meta = {.mode = S_IFREG | 0644, .ino = 5}};
    struct inode_table *t = *state;
    uint64_t id = look_up(t, "a", &found);
    struct inode *in = inode_get(t, id);

    found.meta.generation = 2;
    assert_int_equal(look_up(t, "a", &found), id);
    found.meta.ino = 6;
    assert_true(look_up(t, "a", &found) != id);
    assert_int_equal(in->state, INODE_DISPLACED);
    assert_int_equal(inode_attrs(t, in).meta.ino, 5);
    inode_put(t, in);

    found.meta.ino = 0; /* stored over HTTP: overwritten, and then renamed over */
    id = look_up(t, "b", &found);
    found.meta.generation = 3;
    assert_int_equal(look_up(t, "b", &found), id);
    found.meta.generation = 4;
    found.arrival = 1;
    assert_true(look_up(t, "b", &found) != id);
}

static void a_lookup_serves_its_own_thread_once_and_in_time(void **state)
{
    struct inode_table *t = *state;
    struct inode *in = inode_get(t, look_up(t, "a", &a_file));
    struct found found;

    inode_vouch(t, in, VALID_NEXT_CALL, 42, UINT64_MAX);
    assert_int_equal(inode_recall(t, in, VALID_NEXT_CALL, 43, &found), ATTRS_UNKNOWN);
    assert_int_equal(inode_recall(t, in, VALID_LISTED | VALID_CACHED, 42, &found), ATTRS_UNKNOWN);
    assert_int_equal(inode_recall(t, in, VALID_NEXT_CALL, 42, &found), ATTRS_VALID);
    assert_int_equal(found.meta.mode, S_IFREG | 0644);
    assert_int_equal(inode_recall(t, in, VALID_NEXT_CALL, 42, &found), ATTRS_UNKNOWN);
    inode_vouch(t, in, VALID_NEXT_CALL, 42, clock_real()->mono_us(clock_real()));
    assert_int_equal(inode_recall(t, in, VALID_NEXT_CALL, 42, &found), ATTRS_UNKNOWN);
    inode_put(t, in);
}

static void a_late_result_does_not_bring_an_earlier_file_back(void **state)
{
    struct found early = {.meta = {.mode = S_IFREG, .ino = 5}, .version.counter = 1};
    struct found late = {.meta = {.mode = S_IFREG, .ino = 6}, .version.counter = 2};
    struct inode_table *t = *state;
    struct cache_mark mark = now(t);
    uint64_t id = look_up(t, "a", &late);
    struct inode *in;

    assert_int_equal(inode_remember(t, span_str("a"), &early, &mark, &in), 0);
    assert_int_equal(in->id, id);
    assert_int_equal(inode_attrs(t, in).meta.ino, 6);
    /* A read that began afterwards counts even without a version: the tombstone was dropped. */
    mark = now(t);
    assert_int_equal(inode_update(t, in, span_str("a"), &(struct found){0}, &mark),
                     UPDATE_OTHER_FILE);
    inode_put(t, in);
}

static void thousands_are_found_by_id_and_key(void **state)
{
    struct inode_table *t = *state;
    uint64_t *ids = calloc(N_MANY, sizeof(*ids));
    char key[32];

    assert_non_null(ids);
    for (int i = 0; i < N_MANY; i++) {
        snprintf(key, sizeof(key), "k%d", i);
        ids[i] = look_up(t, key, &a_file);
    }
    for (int i = 0; i < N_MANY; i++) {
        snprintf(key, sizeof(key), "k%d", i);
        assert_key(t, ids[i], key);
        assert_int_equal(look_up(t, key, &a_file), ids[i]);
        inode_forget(t, ids[i], 2);
        assert_null(inode_get(t, ids[i]));
    }
    free(ids);
}

static bool may_have_stalled(struct inode_table *t, pid_t thread, struct inode *in)
{
    struct caller who = {.call = CALL_OPEN, .begun_us = clock_now_us(), .pid = thread};

    return kernel_may_have_stalled(t, &who, in);
}

static void a_walk_that_may_have_passed_a_moved_directory_is_refused_once(void **state)
{
    struct inode_table *t = *state;
    struct inode *root = inode_get(t, INODE_ROOT), *dir = inode_get(t, look_up(t, "old/", &a_dir));
    struct inode *file;

    kernel_lend_name(t, dir);
    assert_int_equal(inode_move_tree(t, dir, span_str("old/"), span_str("new/"), MOVED_ELSEWHERE),
                     0);
    file = inode_get(t, look_up(t, "new/f", &a_file));
    kernel_note_descent(t, &(struct caller){.pid = 1}, dir, file->id);
    assert_true(may_have_stalled(t, 1, dir) && may_have_stalled(t, 1, file));
    kernel_refuse(t, file, &(struct caller){.call = CALL_OPEN, .pid = 1});
    assert_false(may_have_stalled(t, 1, file));
    assert_true(may_have_stalled(t, 2, file));
    kernel_note_descent(t, &(struct caller){.pid = 2}, root, dir->id); /* by the new name */
    assert_false(may_have_stalled(t, 2, file));
}

static void calls_on_other_files_do_not_admit_an_unknown_thread(void **state)
{
    struct inode_table *t = *state;
    struct inode *old = inode_get(t, look_up(t, "old", &a_file));
    struct inode *other = inode_get(t, look_up(t, "other", &a_file));
    struct caller unknown = {.call = CALL_OPEN};

    kernel_lend_name(t, old);
    inode_set_state(t, old, INODE_DISPLACED);
    while (kernel_may_have_name(t, NULL, old))
        nanosleep(&(struct timespec){.tv_nsec = 10000000}, NULL);
    kernel_note_lookup(t, &unknown, other->id, (struct span){0});
    kernel_refuse(t, other, &unknown);
    assert_true(may_have_stalled(t, 0, old));
    kernel_refuse(t, old, &unknown);
    assert_false(may_have_stalled(t, 0, old));
}

static void a_slow_second_try_of_an_unknown_thread_is_admitted(void **state)
{
    struct inode_table *t = *state;
    struct inode *in = inode_get(t, look_up(t, "linked", &a_file));
    struct caller unknown = {.call = CALL_OPEN};

    kernel_lend_name(t, in);
    inode_set_state(t, in, INODE_SHARED);
    while (kernel_may_have_name(t, NULL, in))
        nanosleep(&(struct timespec){.tv_nsec = 10000000}, NULL);
    kernel_refuse(t, in, &unknown);
    while (!may_have_stalled(t, 0, in))
        nanosleep(&(struct timespec){.tv_nsec = 10000000}, NULL);
    kernel_note_lookup(t, &unknown, in->id, (struct span){0});
    assert_false(may_have_stalled(t, 0, in));
}

static void a_new_inode_takes_the_result_of_a_single_replica_as_such(void **state)
{
    struct inode_table *t = *state;
    struct found lone = a_file;
    struct inode *in;

    lone.source = SOURCE_ONE;
    lone.version.counter = 1;
    lone.meta.ino = 7;
    in = inode_get(t, look_up(t, "f", &lone));
    assert_int_equal(in->number, 7);
    assert_int_equal(inode_attrs(t, in).source, SOURCE_ONE);
}

static void a_second_try_ends_a_stray_name_only_by_looking_up_that_name(void **state)
{
    struct inode_table *t = *state;
    struct inode *in = inode_get(t, look_up(t, "old", &a_file));
    struct caller who = {.call = CALL_OPEN, .pid = 1};

    kernel_lend_name(t, in);
    kernel_refuse(t, in, &who);
    assert_int_equal(inode_relocate(t, in, span_str("old"), span_str("new")), 0);
    kernel_withhold_name(t, in);
    kernel_note_lookup(t, &who, in->id, span_str("new"));
    assert_false(kernel_has_refused(t, in, &who));
    kernel_note_lookup(t, &who, in->id, span_str("old"));
    assert_true(kernel_has_refused(t, in, &who));
}

static void a_second_try_counts_even_if_its_lookups_were_slow(void **state)
{
    struct inode_table *t = *state;
    struct inode *in = inode_get(t, look_up(t, "old", &a_file));
    struct caller who = {.call = CALL_OPEN, .pid = 1};

    kernel_lend_name(t, in);
    kernel_refuse(t, in, &who);
    nanosleep(&(struct timespec){.tv_nsec = (WALK_US + 1000) * 1000L}, NULL);
    kernel_withhold_name(t, in);
    kernel_note_lookup(t, &who, in->id, span_str("old"));
    who.begun_us = in->name.withheld_us;
    assert_int_equal(inode_relocate(t, in, span_str("old"), span_str("new")), 0);
    assert_true(kernel_has_refused(t, in, &who));
    kernel_lend_name(t, in);
    assert_false(kernel_has_refused(t, in, &who));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(one_key_is_one_inode_while_the_kernel_knows_it, fixture,
                                        unfixture),
        cmocka_unit_test_setup_teardown(a_reference_keeps_what_the_kernel_forgot, fixture,
                                        unfixture),
        cmocka_unit_test_setup_teardown(a_second_try_ends_a_stray_name_only_by_looking_up_that_name,
                                        fixture, unfixture),
        cmocka_unit_test_setup_teardown(a_second_try_counts_even_if_its_lookups_were_slow, fixture,
                                        unfixture),
        cmocka_unit_test_setup_teardown(the_root_is_never_forgotten, fixture, unfixture),
        cmocka_unit_test_setup_teardown(a_dropped_inode_is_gone_and_its_key_free, fixture,
                                        unfixture),
        cmocka_unit_test_setup_teardown(a_rename_takes_the_place_of_what_was_there, fixture,
                                        unfixture),
        cmocka_unit_test_setup_teardown(a_directory_takes_all_below_it_along_and_nothing_else,
                                        fixture, unfixture),
        cmocka_unit_test_setup_teardown(what_was_looked_up_before_a_rename_is_looked_up_again,
                                        fixture, unfixture),
        cmocka_unit_test_setup_teardown(another_type_under_the_same_key_is_another_inode, fixture,
                                        unfixture),
        cmocka_unit_test_setup_teardown(an_inode_stays_with_its_file,
                                        fixture, unfixture),
        cmocka_unit_test_setup_teardown(a_lookup_serves_its_own_thread_once_and_in_time, fixture,
                                        unfixture),
        cmocka_unit_test_setup_teardown(a_late_result_does_not_bring_an_earlier_file_back, fixture,
                                        unfixture),
        cmocka_unit_test_setup_teardown(thousands_are_found_by_id_and_key, fixture, unfixture),
        cmocka_unit_test_setup_teardown(
            a_walk_that_may_have_passed_a_moved_directory_is_refused_once, fixture, unfixture),
        cmocka_unit_test_setup_teardown(calls_on_other_files_do_not_admit_an_unknown_thread,
                                        fixture, unfixture),
        cmocka_unit_test_setup_teardown(a_slow_second_try_of_an_unknown_thread_is_admitted,
                                        fixture, unfixture),
        cmocka_unit_test_setup_teardown(a_new_inode_takes_the_result_of_a_single_replica_as_such,
                                        fixture, unfixture),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
