/*
 * test_names.c - names and attributes in the core of the mount, while the files and directories
 * behind them are created, removed or replaced.
 */
#include "tests/lib/testbed/mounts.h"

#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "common/proto/block.h"
#include "common/proto/keypath.h"
#include "fs/core/core.h"
#include "fs/core/marker.h"
#include "tests/lib/unit/edits.h"

/* --- helpers ---------------------------------------------------------------------------------- */

static int look(struct mounted *m, uint64_t dir, const char *name, struct fs_entry *out)
{
    return fs_lookup(m->fs, &m->root, dir, name, out);
}

static bool is_stored(struct world *w, const char *key)
{
    return testbed_get(w->bed, key, NULL);
}

/* Lets mount a follow the change feed: it may keep what it reads, and the kernel may keep names. */
static void follow_changes(struct world *w)
{
    testbed_follow(w->bed);
    cache_on_live(fs_inodes(w->a.fs), true);
}

/* Tells mount a that another client has changed the key. */
static void hear(struct world *w, const char *key, enum feed_kind kind)
{
    cache_on_change(fs_inodes(w->a.fs), span_str(key),
                    (struct ballot){.counter = UINT64_MAX, .proposer = 1}, kind);
}

static void delete_elsewhere(struct world *w, const char *key)
{
    testbed_delete(w->bed, key);
    hear(w, key, FEED_DELETE);
}

/* --- the mount's own changes ------------------------------------------------------------------ */

static void report_the_marker(void *world)
{
    struct world *w = world;
    struct read_args marker = {.key = span_str("d/")};
    struct read_result res = {0};

    assert_int_equal(cluster_read(w->b.cluster, &marker, NULL, &res), 0);
    cache_on_change(fs_inodes(w->a.fs), marker.key, res.rec.rec.version, FEED_PUT);
    read_result_fini(&res);
}

static void a_first_write_is_cached_even_if_the_feed_reports_it_before_it_ends(void **state)
{
    struct world *w = *state;
    struct fs_entry first, second;

    follow_changes(w);
    testbed_after_write(w->bed, report_the_marker, w);
    assert_int_equal(fs_mkdir(w->a.fs, &w->a.root, 1, "d", 0755, &first), 0);
    assert_int_equal(fs_mkdir(w->a.fs, &w->a.root, 1, "e", 0755, &second), 0);
    assert_true(second.name_s > 1);
    assert_int_equal(first.name_s, second.name_s);
}

/* --- pieces of long names --------------------------------------------------------------------- */

/*
 * A file whose name is also a piece of longer names (keypath.h), the directory that stands for this
 * piece, and a key that shows in that directory.
 */
struct piece {
    char file[KEY_PIECE_LEN + 1], dir[FILE_NAME_LEN_MAX + 1], key[2 * FILE_NAME_LEN_MAX];
};

static struct piece piece_new(void)
{
    struct piece p = {0};

    memset(p.file, 'p', KEY_PIECE_LEN);
    snprintf(p.dir, sizeof(p.dir), "%s%s", p.file, KEY_PIECE_MARK);
    snprintf(p.key, sizeof(p.key), "%s and more than %u bytes", p.file, FILE_NAME_LEN_MAX);
    return p;
}

static void removing_the_directory_of_a_piece_leaves_the_file_with_its_bytes(void **state)
{
    struct world *w = *state;
    struct piece p = piece_new();
    struct fs_entry dir, e;

    testbed_put(w->bed, p.file, "a file");
    testbed_put(w->bed, p.key, "long");
    assert_int_equal(look(&w->a, 1, p.dir, &dir), 0);
    assert_int_equal(fs_rmdir(w->a.fs, &w->a.root, 1, p.dir), -ENOTEMPTY);
    assert_int_equal(fs_unlink(w->a.fs, &w->a.root, dir.id, p.key + KEY_PIECE_LEN), 0);
    assert_int_equal(fs_rmdir(w->a.fs, &w->a.root, 1, p.dir), -ENOENT);
    assert_true(is_stored(w, p.file));
    assert_int_equal(look(&w->a, 1, p.dir, &e), -ENOENT);
}

