/*
 * test_dirtime.c - the times of directories: when they are stored, and that this does no harm. The
 * delayed stores run when the test calls cost_of_round().
 */
#include "tests/lib/testbed/mounts.h"

#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "fs/core/dirtime.h"
#include "fs/vfs/place.h"

#define ROOT 1u
#define KEEP UINT64_MAX /* the size of a file, for fs_setattr() */
#define NS_PER_S 1000000000ll

static uint64_t dir; /* the directory d, as mount a knows it */

/* --- helpers ---------------------------------------------------------------------------------- */

static uint64_t make_dir(struct mounted *m, uint64_t parent, const char *name)
{
    struct fs_entry e;

    assert_int_equal(fs_mkdir(m->fs, &m->root, parent, name, 0755, &e), 0);
    return e.id;
}

/* Creates a name in a directory. */
static void make_in(struct mounted *m, uint64_t parent, const char *name)
{
    struct fs_entry e;

    assert_int_equal(fs_symlink(m->fs, &m->root, "to", parent, name, &e), 0);
}

static struct fs_entry look(struct mounted *m, uint64_t parent, const char *name)
{
    struct fs_entry e;

    assert_int_equal(fs_lookup(m->fs, &m->root, parent, name, &e), 0);
    return e;
}

static int64_t ns_of(struct timespec ts)
{
    return ts.tv_sec * NS_PER_S + ts.tv_nsec;
}

static int64_t mtime_of(struct mounted *m, const char *name)
{
    return ns_of(look(m, ROOT, name).st.st_mtim);
}

static void change(struct mounted *m, uint64_t id, struct attr_change ch)
{
    struct stat st;

    assert_int_equal(fs_setattr(m->fs, &m->root, id, NULL, &ch, KEEP, &st), 0);
}

static struct attr_change time_of(int64_t mtime_ns)
{
    return (struct attr_change){.set = CHANGE_MTIME, .mtime_ns = mtime_ns};
}

/* Runs the delayed stores, of the first round that has any. Returns how many requests they made. */
static unsigned cost_of_round(struct world *w)
{
    unsigned before = testbed_n_calls(w->bed);

    while (testbed_run_delayed(w->bed) && testbed_n_calls(w->bed) == before)
        continue;
    return testbed_n_calls(w->bed) - before;
}

/* Two mounts, and a directory d whose time is stored. */
static int fixture_from(int (*setup)(void **state), void **state)
{
    struct world *w;

    setup(state);
    w = *state;
    dir = make_dir(&w->a, ROOT, "d");
    (void)testbed_run_delayed(w->bed);
    return 0;
}

static int fixture(void **state)
{
    return fixture_from(mounts_setup, state);
}

/* --- when they are stored --------------------------------------------------------------------- */

static void all_that_changes_in_a_moment_is_stored_by_one_write(void **state)
{
    struct world *w = *state;
    int64_t before = mtime_of(&w->b, "d"), here;

    make_in(&w->a, dir, "1");
    make_in(&w->a, dir, "2");
    assert_int_equal(fs_unlink(w->a.fs, &w->a.root, dir, "1"), 0);
    here = mtime_of(&w->a, "d");
    assert_true(here > before);
    assert_true(mtime_of(&w->b, "d") == before);
    assert_int_equal(cost_of_round(w), 1);
    assert_true(mtime_of(&w->b, "d") == here);
    assert_true(ns_of(look(&w->b, ROOT, "d").st.st_ctim) == here);
    assert_true(mtime_of(&w->a, "d") == here);
    assert_int_equal(cost_of_round(w), 0);
    make_in(&w->a, dir, "3");
    assert_int_equal(cost_of_round(w), 1);
    assert_true(mtime_of(&w->b, "d") > here);
}

static void a_rename_touches_both_directories(void **state)
{
    struct world *w = *state;
    uint64_t e = make_dir(&w->a, ROOT, "e");
    int64_t d_before, e_before = mtime_of(&w->b, "e");

    make_in(&w->a, dir, "x");
    (void)cost_of_round(w);
    d_before = mtime_of(&w->b, "d");
    assert_int_equal(fs_rename(w->a.fs, &w->a.root, dir, "x", e, "y", false), 0);
    assert_int_equal(cost_of_round(w), 2);
    assert_true(mtime_of(&w->b, "d") > d_before);
    assert_true(mtime_of(&w->b, "e") > e_before);
}

