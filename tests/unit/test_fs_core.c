/*
 * test_fs_core.c - the mount's core without a kernel, over real replicas. Many operations are
 * swept: they are repeated with their n-th round failing, for n = 0, 1, 2, ..., until they
 * succeed, and the state is checked each time.
 */
#include "fs/cache/invalidate.h"
#include "fs/vfs/fs.h"
#include "fs/vfs/impl.h"

#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "tests/lib/testbed/testbed.h"

#define SWEEP_MAX 400u
#define SWEEP_DENSE 7u /* the first rounds, which meet every kind of outage */
#define VALUE_MAX (8u << 20)

struct world {
    struct testbed *bed;
    struct cluster *cluster;
    struct callers *callers;
    struct fs *fs;
    struct caller who;
};

/* --- fixture ---------------------------------------------------------------------------------- */

static struct world *world_new(void)
{
    struct world *w = calloc(1, sizeof(*w));

    assert_non_null(w);
    w->bed = testbed_new(TESTBED_NODES_MAX, VALUE_MAX);
    w->cluster = testbed_connect(w->bed);
    assert_int_equal(callers_new(&w->callers), 0);
    assert_int_equal(fs_new(&(struct fs_opts){.cluster = w->cluster, .defaults = {10, 0, 022}},
                            &w->fs),
                     0);
    caller_begin(w->callers, CALL_NONE, 10, 20, 0, &w->who);
    return w;
}

static void world_free(struct world *w)
{
    testbed_stop(w->bed);
    caller_end(&w->who);
    fs_free(w->fs);
    callers_free(w->callers);
    testbed_free(w->bed);
    free(w);
}

/* --- helpers ---------------------------------------------------------------------------------- */

/* Looks up each name of a path. Returns the first error. */
static int find(struct world *w, const char *path, uint64_t *id)
{
    char name[256];
    struct fs_entry e = {.id = 1};
    int err = 0;

    while (*path != 0 && err == 0) {
        size_t n = strcspn(path, "/");

        memcpy(name, path, n);
        name[n] = 0;
        path += n + (path[n] == '/');
        err = fs_lookup(w->fs, &w->who, e.id, name, &e);
    }
    *id = e.id;
    return err;
}

static int write_file(struct world *w, const char *name, const char *text, int flags)
{
    struct fs_entry e;
    struct handle *h;
    int err, released;

    err = flags & O_EXCL ? -ENOENT : fs_lookup(w->fs, &w->who, 1, name, &e);
    if (err == 0)
        err = fs_open(w->fs, &w->who, e.id, O_WRONLY | flags, &h);
    else if (err == -ENOENT)
        err = fs_create(w->fs, &w->who, 1, name, 0644, O_WRONLY | O_CREAT | flags, &e, &h);
    if (err < 0)
        return err;
    err = fs_write(w->fs, &w->who, h, 0, span_str(text), false);
    if (err == 0)
        err = fs_flush(w->fs, &w->who, h);
    released = fs_release(w->fs, &w->who, h);
    return err == 0 ? released : err;
}

static int read_file(struct world *w, const char *path, char *out, size_t size)
{
    struct value v = {0};
    struct handle *h;
    uint64_t id;
    int err = find(w, path, &id);

    if (err == 0)
        err = fs_open(w->fs, &w->who, id, O_RDONLY, &h);
    if (err < 0)
        return err;
    err = fs_read(w->fs, &w->who, h, 0, size - 1, &v);
    if (err == 0) {
        if (v.len > 0)
            memcpy(out, v.data, v.len);
        out[v.len] = 0;
    }
    value_fini(&v);
    fs_release(w->fs, &w->who, h);
    return err;
}

static int list_dir(struct world *w, const char *path, struct buf *names)
{
    struct dir_handle *d;
    struct fs_dirent e = {.next_off = 0};
    uint64_t id;
    int err = find(w, path, &id);

    if (err == 0)
        err = fs_opendir(w->fs, &w->who, id, &d);
    if (err < 0)
        return err;
    buf_clear(names);
    while ((err = fs_readdir(w->fs, &w->who, d, e.next_off, true, &e)) > 0) {
        if (!e.dots)
            buf_addf(names, "%s ", e.name);
    }
    buf_u8(names, 0);
    fs_releasedir(w->fs, d);
    return err;
}

static void assert_stored(struct world *w, const char *key, const char *want)
{
    struct span got;

    assert_true(testbed_get(w->bed, key, &got));
    assert_int_equal(got.len, strlen(want));
    if (got.len > 0)
        assert_memory_equal(got.data, want, got.len);
}

/* Runs op in a fresh world with an outage from its n-th round on, for n = 0, 1, 2, ... until it
 * ends before that; checks each time. Of a long operation, each turn takes every third round. */