static void a_piece_is_a_directory_only_if_a_long_name_is_in_it(void **state)
{
    struct world *w = *state;
    struct piece p = piece_new();
    char key[FILE_NAME_LEN_MAX + 1];
    struct fs_entry e;

    testbed_put(w->bed, p.file, "");
    for (unsigned i = 0; i < 100; i++) { /* more than one page */
        snprintf(key, sizeof(key), "%s %u", p.file, i);
        testbed_put(w->bed, key, "");
    }
    snprintf(key, sizeof(key), "%s/below", p.file);
    testbed_put(w->bed, key, "");
    assert_int_equal(look(&w->a, 1, p.dir, &e), -ENOENT);
    testbed_put(w->bed, p.key, "long");
    assert_int_equal(look(&w->a, 1, p.dir, &e), 0);
}

static void a_piece_has_no_attributes_of_the_file_with_its_bytes(void **state)
{
    struct world *w = *state;
    struct piece p = piece_new();
    struct buf value = {0};
    struct fs_entry e;

    testbed_put(w->bed, p.file, "a file");
    testbed_put(w->bed, p.key, "long");
    assert_int_equal(look(&w->a, 1, p.file, &e), 0);
    assert_int_equal(fs_setxattr(w->a.fs, &w->a.root, e.id, "user.x", span_str("y"), 0), 0);
    assert_int_equal(look(&w->a, 1, p.dir, &e), 0);
    assert_int_equal(fs_getxattr(w->a.fs, &w->a.root, e.id, "user.x", &value), -ENODATA);
    assert_int_equal(fs_setxattr(w->a.fs, &w->a.root, e.id, "user.x", span_str("z"), 0),
                     -EOPNOTSUPP);
}

/* --- files that are replaced between a lookup and the next call ------------------------------- */

static void a_symlink_that_is_swapped_can_be_read_at_any_moment(void **state)
{
    struct world *w = *state;
    struct mounted *m = &w->a;
    struct buf target = {0};
    struct fs_entry old, e;

    assert_int_equal(fs_symlink(m->fs, &m->root, "one", 1, "link", &old), 0);
    assert_int_equal(fs_symlink(m->fs, &m->root, "two", 1, "new", &e), 0);
    assert_int_equal(fs_rename(m->fs, &m->root, 1, "new", 1, "link", false), 0);
    assert_int_equal(fs_readlink(m->fs, &m->root, old.id, &target), 0);
    assert_true(span_eq(buf_span(&target), span_str("two")));
    assert_int_equal(fs_unlink(m->fs, &m->root, 1, "link"), 0);
    assert_int_equal(fs_readlink(m->fs, &m->root, old.id, &target), -ESTALE);
    buf_fini(&target);
}

static void the_attributes_of_a_file_that_is_swapped_can_be_read_at_any_moment(void **state)
{
    struct world *w = *state;
    struct mounted *m = &w->a;
    struct buf value = {0}, names = {0};
    struct span tags[] = {span_str("found by the second try"), span_str("later")};
    struct fs_entry old, e;

    follow_changes(w);
    assert_int_equal(fs_mknod(m->fs, &m->root, 1, "f", S_IFREG | 0644, 0, &old), 0);
    for (int attempt = 0; attempt < 2; attempt++) { /* it is swapped before each of the kernel's */
        assert_int_equal(look(m, 1, "f", &old), 0);
        assert_int_equal(fs_mknod(w->b.fs, &w->b.root, 1, "new", S_IFREG | 0644, 0, &e), 0);
        assert_int_equal(fs_setxattr(w->b.fs, &w->b.root, e.id, "user.x", tags[attempt], 0), 0);
        assert_int_equal(fs_rename(w->b.fs, &w->b.root, 1, "new", 1, "f", false), 0);
        hear(w, "f", FEED_PUT);
        assert_int_equal(fs_getxattr(m->fs, &m->root, old.id, "user.x", &value),
                         attempt == 0 ? -ESTALE : 0);
    }
    assert_true(span_eq(buf_span(&value), tags[0]));
    assert_int_equal(fs_listxattr(m->fs, &m->root, old.id, &names), 0);
    assert_int_equal(names.len, sizeof("user.x"));
    buf_fini(&value);
    buf_fini(&names);
}

/* --- what this mount wrote itself ------------------------------------------------------------- */

