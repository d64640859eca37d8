/* test_stale.c - what a mount shows while the change feed is live, but has not reported yet. */
#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <unistd.h>

#include <cmocka.h>

#include "fs/core/core.h"
#include "fs/vfs/tracker.h"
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

static bool root_attrs_hold(struct mounted *m)
{
    struct stat st;

    assert_int_equal(fs_getattr(m->fs, &m->root, INODE_ROOT, NULL, &st), 0);
    return fs_attrs_hold(m->fs, INODE_ROOT, &st);
}

/* A revocation that overtook the first reply would leave the kernel with mode 0. */
static void the_root_has_no_attributes_to_revoke_before_its_first_lookup(void **state)
{
    struct world *w = *state;
    struct mounted *b = &w->b;

    b->fs->checks_permissions = true;
    cache_on_live(fs_inodes(b->fs), true);
    assert_false(root_attrs_hold(b));
    b->root.begun_us = clock_now_us();
    assert_int_equal(fs_lookup(b->fs, &b->root, INODE_ROOT, "d", &(struct fs_entry){0}), 0);
    assert_true(root_attrs_hold(b));
}

/* --- what a thread's earlier requests prove --- */

static struct caller *request(struct caller *who, enum fs_call call)
{
    who->call = call;
    who->begun_us = clock_now_us();
    return who;
}

/* Returns the inode of d/NAME, a new file whose name the kernel may cache. */
static uint64_t cached_file(struct world *w, const char *key)
{
    const char *name = key + strlen("d/");
    struct fs_entry e;

    testbed_put(w->bed, key, "old");
    assert_int_equal(look_up(&w->a, name), 0);
    assert_int_equal(fs_lookup(w->a.fs, request(&w->a.root, CALL_LOOKUP), dir, name, &e), 0);
    assert_int_not_equal(e.name_s, 0);
    return e.id;
}

static int try_open(struct mounted *m, struct caller *who, uint64_t id)
{
    struct handle *h;
    int err = fs_open(m->fs, request(who, CALL_OPEN), id, O_RDWR | O_APPEND, &h);

    if (err == 0)
        mounted_close(m, h);
    return err;
}

/* Returns a thread that has just got -ESTALE for d/old. */
static struct caller refused_thread(struct world *w, pid_t thread)
{
    struct caller who = w->a.root;

    who.pid = thread;
    testbed_delete(w->bed, "d/old");
    assert_int_equal(try_open(&w->a, &who, file), -ESTALE);
    return who;
}

static void stall(void)
{
    assert_int_equal(nanosleep(&(struct timespec){.tv_sec = 2}, NULL), 0);
}

static void the_lookup_of_another_link_does_not_vouch_for_a_cached_name(void **state)
{
    struct world *w = *state;
    struct mounted *m = &w->a;
    uint64_t id = cached_file(w, "d/f");
    struct caller who = refused_thread(w, getpid());
    struct fs_entry e;

    testbed_put(w->bed, "d/f.new", "new");
    assert_int_equal(fs_link(m->fs, request(&who, CALL_LINK), id, dir, "f.bak", &e), 0);
    assert_int_equal(fs_lookup(m->fs, request(&who, CALL_LOOKUP), dir, "f.bak", &e), 0);
    assert_int_equal(e.id, id);
    testbed_rename(w->bed, "d/f.new", "d/f");
    assert_int_equal(try_open(m, &who, id), -ESTALE);
}

static void a_refusal_does_not_count_for_another_thread_in_its_slot(void **state)
{
    struct world *w = *state;
    struct mounted *m = &w->a;
    uint64_t id = cached_file(w, "d/f");
    struct caller who;
    struct handle *reader;

    assert_int_equal(fs_open(m->fs, &m->root, id, O_RDONLY, &reader), 0);
    assert_int_equal(fs_unlink(m->fs, &m->root, dir, "f"), 0);
    who = refused_thread(w, 7);
    who.pid += 1 << 16;
    assert_int_equal(try_open(m, &who, id), -ESTALE);
    assert_int_equal(try_open(m, &who, id), 0); /* as through /proc/self/fd */
    mounted_close(m, reader);
}