static void sweep(void (*prepare)(struct world *), int (*op)(struct world *),
                  void (*check)(struct world *, int), struct fault fault, unsigned turn)
{
    unsigned n_failures = 0;
    bool was_hit = true;

    fault.err = -EHOSTDOWN;
    for (; was_hit; fault.after_rounds++) {
        struct world *w;
        int err;

        assert_true(fault.after_rounds < SWEEP_MAX); /* it must succeed at some point */
        if (fault.after_rounds >= SWEEP_DENSE && fault.after_rounds % 3 != turn)
            continue;
        w = world_new();
        prepare(w);
        testbed_fail(w->bed, fault);
        err = op(w);
        was_hit = testbed_heal(w->bed);
        if (err != 0 && (err != -EHOSTDOWN || !was_hit)) /* never -ENOENT, for example */
            fail_msg("round %u: %d", fault.after_rounds, err);
        n_failures += err != 0;
        check(w, err);
        world_free(w);
    }
    assert_true(n_failures > 0 || fault.is_applied); /* a read has no ACCEPT */
}

static void sweep_all(void (*prepare)(struct world *), int (*op)(struct world *),
                      void (*check)(struct world *, int))
{
    sweep(prepare, op, check, (struct fault){.once = true}, 0);
    sweep(prepare, op, check, (struct fault){0}, 1);
    sweep(prepare, op, check, (struct fault){.is_applied = true}, 2);
}

/* --- files ------------------------------------------------------------------------------------ */

static void plant_old(struct world *w)
{
    testbed_plant(w->bed, "f", span_str("old"));
}

static void put_old(struct world *w)
{
    testbed_put(w->bed, "f", "old");
}

static int overwrite(struct world *w)
{
    return write_file(w, "f", "new", O_TRUNC);
}

static void old_or_new(struct world *w, int err)
{
    char text[100];

    assert_int_equal(read_file(w, "f", text, sizeof(text)), 0);
    if (err == 0)
        assert_string_equal(text, "new");
    else
        assert_true(strcmp(text, "old") == 0 || strcmp(text, "new") == 0);
    assert_stored(w, "f", text);
}

static void an_overwrite_leaves_the_old_or_the_new_value_after_any_failure(void **state)
{
    (void)state;
    sweep_all(put_old, overwrite, old_or_new);
    sweep_all(plant_old, overwrite, old_or_new);
}

static int read_old(struct world *w)
{
    char text[100];
    int err = read_file(w, "f", text, sizeof(text));

    if (err == 0)
        assert_string_equal(text, "old");
    return err;
}

static void nothing(struct world *w, int err)
{
    (void)w;
    (void)err;
}

static void a_read_gives_the_value_or_the_clusters_error(void **state)
{
    (void)state;
    sweep_all(put_old, read_old, nothing);
    sweep_all(plant_old, read_old, nothing);
}

static void prepare_dir(struct world *w)
{
    testbed_put(w->bed, "d/", "");
    testbed_put(w->bed, "d/a", "1");
    testbed_put(w->bed, "d/b/c", "2");
}

static int list_d(struct world *w)
{
    struct buf names = {0};
    int err = list_dir(w, "d", &names);

    if (err == 0)
        assert_string_equal((const char *)names.data, "a b ");
    buf_fini(&names);
    return err;
}

static void a_listing_is_whole_or_an_error(void **state)
{
    (void)state;
    sweep_all(prepare_dir, list_d, nothing);
}

static void a_failed_flush_keeps_the_data_for_the_next(void **state)
{
    struct world *w = world_new();
    struct fs_entry e;
    struct handle *h;

    (void)state;
    assert_int_equal(fs_create(w->fs, &w->who, 1, "f", 0600, O_WRONLY | O_CREAT | O_TRUNC, &e, &h),
                     0);
    assert_int_equal(fs_write(w->fs, &w->who, h, 0, span_str("data"), false), 0);
    testbed_fail(w->bed, (struct fault){.err = -EHOSTDOWN});
    assert_int_equal(fs_flush(w->fs, &w->who, h), -EHOSTDOWN);
    assert_int_equal(fs_fsync(w->fs, &w->who, h), -EHOSTDOWN);
    testbed_heal(w->bed);
    assert_int_equal(fs_fsync(w->fs, &w->who, h), 0);
    assert_stored(w, "f", "data");
    assert_int_equal(fs_release(w->fs, &w->who, h), 0);
    world_free(w);
}

static void an_append_of_unknown_outcome_is_not_appended_twice(void **state)
{
    (void)state;
    for (int applied = 0; applied < 2; applied++) {
        struct world *w = world_new();
        struct handle *h;
        uint64_t id;

        testbed_put(w->bed, "f", "1");
        assert_int_equal(find(w, "f", &id), 0);
        assert_int_equal(fs_open(w->fs, &w->who, id, O_WRONLY | O_APPEND, &h), 0);
        assert_int_equal(fs_write(w->fs, &w->who, h, 0, span_str("2"), false), 0);
        testbed_fail(w->bed,
                     (struct fault){.err = -EHOSTDOWN, .is_applied = applied, .once = true});
        assert_int_equal(fs_fsync(w->fs, &w->who, h), -EHOSTDOWN);
        assert_int_equal(fs_write(w->fs, &w->who, h, 0, span_str("3"), false), 0);
        assert_int_equal(fs_fsync(w->fs, &w->who, h), 0);
        assert_stored(w, "f", "123");
        assert_int_equal(fs_release(w->fs, &w->who, h), 0);
        world_free(w);
    }
}

/*
 * Opens a file with these flags and writes to it; another mount deletes it, or replaces it by an
 * empty one. Returns the result of storing it, after which the name must hold `want` (NULL: it is
 * gone).
 */