/* Returns the attributes of a file or directory, and checks that this takes no request. */
static struct stat stat_without_request(struct world *w, uint64_t id)
{
    unsigned n = testbed_n_calls(w->bed);
    struct stat st;

    assert_int_equal(fs_getattr(w->a.fs, &w->a.root, id, NULL, &st), 0);
    assert_int_equal(testbed_n_calls(w->bed), n);
    return st;
}

static void after_setting_an_extended_attribute_a_stat_needs_no_request(void **state)
{
    struct world *w = *state;
    struct fs_entry f, d;

    follow_changes(w);
    testbed_put(w->bed, "f", "a file");
    testbed_put(w->bed, "d/", "");
    assert_int_equal(look(&w->a, 1, "f", &f), 0);
    assert_int_equal(look(&w->a, 1, "d", &d), 0);
    assert_int_equal(fs_setxattr(w->a.fs, &w->a.root, f.id, "user.x", span_str("y"), 0), 0);
    assert_int_equal(fs_setxattr(w->a.fs, &w->a.root, d.id, "user.x", span_str("y"), 0), 0);
    assert_int_equal(stat_without_request(w, f.id).st_size, 6);
    assert_int_equal(stat_without_request(w, d.id).st_mode & S_IFMT, S_IFDIR);
}

/* --- truncate by path ------------------------------------------------------------------------- */

static int cut(struct mounted *m, uint64_t id, uint64_t size)
{
    struct stat st;
    int err = fs_setattr(m->fs, &m->root, id, NULL, &(struct attr_change){0}, size, &st);

    assert_true(err < 0 || st.st_size == (off_t)size);
    return err;
}

static void a_truncate_by_path_fetches_only_the_block_that_it_cuts(void **state)
{
    struct world *w = *state;
    char *large = test_malloc(4 * CHUNK_SIZE + 1);
    struct fs_entry e;
    struct span value;
    uint64_t n;

    memset(large, 'x', 4 * CHUNK_SIZE);
    large[4 * CHUNK_SIZE] = 0;
    testbed_put(w->bed, "f", large);
    assert_int_equal(look(&w->a, 1, "f", &e), 0);
    n = testbed_n_received(w->bed);
    assert_int_equal(cut(&w->a, e.id, 3), 0);
    assert_in_range(testbed_n_received(w->bed) - n, BLOCK_LEN_MAX, BLOCK_LEN_MAX + 8192);
    assert_true(testbed_get(w->bed, "f", &value));
    assert_true(span_eq(value, span_str("xxx")));
    assert_int_equal(cut(&w->a, e.id, 5), 0);
    assert_true(testbed_get(w->bed, "f", &value));
    assert_true(span_eq(value, span_of("xxx\0\0", 5)));
    test_free(large);
}

static void a_truncate_by_path_cuts_what_was_written_last(void **state)
{
    struct world *w = *state;
    struct fs_entry e;
    struct span value;

    for (unsigned n = 0; n < 2; n++) {
        testbed_put(w->bed, "f", "old value");
        assert_int_equal(look(&w->a, 1, "f", &e), 0);
        testbed_meddle(w->bed, n, "f", "new value");
        assert_int_equal(cut(&w->a, e.id, 3), 0);
        assert_true(testbed_get(w->bed, "f", &value));
        assert_true(span_eq(value, span_str("new")));
    }
}

static void do_nothing(void *arg)
{
    (void)arg;
}

static void after_an_open_with_o_trunc_the_write_takes_one_round(void **state)
{
    struct world *w = *state;
    struct handle *h;
    struct span value;

    mounted_put(&w->b, "f", "old");
    h = mounted_open(&w->a, "f", O_WRONLY | O_TRUNC, NULL);
    testbed_before_round(w->bed, 1, do_nothing, NULL);
    mounted_write(&w->a, h, 0, "new");
    mounted_close(&w->a, h);
    assert_true(testbed_cancel_before_round(w->bed));
    assert_true(testbed_get(w->bed, "f", &value));
    assert_true(span_eq(value, span_str("new")));
}

static void link_f(void *arg)
{
    struct world *w = arg;

    testbed_symlink(w->bed, "f", "target");
}