static void calls_that_stall_until_an_outdated_name_has_ended_are_refused_once(void **state)
{
    struct world *w = *state;
    struct mounted *m = &w->a;
    uint64_t id = cached_file(w, "d/f");
    struct caller who = m->root;
    struct fs_entry e;

    testbed_rename(w->bed, "d/f", "d/f.1");
    testbed_put(w->bed, "d/f", "new");
    assert_int_equal(look_up(m, "f"), 0);
    stall();
    who.pid = getpid();
    assert_int_equal(try_open(m, &who, id), -ESTALE);
    assert_int_equal(try_open(m, &who, id), 0); /* as through a bind mount */
    assert_int_equal(fs_link(m->fs, request(&who, CALL_LINK), id, dir, "g", &e), -ESTALE);
    assert_int_equal(fs_link(m->fs, request(&who, CALL_LINK), id, dir, "g", &e), 0);
}

static void end_name(struct inode_table *t, struct inode *in)
{
    kernel_name_revoked(t, in->id, clock_now_us() + WALK_US); /* too late to need a repetition */
    while (kernel_may_have_name(t, NULL, in))
        nanosleep(&(struct timespec){.tv_nsec = 10000000}, NULL);
}

/* The first call may have used f, so its walk keeps that name in doubt for as long as it lasts. */
static void a_slow_call_does_not_cost_the_open_of_another_link_its_second_try(void **state)
{
    struct world *w = *state;
    struct mounted *m = &w->a;
    struct inode_table *t = fs_inodes(m->fs);
    uint64_t id = cached_file(w, "d/f");
    struct caller slow = m->root, who = m->root;
    struct inode *in = inode_get(t, id);
    struct handle *reader;
    struct fs_entry e;

    kernel_set_ops(t, (struct kernel_ops){.expires_names = true});
    assert_int_equal(fs_open(m->fs, &m->root, id, O_RDONLY, &reader), 0);
    slow.pid = 7;
    who.pid = getpid();
    assert_int_equal(fs_link(m->fs, request(&m->root, CALL_LINK), id, dir, "g", &e), 0);
    assert_int_equal(fs_link(m->fs, request(&m->root, CALL_LINK), id, dir, "h", &e), 0);
    (void)request(&slow, CALL_OPEN);
    end_name(t, in);
    assert_int_equal(fs_lookup(w->b.fs, &w->b.root, INODE_ROOT, "d", &e), 0);
    assert_int_equal(fs_unlink(w->b.fs, &w->b.root, e.id, "f"), 0);
    assert_true(kernel_may_have_name(t, &slow, in));
    assert_int_equal(try_open(m, &who, id), -ESTALE);
    assert_int_equal(fs_lookup(m->fs, request(&who, CALL_LOOKUP), dir, "g", &e), 0);
    assert_int_equal(e.id, id);
    assert_true(kernel_may_have_name(t, &slow, in));
    assert_int_equal(try_open(m, &who, id), 0);
    assert_int_equal(try_open(m, &slow, id), -ESTALE);
    mounted_close(m, reader);
    inode_put(t, in);
}

static void a_slow_call_does_not_admit_a_stalled_open_to_a_renamed_file(void **state)
{
    struct world *w = *state;
    struct mounted *m = &w->a;
    struct inode_table *t = fs_inodes(m->fs);
    uint64_t id = cached_file(w, "d/f");
    struct caller slow = m->root, stalled = m->root;
    struct inode *in = inode_get(t, id);
    struct handle *reader;

    kernel_set_ops(t, (struct kernel_ops){.expires_names = true});
    assert_int_equal(fs_open(m->fs, &m->root, id, O_RDONLY, &reader), 0);
    slow.pid = 7;
    stalled.pid = getpid();
    (void)request(&slow, CALL_OPEN);
    testbed_rename(w->bed, "d/f", "d/f.1");
    testbed_put(w->bed, "d/f", "new");
    assert_int_equal(look_up(m, "f"), 0);
    end_name(t, in);
    assert_true(kernel_may_have_name(t, &slow, in));
    assert_int_equal(look_up(m, "f.1"), 0);
    assert_true(inode_is_named(in));
    assert_int_equal(try_open(m, &stalled, id), -ESTALE);
    assert_int_equal(try_open(m, &stalled, id), 0);
    mounted_close(m, reader);
    inode_put(t, in);
}

