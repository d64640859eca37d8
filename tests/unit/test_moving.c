/*
 * test_moving.c - files are opened, read, written or removed while the same mount renames them or
 * moves their directory. Most tests run again and again, and interfere before the first, second,
 * ... call to the cluster that the rename makes.
 */
#include "tests/lib/mounts.h"

#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/log.h"
#include "fs/file/file.h"
#include "fs/vfs/impl.h"
#include "fs/vfs/move_mark.h"

#define ROOT 1u
#define LARGE (3u << 20) /* too large to be fetched whole when it is opened */

/* A thread that opens a file of mount a. */
struct opener {
    struct world *w;
    struct caller who;
    uint64_t id;
    int flags;
    pthread_t thread;
    bool began, joined;
    int err;
    struct handle *h;
};

/* --- helpers ---------------------------------------------------------------------------------- */

static void put_large(struct world *w, const char *name, char fill)
{
    char *text = malloc(LARGE + 1);

    assert_non_null(text);
    memset(text, fill, LARGE);
    text[LARGE] = 0;
    fake_cluster_put(w->cluster, name, text);
    free(text);
}

static uint64_t look(struct world *w, uint64_t parent, const char *name)
{
    struct fs_entry e;

    assert_int_equal(fs_lookup(w->a.fs, &w->a.root, parent, name, &e), 0);
    return e.id;
}

static void *open_in_thread(void *arg)
{
    struct opener *o = arg;

    o->err = fs_open(o->w->a.fs, &o->who, o->id, o->flags, &o->h);
    return NULL;
}