static void a_truncate_by_path_leaves_a_symlink_alone_that_has_replaced_the_file(void **state)
{
    static const uint64_t sizes[] = {0, 3, 6};
    struct world *w = *state;
    struct fs_entry e;
    struct span value;

    for (unsigned i = 0; i < 3; i++) {
        testbed_put(w->bed, "f", "a file");
        assert_int_equal(look(&w->a, 1, "f", &e), 0);
        testbed_before_call(w->bed, 0, link_f, w);
        assert_int_equal(cut(&w->a, e.id, sizes[i]), -ESTALE);
        assert_true(testbed_get(w->bed, "f", &value));
        assert_true(span_eq(value, span_str("target")));
    }
}

/* What chmod, setxattr and getxattr by path say of f, which another client has replaced or removed
 * since it was looked up. */
static void assert_looked_up_again(struct mounted *m, uint64_t f)
{
    const struct attr_change chmod = {.set = CHANGE_MODE, .mode = 0600};
    struct buf got = {0};
    struct stat st;

    assert_int_equal(fs_setattr(m->fs, &m->root, f, NULL, &chmod, UINT64_MAX, &st), -ESTALE);
    assert_int_equal(fs_setxattr(m->fs, &m->root, f, "user.x", span_str("1"), 0), -ESTALE);
    assert_int_equal(fs_getxattr(m->fs, &m->root, f, "user.x", &got), -ESTALE);
    assert_int_equal(fs_listxattr(m->fs, &m->root, f, &got), -ESTALE);
    buf_fini(&got);
}

static void attributes_are_not_those_of_a_symlink_that_has_replaced_the_file(void **state)
{
    struct world *w = *state;
    struct fs_entry file, link;
    struct buf names = {0};

    follow_changes(w);
    testbed_put(w->bed, "f", "a file");
    assert_int_equal(look(&w->a, 1, "f", &file), 0);
    link_f(w);
    assert_looked_up_again(&w->a, file.id);
    assert_int_equal(look(&w->a, 1, "f", &link), 0);
    assert_int_equal(link.st.st_mode, S_IFLNK | 0777);
    assert_int_equal(fs_listxattr(w->a.fs, &w->a.root, link.id, &names), 0);
    assert_int_equal(names.len, 0);
    buf_fini(&names);
}

static void a_file_that_was_removed_elsewhere_has_no_attributes_but_is_missing(void **state)
{
    struct world *w = *state;
    struct fs_entry e;

    follow_changes(w);
    testbed_put(w->bed, "f", "a file");
    assert_int_equal(look(&w->a, 1, "f", &e), 0);
    testbed_delete(w->bed, "f");
    assert_looked_up_again(&w->a, e.id);
}

/* --- directories that others remove ----------------------------------------------------------- */

static void in_a_removed_directory_whose_key_begins_with_a_slash_there_is_nothing(void **state)
{
    struct world *w = *state;
    struct fs_entry root, dir, e;

    follow_changes(w);
    testbed_put(w->bed, "/d/", "");
    assert_int_equal(look(&w->a, 1, "%00", &root), 0);
    assert_int_equal(look(&w->a, root.id, "d", &dir), 0);
    delete_elsewhere(w, "/d/");
    assert_int_equal(look(&w->a, dir.id, "f", &e), -ENOENT);
}

/* Lists an open directory from its beginning. Returns how many names it has, or an error. */
static int list(struct mounted *m, struct dir_handle *d)
{
    struct fs_dirent e = {.next_off = 0};
    int n = 0, got;

    while ((got = fs_readdir(m->fs, &m->root, d, e.next_off, true, &e)) > 0)
        n += !e.dots;
    return got < 0 ? got : n;
}

static void a_directory_made_anew_is_listed_though_it_was_missed_in_between(void **state)
{
    struct world *w = *state;
    struct mounted *m = &w->a;
    struct dir_handle *d;
    struct fs_entry e;

    follow_changes(w);
    assert_int_equal(fs_mkdir(m->fs, &m->root, 1, "d", 0755, &e), 0);
    assert_int_equal(fs_opendir(m->fs, &m->root, e.id, &d), 0);
    assert_int_equal(list(m, d), 0);
    delete_elsewhere(w, "d/");
    assert_int_equal(list(m, d), -ENOENT);
    fs_releasedir(m->fs, d);
    assert_int_equal(fs_mkdir(m->fs, &m->root, 1, "d", 0755, &e), 0);
    assert_int_equal(fs_opendir(m->fs, &m->root, e.id, &d), 0);
    assert_int_equal(list(m, d), 0);
    fs_releasedir(m->fs, d);
}

