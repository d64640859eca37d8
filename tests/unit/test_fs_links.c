/* test_fs_links.c - hard links in the core of the mount, between two mounts and in outages. */
#include "tests/lib/testbed/mounts.h"

#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <sys/xattr.h>

#include <cmocka.h>

#include "fs/file/internal.h"
#include "fs/lock/internal.h"
#include "fs/vfs/tracker.h"

#define ROOT 1u
#define SWEEP_MAX 100u
#define WRITEBACK_TICKS 8

/* Returns the attributes behind a name; all zero if there is no such name. */
static struct fs_entry look(struct mounted *m, const char *name)
{
    struct fs_entry e = {0};
    int err = fs_lookup(m->fs, &m->root, ROOT, name, &e);

    assert_true(err == 0 || err == -ENOENT);
    return e;
}

static int link_to(struct mounted *m, uint64_t id, const char *name)
{
    return fs_link(m->fs, &m->root, id, ROOT, name, &(struct fs_entry){0});
}

/* Makes f and g, two names of one file. */
static void put_linked(struct world *w)
{
    mounted_put(&w->a, "f", "old");
    assert_int_equal(link_to(&w->a, look(&w->a, "f").id, "g"), 0);
}

static void both_names_are_one_file_on_another_mount(void **state)
{
    struct world *w = *state;
    struct fs_entry f, g;

    put_linked(w);
    f = look(&w->b, "f");
    g = look(&w->b, "g");
    assert_int_equal(f.id, g.id);
    assert_int_equal(g.st.st_ino, look(&w->a, "f").st.st_ino);
    assert_int_equal(g.st.st_nlink, 2);
    mounted_put(&w->b, "g", "new");
    assert_holds(w, "f", "new");
    assert_int_equal(link_to(&w->b, f.id, "g"), -EEXIST);
    assert_int_equal(look(&w->a, "f").st.st_nlink, 2);
}

static void a_link_stores_the_unflushed_writes_first(void **state)
{
    struct world *w = *state;
    uint64_t id;
    struct handle *h = mounted_create(&w->a, "f", 0644, 0, &id);

    mounted_write(&w->a, h, 0, "dirty");
    assert_int_equal(link_to(&w->a, id, "g"), 0);
    assert_holds(w, "g", "dirty");
    mounted_close(&w->a, h);
}

static void writes_follow_a_file_whose_first_name_another_mount_removes(void **state)
{
    struct world *w = *state;
    struct handle *h;

    mounted_put(&w->a, "f", "old");
    h = mounted_open(&w->a, "f", O_WRONLY | O_APPEND, NULL);
    mounted_write(&w->a, h, 0, "+");
    assert_int_equal(link_to(&w->b, look(&w->b, "f").id, "g"), 0);
    assert_int_equal(fs_unlink(w->b.fs, &w->b.root, ROOT, "f"), 0);
    assert_int_equal(fs_fsync(w->a.fs, &w->a.root, h), 0);
    assert_holds(w, "g", "old+");
    assert_false(testbed_get(w->bed, "f", NULL));
    assert_int_equal(fs_unlink(w->b.fs, &w->b.root, ROOT, "g"), 0);
    mounted_write(&w->a, h, 0, "lost");
    assert_int_equal(fs_flush(w->a.fs, &w->a.root, h), -ESTALE);
    assert_int_equal(fs_release(w->a.fs, &w->a.root, h), -ESTALE);
    assert_int_equal(testbed_n_live(w->bed), 0);
}

/* The mount still has an inode for the file that had the new name before. */
static void a_file_keeps_its_inode_when_a_reused_name_becomes_its_last(void **state)
{
    struct world *w = *state;
    struct handle *h;
    uint64_t id;

    mounted_put(&w->a, "g", "earlier");
    assert_int_equal(fs_unlink(w->b.fs, &w->b.root, ROOT, "g"), 0);
    h = mounted_create(&w->a, "f", 0644, 0, &id);
    assert_int_equal(link_to(&w->a, id, "g"), 0);
    assert_int_equal(fs_unlink(w->a.fs, &w->a.root, ROOT, "f"), 0);
    assert_int_equal(look(&w->a, "g").id, id);
    assert_int_equal(fs_unlink(w->a.fs, &w->a.root, ROOT, "g"), 0);
    mounted_write(&w->a, h, 0, "still usable");
    mounted_close(&w->a, h);
}