static void begin_to_open(void *arg)
{
    struct opener *o = arg;

    o->began = true;
    assert_int_equal(pthread_create(&o->thread, NULL, open_in_thread, o), 0);
    o->joined = ended_early(o->thread);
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
 * Opens f before the n-th call that a rename makes to the cluster. False: there is none. *n_opened
 * counts the opens that succeed.
 */
static bool open_while_renamed(unsigned n, unsigned *n_opened)
{
    struct opener o = {0};
    void *state = NULL;
    int last;

    assert_int_equal(mounts_setup(&state), 0);
    o.w = state;
    put_large(o.w, "f", '1');
    o.id = look(o.w, ROOT, "f");
    caller_begin(o.w->callers, CALL_NONE, 0, 0, 0, &o.who);
    fake_cluster_before(o.w->cluster, n, begin_to_open, &o);
    assert_int_equal(rename_it(o.w), 0);
    fake_cluster_before(o.w->cluster, 0, NULL, NULL);
    if (o.began && !o.joined)
        assert_int_equal(pthread_join(o.thread, NULL), 0);
    if (o.began && o.err == 0) {
        last = last_of(o.w, &o.who, o.h);
        assert_int_equal(last, '1');
        assert_int_equal(fs_release(o.w->a.fs, &o.who, o.h), 0);
        ++*n_opened;
    } else if (o.began) {
        assert_int_equal(o.err, -ESTALE); /* the kernel looks the name up again */
    }
    caller_end(&o.who);
    assert_int_equal(mounts_teardown(&state), 0);
    return o.began;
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
    fake_cluster_put(w->cluster, "g", "new");
}

static void what_an_open_read_before_a_rename_is_not_kept_after_it(void **state)
{
    struct handle *h;
    struct world *w;
    uint64_t id;

    assert_int_equal(mounts_setup(state), 0);
    w = *state;
    put_large(w, "f", '1');
    id = look(w, ROOT, "f");
    fake_cluster_after_read(w->cluster, rename_and_rewrite, w);
    assert_int_equal(fs_open(w->a.fs, &w->a.user, id, O_RDONLY, &h), 0);
    assert_int_equal(file_status(h->file).meta.size, 3);
    assert_int_equal(mounts_teardown(state), 0);
}

/* A directory that exists only through its keys gets a marker, which need not be read again. */
static void marking_a_directory_that_is_to_move_takes_one_read_and_one_write(void **state)
{
    struct world *w = *state;
    struct record_copy marker = {0};
    unsigned before;

    fake_cluster_put(w->cluster, "d/x", "");
    before = fake_cluster_n_calls(w->cluster);
    assert_int_equal(move_mark_source(w->a.fs, &w->a.root, span_str("d/"), &marker), 0);
    assert_int_equal(fake_cluster_n_calls(w->cluster) - before, 2); /* read, write */
    assert_true(record_is_live(&marker.rec) && marker.rec.rdev != 0);
    record_copy_fini(&marker);
}

/* --- half moved ------------------------------------------------------------------------------- */

/* Mount b begins to move d to e, and fails after it has stored `copy`, before it deletes a key. */
static void begin_elsewhere(struct world *w, const char *copy)
{
    for (unsigned n = 0; !fake_cluster_get(w->cluster, copy, NULL); n++) {
        fake_cluster_fail(w->cluster, n, -EHOSTDOWN, true, false);
        assert_int_equal(fs_rename(w->b.fs, &w->b.root, ROOT, "d", ROOT, "e", false), -EHOSTDOWN);
        fake_cluster_heal(w->cluster);
    }
    assert_true(fake_cluster_get(w->cluster, "d/f", NULL));
}

static struct handle *open_in(struct world *w, const char *dir, const char *name, int flags)
{
    uint64_t id = look(w, look(w, ROOT, dir), name);
    struct handle *h;

    assert_int_equal(fs_open(w->a.fs, &w->a.root, id, flags, &h), 0);
    return h;
}

/*
 * Has mount a move d to e, which fails half way: d/f has moved, and d/g has not. *f: the inode of
 * d/f from before the move. *h: d/f, opened before the move; may be NULL.
 */
static void move_half(struct world *w, uint64_t *f, struct handle **h)
{
    uint64_t d;

    fake_cluster_put(w->cluster, "d/", "");
    fake_cluster_put(w->cluster, "d/f", "f");
    fake_cluster_put(w->cluster, "d/g", "g");
    d = look(w, ROOT, "d");
    *f = look(w, d, "f");
    if (h != NULL)
        assert_int_equal(fs_open(w->a.fs, &w->a.root, *f, O_RDWR, h), 0);
    begin_elsewhere(w, "e/");
    fake_cluster_put(w->cluster, "e/g", "theirs");
    assert_int_equal(move_dir(w), -ENOTEMPTY);
    assert_false(fake_cluster_get(w->cluster, "d/f", NULL));
    assert_true(fake_cluster_get(w->cluster, "d/g", NULL));
}

static void assert_holds(struct world *w, const char *key, const char *want)
{
    struct span value;

    assert_true(fake_cluster_get(w->cluster, key, &value));
    assert_true(span_eq(value, span_str(want)));
}

static void a_copy_that_is_being_read_is_read_to_its_end_when_the_move_is_completed(void **state)
{
    struct world *w = *state;
    struct handle *h;

    fake_cluster_put(w->cluster, "d/", "");
    put_large(w, "d/f", '1');
    begin_elsewhere(w, "e/f");
    h = open_in(w, "e", "f", O_RDONLY);
    assert_int_equal(move_dir(w), 0);
    assert_int_equal(last_of(w, &w->a.root, h), '1');
    assert_int_equal(fs_release(w->a.fs, &w->a.root, h), 0);
}

static void what_is_written_to_a_copy_is_stored_though_the_old_one_is_open_too(void **state)
{
    struct world *w = *state;
    struct handle *reader, *writer;
    struct span value;

    fake_cluster_put(w->cluster, "d/", "");
    fake_cluster_put(w->cluster, "d/f", "old");
    reader = open_in(w, "d", "f", O_RDONLY);
    begin_elsewhere(w, "e/f");
    writer = open_in(w, "e", "f", O_WRONLY);
    (void)move_dir(w);
    mounted_write(&w->a, writer, 0, "new");
    mounted_close(&w->a, writer);
    assert_true(fake_cluster_get(w->cluster, "e/f", &value));
    assert_true(span_eq(value, span_str("new")));
    mounted_close(&w->a, reader);
}

/*
 * Opens the copy e/f for writing before the n-th call of the move, while e/f and the old d/f are
 * both open for reading. False: there is no n-th call. *n_written counts the opens that succeed.
 */
static bool write_while_dir_moves(unsigned n, unsigned *n_written)
{
    struct handle *old, *there;
    struct opener o = {.flags = O_WRONLY};
    void *state = NULL;

    assert_int_equal(mounts_setup(&state), 0);
    o.w = state;
    fake_cluster_put(o.w->cluster, "d/", "");
    fake_cluster_put(o.w->cluster, "d/f", "old");
    old = open_in(o.w, "d", "f", O_RDONLY);
    begin_elsewhere(o.w, "e/f");
    there = open_in(o.w, "e", "f", O_RDONLY);
    o.id = look(o.w, look(o.w, ROOT, "e"), "f");
    caller_begin(o.w->callers, CALL_NONE, 0, 0, 0, &o.who);
    fake_cluster_before(o.w->cluster, n, begin_to_open, &o);
    (void)move_dir(o.w);
    fake_cluster_before(o.w->cluster, 0, NULL, NULL);
    if (o.began && !o.joined)
        assert_int_equal(pthread_join(o.thread, NULL), 0);
    if (o.began && o.err == 0) {
        mounted_write(&o.w->a, o.h, 0, "new");
        mounted_close(&o.w->a, o.h);
        assert_holds(o.w, "e/f", "new");
        ++*n_written;
    } else if (o.began) {
        assert_int_equal(o.err, -ESTALE); /* the kernel looks the name up again */
    }
    mounted_close(&o.w->a, there);
    mounted_close(&o.w->a, old);
    caller_end(&o.who);
    assert_int_equal(mounts_teardown(&state), 0);
    return o.began;
}

static void what_is_written_to_a_copy_that_is_opened_during_the_move_is_stored(void **state)
{
    unsigned n = 0, n_written = 0;

    (void)state;
    while (write_while_dir_moves(n, &n_written))
        n++;
    assert_true(n_written > 0);
}

/* A thread that removes the copy e/f. */
struct remover {
    struct world *w;
    struct caller who;
    uint64_t dir;
    pthread_t thread;
    bool began, joined;
};

static void *remove_in_thread(void *arg)
{
    struct remover *r = arg;

    (void)fs_unlink(r->w->a.fs, &r->who, r->dir, "f");
    return NULL;
}

static void begin_to_remove(void *arg)
{
    struct remover *r = arg;

    r->began = true;
    assert_int_equal(pthread_create(&r->thread, NULL, remove_in_thread, r), 0);
    r->joined = ended_early(r->thread);
}

/*
 * Removes the copy e/f before the n-th call of the move, while the old d/f is open. False: there is
 * none.
 */
static bool remove_while_dir_moves(unsigned n)
{
    struct remover r = {0};
    void *state = NULL;
    struct handle *old;

    assert_int_equal(mounts_setup(&state), 0);
    r.w = state;
    fake_cluster_put(r.w->cluster, "d/", "");
    put_large(r.w, "d/f", '1');
    old = open_in(r.w, "d", "f", O_RDONLY);
    begin_elsewhere(r.w, "e/f");
    r.dir = look(r.w, ROOT, "e");
    (void)look(r.w, r.dir, "f");
    caller_begin(r.w->callers, CALL_NONE, 0, 0, 0, &r.who);
    fake_cluster_before(r.w->cluster, n, begin_to_remove, &r);
    assert_int_equal(move_dir(r.w), 0);
    fake_cluster_before(r.w->cluster, 0, NULL, NULL);
    if (r.began && !r.joined)
        assert_int_equal(pthread_join(r.thread, NULL), 0);
    assert_int_equal(last_of(r.w, &r.w->a.root, old), '1');
    mounted_close(&r.w->a, old);
    caller_end(&r.who);
    assert_int_equal(mounts_teardown(&state), 0);
    return r.began;
}

static void an_open_file_is_read_to_its_end_though_its_new_name_is_removed_during_the_move(void **s)
{
    unsigned n = 0;

    (void)s;
    while (remove_while_dir_moves(n))
        n++;
    assert_true(n > 0);
}

/*
 * Opens d/f before the n-th call of the move, and reads it when the k-th write after that is
 * stored, but before the move hears of it.
 */
struct reader {
    struct opener o;
    unsigned k;
    pthread_t thread;
    bool began, joined;
    int last;
};

static void *read_in_thread(void *arg)
{
    struct reader *r = arg;

    r->last = last_of(r->o.w, &r->o.who, r->o.h);
    return NULL;
}

static void begin_to_read(void *arg)
{
    struct reader *r = arg;

    if (r->k-- > 0) {
        fake_cluster_meanwhile(r->o.w->cluster, begin_to_read, r);
        return;
    }
    r->began = true;
    assert_int_equal(pthread_create(&r->thread, NULL, read_in_thread, r), 0);
    r->joined = ended_early(r->thread);
}

static void open_and_read_on(void *arg)
{
    struct reader *r = arg;

    begin_to_open(&r->o);
    if (r->o.joined && r->o.err == 0)
        fake_cluster_meanwhile(r->o.w->cluster, begin_to_read, r);
}

/* False: the move has no n-th call. *read: there was a k-th write. */
static bool read_while_dir_moves(unsigned n, unsigned k, bool *read)
{
    struct reader r = {.k = k};
    void *state = NULL;

    assert_int_equal(mounts_setup(&state), 0);
    r.o.w = state;
    fake_cluster_put(r.o.w->cluster, "d/", "");
    put_large(r.o.w, "d/f", '1');
    r.o.id = look(r.o.w, look(r.o.w, ROOT, "d"), "f");
    caller_begin(r.o.w->callers, CALL_NONE, 0, 0, 0, &r.o.who);
    fake_cluster_before(r.o.w->cluster, n, open_and_read_on, &r);
    assert_int_equal(move_dir(r.o.w), 0);
    fake_cluster_before(r.o.w->cluster, 0, NULL, NULL);
    fake_cluster_meanwhile(r.o.w->cluster, NULL, NULL);
    if (r.o.began && !r.o.joined)
        assert_int_equal(pthread_join(r.o.thread, NULL), 0);
    if (r.began && !r.joined)
        assert_int_equal(pthread_join(r.thread, NULL), 0);
    if (r.began)
        assert_int_equal(r.last, '1');
    if (r.o.began && r.o.err == 0)
        assert_int_equal(fs_release(r.o.w->a.fs, &r.o.who, r.o.h), 0);
    caller_end(&r.o.who);
    assert_int_equal(mounts_teardown(&state), 0);
    *read = r.began;
    return r.o.began;
}

static void a_large_file_that_is_opened_while_its_directory_moves_is_read_to_its_end(void **state)
{
    unsigned n_read = 0;
    bool more = true;

    (void)state;
    for (unsigned n = 0; more; n++) {
        bool read = true;

        for (unsigned k = 0; read; k++) {
            more = read_while_dir_moves(n, k, &read);
            n_read += read;
        }
    }
    assert_true(n_read > 0);
}

/* The kernel still believes the old names. -ESTALE makes it look them up again. */
static void after_half_a_move_old_names_do_not_reach_the_new_files(void **state)
{
    const struct attr_change mode = {.set = CHANGE_MODE, .mode = 0600};
    struct world *w = *state;
    struct handle *h;
    struct stat st;
    uint64_t f;

    move_half(w, &f, NULL);
    assert_int_equal(fs_open(w->a.fs, &w->a.root, f, O_WRONLY | O_TRUNC, &h), -ESTALE);
    walks_end(w->a.fs->walks, &w->a.root);
    assert_int_equal(fs_open(w->a.fs, &w->a.root, f, O_RDONLY, &h), -ESTALE);
    walks_end(w->a.fs->walks, &w->a.root);
    assert_int_equal(fs_setattr(w->a.fs, &w->a.root, f, NULL, &mode, 0, &st), -ESTALE);
    walks_end(w->a.fs->walks, &w->a.root);
    assert_int_equal(fs_getattr(w->a.fs, &w->a.root, f, NULL, &st), -ESTALE);
    assert_holds(w, "e/f", "f");
    f = look(w, look(w, ROOT, "e"), "f");
    assert_int_equal(fs_open(w->a.fs, &w->a.root, f, O_RDONLY, &h), 0);
    assert_int_equal(fs_release(w->a.fs, &w->a.root, h), 0);
}

static void after_half_a_move_an_open_file_goes_on_under_its_new_name(void **state)
{
    struct world *w = *state;
    struct handle *h;
    uint64_t f;

    move_half(w, &f, &h);
    mounted_write(&w->a, h, 0, "more");
    assert_int_equal(look(w, look(w, ROOT, "e"), "f"), f);
    mounted_close(&w->a, h);
    assert_holds(w, "e/f", "more");
    assert_false(fake_cluster_get(w->cluster, "d/f", NULL));
}

/*
 * `mv d e` renames d to e/d if e exists. Here that completes the move to e, but the kernel now
 * believes that d is in e.
 */
static void after_mv_completed_a_move_old_names_do_not_reach_the_new_files(void **s)
{
    struct world *w = *s;
    struct handle *h;
    uint64_t d, f;

    fake_cluster_put(w->cluster, "d/", "");
    fake_cluster_put(w->cluster, "d/f", "f");
    d = look(w, ROOT, "d");
    f = look(w, d, "f");
    begin_elsewhere(w, "e/");
    assert_int_equal(fs_rename(w->a.fs, &w->a.root, ROOT, "d", look(w, ROOT, "e"), "d", false), 0);
    assert_int_equal(fs_open(w->a.fs, &w->a.root, f, O_WRONLY | O_TRUNC, &h), -ESTALE);
    assert_holds(w, "e/f", "f");
}

/* Opens and writes d/g. Then another client deletes it, and mount b begins to move d to e. */
static struct handle *write_and_delete_elsewhere(struct world *w)
{
    struct handle *h;

    fake_cluster_put(w->cluster, "d/", "");
    fake_cluster_put(w->cluster, "d/f", "f");
    fake_cluster_put(w->cluster, "d/g", "g");
    h = open_in(w, "d", "g", O_RDWR);
    mounted_write(&w->a, h, 0, "lost");
    fake_cluster_delete(w->cluster, "d/g");
    begin_elsewhere(w, "e/");
    return h;
}

static void what_is_written_to_a_file_deleted_elsewhere_fails_though_its_directory_moved(void **s)
{
    struct world *w = *s;
    struct handle *h = write_and_delete_elsewhere(w);

    assert_int_equal(fs_rename(w->a.fs, &w->a.root, ROOT, "d", look(w, ROOT, "e"), "d", false), 0);
    assert_int_equal(fs_flush(w->a.fs, &w->a.root, h), -ESTALE);
    assert_int_equal(fs_release(w->a.fs, &w->a.root, h), -ESTALE);
}

static void a_file_deleted_elsewhere_does_not_replace_an_open_one_when_its_directory_moves(void **s)
{
    struct world *w = *s;
    struct handle *h = write_and_delete_elsewhere(w), *there;

    fake_cluster_put(w->cluster, "e/g", "theirs");
    there = open_in(w, "e", "g", O_RDWR);
    mounted_write(&w->a, there, 0, "others");
    assert_int_equal(move_dir(w), 0);
    mounted_close(&w->a, there);
    assert_holds(w, "e/g", "others");
    assert_int_equal(fs_flush(w->a.fs, &w->a.root, h), -ESTALE);
    assert_int_equal(fs_release(w->a.fs, &w->a.root, h), -ESTALE);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, mounts_setup, mounts_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_large_file_that_is_opened_while_it_is_renamed_is_read_to_its_end),
        cmocka_unit_test(what_an_open_read_before_a_rename_is_not_kept_after_it),
        TEST(marking_a_directory_that_is_to_move_takes_one_read_and_one_write),
        TEST(a_copy_that_is_being_read_is_read_to_its_end_when_the_move_is_completed),
        TEST(what_is_written_to_a_copy_is_stored_though_the_old_one_is_open_too),
        cmocka_unit_test(what_is_written_to_a_copy_that_is_opened_during_the_move_is_stored),
        cmocka_unit_test(
            an_open_file_is_read_to_its_end_though_its_new_name_is_removed_during_the_move),
        cmocka_unit_test(a_large_file_that_is_opened_while_its_directory_moves_is_read_to_its_end),
        TEST(after_half_a_move_old_names_do_not_reach_the_new_files),
        TEST(after_mv_completed_a_move_old_names_do_not_reach_the_new_files),
        TEST(what_is_written_to_a_file_deleted_elsewhere_fails_though_its_directory_moved),
        TEST(a_file_deleted_elsewhere_does_not_replace_an_open_one_when_its_directory_moves),
        TEST(after_half_a_move_an_open_file_goes_on_under_its_new_name),
    };

    log_open("test_moving", LOG_LEVEL_ERROR);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
