/*
 * test_file.c - an open file, while another mount, another thread or a failing cluster interferes.
 * Two mounts, a and b, of one testbed.
 */
#include "tests/lib/testbed/mounts.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/limits.h"
#include "fs/vfs/impl.h"

#define LARGE (5u << 20) /* too large to be fetched whole by an open */
/* An outage after more rounds than the calls may take. It ends a loop that would be endless. */
#define ENDLESS_LOOP ((struct fault){.err = -EHOSTDOWN, .after_rounds = 40})

/* --- helpers ---------------------------------------------------------------------------------- */

static void assert_reads(struct mounted *m, struct handle *h, const char *want)
{
    struct value v = {0};

    assert_int_equal(fs_read(m->fs, &m->root, h, 0, 4096, &v), 0);
    assert_true(span_eq(value_span(v), span_str(want)));
    value_fini(&v);
}

static void assert_opens_with(struct mounted *m, const char *name, const char *want)
{
    struct handle *h = mounted_open(m, name, O_RDONLY, NULL);

    assert_reads(m, h, want);
    mounted_close(m, h);
}

static int cut(struct mounted *m, const char *name, uint64_t size)
{
    struct attr_change none = {0};
    struct fs_entry e;
    struct stat st;

    assert_int_equal(fs_lookup(m->fs, &m->root, 1, name, &e), 0);
    return fs_setattr(m->fs, &m->root, e.id, NULL, &none, size, &st);
}

static void put_filled(struct mounted *m, const char *name, char fill, size_t size)
{
    struct handle *h = mounted_overwrite(m, name);
    char *bytes = malloc(size);

    assert_non_null(bytes);
    memset(bytes, fill, size);
    assert_int_equal(fs_write(m->fs, &m->root, h, 0, span_of((uint8_t *)bytes, size), false), 0);
    mounted_close(m, h);
    free(bytes);
}

static void put_large(struct mounted *m, const char *name, char fill)
{
    put_filled(m, name, fill, LARGE);
}

/* Reads the byte at off. */
static int read_at(struct mounted *m, struct handle *h, uint64_t off, char *out)
{
    struct value v = {0};
    int err = fs_read(m->fs, &m->root, h, off, 1, &v);

    if (err == 0 && v.len == 1)
        *out = (char)v.data[0];
    value_fini(&v);
    return err;
}

static int rename_it(struct mounted *m, const char *from, const char *to)
{
    return fs_rename(m->fs, &m->root, 1, from, 1, to, false);
}

static void a_flush_keeps_the_ctime_of_a_change_that_utimens_has_overridden(void **state)
{
    struct world *w = *state;
    struct mounted *a = &w->a;
    struct attr_change ch = {.set = CHANGE_MTIME, .mtime_ns = 5};
    struct fs_entry stored;
    struct stat shown;
    struct handle *h;
    uint64_t id;

    mounted_put(a, "f", "text");
    h = mounted_open(a, "f", O_RDWR, &id);
    assert_int_equal(fs_fallocate(a->fs, &a->root, h, FALLOC_FL_KEEP_SIZE, 0, 100), 0);
    assert_int_equal(fs_setattr(a->fs, &a->root, id, NULL, &ch, UINT64_MAX, &shown), 0);
    mounted_close(a, h);
    assert_int_equal(fs_lookup(w->b.fs, &w->b.root, 1, "f", &stored), 0);
    assert_int_equal(attr_ns_of(stored.st.st_mtim), 5);
    assert_int_equal(attr_ns_of(stored.st.st_ctim), attr_ns_of(shown.st_ctim));
}

/* --- what other mounts store ------------------------------------------------------------------ */

static void a_truncate_by_path_cuts_what_is_stored_also_where_an_older_one_is_open(void **state)
{
    struct world *w = *state;
    struct handle *h;

    mounted_put(&w->a, "f", "1111");
    h = mounted_open(&w->b, "f", O_RDONLY, NULL);
    mounted_put(&w->a, "f", "2222");
    assert_int_equal(cut(&w->b, "f", 2), 0);
    assert_holds(w, "f", "22");
    mounted_close(&w->b, h);
}

struct rival {
    struct mounted *m;
    const char *name;
    bool makes_directory;
    int err;
};

static void take_name(void *arg)
{
    struct rival *r = arg;
    struct handle *h;
    struct fs_entry e;

    if (r->makes_directory)
        r->err = fs_mkdir(r->m->fs, &r->m->root, 1, r->name, 0755, &e);
    else if ((r->err = fs_create(r->m->fs, &r->m->root, 1, r->name, 0644,
                                 O_WRONLY | O_CREAT | O_EXCL, &e, &h)) == 0)
        mounted_close(r->m, h);
}

/* Mount b takes the name during each round of mount a's call in turn. */
static void of_two_who_create_one_name_exactly_one_succeeds(void **state)
{
    struct world *w = *state;

    for (int makes_directory = 0; makes_directory < 2; makes_directory++) {
        for (unsigned n = 0;; n++) {
            char name[] = {makes_directory ? 'd' : 'f', (char)('a' + n), 0};
            struct rival a = {&w->a, name, makes_directory, 0};
            struct rival b = {&w->b, name, makes_directory, 0};

            testbed_before_round(w->bed, n, take_name, &b);
            take_name(&a);
            if (testbed_cancel_before_round(w->bed)) {
                assert_true(n > 0);
                break;
            }
            assert_int_equal(a.err + b.err, -EEXIST);
        }
    }
}

static void rename_f(void *arg)
{
    struct rival *r = arg;

    r->err = rename_it(r->m, "f", r->name);
}

static void of_two_who_rename_one_file_exactly_one_succeeds(void **state)
{
    struct world *w = *state;

    for (unsigned n = 0;; n++) {
        struct rival a = {.m = &w->a, .name = "a"}, b = {.m = &w->b, .name = "b"};

        testbed_put(w->bed, "f", "text");
        testbed_before_round(w->bed, n, rename_f, &b);
        rename_f(&a);
        if (testbed_cancel_before_round(w->bed)) {
            assert_true(n > 1);
            break;
        }
        assert_int_equal(a.err + b.err, -ENOENT);
        assert_int_equal(testbed_n_live(w->bed), 1);
        assert_holds(w, a.err == 0 ? "a" : "b", "text");
        testbed_delete(w->bed, a.err == 0 ? "a" : "b");
    }
}

static void appends_of_two_mounts_follow_each_other(void **state)
{
    struct world *w = *state;
    struct handle *a, *b;

    mounted_put(&w->a, "f", "-");
    a = mounted_open(&w->a, "f", O_WRONLY | O_APPEND, NULL);
    b = mounted_open(&w->b, "f", O_WRONLY | O_APPEND, NULL);
    mounted_write(&w->a, a, 1, "aa");
    mounted_write(&w->b, b, 1, "b");
    mounted_close(&w->a, a);
    mounted_close(&w->b, b);
    assert_holds(w, "f", "-aab");
}

static void writes_of_two_mounts_to_different_parts_both_survive(void **state)
{
    struct world *w = *state;
    struct handle *a, *b;

    mounted_put(&w->a, "f", "----");
    a = mounted_open(&w->a, "f", O_RDWR, NULL);
    b = mounted_open(&w->b, "f", O_RDWR, NULL);
    mounted_write(&w->a, a, 3, "aa");
    mounted_write(&w->b, b, 1, "b");
    mounted_close(&w->a, a);
    mounted_close(&w->b, b);
    assert_holds(w, "f", "-b-aa");
}

static void a_writer_follows_a_file_that_another_mount_renames(void **state)
{
    struct world *w = *state;
    struct handle *h;

    mounted_put(&w->a, "f", "old");
    h = mounted_open(&w->a, "f", O_WRONLY, NULL);
    assert_int_equal(rename_it(&w->b, "f", "g"), 0);
    mounted_write(&w->a, h, 0, "new");
    mounted_close(&w->a, h);
    assert_holds(w, "g", "new");
    assert_holds(w, "f", NULL);
}

static void revoke_locks(void *arg)
{
    ((struct fs *)arg)->fence.term++;
}

static void a_guarded_write_fails_if_its_lock_is_lost_during_the_prepare(void **state)
{
    struct world *w = *state;
    struct mounted *a = &w->a;
    struct handle *h;

    mounted_put(&w->b, "f", "old");
    h = mounted_open(a, "f", O_RDWR, NULL);
    a->fs->fence.term = 1;
    a->root.term = 1;
    a->fs->fence.until_us = UINT64_MAX;
    mounted_write(a, h, 0, "new");
    testbed_before_round(w->bed, 0, revoke_locks, a->fs);
    assert_int_equal(fs_fsync(a->fs, &a->root, h), -ENOLCK);
    (void)fs_release(a->fs, &a->root, h);
    assert_holds(w, "f", "old");
}

struct busy_writer {
    struct testbed *bed;
    unsigned n_left;
};

static void store_again(void *arg)
{
    struct busy_writer *b = arg;

    testbed_put(b->bed, "f", "2222");
    if (--b->n_left > 0)
        testbed_before_call(b->bed, 1, store_again, b);
}

static void a_truncate_by_path_ends_though_others_store_before_each_of_its_calls(void **state)
{
    struct world *w = *state;
    struct busy_writer others = {.bed = w->bed, .n_left = 100};

    mounted_put(&w->a, "f", "1111");
    testbed_before_call(w->bed, 0, store_again, &others);
    assert_int_equal(cut(&w->b, "f", 2), 0);
    assert_true(others.n_left > 80);
    assert_holds(w, "f", "22");
}