static void fsync_and_the_end_of_the_mount_store_it_at_once(void **state)
{
    struct world *w = *state;
    int64_t before = mtime_of(&w->b, "d");
    struct dir_handle *h;

    make_in(&w->a, dir, "1");
    assert_int_equal(fs_opendir(w->a.fs, &w->a.root, dir, &h), 0);
    assert_int_equal(fs_fsyncdir(w->a.fs, &w->a.root, h), 0);
    assert_true(mtime_of(&w->b, "d") > before);
    before = mtime_of(&w->b, "d");
    assert_int_equal(cost_of_round(w), 0);
    make_in(&w->a, dir, "2");
    fs_flush_all(w->a.fs, &w->a.root);
    assert_true(mtime_of(&w->b, "d") > before);
    assert_int_equal(cost_of_round(w), 0);
    fs_releasedir(w->a.fs, h);
}

static void a_late_time_is_hidden_only_if_every_open_listing_has_its_change(void **state)
{
    struct world *w = *state;
    uint64_t b = look(&w->b, ROOT, "d").id;
    struct dir_handle *early, *late;
    int64_t shown;

    make_in(&w->a, dir, "1");
    assert_int_equal(fs_opendir(w->b.fs, &w->b.root, b, &early), 0);
    shown = mtime_of(&w->b, "d");
    (void)cost_of_round(w);
    assert_int_equal(mtime_of(&w->b, "d"), shown);
    make_in(&w->a, dir, "2");
    assert_int_equal(fs_opendir(w->b.fs, &w->b.root, b, &late), 0);
    (void)mtime_of(&w->b, "d");
    (void)cost_of_round(w);
    assert_int_equal(mtime_of(&w->b, "d"), mtime_of(&w->a, "d"));
    fs_releasedir(w->b.fs, early);
    fs_releasedir(w->b.fs, late);
}

static void what_could_not_be_stored_is_tried_again(void **state)
{
    struct world *w = *state;
    int64_t before = mtime_of(&w->b, "d");
    struct dir_handle *h;

    make_in(&w->a, dir, "1");
    assert_int_equal(fs_opendir(w->a.fs, &w->a.root, dir, &h), 0);
    testbed_fail(w->bed, (struct fault){.err = -EHOSTDOWN});
    assert_int_equal(cost_of_round(w), 1);
    assert_int_equal(cost_of_round(w), 1);
    assert_int_equal(fs_fsyncdir(w->a.fs, &w->a.root, h), 0); /* a failure costs only the time */
    fs_releasedir(w->a.fs, h);
    testbed_heal(w->bed);
    assert_true(mtime_of(&w->b, "d") == before);
    assert_int_equal(cost_of_round(w), 1);
    assert_true(mtime_of(&w->b, "d") > before);
    make_in(&w->a, dir, "2");
    testbed_fail(w->bed, (struct fault){.err = -EHOSTDOWN});
    fs_flush_all(w->a.fs, &w->a.root); /* the end of the mount is the last try */
    testbed_heal(w->bed);
    assert_int_equal(cost_of_round(w), 0);
}

static void a_file_that_others_see_later_than_the_time_moves_it_again(void **state)
{
    struct world *w = *state;
    struct fs_entry e;
    struct handle *h;
    int64_t made;

    assert_int_equal(fs_create(w->a.fs, &w->a.root, dir, "f", 0644, O_WRONLY | O_CREAT, &e, &h), 0);
    assert_int_equal(cost_of_round(w), 1);
    made = mtime_of(&w->b, "d");
    assert_int_equal(fs_flush(w->a.fs, &w->a.root, h), 0); /* only now others see f */
    assert_int_equal(fs_release(w->a.fs, &w->a.root, h), 0);
    assert_int_equal(cost_of_round(w), 1);
    assert_true(mtime_of(&w->b, "d") > made);
    /* A file that is stored before the time moves it only once. */
    assert_int_equal(fs_create(w->a.fs, &w->a.root, dir, "g", 0644, O_WRONLY | O_CREAT, &e, &h), 0);
    made = mtime_of(&w->a, "d");
    assert_int_equal(fs_flush(w->a.fs, &w->a.root, h), 0);
    assert_int_equal(fs_release(w->a.fs, &w->a.root, h), 0);
    assert_true(mtime_of(&w->a, "d") == made);
    /* An mtime that was set in between stays. */
    assert_int_equal(fs_create(w->a.fs, &w->a.root, dir, "h", 0644, O_WRONLY | O_CREAT, &e, &h), 0);
    assert_int_equal(cost_of_round(w), 1);
    change(&w->a, dir, time_of(5));
    assert_int_equal(fs_flush(w->a.fs, &w->a.root, h), 0);
    assert_int_equal(fs_release(w->a.fs, &w->a.root, h), 0);
    assert_true(mtime_of(&w->a, "d") == 5);
}