static int store_after_loss(int flags, bool replaced, const char *want)
{
    struct world *w = world_new();
    struct fs *other;
    struct handle *h;
    uint64_t id;
    int err;

    assert_int_equal(fs_new(&(struct fs_opts){.cluster = testbed_connect(w->bed)}, &other), 0);
    assert_int_equal(write_file(w, "f", "old", O_TRUNC), 0);
    assert_int_equal(find(w, "f", &id), 0);
    assert_int_equal(fs_open(w->fs, &w->who, id, flags, &h), 0);
    assert_int_equal(fs_write(w->fs, &w->who, h, 0, span_str("new"), false), 0);
    assert_int_equal(fs_unlink(other, &w->who, 1, "f"), 0);
    if (replaced) {
        struct fs_entry e;

        assert_int_equal(fs_mknod(other, &w->who, 1, "f", S_IFREG | 0644, 0, &e), 0);
    }
    err = fs_flush(w->fs, &w->who, h);
    assert_int_equal(fs_fsync(w->fs, &w->who, h), err);
    assert_int_equal(fs_release(w->fs, &w->who, h), err);
    if (want != NULL)
        assert_stored(w, "f", want);
    else
        assert_false(testbed_get(w->bed, "f", NULL));
    testbed_stop(w->bed);
    fs_free(other);
    world_free(w);
    return err;
}

static void a_change_of_a_file_that_another_mount_removed_does_not_bring_it_back(void **state)
{
    (void)state;
    assert_int_equal(store_after_loss(O_RDWR, false, NULL), -ESTALE);
    assert_int_equal(store_after_loss(O_RDWR, true, ""), -ESTALE);
    assert_int_equal(store_after_loss(O_WRONLY | O_TRUNC, false, NULL), -ESTALE);
    assert_int_equal(store_after_loss(O_WRONLY | O_TRUNC, true, ""), -ESTALE);
    assert_int_equal(store_after_loss(O_WRONLY | O_APPEND, false, NULL), -ESTALE);
    assert_int_equal(store_after_loss(O_WRONLY | O_APPEND, true, ""), -ESTALE);
}

static void a_new_file_is_stored_once_with_its_owner_and_mode(void **state)
{
    struct world *w = world_new();
    struct stat st;
    uint64_t id;
    unsigned before;

    (void)state;
    before = testbed_n_calls(w->bed);
    assert_int_equal(write_file(w, "f", "x", O_TRUNC), 0);
    assert_int_equal(testbed_n_calls(w->bed) - before, 2); /* with the lookup */
    assert_int_equal(find(w, "f", &id), 0);
    assert_int_equal(fs_getattr(w->fs, &w->who, id, NULL, &st), 0);
    assert_int_equal(st.st_mode, S_IFREG | 0644);
    assert_int_equal(st.st_uid, 10);
    assert_int_equal(st.st_gid, 20);
    world_free(w);
}

/* --- renames ---------------------------------------------------------------------------------- */

static int rename_f(struct world *w)
{
    return fs_rename(w->fs, &w->who, 1, "f", 1, "g", false);
}

static void renamed_or_not(struct world *w, int err)
{
    struct span v;

    if (err == 0)
        assert_false(testbed_get(w->bed, "f", NULL));
    if (testbed_get(w->bed, "f", &v))
        assert_stored(w, "f", "old");
    else
        assert_stored(w, "g", "old");
    if (err != 0 && testbed_get(w->bed, "f", NULL))
        assert_int_equal(rename_f(w), 0);
    assert_stored(w, "g", "old");
    assert_int_equal(testbed_n_live(w->bed), 1);
}

static void an_extended_attribute_of_a_new_file_leaves_its_owner_and_mode(void **state)
{
    const struct attr_change ch = {
        .set = CHANGE_UID | CHANGE_GID | CHANGE_MODE, .uid = 11, .gid = 21, .mode = 0751};
    struct world *w = world_new();
    struct fs_entry e;
    struct handle *h;
    struct stat st;

    (void)state;
    assert_int_equal(fs_create(w->fs, &w->who, 1, "f", 0600, O_RDWR | O_CREAT | O_EXCL, &e, &h), 0);
    assert_int_equal(fs_write(w->fs, &w->who, h, 0, span_str("x"), false), 0);
    assert_int_equal(fs_setattr(w->fs, &w->who, e.id, h, &ch, UINT64_MAX, &st), 0);
    assert_int_equal(fs_setxattr(w->fs, &w->who, e.id, "user.k", span_str("v"), 0), 0);
    assert_int_equal(fs_release(w->fs, &w->who, h), 0);
    assert_int_equal(find(w, "f", &e.id), 0);
    assert_int_equal(fs_getattr(w->fs, &w->who, e.id, NULL, &st), 0);
    assert_int_equal(st.st_mode, S_IFREG | 0751);
    assert_int_equal(st.st_uid, 11);
    assert_int_equal(st.st_gid, 21);
    assert_stored(w, "f", "x");
    world_free(w);
}

static void a_file_is_whole_under_one_name_or_both_after_a_rename_fails_anywhere(void **state)
{
    (void)state;
    sweep_all(put_old, rename_f, renamed_or_not);
    sweep_all(plant_old, rename_f, renamed_or_not);
}

#define N_KEYS 4