/* The kernel would give the new name to its entry of the replaced file, which stat would show. */
static void a_rename_by_the_cached_name_of_a_replaced_file_is_refused_once(void **state)
{
    struct world *w = *state;
    struct mounted *m = &w->a;
    struct span value;

    (void)cached_file(w, "d/f");
    testbed_rename(w->bed, "d/old", "d/f");
    assert_int_equal(fs_rename(m->fs, request(&m->root, CALL_RENAME), dir, "f", dir, "g", 0),
                     -ESTALE);
    assert_false(testbed_get(w->bed, "d/g", NULL));
    assert_int_equal(look_up(m, "f"), 0);
    testbed_rename(w->bed, "d/sub/f", "d/f");
    assert_int_equal(fs_rename(m->fs, request(&m->root, CALL_RENAME), dir, "f", dir, "g", 0), 0);
    assert_true(testbed_get(w->bed, "d/g", &value));
    assert_true(span_eq(value, span_str("1")));
}

/* The lookup was for the replaced file's entry. The kernel then moved the cached one over that. */
static void a_lookup_during_a_rename_does_not_end_the_moved_name(void **state)
{
    struct world *w = *state;
    struct mounted *m = &w->a;
    struct caller who = m->root;
    struct handle *reader, *h;
    struct fs_entry e;
    uint64_t id;

    who.pid = getpid();
    mounted_put(m, "draft", "old");
    assert_int_equal(fs_lookup(m->fs, &m->root, INODE_ROOT, "draft", &e), 0);
    assert_int_not_equal(e.name_s, 0);
    reader = mounted_open(m, "draft", O_RDONLY, &id);
    kernel_refuse_key(fs_inodes(m->fs), span_str("f"), who.pid + 1); /* so f is contended */
    stall();
    assert_int_equal(fs_rename(m->fs, &m->root, INODE_ROOT, "draft", INODE_ROOT, "f", 0), 0);
    assert_int_equal(fs_lookup(m->fs, request(&who, CALL_LOOKUP), INODE_ROOT, "f", &e), 0);
    assert_int_equal(e.name_s, 0);
    mounted_put(&w->b, "draft", "new");
    assert_int_equal(fs_rename(w->b.fs, &w->b.root, INODE_ROOT, "draft", INODE_ROOT, "f", 0), 0);
    assert_int_equal(fs_open(m->fs, request(&who, CALL_OPEN), id, O_RDONLY, &h), -ESTALE);
    mounted_close(m, reader);
}

/* The rename moves the entry of a proxy, so the second try's lookup still counts for d/f. */
static void a_rename_by_its_new_name_does_not_cost_a_moved_file_a_second_try(void **state)
{
    struct world *w = *state;
    struct mounted *m = &w->a;
    uint64_t id = cached_file(w, "d/f");
    struct caller who = refused_thread(w, getpid()), other = m->root;
    struct handle *reader;
    struct fs_entry e;

    other.pid = 7;
    assert_int_equal(fs_open(m->fs, &m->root, id, O_RDONLY, &reader), 0);
    kernel_refuse_key(fs_inodes(m->fs), span_str("d/f"), who.pid); /* so f is contended */
    assert_int_equal(fs_lookup(m->fs, request(&who, CALL_LOOKUP), dir, "f", &e), 0);
    assert_int_equal(e.name_s, 0);
    testbed_rename(w->bed, "d/f", "d/g");
    assert_int_equal(fs_lookup(m->fs, request(&m->root, CALL_LOOKUP), dir, "g", &e), 0);
    assert_int_not_equal(e.id, id);
    assert_int_equal(fs_rename(m->fs, request(&m->root, CALL_RENAME), dir, "g", dir, "h", 0), 0);
    assert_int_equal(try_open(m, &who, id), 0);
    assert_int_equal(try_open(m, &other, id), -ESTALE);
    mounted_close(m, reader);
}