/* --- directories that are removed while they get a key ---------------------------------------- */

/* Makes d for the user alone, and leaves only the vestige of its marker. */
static void leave_a_vestige(struct world *w)
{
    struct write_args as_http = {.key = span_str("d/"), .edit = store_tombstone, .as_keys = true};
    struct write_result res = {0};

    assert_int_equal(fs_mkdir(w->b.fs, &w->b.user, 1, "d", 0700, &(struct fs_entry){0}), 0);
    testbed_put(w->bed, "d/old", "");
    assert_int_equal(cluster_write(w->b.cluster, &as_http, NULL, &res), 0);
    write_result_fini(&res);
    testbed_delete(w->bed, "d/old");
}

static void put_secret(void *bed)
{
    testbed_put(bed, "d/secret", "private");
}

/* With one node the last listing is one round. A key that comes after it makes a new directory. */
static void a_directory_that_gets_a_key_while_its_vestige_is_deleted_stays_private(void **state)
{
    for (unsigned n = 0;; n++) {
        struct world *w = *state;
        struct read_args marker = {.key = span_str("d/")};
        struct read_result res = {0};
        struct fs_entry e;

        leave_a_vestige(w);
        testbed_before_round(w->bed, n, put_secret, w->bed);
        assert_int_equal(cluster_read(w->a.cluster, &marker, NULL, &res), 0);
        read_result_fini(&res);
        if (testbed_cancel_before_round(w->bed)) {
            assert_true(n >= 4); /* it has read, listed, deleted and listed again */
            assert_int_equal(look(&w->a, 1, "d", &e), -ENOENT);
            return;
        }
        assert_int_equal(look(&w->a, 1, "d", &e), 0);
        assert_int_equal(e.st.st_mode, S_IFDIR | 0700);
        assert_int_equal(e.st.st_uid, w->b.user.uid);
        assert_int_equal(mounts_teardown(state), 0);
        assert_int_equal(mounts_setup_one_node(state), 0);
    }
}

static void a_soft_deleted_marker_is_a_tombstone_only_for_http(void **state)
{
    struct world *w = *state;
    struct read_args as_http = {.key = span_str("d/"), .as_keys = true};
    struct read_result res = {0};
    struct fs_entry e;

    leave_a_vestige(w);
    put_secret(w->bed);
    assert_int_equal(cluster_read(w->b.cluster, &as_http, NULL, &res), 0);
    assert_false(record_is_live(&res.rec.rec));
    read_result_fini(&res);
    assert_int_equal(look(&w->a, 1, "d", &e), 0);
    assert_int_equal(e.st.st_mode, S_IFDIR | 0700);
}

static void rmdir_does_not_write_the_marker_of_a_directory_with_keys(void **state)
{
    struct world *w = *state;
    struct read_args marker = {.key = span_str("d/")};
    struct read_result before = {0}, after = {0};

    assert_int_equal(fs_mkdir(w->a.fs, &w->a.root, 1, "d", 0755, &(struct fs_entry){0}), 0);
    put_secret(w->bed);
    assert_int_equal(cluster_read(w->b.cluster, &marker, NULL, &before), 0);
    assert_int_equal(fs_rmdir(w->a.fs, &w->a.root, 1, "d"), -ENOTEMPTY);
    assert_int_equal(cluster_read(w->b.cluster, &marker, NULL, &after), 0);
    assert_true(record_same_write(&before.rec.rec, &after.rec.rec));
    read_result_fini(&before);
    read_result_fini(&after);
}

/* The steps of an rmdir of d on mount b, between the writes of mount a. */
struct deletion {
    struct world *w;
    struct record_copy marker;
    bool has_given_back;
};

static void give_marker_back(void *arg)
{
    struct deletion *r = arg;
    struct mounted *b = &r->w->b;

    assert_false(is_stored(r->w, "d/new")); /* mount a has withdrawn it */
    assert_int_equal(marker_give_back(b->fs, &b->root, span_str("d/"), &r->marker.rec), 0);
    r->has_given_back = true;
}

