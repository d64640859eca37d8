/*
 * test_moving.c - files are opened, read, written or removed while the same mount renames them or
 * moves their directory. Most tests run again and again, and interfere before the first, second,
 * ... round that the rename takes. In the last, another mount moves directories.
 */
#include "tests/lib/testbed/mounts.h"

#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "fs/file/file.h"
#include "fs/vfs/impl.h"

#define ROOT 1u
#define LARGE (3u << 20) /* too large to be fetched whole when it is opened */
#define ROUNDS_STRIDE 3u /* each step of a directory move takes several rounds */

/* A thread that opens a file of mount a. */
struct opener {
    struct world *w;
    struct caller who;
    uint64_t id;
    int flags;
    struct side_call call;
    int err;
    struct handle *h;
};

/* --- helpers ---------------------------------------------------------------------------------- */

/* Mount b makes the file f, which is a hole but for its last byte. */
static void put_large(struct world *w, uint64_t dir)
{
    struct mounted *b = &w->b;
    struct fs_entry e;
    struct handle *h;

    assert_int_equal(fs_create(b->fs, &b->root, dir, "f", 0644, O_WRONLY | O_CREAT, &e, &h), 0);
    mounted_write(b, h, LARGE - 1, "1");
    mounted_close(b, h);
}

static void *open_in_thread(void *arg)
{
    struct opener *o = arg;

    o->err = fs_open(o->w->a.fs, &o->who, o->id, o->flags, &o->h);
    return NULL;
}

/* Returns the last byte of a large file, or an error. */
static int last_of(struct world *w, struct caller *who, struct handle *h)
{
    struct value v = {0};
    int err = fs_read(w->a.fs, who, h, LARGE - 1, 1, &v),
        got = err == 0 && v.len == 1 ? v.data[0] : err;

    value_fini(&v);
    return got;
}

static int rename_it(struct world *w)
{
    return fs_rename(w->a.fs, &w->a.root, ROOT, "f", ROOT, "g", false);
}

static int move_dir(struct world *w)
{
    return fs_rename(w->a.fs, &w->a.root, ROOT, "d", ROOT, "e", false);
}

/* --- opened meanwhile ------------------------------------------------------------------------- */

/*
 * Opens f before the n-th round of a rename. False: there is none. *n_opened
 * counts the opens that succeed.
 */
static bool open_while_renamed(unsigned n, unsigned *n_opened)
{
    struct opener o = {.call = {.fn = open_in_thread, .arg = &o}};
    void *state = NULL;
    bool began;
    int last;

    assert_int_equal(mounts_setup(&state), 0);
    o.w = state;
    put_large(o.w, ROOT);
    o.id = mounted_id(&o.w->a, ROOT, "f");
    caller_begin(o.w->callers, CALL_NONE, 0, 0, 0, &o.who);
    testbed_before_round(o.w->bed, n, side_call_begin, &o.call);
    assert_int_equal(rename_it(o.w), 0);
    (void)testbed_cancel_before_round(o.w->bed);
    began = side_call_end(&o.call);
    if (began && o.err == 0) {
        last = last_of(o.w, &o.who, o.h);
        assert_int_equal(last, '1');
        assert_int_equal(fs_release(o.w->a.fs, &o.who, o.h), 0);
        ++*n_opened;
    } else if (began) {
        assert_int_equal(o.err, -ESTALE); /* the kernel looks the name up again */
    }
    caller_end(&o.who);
    assert_int_equal(mounts_teardown(&state), 0);
    return began;
}

static void a_large_file_that_is_opened_while_it_is_renamed_is_read_to_its_end(void **state)
{
    unsigned n = 0, n_opened = 0;

    (void)state;
    while (open_while_renamed(n, &n_opened))
        n++;
    assert_true(n_opened > 0);
}

static void rename_and_rewrite(void *arg)
{
    struct world *w = arg;

    assert_int_equal(rename_it(w), 0);
    mounted_put(&w->b, "g", "new");
}

static void what_an_open_read_before_a_rename_is_not_kept_after_it(void **state)
{
    struct handle *h;
    struct world *w;
    uint64_t id;

    assert_int_equal(mounts_setup(state), 0);
    w = *state;
    put_large(w, ROOT);
    id = mounted_id(&w->a, ROOT, "f");
    testbed_after_read(w->bed, rename_and_rewrite, w);
    assert_int_equal(fs_open(w->a.fs, &w->a.user, id, O_RDONLY, &h), 0);
    assert_int_equal(file_status(h->file).meta.size, 3);
    assert_int_equal(mounts_teardown(state), 0);
}

/*
 * Opens d/f before the n-th round of the move, and reads it before the k-th round after that.
 */
struct reader {
    struct opener o;
    unsigned k;
    struct side_call call;
    int last;
};

static void *read_in_thread(void *arg)
{
    struct reader *r = arg;

    r->last = last_of(r->o.w, &r->o.who, r->o.h);
    return NULL;
}

static void open_and_read_on(void *arg)
{
    struct reader *r = arg;

    side_call_begin(&r->o.call);
    if (r->o.call.state == SIDE_ENDED && r->o.err == 0)
        testbed_before_round(r->o.w->bed, r->k, side_call_begin, &r->call);
}