static void prepare_tree(struct world *w)
{
    char key[32], value[32];

    testbed_put(w->bed, "d/", "");
    for (int i = 0; i < N_KEYS; i++) {
        snprintf(key, sizeof(key), "d/%d/k%d", i % 3, i);
        snprintf(value, sizeof(value), "v%d", i);
        testbed_put(w->bed, key, value);
    }
}

static int rename_d(struct world *w)
{
    uint64_t id;
    int err = find(w, "d", &id);

    return err < 0 ? err : fs_rename(w->fs, &w->who, 1, "d", 1, "e", false);
}

static void each_key_is_somewhere(struct world *w, int err)
{
    char old[32], new[32], value[32];

    for (int i = 0; i < N_KEYS; i++) {
        bool there;

        snprintf(old, sizeof(old), "d/%d/k%d", i % 3, i);
        snprintf(new, sizeof(new), "e/%d/k%d", i % 3, i);
        snprintf(value, sizeof(value), "v%d", i);
        there = testbed_get(w->bed, old, NULL);
        assert_true(err != 0 || !there);
        assert_stored(w, there ? old : new, value);
    }
    if (err != 0 && rename_d(w) != 0) { /* a second try completes the move, or finds it complete */
        assert_false(testbed_get(w->bed, "d/", NULL));
        for (int i = 0; i < N_KEYS; i++) {
            snprintf(old, sizeof(old), "d/%d/k%d", i % 3, i);
            assert_false(testbed_get(w->bed, old, NULL));
        }
    }
    assert_false(testbed_get(w->bed, "d/", NULL));
    for (int i = 0; i < N_KEYS; i++) {
        snprintf(new, sizeof(new), "e/%d/k%d", i % 3, i);
        snprintf(value, sizeof(value), "v%d", i);
        assert_stored(w, new, value);
    }
    assert_int_equal(testbed_n_live(w->bed), N_KEYS + 1);
}

static void a_directory_move_that_fails_anywhere_leaves_each_key_whole_and_completes(void **state)
{
    (void)state;
    sweep_all(prepare_tree, rename_d, each_key_is_somewhere);
}

/* The kernel has just looked up both names. */
static void a_rename_asks_nothing_twice(void **state)
{
    struct world *w = world_new();
    uint64_t id;
    unsigned before;

    (void)state;
    w->who.pid = 77;
    put_old(w);
    assert_int_equal(find(w, "f", &id), 0);
    assert_int_equal(find(w, "g", &id), -ENOENT);
    before = testbed_n_calls(w->bed);
    assert_int_equal(rename_f(w), 0);
    assert_int_equal(testbed_n_calls(w->bed) - before, 2); /* read, rename */
    assert_stored(w, "g", "old");
    before = testbed_n_calls(w->bed);
    assert_int_equal(fs_rename(w->fs, &w->who, 1, "g", 1, "h", false), 0);
    assert_int_equal(testbed_n_calls(w->bed) - before, 3); /* h was not looked up */
    world_free(w);
}

/* A rename relies on the last lookup of the new name. Without one, or with
 * RENAME_NOREPLACE, it asks the cluster. */
static void a_new_name_that_others_made_a_directory_is_not_taken_for_missing(void **state)
{
    (void)state;
    for (int way = 0; way < 3; way++) {
        struct world *w = world_new();
        uint64_t id;

        w->who.pid = 77;
        put_old(w);
        if (way != 1)
            assert_int_equal(find(w, "g", &id), -ENOENT);
        testbed_put(w->bed, "g/x", "");
        if (way == 0)
            assert_int_equal(find(w, "g", &id), 0);
        assert_int_equal(fs_rename(w->fs, &w->who, 1, "f", 1, "g", way == 2),
                         way == 2 ? -EEXIST : -EISDIR);
        assert_stored(w, "f", "old");
        assert_false(testbed_get(w->bed, "g", NULL));
        world_free(w);
    }
}

/* Another mount moves f away before the n-th request of our rename. */
static void of_two_who_move_one_file_exactly_one_gets_it(void **state)
{
    unsigned n_calls;

    (void)state;
    for (unsigned n = 0;; n++) {
        struct world *w = world_new();
        int err;

        put_old(w);
        n_calls = testbed_n_calls(w->bed);
        testbed_meddle(w->bed, n, "f", NULL); /* the other mount was faster */
        err = rename_f(w);
        n_calls = testbed_n_calls(w->bed) - n_calls;
        assert_int_equal(err, n < n_calls ? -ENOENT : 0);
        assert_int_equal(testbed_n_live(w->bed), err == 0);
        world_free(w);
        if (err == 0)
            break;
    }
}

static void a_move_copies_again_what_was_written_meanwhile(void **state)
{
    struct world *w = world_new();
    unsigned n_calls;

    (void)state;
    put_old(w);
    n_calls = testbed_n_calls(w->bed);
    assert_int_equal(rename_f(w), 0);
    n_calls = testbed_n_calls(w->bed) - n_calls;
    testbed_delete(w->bed, "g");
    put_old(w);
    testbed_meddle(w->bed, n_calls - 1, "f", "newer"); /* after the mount has read it */
    assert_int_equal(rename_f(w), 0);
    assert_stored(w, "g", "newer");
    world_free(w);
}