struct closing {
    struct world *w;
    struct handle *h;
};

static void close_it(void *arg)
{
    struct closing *c = arg;

    mounted_close(&c->w->a, c->h);
}

/* The last step of the directory's fsync, whose first would store the new file. */
static int sync_dir(struct world *w)
{
    struct inode *in = inode_get(fs_inodes(w->a.fs), dir);
    int err = dirtime_store(w->a.fs, &w->a.root, in);

    inode_put(fs_inodes(w->a.fs), in);
    return err;
}

static int change_mode(struct world *w)
{
    change(&w->a, dir, (struct attr_change){.set = CHANGE_MODE, .mode = 0700});
    return 0;
}

static int change_xattr(struct world *w)
{
    return fs_setxattr(w->a.fs, &w->a.root, dir, "user.x", span_str("y"), 0);
}

/* Whichever call stores the time. */
static void a_file_that_appears_while_the_time_is_being_stored_moves_it_again(void **state)
{
    int (*const stores[])(struct world *) = {sync_dir, change_mode, change_xattr};
    struct world *w = *state;
    struct closing c = {.w = w};
    struct fs_entry e;
    int64_t made;

    for (unsigned i = 0; i < sizeof(stores) / sizeof(stores[0]); i++) {
        char name[] = {(char)('a' + i), 0};

        assert_int_equal(
            fs_create(w->a.fs, &w->a.root, dir, name, 0644, O_WRONLY | O_CREAT, &e, &c.h), 0);
        made = mtime_of(&w->a, "d");
        testbed_after_write(w->bed, close_it, &c);
        assert_int_equal(stores[i](w), 0);
        assert_int_equal(cost_of_round(w), 1);
        assert_true(mtime_of(&w->b, "d") > made);
    }
}

/* --- directories that were removed or moved --------------------------------------------------- */

/* Does what the tracker's thread would. */
static void track(struct mounted *m, uint64_t id)
{
    struct inode *in = inode_get(m->fs->inodes, id);

    place_track(m->fs, &m->root, in);
    inode_put(m->fs->inodes, in);
}

static void a_directory_that_was_removed_does_not_come_back(void **state)
{
    struct world *w = *state;

    make_in(&w->a, dir, "x");
    assert_int_equal(fs_unlink(w->a.fs, &w->a.root, dir, "x"), 0);
    assert_int_equal(fs_rmdir(w->b.fs, &w->b.root, ROOT, "d"), 0); /* by another mount */
    assert_int_equal(cost_of_round(w), 1);
    assert_false(testbed_get(w->bed, "d/", NULL));
    track(&w->a, dir);
    assert_int_equal(cost_of_round(w), 0);
    dir = make_dir(&w->a, ROOT, "e");
    make_in(&w->a, dir, "x");
    assert_int_equal(fs_unlink(w->a.fs, &w->a.root, dir, "x"), 0);
    assert_int_equal(fs_rmdir(w->a.fs, &w->a.root, ROOT, "e"), 0); /* by the same one */
    assert_int_equal(cost_of_round(w), 0);
    assert_false(testbed_run_delayed(w->bed));
    assert_false(testbed_get(w->bed, "e/", NULL));
}

static void the_time_follows_a_directory_that_another_mount_moves(void **state)
{
    struct world *w = *state;
    int64_t before = mtime_of(&w->b, "d"), made;

    make_in(&w->a, dir, "x");
    assert_int_equal(fs_rename(w->b.fs, &w->b.root, ROOT, "d", ROOT, "e", false), 0);
    (void)make_dir(&w->b, ROOT, "d");
    made = mtime_of(&w->b, "d");
    (void)cost_of_round(w);
    track(&w->a, dir);
    (void)cost_of_round(w);
    assert_true(mtime_of(&w->b, "d") == made);
    assert_true(mtime_of(&w->b, "e") > before);
}

static void run_round(void *arg)
{
    struct world *w = arg;

    (void)testbed_run_delayed(w->bed);
}