/* Otherwise a copy would end where the kernel believes that the file ends. */
static void the_kernel_learns_the_size_of_what_others_stored_after_a_truncating_open(void **state)
{
    struct world *w = *state;
    struct inode *in;
    struct handle *h;
    uint64_t id;

    mounted_put(&w->a, "f", "1111");
    mounted_close(&w->a, mounted_open(&w->a, "f", O_WRONLY | O_TRUNC, &id));
    mounted_put(&w->b, "f", "22");
    in = inode_get(w->a.fs->inodes, id);
    assert_int_equal(kernel_state(w->a.fs->inodes, in).size_min, 0);
    assert_int_equal(fs_open(w->a.fs, &w->a.root, id, O_RDONLY, &h), 0);
    assert_int_equal(kernel_state(w->a.fs->inodes, in).size_min, 2);
    mounted_close(&w->a, h);
    inode_put(w->a.fs->inodes, in);
}

static void a_name_can_go_while_an_old_large_version_of_it_is_being_read(void **state)
{
    struct world *w = *state;
    struct handle *h;
    char byte = 0;

    for (int renamed = 0; renamed < 2; renamed++) {
        put_large(&w->a, "f", '1');
        h = mounted_open(&w->b, "f", O_RDONLY, NULL);
        assert_int_equal(read_at(&w->b, h, 0, &byte), 0);
        put_large(&w->a, "f", '2');
        mounted_put(&w->b, "g", "new");
        assert_int_equal(
            renamed ? rename_it(&w->b, "g", "f") : fs_unlink(w->b.fs, &w->b.root, 1, "f"), 0);
        assert_int_equal(read_at(&w->b, h, LARGE - 1, &byte), 0);
        assert_int_equal(byte, '1');
        mounted_close(&w->b, h);
        assert_holds(w, "f", renamed ? "new" : NULL);
    }
}

static void a_read_at_the_end_of_a_renamed_file_does_not_ask_the_cluster(void **state)
{
    struct world *w = *state;
    struct handle *h;
    unsigned before;

    mounted_put(&w->a, "f", "1111");
    h = mounted_open(&w->a, "f", O_RDONLY, NULL);
    assert_int_equal(rename_it(&w->a, "f", "g"), 0);
    before = testbed_n_calls(w->bed);
    assert_reads(&w->a, h, "1111");
    assert_int_equal(testbed_n_calls(w->bed), before);
    mounted_close(&w->a, h);
}

static void a_large_file_is_read_on_under_its_new_name(void **state)
{
    static const char *const names[] = {"tree", "flat"};
    static char flat[LARGE];
    struct world *w = *state;
    struct handle *h;
    char byte = 0;

    put_large(&w->a, "tree", '1');
    testbed_plant(w->bed, "flat", span_of(memset(flat, '1', LARGE), LARGE));
    for (int i = 0; i < 2; i++) {
        h = mounted_open(&w->b, names[i], O_RDONLY, NULL);
        assert_int_equal(read_at(&w->b, h, 0, &byte), 0);
        assert_int_equal(rename_it(&w->b, names[i], "g"), 0);
        assert_int_equal(read_at(&w->b, h, LARGE - 1, &byte), 0);
        assert_int_equal(byte, '1');
        mounted_close(&w->b, h);
    }
}

/* After a pause a node's latency is so high that it counts as up for long after a power cut. */
static void a_silent_node_holds_up_only_one_fetch(void **state)
{
    for (unsigned node = 0; node < TESTBED_NODES_MAX; node++) {
        struct world *w = *state;
        struct health *health = cluster_health(w->b.cluster);
        struct health_info info = health_get(health, node);
        struct handle *h;
        uint64_t begun_us;
        char byte;

        put_large(&w->a, "f", '1');
        h = mounted_open(&w->b, "f", O_RDONLY, NULL);
        begun_us = vt_now();
        health_answered(health, node, clock_now_us(), 8000000, false, 0, info.incarnation);
        testbed_set_node(w->bed, node, TESTBED_NODE_SILENT);
        for (uint64_t off = LARGE; off > 0; off -= LARGE / 10)
            assert_int_equal(read_at(&w->b, h, off - 1, &byte), 0);
        assert_in_range(vt_now() - begun_us, 0, TESTBED_TIMEOUT_MS * 1000);
        mounted_close(&w->b, h);
        assert_int_equal(mounts_teardown(state), 0);
        assert_int_equal(mounts_setup(state), 0);
    }
}

static void a_read_within_a_chunk_of_a_large_file_copies_nothing(void **state)
{
    struct world *w = *state;
    struct value v[2];
    struct handle *h;

    put_large(&w->a, "f", '1');
    h = mounted_open(&w->b, "f", O_RDONLY, NULL);
    for (int i = 0; i < 2; i++)
        assert_int_equal(fs_read(w->b.fs, &w->b.root, h, 2 * CHUNK_SIZE - 10, 10, &v[i]), 0);
    assert_ptr_equal(v[0].data, v[1].data);
    assert_true(span_eq(value_span(v[0]), span_str("1111111111")));
    for (int i = 0; i < 2; i++)
        value_fini(&v[i]);
    assert_int_equal(fs_read(w->b.fs, &w->b.root, h, 2 * CHUNK_SIZE - 9, 10, &v[0]), 0);
    assert_true(span_eq(value_span(v[0]), span_str("1111111111")));
    value_fini(&v[0]);
    mounted_close(&w->b, h);
}

static void change_mode(struct mounted *m, uint64_t id)
{
    struct attr_change ch = {.set = CHANGE_MODE, .mode = 0600};
    struct stat st;

    assert_int_equal(fs_setattr(m->fs, &m->root, id, NULL, &ch, UINT64_MAX, &st), 0);
}

static void change_xattr(struct mounted *m, uint64_t id)
{
    assert_int_equal(fs_setxattr(m->fs, &m->root, id, "user.a", span_str("b"), 0), 0);
}

static void change_name(struct mounted *m, uint64_t id)
{
    (void)id;
    assert_int_equal(rename_it(m, "f", "g"), 0);
}

/* The version is a new one, but the kernel's pages are still right. */
static void
a_large_file_that_is_read_opens_again_at_once_after_all_but_its_bytes_changed(void **state)
{
    void (*const changes[])(struct mounted *, uint64_t) = {change_mode, change_xattr, change_name};
    struct world *w = *state;

    testbed_follow(w->bed);
    cache_on_live(fs_inodes(w->a.fs), true);
    put_large(&w->b, "f", '1');
    for (unsigned i = 0; i < 3; i++) {
        struct handle *h, *again;
        char byte = 0;
        uint64_t id;

        h = mounted_open(&w->a, "f", O_RDONLY, &id);
        assert_int_equal(read_at(&w->a, h, 0, &byte), 0);
        changes[i](&w->a, id);
        testbed_fail(w->bed, ENDLESS_LOOP);
        again = mounted_open(&w->a, i < 2 ? "f" : "g", O_RDONLY, NULL);
        testbed_heal(w->bed);
        assert_int_equal(kernel_state(fs_inodes(w->a.fs), file_inode(h->file)).n_changes, 0);
        mounted_close(&w->a, again);
        mounted_close(&w->a, h);
    }
}

static void what_is_read_from_the_kernels_pages_is_not_continued_with_another_version(void **state)
{
    struct world *w = *state;
    struct handle *h;
    char byte = 0;

    testbed_follow(w->bed);
    cache_on_live(fs_inodes(w->a.fs), true);
    put_large(&w->b, "f", '1');
    h = mounted_open(&w->a, "f", O_RDONLY, NULL);
    assert_int_equal(read_at(&w->a, h, 0, &byte), 0);
    mounted_close(&w->a, h);
    h = mounted_open(&w->a, "f", O_RDWR, NULL);
    assert_true(kernel_state(fs_inodes(w->a.fs), file_inode(h->file)).has_pages);
    put_large(&w->b, "f", '2');
    mounted_write(&w->a, h, 0, "x");
    assert_int_equal(read_at(&w->a, h, LARGE - 1, &byte), 0);
    assert_int_equal(byte, '1');
    mounted_close(&w->a, h);
}

static void what_was_renamed_here_and_is_deleted_elsewhere_does_not_come_back(void **state)
{
    struct world *w = *state;
    struct handle *h;

    for (int replaced = 0; replaced < 2; replaced++) {
        mounted_put(&w->a, "f", "old");
        mounted_put(&w->b, "h", "theirs");
        h = mounted_open(&w->a, "f", O_RDWR, NULL);
        assert_int_equal(rename_it(&w->a, "f", "g"), 0);
        assert_int_equal(
            replaced ? rename_it(&w->b, "h", "g") : fs_unlink(w->b.fs, &w->b.root, 1, "g"), 0);
        mounted_write(&w->a, h, 0, "NEW");
        assert_int_equal(fs_flush(w->a.fs, &w->a.root, h), -ESTALE);
        (void)fs_release(w->a.fs, &w->a.root, h);
        assert_holds(w, "g", replaced ? "theirs" : NULL);
    }
}