static void put_newer(void *arg)
{
    struct world *w = arg;

    testbed_put(w->bed, "f", "newer");
}

static void a_write_to_the_old_name_survives_a_rename_at_any_round(void **state)
{
    void (*const stores[])(struct world *) = {plant_old, put_old};

    (void)state;
    for (unsigned i = 0; i < 2; i++) {
        bool has_written = true;
        unsigned n = 0;

        while (has_written) {
            struct world *w = world_new();
            struct span moved;

            stores[i](w);
            testbed_before_round(w->bed, n++, put_newer, w);
            assert_int_equal(rename_f(w), 0);
            has_written = !testbed_cancel_before_round(w->bed);
            assert_true(testbed_get(w->bed, "g", &moved));
            if (has_written && span_eq(moved, span_str("old")))
                assert_stored(w, "f", "newer");
            else
                assert_false(testbed_get(w->bed, "f", NULL));
            world_free(w);
        }
        assert_true(n > 3);
    }
}

/* --- directories ------------------------------------------------------------------------------ */

static void a_directory_hides_the_file_of_its_name_across_pages(void **state)
{
    struct world *w = world_new();
    struct buf names = {0};
    char key[32];
    unsigned n = 0;

    (void)state;
    testbed_put(w->bed, "a", "file");
    for (int i = 0; i < 2500; i++) { /* between "a" and "a/", over more than one page */
        snprintf(key, sizeof(key), "a-%04d", i);
        testbed_put(w->bed, key, "");
    }
    testbed_put(w->bed, "a/x", "in");
    assert_int_equal(list_dir(w, "", &names), 0);
    for (const char *p = (const char *)names.data; *p != 0; p++)
        n += *p == ' ';
    assert_int_equal(n, 2501);
    assert_non_null(strstr((const char *)names.data, "a-2499 a "));
    assert_int_equal(list_dir(w, "a", &names), 0);
    assert_string_equal((const char *)names.data, "%00key x ");
    buf_fini(&names);
    world_free(w);
}

static void offsets_stay_while_entries_come_and_go(void **state)
{
    struct world *w = world_new();
    struct dir_handle *d;
    struct fs_dirent e, again;

    (void)state;
    prepare_dir(w);
    assert_int_equal(fs_opendir(w->fs, &w->who, 1, &d), 0);
    assert_int_equal(fs_readdir(w->fs, &w->who, d, 0, true, &e), 1);
    assert_int_equal(fs_readdir(w->fs, &w->who, d, 2, true, &e), 1);
    assert_string_equal(e.name, "d");
    testbed_put(w->bed, "c", "before it");
    assert_int_equal(fs_readdir(w->fs, &w->who, d, 2, true, &again), 1);
    assert_string_equal(again.name, "d");
    assert_int_equal(fs_readdir(w->fs, &w->who, d, again.next_off, true, &again), 0);
    assert_int_equal(fs_readdir(w->fs, &w->who, d, 0, true, &again), 1); /* rewinddir */
    assert_int_equal(fs_readdir(w->fs, &w->who, d, 2, true, &again), 1);
    assert_string_equal(again.name, "c");
    fs_releasedir(w->fs, d);
    world_free(w);
}

/* As the others do that wait for a directory used as a lock. */
static void a_directory_made_anew_while_it_is_removed_is_theirs(void **state)
{
    unsigned n_theirs = 0;

    (void)state;
    for (unsigned n = 0; n < 10; n++) {
        struct world *w = world_new();
        int err;

        assert_int_equal(fs_mkdir(w->fs, &w->who, 1, "d", 0750, &(struct fs_entry){0}), 0);
        testbed_meddle(w->bed, n, "d/", "");
        err = fs_rmdir(w->fs, &w->who, 1, "d");
        assert_true(err == 0 || (err == -ESTALE && testbed_n_live(w->bed) == 1));
        n_theirs += testbed_n_live(w->bed);
        world_free(w);
    }
    assert_true(n_theirs > 0);
}

static void a_directory_in_which_something_is_made_while_it_is_removed_stays(void **state)
{
    bool removed = false;

    (void)state;
    for (unsigned n = 0; !removed; n++) {
        struct world *w = world_new();
        struct stat before, after;
        uint64_t id;
        int err;

        assert_int_equal(fs_mkdir(w->fs, &w->who, 1, "d", 0750, &(struct fs_entry){0}), 0);
        assert_int_equal(find(w, "d", &id), 0);
        assert_int_equal(fs_getattr(w->fs, &w->who, id, NULL, &before), 0);
        testbed_meddle(w->bed, n, "d/new", "theirs");
        err = fs_rmdir(w->fs, &w->who, 1, "d");
        removed = testbed_n_live(w->bed) == 0;
        assert_int_equal(err, removed ? 0 : -ENOTEMPTY);
        if (!removed) {
            assert_stored(w, "d/new", "theirs");
            assert_int_equal(find(w, "d", &id), 0);
            assert_int_equal(fs_getattr(w->fs, &w->who, id, NULL, &after), 0);
            assert_int_equal(after.st_mode, S_IFDIR | 0750);
            assert_true(after.st_ino == before.st_ino);
        }
        world_free(w);
    }
}