static void move_home_once_the_responses_are_lost(void *arg)
{
    struct world *w = arg;

    if (testbed_heal(w->bed))
        assert_int_equal(fs_unlink(w->b.fs, &w->b.root, ROOT, "g"), 0);
}

static void a_retried_unlink_leaves_the_file_although_its_home_has_moved(void **state)
{
    struct world *w = *state;
    uint64_t id;

    put_linked(w);
    id = look(&w->a, "f").id;
    for (unsigned n = 0; testbed_get(w->bed, "g", NULL); n++) {
        assert_true(n < SWEEP_MAX);
        assert_int_equal(link_to(&w->a, id, "h"), 0);
        testbed_fail(w->bed, (struct fault){.err = -EHOSTDOWN, .is_applied = true});
        testbed_before_round(w->bed, n, move_home_once_the_responses_are_lost, w);
        assert_int_equal(fs_unlink(w->a.fs, &w->a.root, ROOT, "h"), 0);
    }
    assert_int_equal(link_to(&w->a, id, "h"), 0);
    assert_int_equal(look(&w->b, "h").st.st_nlink, 2);
}

/* Opens f, whose pages then count as just dropped. */
static struct handle *open_synced(struct mounted *m)
{
    struct handle *h = mounted_open(m, "f", O_RDWR, NULL);

    h->file->links.synced_us = clock_now_us();
    return h;
}

static int look_and_unlink(struct mounted *m, const char *name)
{
    (void)look(m, name);
    return fs_unlink(m->fs, &m->root, ROOT, name);
}

static void an_unlink_is_refused_only_once_although_its_file_is_reopened(void **state)
{
    struct world *w = *state;
    struct mounted *b = &w->b;
    struct handle *h;

    put_linked(w);
    assert_int_equal(link_to(&w->a, look(&w->a, "f").id, "h"), 0);
    h = open_synced(b);
    assert_int_equal(look_and_unlink(b, "h"), -ESTALE);
    assert_int_equal(look_and_unlink(b, "h"), 0);
    assert_int_equal(look_and_unlink(b, "g"), -ESTALE);
    mounted_close(b, h);
    h = open_synced(b);
    assert_int_equal(look_and_unlink(b, "g"), 0);
    mounted_close(b, h);
    assert_int_equal(look(b, "f").st.st_nlink, 1);
}

static void an_unlink_is_refused_only_once_although_its_second_try_is_slow(void **state)
{
    struct world *w = *state;
    struct mounted *b = &w->b;
    struct handle *h;

    put_linked(w);
    assert_int_equal(link_to(&w->a, look(&w->a, "f").id, "h"), 0);
    h = open_synced(b);
    assert_int_equal(look_and_unlink(b, "h"), -ESTALE);
    b->fs->walk_refused_us = 0; /* as if that was long ago */
    assert_int_equal(look_and_unlink(b, "g"), -ESTALE);
    assert_int_equal(look_and_unlink(b, "g"), 0);
    assert_int_equal(look_and_unlink(b, "h"), 0);
    mounted_close(b, h);
}