static void take_marker(void *arg)
{
    struct deletion *r = arg;

    assert_int_equal(marker_peek(r->w->b.fs, &r->w->b.root, span_str("d/"), &r->marker), 0);
    testbed_delete(r->w->bed, "d/");
    testbed_after_write(r->w->bed, give_marker_back, r);
}

static void a_withdrawn_key_is_stored_again_if_rmdir_has_seen_it_and_failed(void **state)
{
    struct world *w = *state;
    struct deletion r = {.w = w};
    struct fs_entry dir, e;
    struct span value;

    assert_int_equal(fs_mkdir(w->a.fs, &w->a.root, 1, "d", 0777, &dir), 0);
    testbed_after_write(w->bed, take_marker, &r);
    assert_int_equal(fs_symlink(w->a.fs, &w->a.user, "target", dir.id, "new", &e), 0);
    assert_true(r.has_given_back);
    record_copy_fini(&r.marker);
    assert_true(testbed_get(w->bed, "d/new", &value));
    assert_true(span_eq(value, span_str("target")));
    assert_int_equal(look(&w->b, 1, "d", &dir), 0);
    assert_int_equal(look(&w->b, dir.id, "new", &e), 0);
    assert_true(S_ISLNK(e.st.st_mode));
    assert_int_equal(e.st.st_uid, w->a.user.uid);
}

/* As a mount does whose rename has added a key, if it has never read the extended attributes. */
static void add_key_and_stand_in(void *arg)
{
    struct deletion *r = arg;
    struct mounted *b = &r->w->b;

    testbed_put(r->w->bed, "d/new", "theirs");
    r->marker.rec.attrs = (struct span){0};
    r->marker.rec.mode = S_IFDIR | 0700;
    assert_int_equal(marker_give_back(b->fs, &b->root, span_str("d/"), &r->marker.rec), 0);
    r->has_given_back = true;
}

static void a_failed_rmdir_leaves_the_attributes_although_another_mount_was_first(void **state)
{
    struct world *w = *state;
    struct deletion r = {.w = w};
    struct buf label = {0};
    struct fs_entry dir;

    assert_int_equal(fs_mkdir(w->a.fs, &w->a.root, 1, "d", 0750, &dir), 0);
    assert_int_equal(fs_setxattr(w->a.fs, &w->a.root, dir.id, "user.a", span_str("set"), 0), 0);
    assert_int_equal(marker_peek(w->b.fs, &w->b.root, span_str("d/"), &r.marker), 0);
    testbed_after_write(w->bed, add_key_and_stand_in, &r);
    assert_int_equal(fs_rmdir(w->a.fs, &w->a.root, 1, "d"), -ENOTEMPTY);
    assert_true(r.has_given_back);
    assert_int_equal(look(&w->b, 1, "d", &dir), 0);
    assert_int_equal(dir.st.st_mode, S_IFDIR | 0750);
    assert_int_equal(fs_getxattr(w->b.fs, &w->b.root, dir.id, "user.a", &label), 0);
    assert_true(span_eq(buf_span(&label), span_str("set")));
    record_copy_fini(&r.marker);
    buf_fini(&label);
}

static void move_directory(void *arg)
{
    struct mounted *b = arg;

    assert_int_equal(look(b, 1, "d", &(struct fs_entry){0}), 0);
    assert_int_equal(fs_rename(b->fs, &b->root, 1, "d", 1, "e", 0), 0);
}

/* The mover loses its connections after n rounds. */
static void another_mount_shows_a_half_moved_directory_whole_under_one_name(void **state)
{
    for (unsigned n = 0;; n++) {
        struct world *w = *state;
        struct fs_entry from, to, e;
        bool has_from, has_to;

        assert_int_equal(fs_mkdir(w->b.fs, &w->b.root, 1, "d", 0777, &from), 0);
        testbed_put(w->bed, "d/f", "1");
        testbed_fail(w->bed, (struct fault){.err = -EHOSTDOWN, .after_rounds = n});
        (void)fs_rename(w->b.fs, &w->b.root, 1, "d", 1, "e", 0);
        if (!testbed_heal(w->bed)) {
            assert_true(n >= 5);
            return;
        }
        has_from = look(&w->a, 1, "d", &from) == 0;
        has_to = look(&w->a, 1, "e", &to) == 0;
        assert_true(has_from != has_to);
        assert_int_equal(look(&w->a, has_to ? to.id : from.id, "f", &e), 0);
        assert_int_equal(mounts_teardown(state), 0);
        assert_int_equal(mounts_setup(state), 0);
    }
}