static void a_stopped_caller_ends_with_eintr(void **state)
{
    struct world *w = world_new();
    uint64_t id;

    (void)state;
    put_old(w);
    caller_stop(&w->who);
    assert_int_equal(find(w, "f", &id), -EINTR);
    world_free(w);
}

/* Reads all of an open file, and compares it. */
static void assert_reads(struct world *w, struct handle *h, const char *want)
{
    struct value v = {0};

    assert_int_equal(fs_read(w->fs, &w->who, h, 0, 4096, &v), 0);
    assert_true(span_eq(value_span(v), span_str(want)));
    value_fini(&v);
}

/* Stores a value as another mount would; the feed reports it. */
static void put_elsewhere(struct world *w, const char *key, const char *value, bool in_place)
{
    struct read_result res = {0};

    (in_place ? testbed_update : testbed_put)(w->bed, key, value);
    assert_int_equal(
        cluster_read(w->cluster, &(struct read_args){.key = span_str(key)}, NULL, &res), 0);
    cache_on_change(fs_inodes(w->fs), span_str(key), res.rec.rec.version, FEED_PUT);
    read_result_fini(&res);
}

static uint64_t size_of(struct world *w, uint64_t id, struct handle *h)
{
    struct stat st;

    assert_int_equal(fs_getattr(w->fs, &w->who, id, h, &st), 0);
    return (uint64_t)st.st_size;
}

/* The kernel asks for the size before it reads on at the end. */
static void the_size_of_an_open_file_follows_what_only_grows(void **state)
{
    struct world *w = world_new();
    struct handle *h;
    uint64_t id;

    (void)state;
    testbed_put(w->bed, "f", "one");
    assert_int_equal(find(w, "f", &id), 0);
    assert_int_equal(fs_open(w->fs, &w->who, id, O_RDONLY, &h), 0);
    assert_int_equal(size_of(w, id, h), 3);
    put_elsewhere(w, "f", "one two", true);
    assert_int_equal(size_of(w, id, h), 7);
    assert_reads(w, h, "one two");
    put_elsewhere(w, "f", "other than that", false);
    assert_int_equal(size_of(w, id, h), 7);
    assert_int_equal(fs_release(w->fs, &w->who, h), 0);
    world_free(w);
}

static void a_reader_stays_with_its_version_after_an_upload_at_no_cost(void **state)
{
    struct world *w = world_new();
    struct handle *h;
    unsigned before;
    uint64_t id;

    (void)state;
    testbed_put(w->bed, "f", "one");
    assert_int_equal(find(w, "f", &id), 0);
    assert_int_equal(fs_open(w->fs, &w->who, id, O_RDONLY, &h), 0);
    put_elsewhere(w, "f", "other than that", false);
    before = testbed_n_calls(w->bed);
    for (int i = 0; i < 5; i++) {
        assert_int_equal(size_of(w, id, h), 3);
        testbed_pass_time(w->bed, 60000);
    }
    assert_reads(w, h, "one");
    assert_int_equal(testbed_n_calls(w->bed) - before, 1);
    assert_int_equal(fs_release(w->fs, &w->who, h), 0);
    world_free(w);
}

/* Opens and reads the file. True if the open has left the kernel the pages that it had. */
static bool pages_hold(struct world *w, uint64_t id)
{
    struct inode *in = inode_get(w->fs->inodes, id);
    bool had = kernel_state(w->fs->inodes, in).has_pages, has;
    struct value v = {0};
    struct handle *h;

    assert_int_equal(fs_open(w->fs, &w->who, id, O_RDONLY, &h), 0);
    has = kernel_state(w->fs->inodes, in).has_pages;
    assert_int_equal(fs_read(w->fs, &w->who, h, 0, 1, &v), 0);
    assert_int_equal(fs_release(w->fs, &w->who, h), 0);
    value_fini(&v);
    inode_put(w->fs->inodes, in);
    return had && has;
}

static void pages_that_could_not_be_written_back_are_not_kept(void **state)
{
    struct world *w = world_new();
    struct handle *h;
    uint64_t id;

    (void)state;
    testbed_put(w->bed, "f", "one");
    assert_int_equal(find(w, "f", &id), 0);
    assert_false(pages_hold(w, id));
    assert_true(pages_hold(w, id));
    assert_int_equal(fs_open(w->fs, &w->who, id, O_RDWR, &h), 0);
    assert_int_equal(fs_write(w->fs, &w->who, h, VALUE_MAX, span_str("x"), true), -EFBIG);
    assert_int_equal(fs_release(w->fs, &w->who, h), 0);
    assert_false(pages_hold(w, id));
    assert_true(pages_hold(w, id));
    world_free(w);
}

/* Reads the rest of a directory as `ls -l` does: the kernel remembers each entry. */
static void list_on_for_kernel(struct world *w, struct caller *who, struct dir_handle *d,
                               uint64_t off)
{
    struct fs_dirent e = {.next_off = off};
    struct fs_entry told;

    while (fs_readdir(w->fs, who, d, e.next_off, true, &e) > 0) {
        if (!e.dots)
            (void)fs_readdir_remember(w->fs, who, d, &told);
    }
}