/* ESTALE for a revalidation ends no walk, and an unknown thread has no evidence of its own. */
static void a_walk_through_a_moved_directory_is_refused_after_its_revalidation_too(void **state)
{
    struct world *w = *state;
    struct mounted *m = &w->a;
    struct caller who = m->root;
    struct fs_entry e;

    who.pid = 0;
    assert_int_equal(fs_lookup(m->fs, request(&who, CALL_LOOKUP), INODE_ROOT, "d", &e), 0);
    assert_int_not_equal(e.name_s, 0);
    assert_int_equal(fs_lookup(w->b.fs, &w->b.root, INODE_ROOT, "d", &e), 0);
    assert_int_equal(fs_rename(w->b.fs, &w->b.root, INODE_ROOT, "d", INODE_ROOT, "e", 0), 0);
    for (int i = 0; i < 3; i++) /* the third is a second try, as from a working directory */
        assert_int_equal(fs_lookup(m->fs, request(&who, CALL_LOOKUP), dir, "old", &e),
                         i < 2 ? -ESTALE : 0);
}

static void a_slow_walk_through_an_old_name_is_remembered(void **state)
{
    struct world *w = *state;
    struct caller who = w->a.root;

    who.pid = getpid();
    assert_true(walks_note_astray(w->a.fs->walks, request(&who, CALL_LOOKUP)));
    stall();
    for (int i = 0; i < 2; i++)
        assert_int_equal(
            fs_mkdir(w->a.fs, request(&who, CALL_MKDIR), dir, "new", 0755, &(struct fs_entry){0}),
            i == 0 ? -ESTALE : 0);
}

static void a_recent_refusal_grants_no_rights(void **state)
{
    struct world *w = *state;
    struct mounted *a = &w->a, *b = &w->b;
    struct attr_change touch = {.set = CHANGE_MTIME}, protect = {.set = CHANGE_MODE, .mode = 0644};
    uint64_t here, there;
    struct stat st;

    a->fs->checks_permissions = true;
    mounted_close(b, mounted_create(b, "f", 0666, O_WRONLY, &there));
    mounted_close(a, mounted_open(a, "f", O_RDONLY, &here));
    assert_int_equal(fs_setattr(b->fs, &b->root, there, NULL, &protect, UINT64_MAX, &st), 0);
    for (int i = 0; i < 2; i++)
        assert_int_equal(
            fs_setattr(a->fs, request(&a->user, CALL_SETATTR), here, NULL, &touch, UINT64_MAX, &st),
            -ESTALE);
}

static void invalidation_for_a_lock_drops_listings(void **state)
{
    struct world *w = *state;

    testbed_put(w->bed, "d/new", "");
    cache_invalidate_all(fs_inodes(w->a.fs));
    assert_int_equal(n_listed(&w->a), 3);
}

static void an_upload_under_an_unknown_reader_revokes_the_name(void **state)
{
    struct world *w = *state;
    struct mounted *m = &w->a;
    uint64_t id = cached_file(w, "d/f");
    struct read_result res = {0};
    struct handle *reader;

    assert_int_equal(fs_open(m->fs, &m->root, id, O_RDONLY, &reader), 0);
    tracker_revoke_replaced_name(m->fs, reader->file);
    assert_true(kernel_trusts_name(m->fs->inodes, id));
    testbed_put(w->bed, "d/f", "longer");
    assert_int_equal(bound_read(m->fs, &m->root, file_inode(reader->file), REACH_HANDLE,
                                (struct read_args){0}, &res, &(struct found){0}),
                     0);
    read_result_fini(&res);
    assert_true(kernel_trusts_name(m->fs->inodes, id));
    tracker_revoke_replaced_name(m->fs, reader->file);
    assert_false(kernel_trusts_name(m->fs->inodes, id));
    mounted_close(m, reader);
}

