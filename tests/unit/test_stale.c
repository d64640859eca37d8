/* test_stale.c - what a mount shows while the change feed is live, but has not reported yet. */
#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <unistd.h>

#include <cmocka.h>

#include "tests/lib/testbed/mounts.h"

static uint64_t dir, file; /* the inodes of d and d/old on mount a */

static unsigned n_listed(struct mounted *m)
{
    struct fs_dirent e = {0};
    struct dir_handle *d;
    unsigned n = 0;

    assert_int_equal(fs_opendir(m->fs, &m->root, dir, &d), 0);
    while (fs_readdir(m->fs, &m->root, d, e.next_off, true, &e) > 0)
        n += !e.dots;
    fs_releasedir(m->fs, d);
    return n;
}

static int look_up(struct mounted *m, const char *name)
{
    return fs_lookup(m->fs, &m->root, dir, name, &(struct fs_entry){0});
}

static int setup(void **state)
{
    struct fs_entry e;
    struct world *w;

    (void)mounts_setup(state);
    w = *state;
    testbed_follow(w->bed);
    cache_on_live(fs_inodes(w->a.fs), true);
    assert_int_equal(fs_mkdir(w->a.fs, &w->a.root, INODE_ROOT, "d", 0755, &e), 0);
    dir = e.id;
    testbed_put(w->bed, "d/old", "1");
    testbed_put(w->bed, "d/sub/f", "1");
    assert_int_equal(fs_lookup(w->a.fs, &w->a.root, dir, "old", &e), 0);
    file = e.id;
    assert_int_equal(n_listed(&w->a), 2);
    return 0;
}

static void lookups_that_agree_keep_the_listing(void **state)
{
    struct world *w = *state;

    testbed_put(w->bed, "d/new", "");
    assert_int_equal(look_up(&w->a, "old"), 0);
    assert_int_equal(look_up(&w->a, "sub"), 0);
    assert_int_equal(look_up(&w->a, "other"), -ENOENT);
    assert_int_equal(n_listed(&w->a), 2);
}

static void listings_follow_lookups(void **state)
{
    struct world *w = *state;

    testbed_put(w->bed, "d/new", "");
    assert_int_equal(look_up(&w->a, "new"), 0);
    assert_int_equal(n_listed(&w->a), 3);
    testbed_put(w->bed, "d/tree/f", "");
    assert_int_equal(look_up(&w->a, "tree"), 0);
    assert_int_equal(n_listed(&w->a), 4);
    testbed_delete(w->bed, "d/sub/f");
    assert_int_equal(look_up(&w->a, "sub"), -ENOENT);
    assert_int_equal(n_listed(&w->a), 3);
}

static void listings_follow_failed_changes(void **state)
{
    struct world *w = *state;
    struct mounted *m = &w->a;

    testbed_put(w->bed, "d/new", "");
    assert_int_equal(fs_rmdir(m->fs, &m->root, INODE_ROOT, "d"), -ENOTEMPTY);
    assert_int_equal(n_listed(m), 3);
    testbed_put(w->bed, "d/taken", "");
    assert_int_equal(fs_symlink(m->fs, &m->root, "x", dir, "taken", &(struct fs_entry){0}),
                     -EEXIST);
    assert_int_equal(n_listed(m), 4);
    testbed_delete(w->bed, "d/old");
    assert_int_equal(fs_unlink(m->fs, &m->root, dir, "old"), -ESTALE); /* the kernel looks again */
    assert_int_equal(n_listed(m), 3);
}

static void stat_and_listings_follow_a_failed_open(void **state)
{
    struct world *w = *state;
    struct mounted *m = &w->a;
    struct handle *h;
    struct stat st;

    testbed_delete(w->bed, "d/old");
    assert_int_equal(fs_open(m->fs, &m->root, file, O_RDONLY, &h), -ESTALE);
    assert_int_equal(fs_getattr(m->fs, &m->root, file, NULL, &st), -ESTALE);
    assert_int_equal(n_listed(m), 1);
}

/* The draft's name was cached, but the second try's own lookup has ended that. */
static void an_open_survives_two_replacements(void **state)
{
    struct world *w = *state;
    struct mounted *m = &w->a;
    struct caller who = m->root;
    struct fs_entry e;
    struct handle *h;

    testbed_put(w->bed, "d/draft", "2");
    testbed_put(w->bed, "d/theirs", "3");
    who.pid = getpid();
    who.begun_us = clock_now_us();
    assert_int_equal(look_up(m, "draft"), 0); /* corrects the listing, and so grants nothing */
    assert_int_equal(fs_lookup(m->fs, &who, dir, "draft", &e), 0);
    assert_int_not_equal(e.name_s, 0);
    assert_int_equal(fs_rename(m->fs, &who, dir, "draft", dir, "old", 0), 0);
    assert_int_equal(fs_open(m->fs, &who, file, O_RDONLY, &h), -ESTALE);
    assert_int_equal(fs_lookup(m->fs, &who, dir, "old", &e), 0);
    testbed_rename(w->bed, "d/theirs", "d/old");
    assert_int_equal(look_up(m, "old"), 0);
    assert_int_equal(fs_open(m->fs, &who, e.id, O_RDONLY, &h), 0);
    mounted_close(m, h);
}

static void invalidation_for_a_lock_drops_listings(void **state)
{
    struct world *w = *state;

    testbed_put(w->bed, "d/new", "");
    cache_invalidate_all(fs_inodes(w->a.fs));
    assert_int_equal(n_listed(&w->a), 3);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, mounts_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(lookups_that_agree_keep_the_listing),    TEST(listings_follow_lookups),
        TEST(listings_follow_failed_changes),         TEST(stat_and_listings_follow_a_failed_open),
        TEST(invalidation_for_a_lock_drops_listings), TEST(an_open_survives_two_replacements),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
