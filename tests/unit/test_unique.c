/*
 * test_unique.c - the inodes of one file share a struct file, and a copy with its number does not.
 * Two mounts, a and b, of one testbed.
 */
#include "tests/lib/testbed/mounts.h"

#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#include "fs/cache/duplicates.h"
#include "fs/vfs/impl.h"

static uint64_t look_up(struct mounted *m, const char *name)
{
    struct fs_entry e;

    assert_int_equal(fs_lookup(m->fs, &m->root, INODE_ROOT, name, &e), 0);
    return e.id;
}

static void move(struct mounted *m, const char *from, const char *to)
{
    assert_int_equal(fs_rename(m->fs, &m->root, INODE_ROOT, from, INODE_ROOT, to, 0), 0);
}

static struct handle *reopen(struct mounted *m, uint64_t id)
{
    struct handle *h;

    assert_int_equal(fs_open(m->fs, &m->root, id, O_RDWR, &h), 0);
    return h;
}

/* Returns mount a's inode of "f", which has missed a rename. *h has the file open as "g". */
static uint64_t open_beside_old_inode(struct world *w, struct handle **h)
{
    uint64_t old_id, new_id;

    mounted_put(&w->b, "f", "old");
    old_id = look_up(&w->a, "f");
    move(&w->b, "f", "g");
    *h = mounted_open(&w->a, "g", O_RDWR, &new_id);
    assert_int_not_equal(old_id, new_id);
    return old_id;
}

static void move_g_to_h(void *mount)
{
    move(mount, "g", "h");
}

static void a_rename_between_the_reads_does_not_split_a_file(void **state)
{
    struct world *w = *state;
    struct handle *first, *second;
    uint64_t id = open_beside_old_inode(w, &first);

    testbed_before_call(w->bed, 2, move_g_to_h, &w->b);
    second = reopen(&w->a, id);
    assert_true(testbed_get(w->bed, "h", NULL));
    assert_ptr_equal(first->file, second->file);
    mounted_close(&w->a, first);
    mounted_close(&w->a, second);
}

static struct {
    struct mounted *opens_on; /* just before the next activation; or NULL */
    uint64_t id;
    struct handle *opened;
} rival;

typeof(inode_activate) __real_inode_activate, __wrap_inode_activate;

bool __wrap_inode_activate(struct inode_table *t, struct inode *in)
{
    struct mounted *m = rival.opens_on;

    rival.opens_on = NULL;
    if (m != NULL)
        rival.opened = reopen(m, rival.id);
    return __real_inode_activate(t, in);
}

static void an_open_that_another_overtakes_joins_that(void **state)
{
    struct world *w = *state;
    struct handle *h;
    uint64_t id = open_beside_old_inode(w, &h);

    rival.id = file_inode(h->file)->id;
    mounted_close(&w->a, h);
    rival.opens_on = &w->a;
    h = reopen(&w->a, id);
    assert_ptr_equal(h->file, rival.opened->file);
    assert_non_null(h->proxy);
    mounted_close(&w->a, h);
    mounted_close(&w->a, rival.opened);
}

static void an_open_that_cannot_compare_fails(void **state)
{
    struct world *w = *state;
    struct handle *first, *second;
    uint64_t id = open_beside_old_inode(w, &first);

    testbed_fail(w->bed, (struct fault){.err = -EHOSTDOWN, .once = true});
    assert_int_equal(fs_open(w->a.fs, &w->a.root, id, O_RDWR, &second), -EHOSTDOWN);
    testbed_heal(w->bed);
    second = reopen(&w->a, id);
    assert_ptr_equal(first->file, second->file);
    mounted_close(&w->a, first);
    mounted_close(&w->a, second);
}

/* As an interrupted rename leaves it in format 1. */
static void a_copy_with_the_same_number_stays_another_file(void **state)
{
    struct world *w = *state;
    struct handle *original, *copy;
    struct found made = {.kind = INODE_FILE};
    struct span stored;

    mounted_put(&w->b, "f", "");
    original = mounted_open(&w->a, "f", O_RDWR, NULL);
    made.meta = file_status(original->file).meta;
    assert_int_equal(key_create(w->b.fs, &w->b.root, span_str("g"), &(struct contents){0}, &made),
                     0);
    copy = mounted_open(&w->a, "g", O_RDWR, NULL);
    assert_int_equal(file_status(copy->file).st_ino, file_status(original->file).st_ino);
    mounted_write(&w->a, original, 0, "original");
    mounted_write(&w->a, copy, 0, "copy");
    mounted_close(&w->a, original);
    mounted_close(&w->a, copy);
    assert_true(testbed_get(w->bed, "f", &stored) && span_eq(stored, span_str("original")));
    assert_true(testbed_get(w->bed, "g", &stored) && span_eq(stored, span_str("copy")));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, mounts_setup, mounts_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_rename_between_the_reads_does_not_split_a_file),
        TEST(an_open_that_another_overtakes_joins_that),
        TEST(an_open_that_cannot_compare_fails),
        TEST(a_copy_with_the_same_number_stays_another_file),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