static void a_directory_without_a_marker_outlasts_its_last_entry(void **state)
{
    struct world *w = *state;
    struct fs_entry dir, e;

    testbed_put(w->bed, "d/f", "1");
    assert_int_equal(look(&w->a, 1, "d", &dir), 0);
    assert_int_equal(look(&w->a, dir.id, "f", &e), 0);
    assert_false(is_stored(w, "d/"));
    assert_int_equal(fs_unlink(w->a.fs, &w->a.root, dir.id, "f"), 0);
    assert_true(is_stored(w, "d/"));
    assert_int_equal(look(&w->b, 1, "d", &dir), 0);
}

/* Another mount makes the whole move before the n-th round of the creation. */
static void a_key_that_is_stored_after_a_move_follows_its_directory(void **state)
{
    for (unsigned n = 0;; n++) {
        struct world *w = *state;
        struct fs_entry dir, e;

        assert_int_equal(fs_mkdir(w->a.fs, &w->a.root, 1, "d", 0777, &dir), 0);
        testbed_before_round(w->bed, n, move_directory, &w->b);
        assert_int_equal(fs_symlink(w->a.fs, &w->a.root, "target", dir.id, "new", &e), 0);
        if (testbed_cancel_before_round(w->bed)) {
            assert_true(n >= 2);
            return;
        }
        assert_true(is_stored(w, "e/new"));
        assert_false(is_stored(w, "d/new"));
        assert_int_equal(mounts_teardown(state), 0);
        assert_int_equal(mounts_setup(state), 0);
    }
}

static void take_marker_and_overwrite(void *bed)
{
    testbed_delete(bed, "d/");
    testbed_put(bed, "d/new", "theirs");
}

static void a_key_that_another_client_has_overwritten_is_not_withdrawn(void **state)
{
    struct world *w = *state;
    struct fs_entry dir, e;
    struct span value;

    assert_int_equal(fs_mkdir(w->a.fs, &w->a.root, 1, "d", 0777, &dir), 0);
    testbed_after_write(w->bed, take_marker_and_overwrite, w->bed);
    assert_int_equal(fs_symlink(w->a.fs, &w->a.root, "target", dir.id, "new", &e), 0);
    assert_true(testbed_get(w->bed, "d/new", &value));
    assert_true(span_eq(value, span_str("theirs")));
}

static void take_marker_and_add_key(void *bed)
{
    testbed_delete(bed, "d/");
    testbed_put(bed, "d/other", "theirs");
}

/* Mount a renames a file into d just as d's marker is deleted. Returns the mode that d then has. */
static mode_t mode_after_late_creation(struct world *w)
{
    struct fs_entry dir, e;

    mounted_put(&w->a, "f", "1");
    assert_int_equal(look(&w->a, 1, "d", &dir), 0);
    testbed_after_write(w->bed, take_marker_and_add_key, w->bed);
    assert_int_equal(fs_rename(w->a.fs, &w->a.root, 1, "f", dir.id, "new", 0), 0);
    assert_true(is_stored(w, "d/new"));
    assert_true(is_stored(w, "d/"));
    assert_int_equal(look(&w->b, 1, "d", &e), 0);
    return e.st.st_mode;
}

static void a_late_creator_restores_the_directory_with_its_rights(void **state)
{
    struct world *w = *state;

    assert_int_equal(fs_mkdir(w->b.fs, &w->b.root, 1, "d", 0750, &(struct fs_entry){0}), 0);
    assert_int_equal(mode_after_late_creation(w), S_IFDIR | 0750);
}