static void a_file_created_anew_is_stored_though_the_old_one_had_been_edited(void **state)
{
    struct world *w = *state;
    struct handle *old, *made;

    mounted_put(&w->a, "f", "old");
    old = mounted_open(&w->a, "f", O_RDWR, NULL);
    mounted_write(&w->a, old, 0, "OLD");
    assert_int_equal(fs_fsync(w->a.fs, &w->a.root, old), 0);
    assert_int_equal(fs_unlink(w->b.fs, &w->b.root, 1, "f"), 0);
    made = mounted_create(&w->a, "f", 0644, O_TRUNC, NULL);
    mounted_write(&w->a, made, 0, "x");
    mounted_close(&w->a, made);
    assert_holds(w, "f", "x");
    mounted_close(&w->a, old);
}

static void no_replace_goes_by_what_is_stored(void **state)
{
    struct world *w = *state;
    struct handle *h;

    mounted_put(&w->a, "f", "f");
    mounted_put(&w->a, "g", "g");
    h = mounted_open(&w->a, "g", O_RDONLY, NULL);
    assert_int_equal(fs_unlink(w->b.fs, &w->b.root, 1, "g"), 0);
    assert_int_equal(fs_rename(w->a.fs, &w->a.root, 1, "f", 1, "g", true), 0);
    assert_holds(w, "g", "f");
    mounted_close(&w->a, h);
}

/* --- stores that others replace at once, or that end late ------------------------------------- */

/*
 * "At once": another client replaces or deletes what this mount has just stored, before the mount
 * hears that it was stored.
 */

static void who_was_replaced_at_once_shows_what_replaced_it(void **state)
{
    struct world *w = *state;

    for (int append = 0; append < 2; append++) {
        struct handle *h, *kept;

        mounted_put(&w->a, "f", "0");
        kept = mounted_open(&w->a, "f", O_RDONLY, NULL);
        h = mounted_open(&w->a, "f", append ? O_WRONLY | O_APPEND : O_RDWR, NULL);
        mounted_write(&w->a, h, append ? 1 : 0, "mine"); /* the kernel appends at its size */
        testbed_supersede(w->bed, "theirs!");
        mounted_close(&w->a, h);
        assert_opens_with(&w->a, "f", "theirs!");
        h = mounted_open(&w->a, "f", O_RDWR, NULL);
        mounted_write(&w->a, h, 0, "T");
        mounted_close(&w->a, h);
        assert_holds(w, "f", "Theirs!");
        mounted_close(&w->a, kept);
    }
}

static void who_was_deleted_at_once_does_not_come_back(void **state)
{
    struct world *w = *state;
    struct handle *h;

    mounted_put(&w->a, "f", "0");
    h = mounted_open(&w->a, "f", O_RDWR, NULL);
    mounted_write(&w->a, h, 0, "mine");
    testbed_supersede(w->bed, NULL);
    assert_int_equal(fs_fsync(w->a.fs, &w->a.root, h), 0);
    assert_int_equal(read_at(&w->a, h, 0, &(char){0}), -ESTALE); /* no snapshot came back */
    mounted_write(&w->a, h, 0, "more");
    assert_int_equal(fs_flush(w->a.fs, &w->a.root, h), -ESTALE);
    (void)fs_release(w->a.fs, &w->a.root, h);
    assert_holds(w, "f", NULL);
}

static void what_was_made_here_and_deleted_at_once_does_not_come_back(void **state)
{
    struct world *w = *state;
    struct handle *h;

    testbed_supersede(w->bed, NULL);
    mounted_close(&w->a, mounted_create(&w->a, "f", 0644, O_EXCL, NULL));
    assert_holds(w, "f", NULL);
    testbed_supersede(w->bed, NULL);
    h = mounted_create(&w->a, "g", 0644, O_EXCL, NULL);
    mounted_write(&w->a, h, 0, "mine");
    assert_int_equal(fs_flush(w->a.fs, &w->a.root, h), -ESTALE);
    (void)fs_release(w->a.fs, &w->a.root, h);
    assert_holds(w, "g", NULL);
}

static void what_was_made_here_and_written_by_others_at_once_is_theirs(void **state)
{
    struct world *w = *state;
    struct handle *h;

    testbed_supersede(w->bed, "theirs");
    h = mounted_create(&w->a, "f", 0644, O_EXCL, NULL);
    mounted_close(&w->a, h);
    assert_holds(w, "f", "theirs");
    assert_opens_with(&w->a, "f", "theirs");
    testbed_supersede(w->bed, "theirs");
    h = mounted_create(&w->a, "g", 0644, O_EXCL, NULL);
    mounted_write(&w->a, h, 0, "mine");
    mounted_close(&w->a, h);
    assert_holds(w, "g", "miners");
}

static void an_append_still_under_way_when_its_view_is_given_up_does_no_harm(void **state)
{
    struct world *w = *state;
    struct handle *h, *other;

    mounted_put(&w->a, "f", "0");
    h = mounted_open(&w->a, "f", O_WRONLY | O_APPEND, NULL);
    mounted_write(&w->a, h, 0, "1");
    testbed_fail(w->bed, (struct fault){.err = -EHOSTDOWN});
    assert_int_equal(fs_fsync(w->a.fs, &w->a.root, h), -EHOSTDOWN);
    testbed_heal(w->bed);
    testbed_hold(w->bed);
    caller_stop(&w->a.root); /* as when the process is killed */
    assert_int_equal(fs_flush(w->a.fs, &w->a.root, h), -EINTR);
    (void)fs_release(w->a.fs, &w->a.root, h);
    caller_end(&w->a.root);
    caller_begin(w->callers, CALL_NONE, 0, 0, 0, &w->a.root);
    testbed_deliver(w->bed);
    other = mounted_open(&w->a, "f", O_RDWR | O_APPEND, NULL);
    mounted_write(&w->a, other, 0, "2");
    mounted_close(&w->a, other);
    assert_holds(w, "f", "012");
}

static void write_behind_tail(void *arg)
{
    struct world *w = arg;
    struct file *f = fs_file_of_key(w->a.fs, span_str("f"));

    assert_int_equal(file_write(w->a.fs, &w->a.root, f, 8, span_str("!"), NULL), 0);
    file_put(w->a.fs, f);
}

static void an_append_of_unknown_outcome_merged_into_the_view_spoils_no_later_one(void **state)
{
    struct world *w = *state;
    struct handle *h;

    mounted_put(&w->a, "f", "base");
    h = mounted_open(&w->a, "f", O_RDWR | O_APPEND, NULL);
    mounted_write(&w->a, h, 0, "tail");
    testbed_fail(w->bed, (struct fault){.err = -EHOSTDOWN, .is_applied = true, .once = true});
    testbed_after_write(w->bed, write_behind_tail, w);
    assert_int_equal(fs_fsync(w->a.fs, &w->a.root, h), -EHOSTDOWN);
    assert_int_equal(fs_fsync(w->a.fs, &w->a.root, h), 0);
    assert_holds(w, "f", "basetail!");
    mounted_write(&w->a, h, 0, "later");
    mounted_close(&w->a, h);
    assert_holds(w, "f", "basetail!later");
}

static void an_append_of_unknown_outcome_is_known_by_its_id_and_not_by_its_bytes(void **state)
{
    struct world *w = *state;

    for (int applied = 0; applied < 2; applied++) {
        struct handle *h, *other;

        mounted_put(&w->a, "f", "-");
        h = mounted_open(&w->a, "f", O_WRONLY | O_APPEND, NULL);
        mounted_write(&w->a, h, 0, "tick");
        testbed_fail(w->bed,
                     (struct fault){.err = -EHOSTDOWN, .is_applied = applied, .once = true});
        assert_int_equal(fs_fsync(w->a.fs, &w->a.root, h), -EHOSTDOWN);
        other = mounted_open(&w->b, "f", O_WRONLY | O_APPEND, NULL);
        mounted_write(&w->b, other, 0, "tick");
        mounted_close(&w->b, other);
        mounted_close(&w->a, h);
        assert_holds(w, "f", "-ticktick");
    }
}

static void a_file_deleted_after_an_append_of_unknown_outcome_does_not_come_back(void **state)
{
    struct world *w = *state;
    struct handle *h;

    mounted_put(&w->a, "f", "0");
    h = mounted_open(&w->a, "f", O_WRONLY | O_APPEND, NULL);
    mounted_write(&w->a, h, 0, "1");
    testbed_fail(w->bed, (struct fault){.err = -EHOSTDOWN, .is_applied = true, .once = true});
    assert_int_equal(fs_fsync(w->a.fs, &w->a.root, h), -EHOSTDOWN);
    assert_holds(w, "f", "01");
    assert_int_equal(fs_unlink(w->b.fs, &w->b.root, 1, "f"), 0);
    assert_int_equal(fs_fsync(w->a.fs, &w->a.root, h), 0);
    assert_holds(w, "f", NULL);
    mounted_write(&w->a, h, 0, "2");
    assert_int_equal(fs_release(w->a.fs, &w->a.root, h), -ESTALE);
    assert_holds(w, "f", NULL);
}