/* The call has stalled since its walk, and the kernel has dropped that name meanwhile. */
static void a_link_of_a_replaced_file_is_refused_so_that_it_walks_again(void **state)
{
    struct world *w = *state;
    struct handle *h;
    struct stat st;
    uint64_t id;

    mounted_put(&w->b, "f", "old");
    id = look(&w->a, "f").id;
    h = mounted_open(&w->a, "f", O_RDONLY, NULL);
    assert_int_equal(fs_unlink(w->b.fs, &w->b.root, ROOT, "f"), 0);
    mounted_put(&w->b, "f", "new");
    assert_int_not_equal(look(&w->a, "f").id, id);
    assert_int_equal(fs_getattr(w->a.fs, &w->a.root, id, h, &st), 0);
    kernel_name_revoked(fs_inodes(w->a.fs), id, clock_now_us());
    kernel_await_name_end(fs_inodes(w->a.fs), file_inode(h->file));
    w->a.root.begun_us = clock_now_us();
    assert_int_equal(link_to(&w->a, id, "g"), -ESTALE);
    assert_int_equal(link_to(&w->a, look(&w->a, "f").id, "g"), 0);
    assert_holds(w, "g", "new");
    mounted_close(&w->a, h);
}

#define OPEN_FOR_EXEC 0x20 /* the kernel's __FMODE_EXEC */

/* An older kernel of mount a runs f, and still caches it when b has linked and overwritten it. */
static struct handle *read_overwritten_alias(struct world *w, uint64_t *id)
{
    struct mounted *a = &w->a;
    struct handle *reader;
    struct stat st;

    mounted_put(&w->b, "f", "old");
    testbed_follow(w->bed);
    cache_on_live(fs_inodes(a->fs), true);
    *id = look(a, "f").id;
    assert_int_equal(link_to(&w->b, look(&w->b, "f").id, "g"), 0);
    assert_int_equal(fs_open(a->fs, &a->root, *id, O_RDONLY | OPEN_FOR_EXEC, &reader), 0);
    mounted_put(&w->b, "g", "longer");
    cache_invalidate_all(fs_inodes(a->fs));
    assert_int_equal(fs_getattr(a->fs, &a->root, *id, reader, &st), 0);
    assert_int_equal(st.st_size, 3);
    assert_true(kernel_keeps_alias(fs_inodes(a->fs), file_inode(reader->file)));
    return reader;
}

static void a_cached_alias_does_not_lead_to_the_version_that_a_program_keeps(void **state)
{
    struct world *w = *state;
    uint64_t id;
    struct handle *reader = read_overwritten_alias(w, &id), *h;

    assert_int_equal(fs_open(w->a.fs, &w->a.root, id, O_RDONLY, &h), -ESTALE);
    assert_int_equal(look(&w->a, "f").st.st_size, 6);
    mounted_close(&w->a, reader);
}

static void a_container_revokes_the_alias_of_a_version_that_a_program_keeps(void **state)
{
    struct world *w = *state;
    uint64_t id;
    struct handle *reader;

    w->a.root.pid = 0;
    reader = read_overwritten_alias(w, &id);
    tracker_revoke_replaced_name(w->a.fs, reader->file);
    assert_false(kernel_keeps_alias(fs_inodes(w->a.fs), file_inode(reader->file)));
    mounted_close(&w->a, reader);
}

static void a_rename_over_one_name_leaves_the_file_to_the_other(void **state)
{
    struct world *w = *state;

    put_linked(w);
    mounted_put(&w->b, "h", "new");
    assert_int_equal(fs_rename(w->b.fs, &w->b.root, ROOT, "h", ROOT, "f", 0), 0);
    assert_holds(w, "f", "new");
    assert_holds(w, "g", "old");
    assert_int_equal(look(&w->a, "g").st.st_nlink, 1);
}

static void stat_adds_unflushed_appends_to_the_newest_size(void **state)
{
    struct world *w = *state;
    struct mounted *a = &w->a;
    struct handle *mine, *theirs;
    struct stat st;

    put_linked(w);
    testbed_follow(w->bed);
    cache_on_live(fs_inodes(a->fs), true);
    mine = mounted_open(a, "f", O_WRONLY | O_APPEND, NULL);
    theirs = mounted_open(&w->b, "f", O_WRONLY | O_APPEND, NULL);
    mounted_write(&w->b, theirs, 3, "+b");
    mounted_close(&w->b, theirs);
    mounted_write(a, mine, 3, "+a");
    assert_int_equal(fs_getattr(a->fs, &a->root, look(a, "g").id, NULL, &st), 0);
    assert_int_equal(st.st_size, 7);
    mounted_close(a, mine);
    assert_holds(w, "f", "old+b+a");
}

