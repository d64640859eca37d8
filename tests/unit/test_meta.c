/*
 * test_meta.c - file attributes in the core of the mount: which changes hold when a file is stored,
 * and whose attributes it gets if two mounts create it. Uses two mounts of one testbed.
 */
#include "tests/lib/testbed/mounts.h"

#include <endian.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/posix_acl.h>
#include <linux/posix_acl_xattr.h>
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#include "fs/core/core.h"

#define OLD_NS 1000
#define KEEP UINT64_MAX /* fs_setattr() leaves the size alone */

/* --- helpers ---------------------------------------------------------------------------------- */

static struct handle *create(struct mounted *m, uint32_t mode, int flags, uint64_t *id)
{
    return mounted_create(m, "f", mode, flags, id);
}

static struct handle *open_it(struct mounted *m, int flags, uint64_t *id)
{
    return mounted_open(m, "f", flags, id);
}

static void put(struct mounted *m, struct caller *who, struct handle *h, const char *text)
{
    assert_int_equal(fs_write(m->fs, who, h, 0, span_str(text), false), 0);
}

static void change(struct mounted *m, uint64_t id, struct handle *h, struct attr_change ch)
{
    struct stat st;

    assert_int_equal(fs_setattr(m->fs, &m->root, id, h, &ch, KEEP, &st), 0);
}

static struct stat look(struct mounted *m)
{
    struct fs_entry e;

    assert_int_equal(fs_lookup(m->fs, &m->root, 1, "f", &e), 0);
    return e.st;
}

/* Stores a file of this mode that was last written long ago. */
static void stored(struct world *w, uint32_t mode)
{
    uint64_t id;
    struct handle *h = create(&w->a, mode, 0, &id);

    put(&w->a, &w->a.root, h, "stored");
    mounted_close(&w->a, h);
    change(&w->a, id, NULL, (struct attr_change){.set = CHANGE_MTIME, .mtime_ns = OLD_NS});
}

/* --- tests ------------------------------------------------------------------------------------ */

static void changing_attributes_keeps_the_time_of_a_write_that_is_not_stored_yet(void **state)
{
    struct world *w = *state;
    struct handle *h;
    uint64_t id;

    stored(w, 0644);
    h = open_it(&w->a, O_RDWR, &id);
    put(&w->a, &w->a.root, h, "new");
    change(&w->a, id, h, (struct attr_change){.set = CHANGE_MODE, .mode = 0600});
    assert_int_equal(fs_setxattr(w->a.fs, &w->a.root, id, "user.x", span_str("y"), 0), 0);
    assert_true(look(&w->a).st_mtim.tv_sec > 0);
    mounted_close(&w->a, h);
    assert_true(look(&w->b).st_mtim.tv_sec > 0);
    assert_int_equal(look(&w->b).st_mode, S_IFREG | 0600);
}

/* Reads the entry after "." and "..", as readdirplus does. */
static void read_one(struct mounted *m, struct dir_handle *d)
{
    struct fs_dirent e;
    struct fs_entry told;

    assert_int_equal(fs_readdir(m->fs, &m->root, d, 2, true, &e), 1);
    (void)fs_readdir_remember(m->fs, &m->root, d, &told);
}

static void a_listing_from_before_a_chgrp_does_not_decide_the_group_of_new_files(void **state)
{
    const struct attr_change setgid = {.set = CHANGE_MODE | CHANGE_GID, .mode = 02777, .gid = 77};
    struct world *w = *state;
    struct mounted *m = &w->a;
    struct fs_entry dir, e;
    struct dir_handle *d;

    testbed_follow(w->bed);
    cache_on_live(fs_inodes(m->fs), true);
    assert_int_equal(fs_mkdir(m->fs, &m->root, 1, "dir", 0755, &dir), 0);
    assert_int_equal(fs_opendir(m->fs, &m->root, 1, &d), 0);
    read_one(m, d);
    change(m, dir.id, NULL, setgid);
    read_one(m, d);
    assert_int_equal(fs_mknod(m->fs, &m->user, dir.id, "f", S_IFREG | 0644, 0, &e), 0);
    assert_int_equal(e.st.st_gid, 77);
    fs_releasedir(m->fs, d);
}