static void an_append_of_unknown_outcome_is_found_behind_many_later_ones(void **state)
{
    struct world *w = *state;
    struct handle *h, *other;
    struct span value;

    mounted_put(&w->a, "f", "-");
    h = mounted_open(&w->a, "f", O_WRONLY | O_APPEND, NULL);
    mounted_write(&w->a, h, 0, "mine");
    testbed_fail(w->bed, (struct fault){.err = -EHOSTDOWN, .is_applied = true, .once = true});
    assert_int_equal(fs_fsync(w->a.fs, &w->a.root, h), -EHOSTDOWN);
    other = mounted_open(&w->b, "f", O_WRONLY | O_APPEND, NULL);
    for (unsigned i = 0; i < 2 * RECENT_MAX; i++) {
        mounted_write(&w->b, other, 0, "x");
        assert_int_equal(fs_fsync(w->b.fs, &w->b.root, other), 0);
    }
    mounted_close(&w->b, other);
    testbed_hide_writes(w->bed, "f");
    mounted_close(&w->a, h);
    assert_true(testbed_get(w->bed, "f", &value));
    assert_int_equal(value.len, sizeof("-mine") - 1 + 2 * RECENT_MAX);
}

static void a_queued_append_of_unknown_outcome_is_not_repeated_in_a_replacement(void **state)
{
    struct world *w = *state;
    struct handle *h = mounted_create(&w->a, "f", 0644, O_APPEND, NULL);

    mounted_write(&w->a, h, 0, "mine");
    testbed_fail(w->bed, (struct fault){.err = -EHOSTDOWN, .is_applied = true, .once = true});
    assert_int_equal(fs_release(w->a.fs, &w->a.root, h), -EHOSTDOWN);
    assert_holds(w, "f", "mine");
    mounted_put(&w->b, "f", "other");
    testbed_hide_writes(w->bed, "f");
    assert_int_equal(fs_flush_all(w->a.fs, &w->a.root), -ESTALE);
    assert_holds(w, "f", "other");
}

static void an_open_that_races_with_a_local_rename_gets_no_outdated_version(void **state)
{
    struct world *w = *state;
    struct handle *reader, *late;
    uint64_t id;

    testbed_follow(w->bed);
    cache_on_live(fs_inodes(w->a.fs), true);
    mounted_put(&w->a, "f", "outdated");
    mounted_put(&w->a, "g", "next");
    reader = mounted_open(&w->a, "f", O_RDONLY, &id);
    mounted_put(&w->b, "f", "current");
    assert_int_equal(fs_rename(w->a.fs, &w->a.root, 1, "g", 1, "f", false), 0);
    assert_int_equal(fs_open(w->a.fs, &w->a.root, id, O_RDONLY, &late), -ESTALE);
    late = mounted_open(&w->a, "f", O_RDONLY, NULL);
    mounted_close(&w->a, late);
    mounted_close(&w->a, reader);
}

struct on_handle {
    struct mounted *m;
    struct handle *h;
};

static void write_more(void *arg)
{
    struct on_handle *o = arg;

    mounted_write(o->m, o->h, 0, "N");
}

static void write_anew(void *arg)
{
    struct on_handle *o = arg;

    assert_int_equal(file_truncate(o->m->fs, &o->m->root, o->h->file, 0, false), 0);
    write_more(arg);
}

static void
a_new_file_is_no_longer_new_once_it_is_stored_though_it_was_written_meanwhile(void **state)
{
    struct world *w = *state;

    for (int overlaps = 0; overlaps < 2; overlaps++) {
        /* With O_EXCL the create itself stores the file. */
        struct handle *h = mounted_create(&w->a, "f", 0644, overlaps ? 0 : O_EXCL, NULL);
        struct on_handle o = {&w->a, h};
        struct fs_entry e;

        mounted_write(&w->a, h, 0, "new");
        if (overlaps) {
            testbed_after_write(w->bed, write_more, &o);
            assert_int_equal(fs_fsync(w->a.fs, &w->a.root, h), 0);
        }
        assert_int_equal(fs_lookup(w->b.fs, &w->b.root, 1, "f", &e), 0);
        change_mode(&w->b, e.id);
        mounted_close(&w->a, h);
        assert_holds(w, "f", overlaps ? "New" : "new");
        assert_int_equal(fs_lookup(w->b.fs, &w->b.root, 1, "f", &e), 0);
        assert_int_equal(e.st.st_mode, S_IFREG | 0600);
        assert_int_equal(fs_unlink(w->b.fs, &w->b.root, 1, "f"), 0);
    }
}

static void a_new_file_that_is_deleted_once_it_is_stored_does_not_come_back(void **state)
{
    struct world *w = *state;

    for (int anew = 0; anew < 2; anew++) {
        struct handle *h = mounted_create(&w->a, "f", 0644, 0, NULL);
        struct on_handle o = {&w->a, h};

        mounted_write(&w->a, h, 0, "new");
        testbed_after_write(w->bed, anew ? write_anew : write_more, &o);
        assert_int_equal(fs_fsync(w->a.fs, &w->a.root, h), 0);
        assert_int_equal(fs_unlink(w->b.fs, &w->b.root, 1, "f"), 0);
        assert_int_equal(fs_flush(w->a.fs, &w->a.root, h), -ESTALE);
        (void)fs_release(w->a.fs, &w->a.root, h);
        assert_holds(w, "f", NULL);
    }
}

static void *close_in_thread(void *arg)
{
    struct on_handle *c = arg;

    mounted_close(c->m, c->h);
    return NULL;
}

static void what_is_stored_in_a_directory_that_moves_waits_for_its_new_name(void **state)
{
    struct world *w = *state;
    struct fs_entry dir, e;
    struct on_handle c = {.m = &w->a};
    struct dir_move move;
    struct inode *in;
    pthread_t thread;

    assert_int_equal(fs_mkdir(w->a.fs, &w->a.root, 1, "d", 0700, &dir), 0);
    assert_int_equal(fs_create(w->a.fs, &w->a.root, dir.id, "f", 0600, O_CREAT | O_RDWR, &e, &c.h),
                     0);
    mounted_write(&w->a, c.h, 0, "late");
    assert_int_equal(dir_moves_begin(&w->a.fs->moves, &w->a.root, &move, span_str("d/")), 0);
    assert_int_equal(pthread_create(&thread, NULL, close_in_thread, &c), 0);
    assert_false(ended_early(thread));
    testbed_rename(w->bed, "d/", "n/");
    in = inode_get(w->a.fs->inodes, dir.id);
    assert_int_equal(
        inode_move_tree(w->a.fs->inodes, in, span_str("d/"), span_str("n/"), MOVED_HERE), 0);
    inode_put(w->a.fs->inodes, in);
    dir_moves_end(&w->a.fs->moves, &move);
    assert_int_equal(pthread_join(thread, NULL), 0);
    assert_holds(w, "d/f", NULL);
    assert_holds(w, "n/f", "late");
}

/* --- other ------------------------------------------------------------------------------------ */

static void who_creates_a_file_second_reads_what_the_first_has_stored(void **state)
{
    struct world *w = *state;
    struct handle *h = mounted_create(&w->a, "f", 0644, 0, NULL);

    mounted_put(&w->b, "f", "theirs");
    assert_int_equal(fs_fsync(w->a.fs, &w->a.root, h), 0);
    assert_reads(&w->a, h, "theirs");
    mounted_close(&w->a, h);
    assert_holds(w, "f", "theirs");
}

/* As if it had opened the file of the first. */
static void who_creates_a_file_second_can_write_to_it_and_open_it_again(void **state)
{
    struct world *w = *state;

    for (int append = 0; append < 2; append++) {
        struct handle *h = mounted_create(&w->a, "f", 0600, append ? O_APPEND : 0, NULL);
        struct fs_entry e;

        mounted_put(&w->b, "f", "theirs");
        assert_int_equal(fs_fsync(w->a.fs, &w->a.root, h), 0);
        mounted_write(&w->a, h, 0, "T");
        testbed_fail(w->bed, ENDLESS_LOOP);
        assert_opens_with(&w->a, "f", append ? "theirsT" : "Theirs");
        mounted_write(&w->a, h, 1, "H");
        assert_int_equal(cut(&w->a, "f", 6), 0);
        testbed_heal(w->bed);
        mounted_close(&w->a, h);
        assert_holds(w, "f", append ? "theirs" : "THeirs");
        assert_int_equal(fs_lookup(w->b.fs, &w->b.root, 1, "f", &e), 0);
        assert_int_equal(e.st.st_mode, S_IFREG | 0644);
        assert_int_equal(fs_unlink(w->a.fs, &w->a.root, 1, "f"), 0);
    }
}

static void who_creates_a_file_second_reads_it_whatever_has_replaced_it_since(void **state)
{
    struct world *w = *state;
    struct handle *h = mounted_create(&w->a, "f", 0644, 0, NULL);

    mounted_put(&w->b, "f", "theirs");
    assert_int_equal(fs_fsync(w->a.fs, &w->a.root, h), 0);
    mounted_put(&w->b, "f", "again");
    assert_reads(&w->a, h, "again");
    mounted_close(&w->a, h);
}

/* Somebody opens the file after a close that failed, before the kernel releases the handle. */
static void what_could_not_be_stored_is_seen_by_nobody_before_it_is(void **state)
{
    struct world *w = *state;
    struct handle *h, *other;
    uint64_t id;

    mounted_put(&w->a, "f", "old ");
    h = mounted_open(&w->a, "f", O_WRONLY | O_APPEND, &id);
    mounted_write(&w->a, h, 0, "new");
    testbed_fail(w->bed, (struct fault){.err = -EHOSTDOWN});
    assert_int_equal(fs_flush(w->a.fs, &w->a.root, h), -EHOSTDOWN);
    assert_int_equal(fs_open(w->a.fs, &w->a.user, id, O_RDONLY, &other), -EHOSTDOWN);
    testbed_heal(w->bed);
    assert_int_equal(fs_open(w->a.fs, &w->a.user, id, O_RDONLY, &other), 0);
    assert_reads(&w->a, other, "old new");
    (void)fs_release(w->a.fs, &w->a.root, h);
    assert_holds(w, "f", "old new");
    assert_int_equal(fs_release(w->a.fs, &w->a.user, other), 0);
    assert_holds(w, "f", "old new");
}