/* Moves d to e, and runs the delayed stores before the n-th round of the move, and after it.
 * False: the move took no more than n rounds. */
static bool move_it(struct world *w, unsigned n)
{
    uint64_t sub = make_dir(&w->a, dir, "sub");
    bool has_run;
    int64_t here[2];

    (void)cost_of_round(w);
    make_in(&w->a, dir, "x");
    make_in(&w->a, sub, "x");
    here[0] = mtime_of(&w->a, "d");
    here[1] = ns_of(look(&w->a, dir, "sub").st.st_mtim);
    testbed_before_round(w->bed, n, run_round, w);
    assert_int_equal(fs_rename(w->a.fs, &w->a.root, ROOT, "d", ROOT, "e", false), 0);
    has_run = !testbed_cancel_before_round(w->bed);
    (void)cost_of_round(w);
    (void)cost_of_round(w);
    assert_int_equal(cost_of_round(w), 0);
    assert_false(testbed_get(w->bed, "d/", NULL));
    assert_false(testbed_get(w->bed, "d/sub/", NULL));
    assert_true(mtime_of(&w->b, "e") == here[0]);
    assert_true(ns_of(look(&w->b, look(&w->b, ROOT, "e").id, "sub").st.st_mtim) == here[1]);
    return has_run;
}

static void what_moves_takes_its_time_along(void **state)
{
    unsigned n = 0;
    bool more = true;

    while (more) {
        void *w;

        mounts_teardown(state);
        fixture_from(mounts_setup_one_node, &w);
        *state = w;
        more = move_it(w, n++);
    }
    assert_true(n > 5);
}

static void a_directory_of_keys_alone_gets_no_record(void **state)
{
    struct world *w = *state;
    uint64_t k;

    testbed_put(w->bed, "k/1", "");
    k = look(&w->a, ROOT, "k").id;
    make_in(&w->a, k, "2");
    assert_int_equal(cost_of_round(w), 1);
    assert_int_equal(cost_of_round(w), 0);
    assert_false(testbed_get(w->bed, "k/", NULL));
    assert_false(testbed_run_delayed(w->bed));
    assert_true(mtime_of(&w->a, "k") > 0); /* this mount shows it */
}

static void unlink_last(void *arg)
{
    struct world *w = arg;

    assert_int_equal(fs_unlink(w->b.fs, &w->b.root, look(&w->b, ROOT, "k").id, "last"), 0);
}

/* Leaves k/ without a marker, and with one file behind a page of tombstones. */
static void prepare_last_unlink(struct world *w)
{
    for (char key[] = "k/A"; key[2] <= 'Z'; key[2]++) {
        testbed_put(w->bed, key, "");
        testbed_delete(w->bed, key);
    }
    testbed_put(w->bed, "k/last", "");
    testbed_before_round(w->bed, 1, unlink_last, w);
}

static void rmdir_finds_a_directory_that_gets_its_record_between_two_pages(void **state)
{
    struct world *w = *state;

    prepare_last_unlink(w);
    assert_int_equal(fs_rmdir(w->a.fs, &w->a.root, ROOT, "k"), 0);
}

static void a_search_finds_a_directory_that_gets_its_record_between_two_pages(void **state)
{
    struct world *w = *state;
    struct found found;

    prepare_last_unlink(w);
    assert_int_equal(key_find_dir_by_listing(w->a.fs, &w->a.root, span_str("k/"), &found), 0);
    assert_true(found.facts & FOUND_MARKER);
}

/* --- other changes of the record -------------------------------------------------------------- */

static void a_time_that_is_set_later_stays(void **state)
{
    struct world *w = *state;

    make_in(&w->a, dir, "1");
    change(&w->a, dir, time_of(5)); /* by this mount */
    assert_int_equal(cost_of_round(w), 0);
    assert_true(mtime_of(&w->a, "d") == 5 && mtime_of(&w->b, "d") == 5);
    make_in(&w->a, dir, "2");
    change(&w->a, dir, time_of(5)); /* the same time again */
    assert_int_equal(cost_of_round(w), 0);
    assert_true(mtime_of(&w->a, "d") == 5 && mtime_of(&w->b, "d") == 5);
    make_in(&w->a, dir, "3");
    change(&w->b, look(&w->b, ROOT, "d").id, time_of(7)); /* by another */
    (void)cost_of_round(w);
    assert_true(mtime_of(&w->a, "d") == 7 && mtime_of(&w->b, "d") == 7);
    make_in(&w->a, dir, "4"); /* a time that was set earlier does not stay */
    assert_int_equal(cost_of_round(w), 1);
    assert_true(mtime_of(&w->b, "d") > 7);
}