static void a_write_by_an_ordinary_user_clears_setuid_and_setgid(void **state)
{
    static const int flags[] = {O_RDWR, O_RDWR | O_APPEND};
    struct world *w = *state;

    for (unsigned i = 0; i < 2; i++) {
        struct handle *h, *other;
        uint64_t id;

        stored(w, 0644);
        h = open_it(&w->a, flags[i], &id);
        other = open_it(&w->b, O_RDONLY, &id);
        change(&w->b, id, NULL, (struct attr_change){.set = CHANGE_MODE, .mode = 06755});
        mounted_close(&w->b, other);
        put(&w->a, &w->a.user, h, "x");
        mounted_close(&w->a, h);
        assert_int_equal(look(&w->b).st_mode, S_IFREG | 0755);
    }
}

static void a_mode_that_is_set_after_a_write_stays(void **state)
{
    struct world *w = *state;
    struct handle *h;
    uint64_t id;

    stored(w, 04755);
    h = open_it(&w->a, O_RDWR, &id);
    put(&w->a, &w->a.user, h, "x");
    change(&w->a, id, h, (struct attr_change){.set = CHANGE_MODE, .mode = 04711});
    mounted_close(&w->a, h);
    assert_int_equal(look(&w->b).st_mode, S_IFREG | 04711);
}

static void who_creates_a_name_first_decides_on_its_attributes(void **state)
{
    struct world *w = *state;
    uint64_t a, b;
    struct handle *first = create(&w->a, 0600, 0, &a), *then = create(&w->b, 0666, 0, &b);
    uint64_t ino;

    put(&w->a, &w->a.root, first, "1");
    mounted_close(&w->a, first);
    ino = look(&w->a).st_ino;
    put(&w->b, &w->b.root, then, "2");
    mounted_close(&w->b, then);
    assert_holds(w, "f", "2");
    assert_int_equal(look(&w->b).st_mode, S_IFREG | 0600);
    assert_true(look(&w->b).st_ino == ino);
}

static void a_chmod_by_the_second_creator_holds_all_the_same(void **state)
{
    struct world *w = *state;
    uint64_t a, b;
    struct handle *first = create(&w->a, 0666, 0, &a), *then = create(&w->b, 0666, 0, &b);

    put(&w->a, &w->a.root, first, "1");
    mounted_close(&w->a, first);
    change(&w->b, b, then, (struct attr_change){.set = CHANGE_MODE, .mode = 0600});
    mounted_close(&w->b, then); /* without a write: the other's contents stay */
    assert_holds(w, "f", "1");
    assert_int_equal(look(&w->a).st_mode, S_IFREG | 0600);
    assert_int_equal(look(&w->b).st_size, 1);
}

static void a_file_made_with_o_excl_gets_its_attributes_with_the_first_store(void **state)
{
    struct world *w = *state;
    uint64_t id;
    struct handle *h = create(&w->a, 0666, O_EXCL, &id);
    const struct attr_change ch = {
        .set = CHANGE_MODE | CHANGE_UID | CHANGE_MTIME, .mode = 0640, .uid = 5, .mtime_ns = OLD_NS};

    put(&w->a, &w->a.root, h, "1");
    change(&w->a, id, h, ch);
    mounted_close(&w->a, h);
    assert_int_equal(look(&w->b).st_mode, S_IFREG | 0640);
    assert_int_equal(look(&w->b).st_uid, 5);
    assert_int_equal(look(&w->b).st_mtim.tv_nsec, OLD_NS);
}

struct meanwhile {
    struct mounted *m;
    struct handle *h;
    uint64_t id;
    struct side_call call;
};