static void
what_could_not_be_stored_is_gone_once_its_writer_is_though_others_still_read(void **state)
{
    const int errors[] = {-EBADMSG, -ESTALE};
    struct world *w = *state;

    for (unsigned i = 0; i < 2; i++) {
        struct handle *reader, *h;

        mounted_put(&w->a, "f", "old");
        reader = mounted_open(&w->a, "f", O_RDONLY, NULL);
        h = mounted_open(&w->a, "f", O_RDWR, NULL);
        mounted_write(&w->a, h, 0, "lost");
        if (errors[i] == -EBADMSG)
            testbed_fail(w->bed, (struct fault){.err = -EBADMSG});
        else
            assert_int_equal(fs_unlink(w->b.fs, &w->b.root, 1, "f"), 0);
        assert_int_equal(fs_flush(w->a.fs, &w->a.root, h), errors[i]);
        testbed_heal(w->bed);
        assert_int_equal(fs_release(w->a.fs, &w->a.root, h), errors[i]);
        if (errors[i] == -ESTALE)
            mounted_put(&w->b, "f", "new");
        assert_opens_with(&w->a, "f", errors[i] == -ESTALE ? "new" : "old");
        h = mounted_open(&w->a, "f", O_WRONLY | O_APPEND, NULL);
        mounted_write(&w->a, h, 0, "!");
        mounted_close(&w->a, h);
        assert_holds(w, "f", errors[i] == -ESTALE ? "new!" : "old!");
        mounted_close(&w->a, reader);
    }
}

/* As flock(1) creates its file. */
static void a_file_created_by_a_reader_is_stored_by_its_close(void **state)
{
    struct world *w = *state;
    struct fs_entry e;
    struct handle *h;

    assert_int_equal(fs_create(w->a.fs, &w->a.root, 1, "f", 0644, O_RDONLY | O_CREAT, &e, &h), 0);
    testbed_fail(w->bed, (struct fault){.err = -EHOSTDOWN});
    assert_int_equal(fs_flush(w->a.fs, &w->a.root, h), -EHOSTDOWN);
    testbed_heal(w->bed);
    assert_int_equal(fs_flush(w->a.fs, &w->a.root, h), 0);
    assert_holds(w, "f", "");
    assert_int_equal(fs_release(w->a.fs, &w->a.root, h), 0);
}

/* The kernel writes them back when the mapping ends, after the close. */
static void pages_written_back_after_the_close_are_stored_though_others_still_read(void **state)
{
    struct world *w = *state;
    struct handle *reader, *h;

    mounted_put(&w->a, "f", "old");
    reader = mounted_open(&w->a, "f", O_RDONLY, NULL);
    h = mounted_open(&w->a, "f", O_RDWR, NULL);
    assert_int_equal(fs_flush(w->a.fs, &w->a.root, h), 0);
    assert_int_equal(fs_write(w->a.fs, &w->a.root, h, 0, span_str("new"), true), 0);
    assert_int_equal(fs_release(w->a.fs, &w->a.root, h), 0);
    assert_holds(w, "f", "new");
    mounted_close(&w->a, reader);
}

/* Leaves no forward, unlike a rename. */
static void rotate_by_copy(struct world *w)
{
    testbed_put(w->bed, "f.1", "old");
    testbed_delete(w->bed, "f");
}

static void
what_is_written_to_a_file_whose_name_another_mount_gave_away_is_not_taken_for_stored(void **state)
{
    struct world *w = *state;

    for (int how = 0; how < 3; how++) {
        const char *now[] = {"", "f.1", "another"};
        struct fs_entry e;
        struct handle *h;

        mounted_put(&w->a, "f", "old");
        h = mounted_open(&w->a, "f", O_WRONLY | O_APPEND, NULL);
        mounted_write(&w->a, h, 0, "new");
        rotate_by_copy(w);
        if (how == 0) {
            mounted_close(&w->a, mounted_create(&w->a, "f", 0644, O_EXCL, NULL));
        } else if (how == 1) {
            testbed_symlink(w->bed, "f", "f.1");
            assert_int_equal(fs_lookup(w->a.fs, &w->a.root, 1, "f", &e), 0);
        } else {
            mounted_put(&w->a, "g", "another");
            assert_int_equal(rename_it(&w->a, "g", "f"), 0);
        }
        assert_int_equal(fs_flush(w->a.fs, &w->a.root, h), -ESTALE);
        assert_int_equal(fs_release(w->a.fs, &w->a.root, h), -ESTALE);
        assert_holds(w, "f", now[how]);
        assert_holds(w, "f.1", "old");
        assert_int_equal(fs_unlink(w->b.fs, &w->b.root, 1, "f"), 0);
    }
}

/* Whoever reads a small file can reach its end whatever replaces it. */
static void an_append_that_meets_full_disks_is_stored_once_there_is_room(void **state)
{
    struct world *w = *state;
    struct handle *h;

    mounted_put(&w->a, "f", "old");
    h = mounted_open(&w->a, "f", O_WRONLY | O_APPEND, NULL);
    mounted_write(&w->a, h, 0, " kept");
    testbed_fail(w->bed, (struct fault){.err = -ENOSPC});
    assert_int_equal(fs_flush(w->a.fs, &w->a.root, h), -ENOSPC);
    assert_int_equal(fs_release(w->a.fs, &w->a.root, h), -ENOSPC);
    testbed_heal(w->bed);
    assert_int_equal(fs_flush_all(w->a.fs, &w->a.root), 0);
    h = mounted_open(&w->b, "f", O_RDONLY, NULL);
    assert_reads(&w->b, h, "old kept");
    mounted_close(&w->b, h);
}

static void a_reader_keeps_its_version_though_an_append_here_could_not_be_stored(void **state)
{
    struct world *w = *state;
    struct handle *reader, *h;

    mounted_put(&w->a, "f", "old");
    reader = mounted_open(&w->a, "f", O_RDONLY, NULL);
    assert_reads(&w->a, reader, "old");
    h = mounted_open(&w->a, "f", O_WRONLY | O_APPEND, NULL);
    mounted_write(&w->a, h, 3, "lost");
    testbed_fail(w->bed, (struct fault){.err = -EBADMSG});
    assert_int_equal(fs_flush(w->a.fs, &w->a.root, h), -EBADMSG);
    testbed_heal(w->bed);
    assert_int_equal(fs_release(w->a.fs, &w->a.root, h), -EBADMSG);
    mounted_put(&w->b, "f", "another");
    assert_reads(&w->a, reader, "old");
    mounted_close(&w->a, reader);
}

static void what_was_read_before_a_failed_store_is_not_continued_with_another_version(void **state)
{
    struct world *w = *state;
    struct handle *reader, *h;
    char byte = 0;

    mounted_put(&w->a, "f", "old");
    reader = mounted_open(&w->a, "f", O_RDONLY, NULL);
    assert_int_equal(read_at(&w->a, reader, 0, &byte), 0);
    h = mounted_open(&w->a, "f", O_RDWR, NULL);
    mounted_write(&w->a, h, 0, "lost");
    testbed_fail(w->bed, (struct fault){.err = -EBADMSG});
    assert_int_equal(fs_flush(w->a.fs, &w->a.root, h), -EBADMSG);
    testbed_heal(w->bed);
    assert_int_equal(fs_release(w->a.fs, &w->a.root, h), -EBADMSG);
    mounted_put(&w->b, "f", "another");
    assert_reads(&w->a, reader, "old");
    mounted_close(&w->a, reader);
}

static void a_reader_hears_nothing_of_what_a_writer_could_not_store(void **state)
{
    struct world *w = *state;
    struct handle *reader, *h;

    mounted_put(&w->a, "f", "old");
    reader = mounted_open(&w->a, "f", O_RDONLY, NULL);
    h = mounted_open(&w->a, "f", O_WRONLY | O_APPEND, NULL);
    mounted_write(&w->a, h, 3, "new");
    rotate_by_copy(w);
    mounted_close(&w->a, mounted_create(&w->a, "f", 0644, O_EXCL, NULL));
    assert_int_equal(fs_flush(w->a.fs, &w->a.root, h), -ESTALE);
    (void)fs_release(w->a.fs, &w->a.root, h);
    assert_int_equal(fs_flush(w->a.fs, &w->a.root, reader), 0);
    (void)fs_release(w->a.fs, &w->a.root, reader);
}

static void who_cannot_read_changes_the_newest_version_whatever_pages_the_kernel_has(void **state)
{
    struct world *w = *state;
    struct span value;
    struct handle *h;
    char byte = 0;

    testbed_follow(w->bed);
    cache_on_live(fs_inodes(w->a.fs), true);
    put_large(&w->b, "f", '1');
    h = mounted_open(&w->a, "f", O_RDONLY, NULL);
    assert_int_equal(read_at(&w->a, h, 0, &byte), 0);
    mounted_close(&w->a, h);
    h = mounted_open(&w->a, "f", O_WRONLY, NULL);
    put_large(&w->b, "f", '2');
    mounted_write(&w->a, h, 0, "x");
    mounted_close(&w->a, h);
    assert_true(testbed_get(w->bed, "f", &value));
    assert_int_equal(value.data[1], '2');
}