/* False: the move has no n-th round. *read: it has a k-th after that. */
static bool read_while_dir_moves(unsigned n, unsigned k, bool *read)
{
    struct reader r = {.o.call = {.fn = open_in_thread, .arg = &r.o},
                       .k = k,
                       .call = {.fn = read_in_thread, .arg = &r}};
    struct fs_entry dir;
    void *state = NULL;
    bool began;

    assert_int_equal(mounts_setup_one_node(&state), 0);
    r.o.w = state;
    assert_int_equal(fs_mkdir(r.o.w->b.fs, &r.o.w->b.root, ROOT, "d", 0755, &dir), 0);
    put_large(r.o.w, dir.id);
    r.o.id = mounted_id(&r.o.w->a, mounted_id(&r.o.w->a, ROOT, "d"), "f");
    caller_begin(r.o.w->callers, CALL_NONE, 0, 0, 0, &r.o.who);
    testbed_before_round(r.o.w->bed, n, open_and_read_on, &r);
    assert_int_equal(move_dir(r.o.w), 0);
    (void)testbed_cancel_before_round(r.o.w->bed);
    began = side_call_end(&r.o.call);
    *read = side_call_end(&r.call);
    if (*read)
        assert_int_equal(r.last, '1');
    if (began && r.o.err == 0)
        assert_int_equal(fs_release(r.o.w->a.fs, &r.o.who, r.o.h), 0);
    caller_end(&r.o.who);
    assert_int_equal(mounts_teardown(&state), 0);
    return began;
}

static void a_large_file_that_is_opened_while_its_directory_moves_is_read_to_its_end(void **state)
{
    unsigned n_read = 0;
    bool more = true;

    (void)state;
    for (unsigned n = 0; more; n += ROUNDS_STRIDE) {
        bool read = true;

        for (unsigned k = 0; read; k += ROUNDS_STRIDE) {
            more = read_while_dir_moves(n, k, &read);
            n_read += read;
        }
    }
    assert_true(n_read > 0);
}

static void writes_to_a_file_deleted_elsewhere_fail_though_its_directory_moved(void **state)
{
    struct world *w = *state;
    struct handle *h;

    testbed_put(w->bed, "d/", "");
    testbed_put(w->bed, "d/g", "g");
    assert_int_equal(fs_open(w->a.fs, &w->a.root,
                             mounted_id(&w->a, mounted_id(&w->a, ROOT, "d"), "g"), O_RDWR, &h),
                     0);
    mounted_write(&w->a, h, 0, "lost");
    testbed_delete(w->bed, "d/g");
    assert_int_equal(move_dir(w), 0);
    assert_int_equal(fs_flush(w->a.fs, &w->a.root, h), -ESTALE);
    assert_int_equal(fs_release(w->a.fs, &w->a.root, h), -ESTALE);
    assert_false(testbed_get(w->bed, "e/g", NULL));
}

/* The first lookup of a moved directory may be refused, and the kernel then repeats it. */
static uint64_t look_up_moved(struct mounted *m, const char *name)
{
    struct fs_entry e;
    int err = fs_lookup(m->fs, &m->root, ROOT, name, &e);

    assert_true(err == 0 || err == -ESTALE);
    return err == 0 ? e.id : mounted_id(m, ROOT, name);
}

/* Mount b passes the names of n directories round, and mount a then looks up just one. */
static void rotate_directories(struct world *w, const char *const names[], unsigned n)
{
    struct fs *fs = w->b.fs;
    uint64_t ids[3];
    struct stat st;

    for (unsigned i = 0; i < n; i++) {
        assert_int_equal(fs_mkdir(fs, &w->b.root, ROOT, names[i], 0755, &(struct fs_entry){0}), 0);
        ids[i] = mounted_id(&w->a, ROOT, names[i]);
    }
    for (unsigned i = 1; i < n; i++)
        assert_int_equal(fs_rename(fs, &w->b.root, ROOT, names[0], ROOT, names[i], RENAME_EXCHANGE),
                         0);
    assert_int_equal(look_up_moved(&w->a, names[1]), ids[0]);
    for (unsigned i = 0; i < n; i++) {
        assert_int_equal(fs_getattr(w->a.fs, &w->a.root, ids[i], NULL, &st), 0);
        assert_int_not_equal(st.st_nlink, 0);
        assert_int_equal(look_up_moved(&w->a, names[(i + 1) % n]), ids[i]);
    }
}

static void directories_that_take_each_others_names_elsewhere_keep_their_inodes(void **state)
{
    rotate_directories(*state, (const char *const[]){"a", "b"}, 2);
    rotate_directories(*state, (const char *const[]){"x", "y", "z"}, 3);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, mounts_setup, mounts_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_large_file_that_is_opened_while_it_is_renamed_is_read_to_its_end),
        cmocka_unit_test(what_an_open_read_before_a_rename_is_not_kept_after_it),
        cmocka_unit_test(a_large_file_that_is_opened_while_its_directory_moves_is_read_to_its_end),
        TEST(writes_to_a_file_deleted_elsewhere_fail_though_its_directory_moved),
        TEST(directories_that_take_each_others_names_elsewhere_keep_their_inodes),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