/* Opens f for reading and writing, and exchanges it with g. The mount has not loaded its bytes. */
static struct handle *open_and_exchange(struct world *w)
{
    struct mounted *a = &w->a;
    struct handle *h;

    testbed_follow(w->bed);
    cache_on_live(fs_inodes(a->fs), true);
    mounted_put(a, "f", "old");
    mounted_put(a, "g", "other");
    mounted_put(a, "h", "successor");
    (void)look(a, "f"); /* corrects the listing, so that the next lookup may grant the name */
    assert_int_not_equal(look(a, "f").name_s, 0);
    h = mounted_open(a, "f", O_RDWR, NULL);
    (void)look(a, "g");
    assert_int_equal(fs_rename(a->fs, &a->root, ROOT, "g", ROOT, "f", RENAME_EXCHANGE), 0);
    file_lock(h->file);
    base_set_pinned_locked(h->file, NULL); /* as after a commit of write-behind */
    file_unlock(h->file);
    return h;
}

static void assert_reads_old(struct mounted *m, struct handle *h)
{
    struct value v = {0};

    assert_int_equal(fs_read(m->fs, &m->root, h, 0, 9, &v), 0);
    assert_true(span_eq(value_span(v), span_str("old")));
    value_fini(&v);
    mounted_close(m, h);
}

static void an_exchanged_file_stays_readable_after_its_own_mount_has_replaced_it(void **state)
{
    struct world *w = *state;
    struct handle *h = open_and_exchange(w);

    assert_int_equal(fs_rename(w->a.fs, &w->a.root, ROOT, "h", ROOT, "g", 0), 0);
    assert_reads_old(&w->a, h);
}

/* A check during the exchange misses the file at its old name, which the kernel then moves. */
static void a_container_changes_an_exchanged_file_by_its_descriptor(void **state)
{
    struct world *w = *state;
    struct mounted *m = &w->a;
    struct handle *h;
    uint64_t id;

    m->root.pid = 0;
    testbed_follow(w->bed);
    cache_on_live(fs_inodes(m->fs), true);
    mounted_put(&w->b, "f", "old");
    mounted_put(&w->b, "g", "other");
    h = mounted_open(m, "f", O_RDONLY, &id);
    assert_int_equal(fs_rename(m->fs, &m->root, ROOT, "g", ROOT, "f", RENAME_EXCHANGE), 0);
    inode_set_state(fs_inodes(m->fs), file_inode(h->file), INODE_MOVED);
    assert_int_equal(fs_setxattr(m->fs, &m->root, id, "user.a", span_str("1"), 0), 0);
    assert_int_equal(fs_setxattr(w->b.fs, &w->b.root, look(&w->b, "g").id, "user.a", span_str("2"),
                                 XATTR_CREATE),
                     -EEXIST);
    mounted_close(m, h);
}

static void assert_held(void *file)
{
    assert_int_equal(((struct file *)file)->state, FILE_HELD);
}

/* Otherwise a refresh meanwhile would take the deletion for another client's. */
static void an_exchanged_file_is_held_and_stays_readable_when_its_mount_deletes_it(void **state)
{
    struct world *w = *state;
    struct handle *h = open_and_exchange(w);

    testbed_after_write(w->bed, assert_held, h->file);
    assert_int_equal(fs_unlink(w->a.fs, &w->a.root, ROOT, "g"), 0);
    assert_reads_old(&w->a, h);
}

static void run_write_back(void *arg)
{
    struct world *w = arg;

    for (int i = 0; i < WRITEBACK_TICKS; i++)
        (void)testbed_run_delayed(w->bed);
}