static void look_up_f(void *arg)
{
    struct mounted *m = arg;
    struct fs_entry e;

    (void)fs_lookup(m->fs, &m->root, 1, "f", &e);
}

/* The lookup finds the link while the rename is still under way. */
static void a_file_that_a_link_replaces_here_is_closed_without_an_error(void **state)
{
    struct world *w = *state;
    struct fs_entry e;
    struct handle *h;

    mounted_put(&w->a, "f", "old");
    h = mounted_open(&w->a, "f", O_WRONLY | O_APPEND, NULL);
    mounted_write(&w->a, h, 0, "new");
    assert_int_equal(fs_symlink(w->a.fs, &w->a.root, "target", 1, "s", &e), 0);
    testbed_after_write(w->bed, look_up_f, &w->a);
    assert_int_equal(rename_it(&w->a, "s", "f"), 0);
    mounted_close(&w->a, h);
}

/* file_get() stands for another open that has just begun: so the next one finds the same struct
 * file. */
static void nothing_of_a_new_file_that_was_given_up_gets_into_anothers(void **state)
{
    struct world *w = *state;
    struct inode *in;
    struct fs_entry e;
    struct handle *h;
    struct file *f;
    uint64_t id;

    h = mounted_create(&w->a, "f", 0644, 0, &id);
    change_mode(&w->a, id);
    mounted_write(&w->a, h, 0, "lost");
    in = inode_get(w->a.fs->inodes, id);
    assert_int_equal(file_get(w->a.fs, in, &f), 0);
    testbed_fail(w->bed, (struct fault){.err = -EHOSTDOWN});
    assert_int_equal(fs_flush(w->a.fs, &w->a.root, h), -EHOSTDOWN);
    assert_int_equal(fs_release(w->a.fs, &w->a.root, h), -EHOSTDOWN);
    testbed_heal(w->bed);
    mounted_put(&w->b, "f", "theirs");
    h = mounted_open(&w->a, "f", O_RDWR, NULL);
    mounted_write(&w->a, h, 0, "T");
    mounted_close(&w->a, h);
    file_put(w->a.fs, f);
    inode_put(w->a.fs->inodes, in);
    assert_holds(w, "f", "Theirs");
    assert_int_equal(fs_lookup(w->b.fs, &w->b.root, 1, "f", &e), 0);
    assert_int_equal(e.st.st_mode, S_IFREG | 0644);
}

/* Sets the mtime of a file, on another thread, while the file is being stored. */
struct timing {
    struct mounted *m;
    uint64_t id;
    struct side_call call;
};

static void *set_time(void *arg)
{
    struct timing *t = arg;
    struct attr_change ch = {.set = CHANGE_MTIME, .mtime_ns = 12345};
    struct stat st;

    assert_int_equal(fs_setattr(t->m->fs, &t->m->user, t->id, NULL, &ch, UINT64_MAX, &st), 0);
    return NULL;
}

struct opening {
    struct mounted *m;
    uint64_t id;
    struct handle *h;
    struct side_call call;
};

static void *open_to_write(void *arg)
{
    struct opening *o = arg;

    assert_int_equal(fs_open(o->m->fs, &o->m->user, o->id, O_RDWR, &o->h), 0);
    return NULL;
}

static void a_file_that_is_opened_while_it_is_truncated_by_path_can_be_changed(void **state)
{
    struct world *w = *state;
    struct opening o = {.m = &w->a, .call = {.fn = open_to_write, .arg = &o}};
    unsigned n_calls;

    mounted_put(&w->a, "f", "1111");
    n_calls = testbed_n_calls(w->bed);
    assert_int_equal(cut(&w->a, "f", 2), 0);
    n_calls = testbed_n_calls(w->bed) - n_calls;
    for (unsigned n = 0; n < n_calls; n++) {
        mounted_put(&w->a, "f", "1111");
        mounted_close(&w->a, mounted_open(&w->a, "f", O_RDONLY, &o.id));
        testbed_before_call(w->bed, n, side_call_begin, &o.call);
        assert_int_equal(cut(&w->a, "f", 2), 0);
        assert_true(side_call_end(&o.call));
        mounted_write(&w->a, o.h, 0, "N");
        mounted_close(&w->a, o.h);
        assert_holds(w, "f", "N1");
    }
}

static void a_time_that_is_set_while_a_file_is_stored_stays(void **state)
{
    struct world *w = *state;
    struct timing t = {.m = &w->a, .call = {.fn = set_time, .arg = &t}};
    struct handle *h = mounted_create(&w->a, "f", 0644, 0, &t.id);
    struct fs_entry e;

    mounted_write(&w->a, h, 0, "old");
    assert_int_equal(fs_fsync(w->a.fs, &w->a.root, h), 0);
    mounted_write(&w->a, h, 0, "new");
    testbed_before_call(w->bed, 0, side_call_begin, &t.call);
    assert_int_equal(fs_fsync(w->a.fs, &w->a.root, h), 0);
    assert_true(side_call_end(&t.call));
    mounted_close(&w->a, h);
    assert_holds(w, "f", "new");
    assert_int_equal(fs_lookup(w->b.fs, &w->b.root, 1, "f", &e), 0);
    assert_int_equal(e.st.st_mtim.tv_nsec, 12345);
}

/* Reads a directory up to the entry of that name. Returns its offset. */
static uint64_t list_up_to(struct mounted *m, struct dir_handle *d, const char *name)
{
    struct fs_dirent e = {.next_off = 0};
    uint64_t off;

    do {
        off = e.next_off;
        assert_int_equal(fs_readdir(m->fs, &m->root, d, off, true, &e), 1);
    } while (strcmp(e.name, name) != 0);
    return off;
}

/* A listing continues with a page that was read before. by_whom: who removed the old symlink. */
static void what_was_made_since_its_name_was_listed_is_stored(void **state)
{
    struct world *w = *state;
    struct mounted *const by_whom[] = {&w->a, &w->b};

    for (unsigned i = 0; i < 2; i++) {
        struct dir_handle *d;
        struct fs_dirent entry;
        struct fs_entry e;
        struct handle *h;
        uint64_t off;

        assert_int_equal(fs_symlink(w->a.fs, &w->a.root, "to", 1, "f", &e), 0);
        assert_int_equal(fs_opendir(w->a.fs, &w->a.root, 1, &d), 0);
        off = list_up_to(&w->a, d, "f");
        assert_int_equal(fs_unlink(by_whom[i]->fs, &by_whom[i]->root, 1, "f"), 0);
        h = mounted_create(&w->a, "f", 0644, 0, NULL);
        mounted_write(&w->a, h, 0, "new");
        assert_int_equal(fs_readdir(w->a.fs, &w->a.root, d, off, true, &entry), 1);
        (void)fs_readdir_remember(w->a.fs, &w->a.root, d, &e);
        mounted_close(&w->a, h);
        assert_holds(w, "f", "new");
        fs_releasedir(w->a.fs, d);
        assert_int_equal(fs_unlink(w->a.fs, &w->a.root, 1, "f"), 0);
    }
}

/* Even if somebody still reads the file that had the new name before, and was deleted since. */
static void what_is_written_in_a_directory_that_moves_is_stored(void **state)
{
    struct world *w = *state;
    struct fs_entry dir, f;
    struct handle *reader, *h;

    testbed_put(w->bed, "e/", "");
    testbed_put(w->bed, "e/f", "before");
    testbed_put(w->bed, "d/", "");
    testbed_put(w->bed, "d/f", "old");
    assert_int_equal(fs_lookup(w->a.fs, &w->a.root, 1, "e", &dir), 0);
    assert_int_equal(fs_lookup(w->a.fs, &w->a.root, dir.id, "f", &f), 0);
    assert_int_equal(fs_open(w->a.fs, &w->a.root, f.id, O_RDONLY, &reader), 0);
    testbed_delete(w->bed, "e/f");
    assert_int_equal(fs_lookup(w->a.fs, &w->a.root, 1, "d", &dir), 0);
    assert_int_equal(fs_lookup(w->a.fs, &w->a.root, dir.id, "f", &f), 0);
    assert_int_equal(fs_open(w->a.fs, &w->a.root, f.id, O_WRONLY, &h), 0);
    assert_int_equal(rename_it(&w->a, "d", "e"), 0);
    mounted_write(&w->a, h, 0, "new");
    mounted_close(&w->a, h);
    mounted_close(&w->a, reader);
    assert_holds(w, "e/f", "new");
}

static void a_hole_of_any_length_is_punched_up_to_the_end_of_the_file(void **state)
{
    struct world *w = *state;
    struct handle *h = mounted_create(&w->a, "f", 0644, 0, NULL);
    char byte = 1;

    mounted_write(&w->a, h, 0, "123");
    assert_int_equal(fs_fallocate(w->a.fs, &w->a.root, h,
                                  FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, 1, UINT64_MAX >> 1),
                     0);
    assert_int_equal(read_at(&w->a, h, 2, &byte), 0);
    assert_int_equal(byte, 0);
    mounted_close(&w->a, h);
}