static void a_time_whose_setting_failed_is_not_lost(void **state)
{
    struct world *w = *state;
    int64_t before = mtime_of(&w->b, "d");
    struct attr_change ch = time_of(5);
    struct stat st;

    make_in(&w->a, dir, "1");
    testbed_fail(w->bed, (struct fault){.err = -EHOSTDOWN});
    assert_int_equal(fs_setattr(w->a.fs, &w->a.root, dir, NULL, &ch, KEEP, &st), -EHOSTDOWN);
    testbed_heal(w->bed);
    assert_int_equal(cost_of_round(w), 1);
    assert_true(mtime_of(&w->b, "d") > before);
}

static void changes_of_mode_and_attributes_lose_nothing(void **state)
{
    struct world *w = *state;
    uint64_t b = look(&w->b, ROOT, "d").id;
    struct buf value = {0};
    int64_t here;

    make_in(&w->a, dir, "1");
    here = mtime_of(&w->a, "d");
    change(&w->b, b, (struct attr_change){.set = CHANGE_MODE, .mode = 0700});
    assert_int_equal(fs_setxattr(w->b.fs, &w->b.root, b, "user.x", span_str("y"), 0), 0);
    assert_int_equal(cost_of_round(w), 1);
    assert_true(mtime_of(&w->b, "d") == here);
    assert_int_equal(look(&w->b, ROOT, "d").st.st_mode & 07777, 0700);
    assert_int_equal(fs_getxattr(w->b.fs, &w->b.root, b, "user.x", &value), 0);
    buf_fini(&value);
    /* When this mount changes them, the same write stores the time. */
    make_in(&w->a, dir, "2");
    here = mtime_of(&w->a, "d");
    change(&w->a, dir, (struct attr_change){.set = CHANGE_MODE, .mode = 0711});
    assert_true(mtime_of(&w->b, "d") == here);
    make_in(&w->a, dir, "3");
    here = mtime_of(&w->a, "d");
    assert_int_equal(fs_removexattr(w->a.fs, &w->a.root, dir, "user.x"), 0);
    assert_true(mtime_of(&w->b, "d") == here);
    assert_int_equal(cost_of_round(w), 0);
}

static void chmod_by_b(struct world *w)
{
    change(&w->b, look(&w->b, ROOT, "d").id,
           (struct attr_change){.set = CHANGE_MODE, .mode = 0700});
}

/* Both mounts change d, b first. Returns the time of a's change. Neither time is stored yet. */
static int64_t change_on_both(struct world *w)
{
    make_in(&w->b, look(&w->b, ROOT, "d").id, "first");
    make_in(&w->a, dir, "second");
    return mtime_of(&w->a, "d");
}

static void a_chmod_that_stores_an_earlier_time_does_not_override_this_one(void **state)
{
    struct world *w = *state;
    int64_t here = change_on_both(w), ctime_ns;

    chmod_by_b(w);
    ctime_ns = ns_of(look(&w->b, ROOT, "d").st.st_ctim);
    assert_int_equal(mtime_of(&w->a, "d"), here);
    (void)cost_of_round(w);
    assert_int_equal(mtime_of(&w->b, "d"), here);
    assert_int_equal(ns_of(look(&w->b, ROOT, "d").st.st_ctim), ctime_ns);
}

static void a_rename_that_carries_an_earlier_time_does_not_override_this_one(void **state)
{
    struct world *w = *state;
    int64_t here = change_on_both(w);

    assert_int_equal(dirtimes_sync(w->b.fs, &w->b.root), 0);
    assert_int_equal(fs_rename(w->b.fs, &w->b.root, ROOT, "d", ROOT, "e", false), 0);
    track(&w->a, dir);
    (void)cost_of_round(w);
    assert_int_equal(mtime_of(&w->b, "e"), here);
}

static void a_recent_time_that_is_set_later_stays_through_a_chmod(void **state)
{
    struct world *w = *state;
    int64_t set = change_on_both(w) - 1;

    change(&w->b, look(&w->b, ROOT, "d").id, time_of(set));
    chmod_by_b(w);
    (void)cost_of_round(w);
    assert_int_equal(mtime_of(&w->a, "d"), set);
    assert_int_equal(mtime_of(&w->b, "d"), set);
}