static void an_open_after_a_listing_asks_the_cluster(void **state)
{
    struct world *w = world_new();
    struct dir_handle *d;
    struct fs_entry e;
    struct handle *h;
    struct caller who;
    unsigned n;

    (void)state;
    caller_begin(w->callers, CALL_NONE, 10, 20, 77, &who);
    testbed_put(w->bed, "d/f", "");
    assert_int_equal(fs_lookup(w->fs, &who, 1, "d", &e), 0);
    assert_int_equal(fs_opendir(w->fs, &who, e.id, &d), 0);
    list_on_for_kernel(w, &who, d, 0);
    testbed_put(w->bed, "d/f", "stored meanwhile");
    n = testbed_n_calls(w->bed);
    assert_int_equal(fs_lookup(w->fs, &who, e.id, "f", &e), 0);
    assert_int_equal(testbed_n_calls(w->bed), n); /* answered from the listing */
    assert_int_equal(fs_open(w->fs, &who, e.id, O_RDONLY, &h), 0);
    assert_reads(w, h, "stored meanwhile");
    assert_int_equal(fs_release(w->fs, &who, h), 0);
    fs_releasedir(w->fs, d);
    caller_end(&who);
    world_free(w);
}

/* Even without a live feed. */
static void what_changed_here_since_it_was_listed_is_looked_up_anew(void **state)
{
    struct world *w = world_new();
    struct dir_handle *d;
    struct fs_dirent dots;
    struct fs_entry e;
    struct caller who;

    (void)state;
    caller_begin(w->callers, CALL_NONE, 10, 20, 77, &who);
    assert_int_equal(write_file(w, "f", "old", 0), 0);
    assert_int_equal(write_file(w, "g", "old", 0), 0);
    assert_int_equal(fs_opendir(w->fs, &who, 1, &d), 0);
    assert_int_equal(fs_readdir(w->fs, &who, d, 0, true, &dots), 1); /* fetches the page */
    assert_int_equal(write_file(w, "f", "newer", O_TRUNC), 0);
    assert_int_equal(fs_unlink(w->fs, &who, 1, "g"), 0);
    list_on_for_kernel(w, &who, d, dots.next_off);
    assert_int_equal(fs_lookup(w->fs, &who, 1, "f", &e), 0);
    assert_int_equal(e.st.st_size, 5);
    assert_int_equal(fs_lookup(w->fs, &who, 1, "g", &e), -ENOENT);
    fs_releasedir(w->fs, d);
    caller_end(&who);
    world_free(w);
}

/* A mount with a live feed, and a directory whose name the kernel may use without asking. */
static struct world *world_with_known_dir(uint64_t *dir)
{
    struct world *w = world_new();
    struct fs_entry e;

    testbed_follow(w->bed);
    cache_on_live(fs_inodes(w->fs), true);
    testbed_put(w->bed, "d/", "");
    testbed_put(w->bed, "d/f", "x");
    testbed_put(w->bed, "e", "y");
    assert_int_equal(fs_lookup(w->fs, &w->who, 1, "d", &e), 0);
    assert_int_equal(e.name_s, 60);
    *dir = e.id;
    return w;
}

static void delete_elsewhere(struct world *w, const char *key)
{
    testbed_delete(w->bed, key);
    cache_on_change(fs_inodes(w->fs), span_str(key),
                   (struct ballot){.counter = UINT64_MAX, .proposer = 1}, FEED_DELETE);
}

static void in_a_directory_that_another_mount_removed_nothing_is_made_found_or_removed(void **state)
{
    uint64_t dir;
    struct world *w = world_with_known_dir(&dir);
    struct caller *who = &w->who;
    struct fs_entry e;
    struct handle *h;

    (void)state;
    delete_elsewhere(w, "d/f");
    delete_elsewhere(w, "d/");
    assert_int_equal(fs_lookup(w->fs, who, dir, "f", &e), -ENOENT);
    /* -ESTALE makes the kernel walk the path again. If that leads here too, it began here. */
    assert_int_equal(fs_mkdir(w->fs, who, dir, "n", 0755, &e), -ESTALE);
    assert_int_equal(fs_mknod(w->fs, who, dir, "n", 0644, 0, &e), -ENOENT);
    assert_int_equal(fs_symlink(w->fs, who, "to", dir, "n", &e), -ENOENT);
    assert_int_equal(fs_create(w->fs, who, dir, "n", 0644, O_WRONLY, &e, &h), -ENOENT);
    assert_int_equal(fs_rename(w->fs, who, 1, "e", dir, "n", false), -ENOENT);
    assert_int_equal(fs_unlink(w->fs, who, dir, "f"), -ENOENT);
    assert_int_equal(fs_rmdir(w->fs, who, dir, "f"), -ENOENT);
    assert_int_equal(testbed_n_live(w->bed), 1);
    assert_stored(w, "e", "y");
    world_free(w);
}

/* After -ESTALE the kernel finds the file, and the program gets ENOTDIR. */
static void in_a_directory_that_became_a_file_there_is_nothing(void **state)
{
    uint64_t dir;
    struct world *w = world_with_known_dir(&dir);
    struct fs_entry e;

    (void)state;
    delete_elsewhere(w, "d/f");
    delete_elsewhere(w, "d/");
    put_elsewhere(w, "d", "a value", false);
    assert_int_equal(fs_lookup(w->fs, &w->who, dir, "f", &e), -ENOENT);
    assert_int_equal(fs_mkdir(w->fs, &w->who, dir, "f", 0755, &e), -ESTALE);
    world_free(w);
}