static void *chmod_it(void *arg)
{
    struct meanwhile *w = arg;

    change(w->m, w->id, w->h, (struct attr_change){.set = CHANGE_MODE, .mode = 0600});
    return NULL;
}

static void a_chmod_during_the_first_store_is_not_lost(void **state)
{
    struct world *w = *state;
    enum { NOTHING, APPENDED, WRITTEN, LOST, N }; /* LOST: the other mount creates the file first */

    for (int what = NOTHING; what < N; what++) {
        struct meanwhile chmod = {.m = &w->a, .call = {.fn = chmod_it, .arg = &chmod}};
        struct handle *other;
        uint64_t id;

        chmod.h = create(&w->a, 0666, what == APPENDED ? O_APPEND : 0, &chmod.id);
        if (what == LOST) {
            other = create(&w->b, 0644, 0, &id);
            put(&w->b, &w->b.root, other, "theirs");
            mounted_close(&w->b, other);
        } else if (what != NOTHING) {
            put(&w->a, &w->a.root, chmod.h, "ours");
        }
        testbed_after_write(w->bed, side_call_begin, &chmod.call);
        assert_int_equal(fs_fsync(w->a.fs, &w->a.root, chmod.h), 0);
        assert_true(side_call_end(&chmod.call));
        mounted_close(&w->a, chmod.h);
        assert_holds(w, "f", what == NOTHING ? "" : what == LOST ? "theirs" : "ours");
        assert_int_equal(look(&w->b).st_mode, S_IFREG | 0600);
        assert_int_equal(fs_unlink(w->a.fs, &w->a.root, 1, "f"), 0);
    }
}

static void *set_attribute(void *arg)
{
    struct meanwhile *w = arg;

    assert_int_equal(fs_setxattr(w->m->fs, &w->m->user, w->id, "user.x", span_str("y"), 0), 0);
    return NULL;
}

static void an_extended_attribute_set_during_a_store_is_known_to_the_open_file(void **state)
{
    struct world *w = *state;
    struct meanwhile set = {.m = &w->a, .call = {.fn = set_attribute, .arg = &set}};
    struct stat st;

    stored(w, 0644);
    set.h = open_it(&w->a, O_RDWR | O_APPEND, &set.id);
    put(&w->a, &w->a.root, set.h, " and more");
    testbed_after_write(w->bed, side_call_begin, &set.call);
    assert_int_equal(fs_fsync(w->a.fs, &w->a.root, set.h), 0);
    assert_true(side_call_end(&set.call));
    assert_int_equal(fs_getattr(w->a.fs, &w->a.root, set.id, set.h, &st), 0);
    assert_int_equal(st.st_ctim.tv_nsec, look(&w->b).st_ctim.tv_nsec);
    mounted_close(&w->a, set.h);
}

/* Sets an ACL by which everybody may do everything, except mount a's user, who may do `perm`. */
static void set_acl(struct mounted *m, struct caller *who, uint64_t id, uint16_t perm)
{
    const struct {
        struct posix_acl_xattr_header head;
        struct posix_acl_xattr_entry entries[5];
    } acl = {{htole32(POSIX_ACL_XATTR_VERSION)},
             {{htole16(ACL_USER_OBJ), htole16(7), UINT32_MAX},
              {htole16(ACL_USER), htole16(perm), htole32(m->user.uid)},
              {htole16(ACL_GROUP_OBJ), htole16(7), UINT32_MAX},
              {htole16(ACL_MASK), htole16(7), UINT32_MAX},
              {htole16(ACL_OTHER), htole16(7), UINT32_MAX}}};

    assert_int_equal(
        fs_setxattr(m->fs, who, id, "system.posix_acl_access", span_of(&acl, sizeof(acl)), 0), 0);
}