/* The feed has not reported the time that is set. */
static void a_chmod_does_not_bring_back_a_time_that_was_set_earlier(void **state)
{
    struct world *w = *state;
    int64_t before;

    testbed_follow(w->bed);
    cache_on_live(fs_inodes(w->a.fs), true);
    make_in(&w->a, dir, "1");
    before = mtime_of(&w->a, "d");
    change(&w->b, look(&w->b, ROOT, "d").id, time_of(5));
    w->a.root.begun_us = clock_now_us();
    assert_int_equal(fs_lookup(w->a.fs, &w->a.root, dir, "2", &(struct fs_entry){0}), -ENOENT);
    make_in(&w->a, dir, "2");
    chmod_by_b(w);
    (void)cost_of_round(w);
    assert_true(mtime_of(&w->b, "d") > before);
}

static void a_chmod_does_not_hide_an_upload_that_is_reported_late(void **state)
{
    struct world *w = *state;
    struct ballot early = inode_attrs_at(fs_inodes(w->a.fs), span_str("d/"), INODE_DIR).version;
    int64_t before;

    chmod_by_b(w);
    before = mtime_of(&w->a, "d");
    unstamped_note(fs_inodes(w->a.fs), span_str("d/uploaded"), early, FEED_PUT);
    assert_true(mtime_of(&w->a, "d") > before);
}

static void make_more(void *arg)
{
    struct world *w = arg;

    make_in(&w->a, dir, "more");
}

static void what_changes_while_it_is_stored_is_stored_later(void **state)
{
    struct world *w = *state;
    int64_t here;

    make_in(&w->a, dir, "1");
    testbed_after_write(w->bed, make_more, w);
    assert_int_equal(cost_of_round(w), 4); /* the store; "more", between two checks of its place */
    here = mtime_of(&w->a, "d");
    assert_true(mtime_of(&w->b, "d") < here);
    assert_int_equal(cost_of_round(w), 1);
    assert_true(mtime_of(&w->b, "d") == here);
}

static void a_store_that_others_replace_at_once_is_looked_at_again(void **state)
{
    struct world *w = *state;
    int64_t here;

    make_in(&w->a, dir, "1");
    here = mtime_of(&w->a, "d");
    testbed_supersede(w->bed, "");
    assert_int_equal(cost_of_round(w), 1);
    assert_true(mtime_of(&w->b, "d") != here);
    assert_int_equal(cost_of_round(w), 1);
    assert_true(mtime_of(&w->b, "d") == here);
    assert_false(testbed_run_delayed(w->bed));
}

static void set_it(void *arg)
{
    struct world *w = arg;

    change(&w->a, dir, time_of(5));
}

static void a_time_that_is_set_while_it_is_stored_stays(void **state)
{
    struct world *w = *state;

    make_in(&w->a, dir, "1");
    testbed_after_write(w->bed, set_it, w);
    (void)cost_of_round(w);
    (void)cost_of_round(w);
    assert_true(mtime_of(&w->a, "d") == 5 && mtime_of(&w->b, "d") == 5);
}

/* --- directories that several mounts change --------------------------------------------------- */

/* The feed reports another client's file in d. */
static void report_sharing(struct mounted *m)
{
    cache_on_change(fs_inodes(m->fs), span_str("d/other"),
                    (struct ballot){.counter = 1, .proposer = UINT32_MAX}, FEED_PUT);
}

/* Mount b changes d, and stores the time at once. Returns that time. */
static int64_t advance_by_b(struct world *w, const char *name)
{
    make_in(&w->b, look(&w->b, ROOT, "d").id, name);
    assert_int_equal(dirtimes_sync(w->b.fs, &w->b.root), 0);
    return mtime_of(&w->b, "d");
}

static struct ballot marker_version(struct world *w)
{
    struct read_result res = {0};
    struct ballot version;

    assert_int_equal(
        cluster_read(w->b.cluster, &(struct read_args){.key = span_str("d/")}, NULL, &res), 0);
    version = res.rec.rec.version;
    read_result_fini(&res);
    return version;
}

/* Runs the delayed stores. True if they have written the marker of d. */
static bool round_writes(struct world *w)
{
    struct ballot before = marker_version(w);

    (void)cost_of_round(w);
    return ballot_cmp(marker_version(w), before) != 0;
}