/* Renames `from` to `to`, or unlinks it, just when the write-back of f and g is due. */
static void check_ctime_after_name_change(struct world *w, const char *from, const char *to)
{
    struct mounted *a = &w->a;
    struct handle *h;
    int64_t shown_ns;

    put_linked(w);
    mounted_put(a, "other", "");
    h = mounted_open(a, "f", O_WRONLY, NULL);
    mounted_write(a, h, 0, "new");
    (void)look(a, "g");
    testbed_hold(w->bed);
    testbed_after_write(w->bed, run_write_back, w);
    assert_int_equal(to != NULL ? fs_rename(a->fs, &a->root, ROOT, from, ROOT, to, 0)
                                : fs_unlink(a->fs, &a->root, ROOT, from),
                     0);
    shown_ns = file_status(h->file).meta.ctime_ns;
    run_write_back(w);
    testbed_deliver(w->bed);
    assert_holds(w, "f", "new");
    assert_int_equal(file_status(h->file).meta.ctime_ns, shown_ns);
    mounted_close(a, h);
}

static void write_back_stores_the_ctime_shown_after_an_unlink(void **state)
{
    check_ctime_after_name_change(*state, "g", NULL);
}

static void write_back_stores_the_ctime_shown_after_a_rename_over_a_link(void **state)
{
    check_ctime_after_name_change(*state, "other", "g");
}

static void write_back_stores_the_ctime_shown_after_a_rename_of_a_link(void **state)
{
    check_ctime_after_name_change(*state, "g", "h");
}

static void a_file_that_another_mount_has_replaced_gets_no_link(void **state)
{
    struct world *w = *state;
    uint64_t id;

    mounted_put(&w->a, "f", "old");
    id = look(&w->a, "f").id;
    assert_int_equal(fs_unlink(w->b.fs, &w->b.root, ROOT, "f"), 0);
    mounted_put(&w->b, "f", "another");
    assert_int_equal(link_to(&w->a, id, "g"), -ENOENT);
    assert_false(testbed_get(w->bed, "g", NULL));
    assert_int_equal(look(&w->b, "f").st.st_nlink, 1);
}

static int add_h(struct world *w, uint64_t id)
{
    return link_to(&w->a, id, "h");
}

static int remove_f(struct world *w, uint64_t id)
{
    (void)id;
    return fs_unlink(w->a.fs, &w->a.root, ROOT, "f");
}

/* Returns how many of the names f, g and h exist. Each must show that count, and the contents. */
static unsigned count_names(struct world *w)
{
    static const char *const names[] = {"f", "g", "h"};
    unsigned n = 0;

    for (unsigned i = 0; i < 3; i++)
        n += look(&w->b, names[i]).id != 0;
    for (unsigned i = 0; i < 3; i++) {
        struct fs_entry e = look(&w->b, names[i]);

        if (e.id == 0)
            continue;
        assert_int_equal(e.st.st_nlink, n);
        assert_holds(w, names[i], "old");
    }
    return n;
}

/* Runs op with an outage from its first, second, ... round on. It leaves n_after names. */
static void sweep(void **state, int (*op)(struct world *w, uint64_t id), unsigned n_after)
{
    unsigned n_failures = 0;

    for (unsigned i = 0; i < 2; i++) {
        struct fault fault = {.err = -EHOSTDOWN, .is_applied = i == 1};

        for (bool was_hit = true; was_hit; fault.after_rounds++) {
            struct world *w = *state;
            unsigned n_names;
            uint64_t id;
            int err;

            assert_true(fault.after_rounds < SWEEP_MAX);
            put_linked(w);
            id = look(&w->a, "f").id;
            testbed_fail(w->bed, fault);
            err = op(w, id);
            was_hit = testbed_heal(w->bed);
            n_names = count_names(w);
            assert_true(err == 0 || (err == -EHOSTDOWN && was_hit));
            assert_true(n_names == n_after || (err < 0 && n_names == 2));
            n_failures += err < 0;
            assert_int_equal(mounts_teardown(state), 0);
            assert_int_equal(mounts_setup(state), 0);
        }
    }
    assert_true(n_failures > 2);
}

static void the_link_count_is_the_number_of_names_after_a_link_fails_anywhere(void **state)
{
    sweep(state, add_h, 3);
}