/* Otherwise the owner could let anybody run the file with a group that is not the owner's. */
static void an_acl_from_an_owner_outside_the_group_clears_setgid(void **state)
{
    struct world *w = *state;
    struct mounted *a = &w->a;
    struct attr_change ch = {
        .set = CHANGE_UID | CHANGE_GID | CHANGE_MODE, .uid = a->user.uid, .mode = 02700};
    uint64_t id;

    mounted_close(a, create(a, 0600, 0, &id));
    for (unsigned is_outside = 0; is_outside < 2; is_outside++) {
        ch.gid = a->user.gid + is_outside;
        change(a, id, NULL, ch);
        assert_int_equal(look(&w->b).st_mode, S_IFREG | 02700);
        set_acl(a, &a->user, id, 7);
        assert_int_equal(look(&w->b).st_mode, S_IFREG | (is_outside ? 0777 : 02777));
    }
}

/* The kernel has checked only that the user may create the file. */
static void the_second_creator_does_not_write_to_a_file_whose_acl_denies_that(void **state)
{
    struct world *w = *state;
    struct mounted *a = &w->a, *b = &w->b;
    struct handle *mine, *theirs;
    struct fs_entry e;
    struct span value;

    a->fs->checks_permissions = true;
    /* In the user's own directory, only the first commit stores the name. */
    assert_int_equal(fs_mkdir(a->fs, &a->user, 1, "home", 0755, &e), 0);
    assert_int_equal(fs_create(a->fs, &a->user, e.id, "f", 0644, O_RDWR | O_CREAT, &e, &mine), 0);
    assert_int_equal(fs_lookup(b->fs, &b->root, 1, "home", &e), 0);
    assert_int_equal(fs_create(b->fs, &b->root, e.id, "f", 0600, O_RDWR | O_CREAT, &e, &theirs), 0);
    put(b, &b->root, theirs, "theirs");
    mounted_close(b, theirs);
    set_acl(b, &b->root, e.id, 0);
    put(a, &a->user, mine, "MINE");
    assert_int_equal(fs_fsync(a->fs, &a->user, mine), -ESTALE);
    (void)fs_release(a->fs, &a->user, mine);
    assert_true(testbed_get(w->bed, "home/f", &value));
    assert_true(span_eq(value, span_str("theirs")));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(
            changing_attributes_keeps_the_time_of_a_write_that_is_not_stored_yet, mounts_setup,
            mounts_teardown),
        cmocka_unit_test_setup_teardown(
            a_listing_from_before_a_chgrp_does_not_decide_the_group_of_new_files, mounts_setup,
            mounts_teardown),
        cmocka_unit_test_setup_teardown(a_write_by_an_ordinary_user_clears_setuid_and_setgid,
                                        mounts_setup, mounts_teardown),
        cmocka_unit_test_setup_teardown(a_mode_that_is_set_after_a_write_stays, mounts_setup,
                                        mounts_teardown),
        cmocka_unit_test_setup_teardown(who_creates_a_name_first_decides_on_its_attributes,
                                        mounts_setup, mounts_teardown),
        cmocka_unit_test_setup_teardown(a_chmod_by_the_second_creator_holds_all_the_same,
                                        mounts_setup, mounts_teardown),
        cmocka_unit_test_setup_teardown(
            a_file_made_with_o_excl_gets_its_attributes_with_the_first_store, mounts_setup,
            mounts_teardown),
        cmocka_unit_test_setup_teardown(a_chmod_during_the_first_store_is_not_lost, mounts_setup,
                                        mounts_teardown),
        cmocka_unit_test_setup_teardown(
            an_extended_attribute_set_during_a_store_is_known_to_the_open_file, mounts_setup,
            mounts_teardown),
        cmocka_unit_test_setup_teardown(an_acl_from_an_owner_outside_the_group_clears_setgid,
                                        mounts_setup, mounts_teardown),
        cmocka_unit_test_setup_teardown(
            the_second_creator_does_not_write_to_a_file_whose_acl_denies_that, mounts_setup,
            mounts_teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