/* Looks d/f up without getting a cached name. Another open and an upload make a pre-image. */
static uint64_t look_up_before_preimage(struct world *w, struct caller *who, struct handle **first)
{
    struct mounted *m = &w->a;
    struct fs_entry e;

    who->pid = getpid();
    testbed_put(w->bed, "d/f", "old");
    cache_on_live(fs_inodes(m->fs), false);
    assert_int_equal(fs_lookup(m->fs, request(who, CALL_LOOKUP), dir, "f", &e), 0);
    assert_int_equal(e.name_s, 0);
    assert_int_equal(fs_open(m->fs, request(&m->root, CALL_OPEN), e.id, O_RDONLY, first), 0);
    testbed_put(w->bed, "d/f", "longer");
    stall();
    return e.id;
}

static void an_open_that_an_upload_has_overtaken_shares_the_old_version(void **state)
{
    struct world *w = *state;
    struct mounted *m = &w->a;
    struct caller who = m->root;
    struct handle *first, *h;
    uint64_t id = look_up_before_preimage(w, &who, &first);
    struct fs_entry e;

    assert_int_equal(fs_open(m->fs, request(&who, CALL_OPEN), id, O_RDONLY, &h), 0);
    assert_int_equal(h->page_use, PAGES_KEEP);
    assert_int_equal(file_shown_meta(h->file, handle_inode(h)).size, strlen("old"));
    assert_int_equal(fs_lookup(m->fs, request(&who, CALL_LOOKUP), dir, "f", &e), 0);
    assert_int_equal(e.st.st_size, strlen("longer"));
    assert_int_not_equal(e.id, id);
    mounted_close(m, h);
    mounted_close(m, first);
}

static void stat_shows_own_appends_to_a_file_that_was_renamed_and_renamed_back(void **state)
{
    struct world *w = *state;
    struct handle *h;
    struct fs_entry e;
    struct stat st;

    mounted_put(&w->b, "f", "old");
    assert_int_equal(fs_lookup(w->a.fs, &w->a.root, INODE_ROOT, "f", &e), 0);
    testbed_rename(w->bed, "f", "g");
    h = mounted_open(&w->a, "g", O_WRONLY | O_APPEND, NULL);
    mounted_write(&w->a, h, 3, "+new");
    mounted_close(&w->a, h);
    testbed_rename(w->bed, "g", "f");
    assert_int_equal(fs_getattr(w->a.fs, &w->a.root, e.id, NULL, &st), 0);
    assert_int_equal(st.st_size, 7);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, mounts_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(lookups_that_agree_keep_the_listing),
        TEST(listings_follow_lookups),
        TEST(listings_follow_failed_changes),
        TEST(stat_and_listings_follow_a_failed_open),
        TEST(stat_shows_own_appends_to_a_file_that_was_renamed_and_renamed_back),
        TEST(invalidation_for_a_lock_drops_listings),
        TEST(an_open_survives_two_replacements),
        TEST(the_root_has_no_attributes_to_revoke_before_its_first_lookup),
        TEST(the_lookup_of_another_link_does_not_vouch_for_a_cached_name),
        TEST(a_refusal_does_not_count_for_another_thread_in_its_slot),
        TEST(calls_that_stall_until_an_outdated_name_has_ended_are_refused_once),
        TEST(a_slow_call_does_not_cost_the_open_of_another_link_its_second_try),
        TEST(a_slow_call_does_not_admit_a_stalled_open_to_a_renamed_file),
        TEST(a_rename_by_the_cached_name_of_a_replaced_file_is_refused_once),
        TEST(a_walk_through_a_moved_directory_is_refused_after_its_revalidation_too),
        TEST(a_slow_walk_through_an_old_name_is_remembered),
        TEST(a_recent_refusal_grants_no_rights),
        TEST(an_upload_under_an_unknown_reader_revokes_the_name),
        TEST(a_lookup_during_a_rename_does_not_end_the_moved_name),
        TEST(a_rename_by_its_new_name_does_not_cost_a_moved_file_a_second_try),
        TEST(an_open_that_an_upload_has_overtaken_shares_the_old_version),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