static void a_rmdir_that_cannot_look_again_leaves_the_directory(void **state)
{
    struct world *w = *state;
    struct fs_entry e;

    for (unsigned n = 0; n < 20; n++) {
        int err;

        assert_int_equal(fs_mkdir(w->a.fs, &w->a.root, 1, "d", 0700, &e), 0);
        testbed_fail(w->bed, (struct fault){.err = -EHOSTDOWN, .after_rounds = n, .once = true});
        err = fs_rmdir(w->a.fs, &w->a.root, 1, "d");
        testbed_heal(w->bed);
        if (err == 0)
            return;
        assert_int_equal(fs_lookup(w->b.fs, &w->b.root, 1, "d", &e), 0);
        assert_int_equal(e.st.st_mode, S_IFDIR | 0700);
        assert_int_equal(fs_rmdir(w->a.fs, &w->a.root, 1, "d"), 0);
    }
    fail();
}

struct closer {
    struct mounted *mount;
    struct handle *handle;
};

static void close_meanwhile(void *arg)
{
    struct closer *c = arg;

    assert_int_equal(fs_release(c->mount->fs, &c->mount->user, c->handle), 0);
    c->handle = NULL;
}

static void an_open_sees_a_write_that_is_flushed_and_closed_during_its_read(void **state)
{
    struct world *w = *state;
    struct closer writer = {.mount = &w->a};
    struct handle *reader;
    uint64_t id;

    mounted_put(&w->a, "f", "old");
    writer.handle = mounted_open(&w->a, "f", O_WRONLY, &id);
    mounted_write(&w->a, writer.handle, 0, "new");
    testbed_after_read(w->bed, close_meanwhile, &writer);
    assert_int_equal(fs_open(w->a.fs, &w->a.root, id, O_RDONLY, &reader), 0);
    assert_null(writer.handle);
    assert_reads(&w->a, reader, "new");
    mounted_close(&w->a, reader);
}

static void append_meanwhile(void *mount)
{
    struct handle *h = mounted_open(mount, "f", O_WRONLY | O_APPEND, NULL);

    mounted_write(mount, h, 3, "+new");
    mounted_close(mount, h);
}

/* The kernel has the longer size, so a reader of the shorter version would get zeros. */
static void an_open_sees_an_append_that_begins_and_ends_during_its_read(void **state)
{
    struct world *w = *state;
    struct handle *reader;
    struct fs_entry e;

    mounted_put(&w->b, "f", "old");
    assert_int_equal(fs_lookup(w->a.fs, &w->a.root, 1, "f", &e), 0);
    testbed_after_read(w->bed, append_meanwhile, &w->a);
    assert_int_equal(fs_open(w->a.fs, &w->a.user, e.id, O_RDONLY, &reader), 0);
    assert_reads(&w->a, reader, "old+new");
    mounted_close(&w->a, reader);
}

/* A full disk frees the blocks of the old key at once, whatever leases they have. */
static void a_reader_gets_the_blocks_of_a_renamed_file_from_its_new_key(void **state)
{
    struct world *w = *state;
    struct handle *first, *second;
    struct extent e;

    put_large(&w->b, "f", 'x');
    first = mounted_open(&w->a, "f", O_RDONLY, NULL);
    assert_int_equal(rename_it(&w->b, "f", "g"), 0);
    second = mounted_open(&w->a, "g", O_RDONLY, NULL);
    assert_int_equal(file_map(&w->a.root, first, 0, 1, &e), 0);
    assert_true(span_eq(pinned_key(e.source), span_str("g")));
    pinned_unref(e.source);
    mounted_close(&w->a, second);
    mounted_close(&w->a, first);
}

static void assert_flushes_in_parallel(struct world *w, int (*flush)(struct fs *, struct caller *))
{
    struct handle *all[26];
    char name[2] = "";

    for (unsigned i = 0; i < 26; i++) {
        name[0] = (char)('a' + i);
        mounted_put(&w->b, name, "old");
        all[i] = mounted_open(&w->a, name, O_WRONLY, NULL);
        mounted_write(&w->a, all[i], 0, "new");
    }
    testbed_fail(w->bed, (struct fault){.err = -EHOSTDOWN, .after_rounds = 10});
    assert_int_equal(flush(w->a.fs, &w->a.root), 0);
    assert_false(testbed_heal(w->bed));
    for (unsigned i = 0; i < 26; i++) {
        name[0] = (char)('a' + i);
        assert_holds(w, name, "new");
        mounted_close(&w->a, all[i]);
    }
}

static void a_sync_takes_fewer_rounds_than_there_are_files(void **state)
{
    assert_flushes_in_parallel(*state, fs_sync);
}

static void the_last_flush_takes_fewer_rounds_than_there_are_files(void **state)
{
    assert_flushes_in_parallel(*state, fs_flush_all);
}

static struct handle *create_in_d(struct mounted *m, const char *text, struct fs_entry *file)
{
    struct fs_entry dir;
    struct handle *h;

    assert_int_equal(fs_mkdir(m->fs, &m->root, 1, "d", 0700, &dir), 0);
    assert_int_equal(fs_create(m->fs, &m->root, dir.id, "f", 0600, O_CREAT | O_RDWR, file, &h), 0);
    mounted_write(m, h, 0, text);
    assert_int_equal(fs_fsync(m->fs, &m->root, h), 0);
    return h;
}

static void an_open_file_adds_no_call_to_the_rename_of_its_directory(void **state)
{
    struct world *w = *state;
    struct fs_entry e;
    struct handle *h = create_in_d(&w->a, "old", &e);
    unsigned before, n_with_file;

    assert_int_equal(rename_it(&w->a, "d", "m"), 0);
    before = testbed_n_calls(w->bed);
    assert_int_equal(rename_it(&w->a, "m", "n"), 0);
    n_with_file = testbed_n_calls(w->bed) - before;
    assert_int_equal(file_inode(h->file)->state, INODE_LINKED);
    mounted_close(&w->a, h);
    before = testbed_n_calls(w->bed);
    assert_int_equal(rename_it(&w->a, "n", "o"), 0);
    assert_int_equal(n_with_file, testbed_n_calls(w->bed) - before);
}

static void an_open_file_that_has_left_a_directory_does_not_move_with_it(void **state)
{
    struct world *w = *state;
    struct fs_entry e;
    struct handle *h = create_in_d(&w->a, "old", &e);

    assert_int_equal(fs_lookup(w->b.fs, &w->b.root, 1, "d", &e), 0);
    assert_int_equal(fs_rename(w->b.fs, &w->b.root, e.id, "f", 1, "out", false), 0);
    assert_int_equal(rename_it(&w->a, "d", "n"), 0);
    mounted_write(&w->a, h, 0, "new");
    mounted_close(&w->a, h);
    assert_holds(w, "out", "new");
    assert_holds(w, "n/f", NULL);
}

static void note_tracked(void *arg, uint64_t id, enum inode_kind kind)
{
    if (kind == INODE_FILE)
        *(uint64_t *)arg = id;
}

/* The feed reports the other's change under the old key, too late to find the inode. */
static void assert_tracked_after_rename(struct world *w, const char *name, const char *key,
                                        uint64_t id)
{
    uint64_t tracked = 0;

    testbed_update(w->bed, key, "theirs");
    cache_set_tracker(w->a.fs->inodes, note_tracked, &tracked);
    assert_int_equal(rename_it(&w->a, name, "moved"), 0);
    cache_set_tracker(w->a.fs->inodes, NULL, NULL);
    assert_int_equal(tracked, id);
}

static void an_open_file_catches_up_when_its_directory_is_renamed_here(void **state)
{
    struct world *w = *state;
    struct fs_entry e;
    struct handle *h = create_in_d(&w->a, "old", &e);

    assert_tracked_after_rename(w, "d", "d/f", e.id);
    mounted_close(&w->a, h);
}

static void an_open_file_catches_up_when_it_is_renamed_here(void **state)
{
    struct world *w = *state;
    struct handle *h;
    uint64_t id;

    mounted_put(&w->a, "f", "old");
    h = mounted_open(&w->a, "f", O_RDWR, &id);
    assert_tracked_after_rename(w, "f", "f", id);
    mounted_close(&w->a, h);
}

/* No other client's report would lead to the file, which gets its changes under the new key. */
static void an_open_link_follows_a_directory_that_is_renamed_here(void **state)
{
    struct world *w = *state;
    struct mounted *a = &w->a;
    struct buf key = {0};
    struct fs_entry dir;
    struct handle *h;
    uint64_t id, tracked = 0;

    testbed_follow(w->bed);
    cache_on_live(a->fs->inodes, true);
    mounted_put(a, "f", "old");
    h = mounted_open(a, "f", O_RDONLY, &id);
    assert_int_equal(fs_mkdir(a->fs, &a->root, 1, "d", 0700, &dir), 0);
    assert_int_equal(fs_link(a->fs, &a->root, id, dir.id, "g", &(struct fs_entry){}), 0);
    assert_int_equal(fs_unlink(a->fs, &a->root, 1, "f"), 0);
    cache_set_tracker(a->fs->inodes, note_tracked, &tracked);
    assert_int_equal(rename_it(a, "d", "n"), 0);
    cache_set_tracker(a->fs->inodes, NULL, NULL);
    assert_int_equal(tracked, id);
    assert_true(file_follow(a->fs, &a->root, h->file));
    assert_int_equal(inode_last_key(a->fs->inodes, handle_inode(h), &key), 0);
    assert_true(span_eq(buf_span(&key), span_str("n/g")));
    buf_fini(&key);
    mounted_close(a, h);
}