/* A lookup does not bring attributes of this size, which might include an ACL. */
static void a_late_creator_that_has_not_seen_the_acl_restores_it_as_private(void **state)
{
    static const char large[4096];
    struct world *w = *state;
    struct span value = span_of(large, sizeof(large));
    struct fs_entry dir;

    assert_int_equal(fs_mkdir(w->b.fs, &w->b.root, 1, "d", 0750, &dir), 0);
    assert_int_equal(fs_setxattr(w->b.fs, &w->b.root, dir.id, "user.a", value, 0), 0);
    assert_int_equal(mode_after_late_creation(w), S_IFDIR | 0700);
}

/* --- sticky directories ----------------------------------------------------------------------- */

/* The kernel has allowed the unlink, by the owner of the file that had the name before. */
static void in_a_sticky_directory_a_user_cannot_delete_what_has_replaced_their_file(void **state)
{
    struct world *w = *state;
    struct mounted *a = &w->a, *b = &w->b;
    struct fs_entry here, there, e;

    a->fs->checks_permissions = true;
    assert_int_equal(fs_mkdir(a->fs, &a->root, 1, "tmp", 01777, &here), 0);
    assert_int_equal(fs_mknod(a->fs, &a->user, here.id, "f", S_IFREG | 0644, 0, &e), 0);
    assert_int_equal(look(b, 1, "tmp", &there), 0);
    assert_int_equal(fs_unlink(b->fs, &b->root, there.id, "f"), 0);
    assert_int_equal(fs_mknod(b->fs, &b->root, there.id, "f", S_IFREG | 0644, 0, &e), 0);
    assert_int_equal(fs_unlink(a->fs, &a->user, here.id, "f"), -EPERM);
    assert_true(is_stored(w, "tmp/f"));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, mounts_setup, mounts_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_first_write_is_cached_even_if_the_feed_reports_it_before_it_ends),
        TEST(removing_the_directory_of_a_piece_leaves_the_file_with_its_bytes),
        TEST(a_piece_is_a_directory_only_if_a_long_name_is_in_it),
        TEST(a_piece_has_no_attributes_of_the_file_with_its_bytes),
        TEST(a_symlink_that_is_swapped_can_be_read_at_any_moment),
        TEST(the_attributes_of_a_file_that_is_swapped_can_be_read_at_any_moment),
        TEST(after_setting_an_extended_attribute_a_stat_needs_no_request),
        TEST(a_truncate_by_path_fetches_only_the_block_that_it_cuts),
        TEST(a_truncate_by_path_cuts_what_was_written_last),
        TEST(after_an_open_with_o_trunc_the_write_takes_one_round),
        TEST(a_truncate_by_path_leaves_a_symlink_alone_that_has_replaced_the_file),
        TEST(attributes_are_not_those_of_a_symlink_that_has_replaced_the_file),
        TEST(a_file_that_was_removed_elsewhere_has_no_attributes_but_is_missing),
        TEST(in_a_removed_directory_whose_key_begins_with_a_slash_there_is_nothing),
        TEST(a_directory_made_anew_is_listed_though_it_was_missed_in_between),
        cmocka_unit_test_setup_teardown(
            a_directory_that_gets_a_key_while_its_vestige_is_deleted_stays_private,
            mounts_setup_one_node, mounts_teardown),
        cmocka_unit_test_setup_teardown(a_soft_deleted_marker_is_a_tombstone_only_for_http,
                                        mounts_setup_one_node, mounts_teardown),
        cmocka_unit_test_setup_teardown(rmdir_does_not_write_the_marker_of_a_directory_with_keys,
                                        mounts_setup_one_node, mounts_teardown),
        TEST(a_withdrawn_key_is_stored_again_if_rmdir_has_seen_it_and_failed),
        TEST(a_failed_rmdir_leaves_the_attributes_although_another_mount_was_first),
        TEST(another_mount_shows_a_half_moved_directory_whole_under_one_name),
        TEST(a_directory_without_a_marker_outlasts_its_last_entry),
        TEST(a_key_that_is_stored_after_a_move_follows_its_directory),
        TEST(a_key_that_another_client_has_overwritten_is_not_withdrawn),
        TEST(a_late_creator_restores_the_directory_with_its_rights),
        TEST(a_late_creator_that_has_not_seen_the_acl_restores_it_as_private),
        TEST(in_a_sticky_directory_a_user_cannot_delete_what_has_replaced_their_file),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