static void the_link_count_is_the_number_of_names_after_an_unlink_fails_anywhere(void **state)
{
    sweep(state, remove_f, 1);
}

static int to_old_value(void *ctx, const struct record *cur, struct value cur_value,
                        struct draft *next)
{
    (void)ctx, (void)cur, (void)cur_value;
    return value_copy(span_str("old"), &next->value);
}

/* Stores a key without an inode number, as older nodes do. */
static void put_unnumbered(struct world *w, const char *key)
{
    struct write_args args = {.key = span_str(key), .edit = to_old_value, .raw = true};
    struct write_result res = {0};

    assert_int_equal(cluster_write(w->b.cluster, &args, NULL, &res), 0);
    assert_int_equal(res.rec.rec.rdev, 0);
    write_result_fini(&res);
}

/* Locks exclude each other if they have the same id. */
static uint64_t lock_id_of(struct mounted *m, const char *name)
{
    struct locks none_held = {.fs = m->fs, .mutex = PTHREAD_MUTEX_INITIALIZER};
    struct handle *h = mounted_open(m, name, O_RDONLY, NULL);
    uint64_t id;

    list_init(&none_held.holders);
    assert_int_equal(lock_identify(&none_held, &m->root, h, &id), 0);
    mounted_close(m, h);
    return id;
}

static void a_file_without_a_number_has_the_same_locks_under_every_name(void **state)
{
    struct world *w = *state;
    uint64_t id;

    put_unnumbered(w, "f");
    put_unnumbered(w, "other");
    id = lock_id_of(&w->a, "f");
    assert_int_not_equal(lock_id_of(&w->a, "other"), id);
    assert_int_equal(lock_id_of(&w->b, "f"), id);
    assert_int_equal(fs_rename(w->b.fs, &w->b.root, ROOT, "f", ROOT, "g", 0), 0);
    assert_int_equal(lock_id_of(&w->a, "g"), id);
    mounted_put(&w->b, "g", "new");
    assert_int_equal(lock_id_of(&w->a, "g"), id);
    assert_int_equal(link_to(&w->b, look(&w->b, "g").id, "h"), 0);
    assert_int_equal(lock_id_of(&w->a, "h"), id);
    assert_holds(w, "h", "new");
}

/* Returns the id under which F_GETLK looks for locks, while the disks are full. */
static uint64_t peek_id(struct world *w, struct handle *h)
{
    struct locks none_held = {.fs = w->a.fs, .mutex = PTHREAD_MUTEX_INITIALIZER};
    uint64_t id;

    list_init(&none_held.holders);
    testbed_fail(w->bed, (struct fault){.err = -ENOSPC});
    assert_int_equal(lock_peek_id(&none_held, &w->a.root, h, &id), 0);
    (void)testbed_heal(w->bed);
    return id;
}

static void a_test_for_locks_needs_no_space(void **state)
{
    struct world *w = *state;
    struct handle *h = mounted_create(&w->a, "new", 0644, 0, NULL);
    uint64_t id = peek_id(w, h);

    assert_true(file_status(h->file).pending);
    mounted_close(&w->a, h);
    assert_int_equal(lock_id_of(&w->b, "new"), id);

    h = mounted_create(&w->a, "twice", 0644, 0, NULL);
    mounted_put(&w->b, "twice", "first");
    assert_int_equal(peek_id(w, h), lock_id_of(&w->b, "twice"));
    mounted_close(&w->a, h);

    put_unnumbered(w, "old");
    h = mounted_open(&w->a, "old", O_RDONLY, NULL);
    id = peek_id(w, h);
    assert_int_equal(lock_id_of(&w->b, "old"), id);
    mounted_close(&w->a, h);
}

/* Lets the root act under a lock whose lease is overdue. */
static void let_lease_run_out(struct mounted *m)
{
    m->root.term = 1;
    m->fs->fence.term = 1;
    m->fs->fence.until_us = 0;
}