/* Mount a changes d while that is shared, and its first round only reads. */
static void change_shared(struct world *w, const char *name)
{
    make_in(&w->a, dir, name);
    report_sharing(&w->a);
    assert_false(round_writes(w));
}

static void a_later_write_of_another_mount_stands_for_this_one(void **state)
{
    struct world *w = *state;
    int64_t stored;

    change_shared(w, "1");
    stored = advance_by_b(w, "b");
    assert_false(round_writes(w));
    assert_int_equal(cost_of_round(w), 0);
    assert_true(mtime_of(&w->a, "d") == stored);
    make_in(&w->a, dir, "2"); /* alone again */
    assert_int_equal(cost_of_round(w), 1);
    assert_true(mtime_of(&w->b, "d") > stored);
}

static void a_busy_mount_reads_once_a_round_while_others_write(void **state)
{
    struct world *w = *state;
    int64_t stored = 0;

    change_shared(w, "first");
    for (char name[] = "a1"; name[1] <= '5'; name[1]++) {
        make_in(&w->a, dir, name);
        stored = advance_by_b(w, name + 1);
        assert_int_equal(cost_of_round(w), 1);
        assert_true(mtime_of(&w->b, "d") == stored);
    }
    assert_true(round_writes(w)); /* nothing has followed the last read */
    assert_true(mtime_of(&w->b, "d") > stored);
}

/* Its time is high enough, but with a fast clock that would also be so if it had come first. */
static void a_write_before_the_first_read_stands_for_nothing(void **state)
{
    struct world *w = *state;
    int64_t stored;

    make_in(&w->a, dir, "1");
    stored = advance_by_b(w, "b");
    report_sharing(&w->a);
    assert_false(round_writes(w));
    assert_true(round_writes(w));
    assert_true(mtime_of(&w->b, "d") > stored);
}

static void a_write_of_an_earlier_time_stands_for_nothing(void **state)
{
    struct world *w = *state;
    int64_t before;

    make_in(&w->b, look(&w->b, ROOT, "d").id, "early");
    report_sharing(&w->b);
    change_shared(w, "1");
    assert_int_equal(dirtimes_sync(w->b.fs, &w->b.root), 0);
    before = mtime_of(&w->b, "d");
    assert_true(round_writes(w));
    assert_true(mtime_of(&w->b, "d") > before);
}

static void a_time_that_was_shown_does_not_go_back(void **state)
{
    struct world *w = *state;
    int64_t shown;

    change_shared(w, "1");
    (void)advance_by_b(w, "b");
    shown = mtime_of(&w->a, "d");
    (void)cost_of_round(w);
    assert_true(mtime_of(&w->a, "d") >= shown);
    assert_true(mtime_of(&w->b, "d") >= shown);
}

static void a_file_that_appears_after_the_first_read_needs_a_later_write(void **state)
{
    struct world *w = *state;
    struct fs_entry e;
    struct handle *h;
    int64_t stored;

    assert_int_equal(fs_create(w->a.fs, &w->a.root, dir, "f", 0644, O_WRONLY | O_CREAT, &e, &h), 0);
    report_sharing(&w->a);
    assert_false(round_writes(w));
    stored = advance_by_b(w, "b");
    mounted_close(&w->a, h); /* only now others see f */
    (void)cost_of_round(w);
    (void)cost_of_round(w);
    assert_true(mtime_of(&w->b, "d") > stored);
}

static void sync_all(void *arg)
{
    struct world *w = arg;

    assert_int_equal(dirtimes_sync(w->a.fs, &w->a.root), 0);
}

static void sync_one(void *arg)
{
    assert_int_equal(sync_dir(arg), 0);
}

static void end_mount(void *arg)
{
    struct world *w = arg;

    assert_int_equal(fs_flush_all(w->a.fs, &w->a.root), 0);
}

static void syncs_and_the_end_of_the_mount_do_not_wait_for_others(void **state)
{
    void (*const stores[])(void *) = {sync_all, sync_one, end_mount};
    struct world *w = *state;

    for (unsigned i = 0; i < 2 * sizeof(stores) / sizeof(stores[0]); i++) {
        char name[] = {(char)('a' + i), 0};
        int64_t before = mtime_of(&w->b, "d");
        unsigned n_calls;

        make_in(&w->a, dir, name);
        report_sharing(&w->a);
        if (i % 2 == 1)
            assert_false(round_writes(w));
        n_calls = testbed_n_calls(w->bed);
        stores[i / 2](w);
        assert_int_equal(testbed_n_calls(w->bed), n_calls + 1);
        assert_true(mtime_of(&w->b, "d") > before);
        assert_int_equal(cost_of_round(w), 0);
    }
}