static void a_lookup_in_a_directory_known_to_be_there_costs_one_request(void **state)
{
    uint64_t dir;
    struct world *w = world_with_known_dir(&dir);
    struct fs_entry e;
    unsigned n = testbed_n_calls(w->bed);

    (void)state;
    assert_int_equal(fs_lookup(w->fs, &w->who, dir, "n", &e), -ENOENT);
    assert_int_equal(testbed_n_calls(w->bed), n + 1);
    assert_int_equal(fs_mknod(w->fs, &w->who, dir, "n", 0644, 0, &e), 0);
    assert_int_equal(testbed_n_calls(w->bed), n + 2);
    /* After a change of the directory, one more request finds that it is still there. */
    put_elsewhere(w, "d/", "", false);
    n = testbed_n_calls(w->bed);
    assert_int_equal(fs_mknod(w->fs, &w->who, dir, "m", 0644, 0, &e), 0);
    assert_int_equal(fs_mknod(w->fs, &w->who, dir, "o", 0644, 0, &e), 0);
    assert_int_equal(testbed_n_calls(w->bed), n + 3);
    world_free(w);
}

/* Unpacking an archive makes directories and fills them. */
static void a_directory_made_here_is_known_at_once_while_the_feed_is_live(void **state)
{
    struct world *w = world_new();
    struct fs_entry dir, e;
    struct found found;
    struct inode *in;
    unsigned n;

    (void)state;
    testbed_follow(w->bed);
    assert_int_equal(fs_mkdir(w->fs, &w->who, 1, "before", 0755, &dir), 0);
    assert_int_equal(dir.name_s, 0); /* nothing would tell of its end */
    cache_on_live(fs_inodes(w->fs), true);
    assert_int_equal(fs_mkdir(w->fs, &w->who, 1, "d", 0755, &dir), 0);
    assert_int_equal(dir.name_s, 60);
    in = inode_get(w->fs->inodes, dir.id);
    assert_true(inode_recall(fs_inodes(w->fs), in, VALID_CACHED, 0, &found) == ATTRS_VALID);
    assert_int_equal(found.meta.mode, S_IFDIR | 0755);
    inode_put(w->fs->inodes, in);
    n = testbed_n_calls(w->bed);
    assert_int_equal(fs_mknod(w->fs, &w->who, dir.id, "f", 0644, 0, &e), 0);
    /* These nodes do not say how far the feed has to be, so the marker is read after the write. */
    assert_int_equal(testbed_n_calls(w->bed), n + 2);
    world_free(w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_size_of_an_open_file_follows_what_only_grows),
        cmocka_unit_test(a_reader_stays_with_its_version_after_an_upload_at_no_cost),
        cmocka_unit_test(pages_that_could_not_be_written_back_are_not_kept),
        cmocka_unit_test(an_open_after_a_listing_asks_the_cluster),
        cmocka_unit_test(what_changed_here_since_it_was_listed_is_looked_up_anew),
        cmocka_unit_test(
            in_a_directory_that_another_mount_removed_nothing_is_made_found_or_removed),
        cmocka_unit_test(in_a_directory_that_became_a_file_there_is_nothing),
        cmocka_unit_test(a_lookup_in_a_directory_known_to_be_there_costs_one_request),
        cmocka_unit_test(a_directory_made_here_is_known_at_once_while_the_feed_is_live),
        cmocka_unit_test(an_overwrite_leaves_the_old_or_the_new_value_after_any_failure),
        cmocka_unit_test(a_read_gives_the_value_or_the_clusters_error),
        cmocka_unit_test(a_listing_is_whole_or_an_error),
        cmocka_unit_test(a_failed_flush_keeps_the_data_for_the_next),
        cmocka_unit_test(an_append_of_unknown_outcome_is_not_appended_twice),
        cmocka_unit_test(a_change_of_a_file_that_another_mount_removed_does_not_bring_it_back),
        cmocka_unit_test(a_new_file_is_stored_once_with_its_owner_and_mode),
        cmocka_unit_test(an_extended_attribute_of_a_new_file_leaves_its_owner_and_mode),
        cmocka_unit_test(a_file_is_whole_under_one_name_or_both_after_a_rename_fails_anywhere),
        cmocka_unit_test(a_rename_asks_nothing_twice),
        cmocka_unit_test(a_new_name_that_others_made_a_directory_is_not_taken_for_missing),
        cmocka_unit_test(a_directory_move_that_fails_anywhere_leaves_each_key_whole_and_completes),
        cmocka_unit_test(of_two_who_move_one_file_exactly_one_gets_it),
        cmocka_unit_test(a_move_copies_again_what_was_written_meanwhile),
        cmocka_unit_test(a_write_to_the_old_name_survives_a_rename_at_any_round),
        cmocka_unit_test(a_directory_hides_the_file_of_its_name_across_pages),
        cmocka_unit_test(offsets_stay_while_entries_come_and_go),
        cmocka_unit_test(a_directory_made_anew_while_it_is_removed_is_theirs),
        cmocka_unit_test(a_directory_in_which_something_is_made_while_it_is_removed_stays),
        cmocka_unit_test(a_stopped_caller_ends_with_eintr),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