static void renew_lease(void *arg)
{
    struct mounted *m = arg;

    m->fs->fence.until_us = UINT64_MAX;
}

/* An exchange, like a rename of a link, asks its caller before it begins any write. */
static void an_exchange_waits_for_an_overdue_lease(void **state)
{
    struct world *w = *state;

    mounted_put(&w->a, "f", "one");
    mounted_put(&w->a, "g", "two");
    let_lease_run_out(&w->a);
    assert_int_equal(fs_rename(w->a.fs, &w->a.root, ROOT, "f", ROOT, "g", RENAME_EXCHANGE),
                     -EHOSTDOWN);
    assert_holds(w, "f", "one");
    testbed_after_write(w->bed, renew_lease, &w->a);
    assert_int_equal(fs_rename(w->a.fs, &w->a.root, ROOT, "f", ROOT, "g", RENAME_EXCHANGE), 0);
    assert_holds(w, "f", "two");
    assert_holds(w, "g", "one");
}

static void a_hidden_append_outlasts_an_overdue_lease(void **state)
{
    struct world *w = *state;
    struct handle *h;

    mounted_put(&w->a, "f", "-");
    h = mounted_open(&w->a, "f", O_WRONLY | O_APPEND, NULL);
    w->a.root.term = 1;
    w->a.fs->fence.term = 1;
    renew_lease(&w->a);
    mounted_write(&w->a, h, 0, "mine");
    testbed_fail(w->bed, (struct fault){.err = -EHOSTDOWN, .is_applied = true, .once = true});
    assert_int_equal(fs_fsync(w->a.fs, &w->a.root, h), -EHOSTDOWN);
    testbed_hide_writes(w->bed, "f");
    let_lease_run_out(&w->a);
    assert_int_equal(fs_fsync(w->a.fs, &w->a.root, h), -EHOSTDOWN);
    renew_lease(&w->a);
    mounted_close(&w->a, h);
    assert_holds(w, "f", "-mine");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, mounts_setup, mounts_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(both_names_are_one_file_on_another_mount),
        TEST(a_link_stores_the_unflushed_writes_first),
        TEST(writes_follow_a_file_whose_first_name_another_mount_removes),
        TEST(a_file_keeps_its_inode_when_a_reused_name_becomes_its_last),
        TEST(a_retried_unlink_leaves_the_file_although_its_home_has_moved),
        TEST(an_unlink_is_refused_only_once_although_its_file_is_reopened),
        TEST(an_unlink_is_refused_only_once_although_its_second_try_is_slow),
        TEST(an_exchanged_file_stays_readable_after_its_own_mount_has_replaced_it),
        TEST(a_container_changes_an_exchanged_file_by_its_descriptor),
        TEST(an_exchanged_file_is_held_and_stays_readable_when_its_mount_deletes_it),
        TEST(stat_adds_unflushed_appends_to_the_newest_size),
        TEST(a_cached_alias_does_not_lead_to_the_version_that_a_program_keeps),
        TEST(a_container_revokes_the_alias_of_a_version_that_a_program_keeps),
        TEST(a_rename_over_one_name_leaves_the_file_to_the_other),
        TEST(write_back_stores_the_ctime_shown_after_an_unlink),
        TEST(write_back_stores_the_ctime_shown_after_a_rename_over_a_link),
        TEST(write_back_stores_the_ctime_shown_after_a_rename_of_a_link),
        TEST(a_file_that_another_mount_has_replaced_gets_no_link),
        TEST(the_link_count_is_the_number_of_names_after_a_link_fails_anywhere),
        TEST(the_link_count_is_the_number_of_names_after_an_unlink_fails_anywhere),
        TEST(a_file_without_a_number_has_the_same_locks_under_every_name),
        TEST(a_test_for_locks_needs_no_space),
        TEST(an_exchange_waits_for_an_overdue_lease),
        TEST(a_hidden_append_outlasts_an_overdue_lease),
        TEST(a_link_of_a_replaced_file_is_refused_so_that_it_walks_again),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