static void what_changes_during_the_last_write_is_stored_before_the_mount_ends(void **state)
{
    struct world *w = *state;
    int64_t here;

    make_in(&w->a, dir, "1");
    testbed_after_write(w->bed, make_more, w);
    end_mount(w);
    here = mtime_of(&w->a, "d");
    assert_true(mtime_of(&w->b, "d") == here);
}

static void a_failed_read_leaves_the_time_to_a_write(void **state)
{
    struct world *w = *state;
    int64_t before = mtime_of(&w->b, "d");

    make_in(&w->a, dir, "1");
    report_sharing(&w->a);
    testbed_fail(w->bed, (struct fault){.err = -EHOSTDOWN, .once = true});
    assert_int_equal(cost_of_round(w), 2);
    assert_true(mtime_of(&w->b, "d") > before);
}

static void a_write_in_a_new_directory_of_the_name_stands_for_nothing(void **state)
{
    struct world *w = *state;
    int64_t before = mtime_of(&w->b, "d");

    change_shared(w, "1");
    assert_int_equal(fs_rename(w->b.fs, &w->b.root, ROOT, "d", ROOT, "e", false), 0);
    (void)make_dir(&w->b, ROOT, "d");
    (void)cost_of_round(w);
    track(&w->a, dir);
    (void)cost_of_round(w);
    assert_true(mtime_of(&w->b, "e") > before);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, fixture, mounts_teardown)
    const struct CMUnitTest tests[] = {
        TEST(all_that_changes_in_a_moment_is_stored_by_one_write),
        TEST(a_rename_touches_both_directories),
        TEST(fsync_and_the_end_of_the_mount_store_it_at_once),
        TEST(a_late_time_is_hidden_only_if_every_open_listing_has_its_change),
        TEST(what_could_not_be_stored_is_tried_again),
        TEST(a_file_that_others_see_later_than_the_time_moves_it_again),
        TEST(a_file_that_appears_while_the_time_is_being_stored_moves_it_again),
        TEST(a_directory_that_was_removed_does_not_come_back),
        TEST(the_time_follows_a_directory_that_another_mount_moves),
        TEST(what_moves_takes_its_time_along),
        TEST(a_directory_of_keys_alone_gets_no_record),
        TEST(rmdir_finds_a_directory_that_gets_its_record_between_two_pages),
        TEST(a_search_finds_a_directory_that_gets_its_record_between_two_pages),
        TEST(a_time_that_is_set_later_stays),
        TEST(a_time_whose_setting_failed_is_not_lost),
        TEST(changes_of_mode_and_attributes_lose_nothing),
        TEST(a_chmod_that_stores_an_earlier_time_does_not_override_this_one),
        TEST(a_rename_that_carries_an_earlier_time_does_not_override_this_one),
        TEST(a_recent_time_that_is_set_later_stays_through_a_chmod),
        TEST(a_chmod_does_not_bring_back_a_time_that_was_set_earlier),
        TEST(a_chmod_does_not_hide_an_upload_that_is_reported_late),
        TEST(what_changes_while_it_is_stored_is_stored_later),
        TEST(a_store_that_others_replace_at_once_is_looked_at_again),
        TEST(a_time_that_is_set_while_it_is_stored_stays),
        TEST(a_later_write_of_another_mount_stands_for_this_one),
        TEST(a_busy_mount_reads_once_a_round_while_others_write),
        TEST(a_write_before_the_first_read_stands_for_nothing),
        TEST(a_write_of_an_earlier_time_stands_for_nothing),
        TEST(a_time_that_was_shown_does_not_go_back),
        TEST(a_file_that_appears_after_the_first_read_needs_a_later_write),
        TEST(syncs_and_the_end_of_the_mount_do_not_wait_for_others),
        TEST(what_changes_during_the_last_write_is_stored_before_the_mount_ends),
        TEST(a_failed_read_leaves_the_time_to_a_write),
        TEST(a_write_in_a_new_directory_of_the_name_stands_for_nothing),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