static void note_revoked(void *names, uint64_t parent, struct span name, uint64_t id,
                         uint64_t due_us)
{
    (void)parent, (void)id, (void)due_us;
    buf_add_span(names, name);
}

/*
 * Renames the cached name f to g, and runs the hook before the mount has the result. names: those
 * that are to be revoked, in order. Returns true if the open file is tracked after the hook.
 */
static bool rename_cached(struct world *w, testbed_hook_fn *meanwhile, const char *names)
{
    struct mounted *a = &w->a;
    struct inode_table *t = a->fs->inodes;
    struct buf revoked = {0};
    struct handle *h;
    uint64_t id, tracked = 0;

    testbed_follow(w->bed);
    cache_on_live(t, true);
    mounted_put(a, "f", "old");
    h = mounted_open(a, "f", O_RDONLY, &id);
    assert_true(kernel_trusts_name(t, id));
    kernel_set_ops(t, (struct kernel_ops){
                          .revoke_name = note_revoked, .arg = &revoked, .expires_names = true});
    cache_set_tracker(t, note_tracked, &tracked);
    if (meanwhile != NULL)
        testbed_after_write(w->bed, meanwhile, t);
    assert_int_equal(rename_it(a, "f", "g"), 0);
    cache_set_tracker(t, NULL, NULL);
    kernel_set_ops(t, (struct kernel_ops){});
    buf_u8(&revoked, 0);
    assert_string_equal((const char *)revoked.data, names);
    buf_fini(&revoked);
    mounted_close(a, h);
    return tracked == id;
}

static void an_undisturbed_rename_leaves_the_name_cached(void **state)
{
    assert_false(rename_cached(*state, NULL, ""));
}

static void break_feed(void *inodes)
{
    cache_on_live(inodes, false);
}

/* The first revocation waits for the directory, and by then the entry has its new name. */
static void a_name_that_is_revoked_during_its_rename_is_revoked_again(void **state)
{
    (void)rename_cached(*state, break_feed, "fg");
}

static void report_deletion_of_g(void *inodes)
{
    cache_on_change(inodes, span_str("g"), (struct ballot){.counter = UINT64_MAX, .proposer = 7},
                    FEED_DELETE);
}

static void a_report_that_overtakes_the_result_of_a_rename_reaches_its_file(void **state)
{
    assert_true(rename_cached(*state, report_deletion_of_g, "g"));
}

static void a_synchronous_change_that_fails_does_not_raise_the_kernels_size(void **state)
{
    struct world *w = *state;
    struct mounted *a = &w->a;
    struct handle *h;
    struct inode *in;
    uint64_t id;

    mounted_put(a, "f", "old");
    h = mounted_open(a, "f", O_RDWR | O_SYNC, &id);
    in = inode_get(a->fs->inodes, id);
    testbed_fail(w->bed, (struct fault){.err = -EHOSTDOWN});
    assert_int_equal(fs_write_synced(a->fs, &a->root, h, 3, span_str("more")), -EHOSTDOWN);
    assert_int_equal(kernel_state(a->fs->inodes, in).size_min, 3);
    assert_int_equal(fs_fallocate(a->fs, &a->root, h, 0, 0, 100), -EHOSTDOWN);
    assert_int_equal(kernel_state(a->fs->inodes, in).size_min, 3);
    testbed_heal(w->bed);
    inode_put(a->fs->inodes, in);
    mounted_close(a, h);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, mounts_setup, mounts_teardown)
#define ON_ONE_NODE(name)                                                                          \
    cmocka_unit_test_setup_teardown(name, mounts_setup_one_node, mounts_teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        TEST(an_open_sees_a_write_that_is_flushed_and_closed_during_its_read),
        TEST(an_open_file_that_has_left_a_directory_does_not_move_with_it),
        TEST(an_open_file_adds_no_call_to_the_rename_of_its_directory),
        TEST(an_open_file_catches_up_when_its_directory_is_renamed_here),
        TEST(an_open_file_catches_up_when_it_is_renamed_here),
        TEST(an_open_link_follows_a_directory_that_is_renamed_here),
        TEST(an_undisturbed_rename_leaves_the_name_cached),
        TEST(a_name_that_is_revoked_during_its_rename_is_revoked_again),
        TEST(a_report_that_overtakes_the_result_of_a_rename_reaches_its_file),
        TEST(a_synchronous_change_that_fails_does_not_raise_the_kernels_size),
        TEST(a_flush_keeps_the_ctime_of_a_change_that_utimens_has_overridden),
        TEST(a_truncate_by_path_cuts_what_is_stored_also_where_an_older_one_is_open),
        TEST(of_two_who_create_one_name_exactly_one_succeeds),
        TEST(of_two_who_rename_one_file_exactly_one_succeeds),
        TEST(appends_of_two_mounts_follow_each_other),
        TEST(writes_of_two_mounts_to_different_parts_both_survive),
        TEST(a_writer_follows_a_file_that_another_mount_renames),
        TEST(a_guarded_write_fails_if_its_lock_is_lost_during_the_prepare),
        TEST(a_truncate_by_path_ends_though_others_store_before_each_of_its_calls),
        TEST(the_kernel_learns_the_size_of_what_others_stored_after_a_truncating_open),
        ON_ONE_NODE(a_name_can_go_while_an_old_large_version_of_it_is_being_read),
        TEST(a_read_at_the_end_of_a_renamed_file_does_not_ask_the_cluster),
        TEST(a_large_file_is_read_on_under_its_new_name),
        TEST(a_silent_node_holds_up_only_one_fetch),
        ON_ONE_NODE(a_read_within_a_chunk_of_a_large_file_copies_nothing),
        TEST(a_large_file_that_is_read_opens_again_at_once_after_all_but_its_bytes_changed),
        ON_ONE_NODE(what_is_read_from_the_kernels_pages_is_not_continued_with_another_version),
        TEST(what_was_renamed_here_and_is_deleted_elsewhere_does_not_come_back),
        TEST(a_file_created_anew_is_stored_though_the_old_one_had_been_edited),
        TEST(no_replace_goes_by_what_is_stored),
        TEST(who_was_replaced_at_once_shows_what_replaced_it),
        TEST(who_was_deleted_at_once_does_not_come_back),
        TEST(what_was_made_here_and_deleted_at_once_does_not_come_back),
        TEST(what_was_made_here_and_written_by_others_at_once_is_theirs),
        TEST(an_append_still_under_way_when_its_view_is_given_up_does_no_harm),
        TEST(an_append_of_unknown_outcome_merged_into_the_view_spoils_no_later_one),
        TEST(an_append_of_unknown_outcome_is_known_by_its_id_and_not_by_its_bytes),
        TEST(a_file_deleted_after_an_append_of_unknown_outcome_does_not_come_back),
        TEST(an_append_of_unknown_outcome_is_found_behind_many_later_ones),
        TEST(an_open_that_races_with_a_local_rename_gets_no_outdated_version),
        TEST(a_queued_append_of_unknown_outcome_is_not_repeated_in_a_replacement),
        TEST(a_new_file_is_no_longer_new_once_it_is_stored_though_it_was_written_meanwhile),
        TEST(a_new_file_that_is_deleted_once_it_is_stored_does_not_come_back),
        TEST(what_is_stored_in_a_directory_that_moves_waits_for_its_new_name),
        TEST(who_creates_a_file_second_reads_what_the_first_has_stored),
        TEST(who_creates_a_file_second_can_write_to_it_and_open_it_again),
        TEST(who_creates_a_file_second_reads_it_whatever_has_replaced_it_since),
        TEST(what_was_made_since_its_name_was_listed_is_stored),
        TEST(a_file_that_is_opened_while_it_is_truncated_by_path_can_be_changed),
        TEST(a_time_that_is_set_while_a_file_is_stored_stays),
        TEST(nothing_of_a_new_file_that_was_given_up_gets_into_anothers),
        TEST(what_could_not_be_stored_is_seen_by_nobody_before_it_is),
        TEST(what_could_not_be_stored_is_gone_once_its_writer_is_though_others_still_read),
        TEST(a_file_created_by_a_reader_is_stored_by_its_close),
        TEST(what_is_written_to_a_file_whose_name_another_mount_gave_away_is_not_taken_for_stored),
        TEST(pages_written_back_after_the_close_are_stored_though_others_still_read),
        TEST(an_append_that_meets_full_disks_is_stored_once_there_is_room),
        TEST(a_reader_keeps_its_version_though_an_append_here_could_not_be_stored),
        TEST(what_was_read_before_a_failed_store_is_not_continued_with_another_version),
        TEST(a_reader_hears_nothing_of_what_a_writer_could_not_store),
        ON_ONE_NODE(who_cannot_read_changes_the_newest_version_whatever_pages_the_kernel_has),
        TEST(a_file_that_a_link_replaces_here_is_closed_without_an_error),
        TEST(what_is_written_in_a_directory_that_moves_is_stored),
        TEST(a_hole_of_any_length_is_punched_up_to_the_end_of_the_file),
        TEST(a_rmdir_that_cannot_look_again_leaves_the_directory),
        TEST(an_open_sees_an_append_that_begins_and_ends_during_its_read),
        TEST(a_reader_gets_the_blocks_of_a_renamed_file_from_its_new_key),
        TEST(a_sync_takes_fewer_rounds_than_there_are_files),
        TEST(the_last_flush_takes_fewer_rounds_than_there_are_files),
    };

    if (argc > 1)
        cmocka_set_test_filter(argv[1]);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
