/* test_invalidate.c - what the mount and the kernel may cache, and what a change revokes. */
#include "fs/cache/invalidate.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "fs/cache/inode.h"
#include "fs/cache/listings.h"
#include "tests/lib/testbed/testbed.h" /* for its virtual clock */

struct world {
    struct inode_table *inodes;
    struct listings *listings;
    unsigned n_forget, n_names;
    uint64_t forgot;  /* the id in the last callback */
    char revoked[32]; /* the name in the last callback */
    struct buf syncs; /* the calls for pages, as text */
    bool is_ending;   /* the kernel gets no more of them */
};

static void on_forget(void *arg, uint64_t id)
{
    struct world *w = arg;

    w->n_forget++;
    w->forgot = id;
}

static void on_revoke_name(void *arg, uint64_t parent, struct span key, uint64_t id,
                           uint64_t due_us)
{
    (void)due_us;
    (void)id;
    struct world *w = arg;

    (void)parent;
    w->n_names++;
    (void)snprintf(w->revoked, sizeof(w->revoked), "%.*s", (int)key.len, (const char *)key.data);
}

static void on_drop_pages(void *arg, uint64_t id, uint64_t from)
{
    (void)id;
    buf_addf(&((struct world *)arg)->syncs, "drop %d;", from == PAGES_NONE ? -1 : (int)from);
}

static bool on_extend(void *arg, uint64_t id, uint64_t size, uint8_t last_byte)
{
    struct world *w = arg;

    (void)id;
    buf_addf(&w->syncs, "extend %d %c;", (int)size, last_byte);
    return !w->is_ending;
}

static void attach_kernel(struct world *w, bool expires_names)
{
    kernel_set_ops(w->inodes, (struct kernel_ops){.revoke_attrs = on_forget,
                                                  .revoke_name = on_revoke_name,
                                                  .drop_pages = on_drop_pages,
                                                  .extend = on_extend,
                                                  .arg = w,
                                                  .expires_names = expires_names});
}

static int fixture(void **state)
{
    struct world *w = calloc(1, sizeof(*w));

    assert_non_null(w);
    assert_int_equal(inode_table_new(span_str(""), &(struct meta){.mode = S_IFDIR}, &w->inodes), 0);
    assert_int_equal(listings_new(w->inodes, 6000, &w->listings), 0);
    attach_kernel(w, true);
    *state = w;
    return 0;
}

static int unfixture(void **state)
{
    struct world *w = *state;

    listings_free(w->listings);
    buf_fini(&w->syncs);
    inode_table_free(w->inodes);
    free(w);
    return 0;
}

static struct ballot ver(uint64_t counter)
{
    return (struct ballot){.counter = counter, .proposer = 7};
}

static bool is_dir_key(const char *key)
{
    return key[0] != 0 && key[strlen(key) - 1] == '/';
}

/* What a lookup finds. version 0: a directory without a marker. */
static struct found found_of(const char *key, uint64_t version)
{
    bool dir = is_dir_key(key);

    return (struct found){.kind = dir ? INODE_DIR : INODE_FILE,
                          .meta.mode = dir ? S_IFDIR | 0755 : S_IFREG | 0644,
                          .version = version > 0 ? ver(version) : BALLOT_NONE,
                          .facts = dir && version > 0 ? FOUND_MARKER : 0,
                          .source = SOURCE_FEED};
}

/* The inode of a key. It stays until the end, because it counts as known to the kernel. */
static struct inode *inode_of(struct world *w, const char *key, uint64_t version)
{
    struct found found = found_of(key, version);
    struct inode *in;

    assert_int_equal(inode_remember(w->inodes, span_str(key), &found,
                                    &(struct cache_mark){.resolved = UINT64_MAX}, &in),
                     0);
    inode_put(w->inodes, in);
    return in;
}

static struct cache_mark mark_of(struct world *w, const char *key)
{
    return is_dir_key(key) ? cache_mark_dir(w->inodes, span_str(key))
                           : cache_mark(w->inodes, span_str(key), span_str(key));
}

static struct inode *keep(struct world *w, const char *key, uint64_t version)
{
    struct cache_mark mark = mark_of(w, key);
    struct found found = found_of(key, version);
    struct inode *in = inode_of(w, key, version);

    (void)inode_update(w->inodes, in, span_str(key), &found, &mark);
    (void)kernel_grant_attrs(w->inodes, in, &(struct cache_mark){0}, &found);
    (void)kernel_grant_name(w->inodes, in, &mark, SOURCE_FEED);
    return in;
}

static bool is_kept(struct world *w, struct inode *in)
{
    struct found found;

    return inode_recall(w->inodes, in, VALID_CACHED, 0, &found) == ATTRS_VALID;
}

static void change(struct world *w, const char *key, uint64_t version)
{
    cache_on_change(w->inodes, span_str(key), ver(version), FEED_PUT);
}

static void nothing_is_kept_without_a_live_feed(void **state)
{
    struct world *w = *state;
    struct inode *in = keep(w, "a", 1);

    assert_false(is_kept(w, in));
    cache_on_live(w->inodes, true);
    assert_false(is_kept(w, in)); /* it was read before that */
    keep(w, "a", 1);
    assert_true(is_kept(w, in));
    cache_on_live(w->inodes, false);
    assert_false(is_kept(w, in));
    assert_int_equal(w->n_names, 1);
    cache_on_live(w->inodes, true);
    assert_false(is_kept(w, in)); /* changes may have been missed */
}

static void what_no_followed_node_said_is_not_kept(void **state)
{
    struct world *w = *state;
    struct found found = found_of("a", 1);
    struct inode *in = inode_of(w, "a", 1);
    struct cache_mark mark;

    cache_on_live(w->inodes, true);
    mark = mark_of(w, "a");
    found.source = SOURCE_QUORUM;
    (void)inode_update(w->inodes, in, span_str("a"), &found, &mark);
    assert_false(is_kept(w, in));
}

static void a_newer_version_drops_what_is_kept_and_of_a_directory_tells_the_kernel(void **state)
{
    struct world *w = *state;
    struct inode *in, *dir;

    cache_on_live(w->inodes, true);
    in = keep(w, "a", 5);
    dir = keep(w, "d/", 5);
    change(w, "a", 5);
    change(w, "a", 4); /* an older one that is reported late */
    change(w, "d/", 5);
    assert_true(is_kept(w, in) && is_kept(w, dir));
    change(w, "a", 6); /* the kernel caches no attributes of files */
    assert_false(is_kept(w, in));
    assert_int_equal(w->n_forget, 0);
    change(w, "d/", 6);
    assert_false(is_kept(w, dir));
    assert_int_equal(w->n_forget, 1);
    assert_int_equal(w->forgot, dir->id);
    assert_int_equal(inode_recall(w->inodes, in, VALID_CACHED, 0, &(struct found){0}),
                     ATTRS_OUTDATED);
}

/* An open asks the cluster, and may see a version before the feed reports it. */
static void what_is_kept_does_not_count_once_a_newer_version_was_seen(void **state)
{
    struct world *w = *state;
    struct inode *in;

    cache_on_live(w->inodes, true);
    in = keep(w, "a", 1);
    assert_ptr_equal(inode_of(w, "a", 2), in);
    assert_false(is_kept(w, in));
    keep(w, "a", 2);
    assert_true(is_kept(w, in));
}

static void a_change_while_it_was_read_keeps_it_from_being_kept(void **state)
{
    struct world *w = *state;
    struct found found = found_of("a", 5);
    struct cache_mark mark;
    struct inode *in;

    cache_on_live(w->inodes, true);
    mark = mark_of(w, "a");
    change(w, "a", 6); /* there is no inode yet */
    in = inode_of(w, "a", 5);
    (void)inode_update(w->inodes, in, span_str("a"), &found, &mark);
    assert_false(is_kept(w, in));
    mark = mark_of(w, "a");
    cache_on_live(w->inodes, false);
    cache_on_live(w->inodes, true);
    (void)inode_update(w->inodes, in, span_str("a"), &found, &mark);
    assert_false(is_kept(w, in));
}

static void a_read_older_than_what_was_told_before_is_not_kept(void **state)
{
    struct world *w = *state;
    struct inode *in;

    cache_on_live(w->inodes, true);
    in = inode_of(w, "a", 5);
    change(w, "a", 6);
    keep(w, "a", 5);
    assert_false(is_kept(w, in));
    keep(w, "a", 6);
    assert_true(is_kept(w, in));
}

static void what_this_mount_wrote_is_kept_unless_others_wrote_later(void **state)
{
    struct world *w = *state;
    struct found found = found_of("a", 6);
    struct cache_mark mark;
    struct inode *in;

    cache_on_live(w->inodes, true);
    cache_proposed(w->inodes, ver(1));
    in = keep(w, "a", 5);
    mark = mark_of(w, "a");
    change(w, "a", 6); /* our own, reported by a replica before we know that it is stored */
    cache_wrote(w->inodes, span_str("a"), ver(6));
    found.source = SOURCE_WRITE;
    (void)inode_update(w->inodes, in, span_str("a"), &found, &mark);
    assert_true(is_kept(w, in));
    w->n_forget = 0;
    change(w, "a", 6);
    assert_true(is_kept(w, in));
    assert_int_equal(w->n_forget, 0);

    mark = mark_of(w, "a");
    change(w, "a", 8);
    cache_wrote(w->inodes, span_str("a"), ver(7));
    found.version = ver(7);
    found.source = SOURCE_WRITE;
    (void)inode_update(w->inodes, in, span_str("a"), &found, &mark);
    assert_false(is_kept(w, in));
    keep(w, "a", 8);
    assert_true(is_kept(w, in));
    cache_wrote(w->inodes, span_str("a"), BALLOT_NONE); /* unknown outcome */
    assert_false(is_kept(w, in));
}

static void own_deletes_are_known_by_their_version(void **state)
{
    struct world *w = *state;
    struct inode *dir;

    cache_on_live(w->inodes, true);
    dir = keep(w, "d/", 0);
    cache_wrote(w->inodes, span_str("d/x"), ver(9));
    assert_false(is_kept(w, dir));
    dir = keep(w, "d/", 0);
    cache_on_change(w->inodes, span_str("d/x"), ver(9), FEED_DELETE);
    assert_true(is_kept(w, dir));
}

static void a_change_reaches_up_to_the_first_directory_with_a_marker(void **state)
{
    struct world *w = *state;
    struct inode *top, *marked, *bare;
    struct cache_mark root, in_top, in_marked, in_bare;

    cache_on_live(w->inodes, true);
    top = keep(w, "t/", 0);
    marked = keep(w, "t/m/", 3);
    bare = keep(w, "t/m/b/", 0);
    root = cache_mark_dir(w->inodes, span_str(""));
    in_top = mark_of(w, "t/");
    in_marked = mark_of(w, "t/m/");
    in_bare = mark_of(w, "t/m/b/");
    change(w, "t/m/b/x", 9);
    assert_false(is_kept(w, bare)); /* it has no marker, and x may be its first key */
    assert_true(is_kept(w, marked));
    assert_true(is_kept(w, top));
    assert_false(cache_mark_holds(w->inodes, &in_bare));
    assert_false(cache_mark_holds(w->inodes, &in_marked)); /* its listing shows b */
    assert_true(cache_mark_holds(w->inodes, &in_top));
    assert_true(cache_mark_holds(w->inodes, &root));

    cache_on_change(w->inodes, span_str("t/m/"), ver(10), FEED_DELETE);
    assert_false(is_kept(w, marked));
    assert_false(is_kept(w, top));
    assert_false(inode_attrs(w->inodes, marked).facts & FOUND_MARKER);
    assert_false(cache_mark_holds(w->inodes, &in_top));
    assert_false(cache_mark_holds(w->inodes, &root));
}

static void a_directory_that_comes_to_hide_a_file_drops_it(void **state)
{
    struct world *w = *state;
    struct inode *in;

    cache_on_live(w->inodes, true);
    in = keep(w, "a", 1);
    change(w, "a/x", 2);
    assert_false(is_kept(w, in));
}

static void assert_revoked(struct world *w, const char *name)
{
    assert_int_equal(w->n_names, name != NULL);
    if (name != NULL)
        assert_string_equal(w->revoked, name);
    w->n_names = 0;
}

/* The kernel would open, delete or walk over the name by its old type, without asking. */
static void names_that_others_may_have_changed_are_revoked(void **state)
{
    struct world *w = *state;
    struct inode *in;

    cache_on_live(w->inodes, true);
    in = keep(w, "g", 1);
    change(w, "g", 2);
    assert_revoked(w, "g");
    assert_false(kernel_trusts_name(w->inodes, in->id));
    keep(w, "g", 2);
    assert_true(kernel_trusts_name(w->inodes, in->id));

    keep(w, "a", 1);
    change(w, "a/x", 2); /* a file became a directory */
    assert_revoked(w, "a");

    keep(w, "f", 1);
    change(w, "f", 2); /* it may be a symlink now */
    assert_revoked(w, "f");
    change(w, "f", 3);
    assert_revoked(w, NULL);

    keep(w, "e/", 1);
    change(w, "e/", 2); /* it may be about to move */
    assert_revoked(w, "e");
    keep(w, "e/", 2);
    cache_on_change(w->inodes, span_str("e/"), ver(3), FEED_DELETE); /* a file may be made there */
    assert_revoked(w, "e");

    keep(w, "i/", 0);
    change(w, "i/x", 2);
    assert_revoked(w, NULL);
    cache_on_change(w->inodes, span_str("i/x"), ver(3), FEED_DELETE); /* it had no marker */
    assert_revoked(w, "i");

    keep(w, "o", 1);
    cache_wrote(w->inodes, span_str("o"), ver(2)); /* the kernel took part */
    assert_revoked(w, NULL);
}

/* It would detach the mounts and working directories in them. */
static void an_older_kernel_keeps_names_until_they_are_gone(void **state)
{
    struct world *w = *state;

    attach_kernel(w, false);
    cache_on_live(w->inodes, true);
    keep(w, "d/", 1);
    keep(w, "f", 1);
    cache_on_live(w->inodes, false);
    assert_revoked(w, NULL);
    cache_on_change(w->inodes, span_str("f"), ver(2), FEED_DELETE);
    assert_revoked(w, "f");
    cache_on_change(w->inodes, span_str("d/"), ver(2), FEED_DELETE);
    assert_revoked(w, "d");
}

/* A file of 65 pages was shortened to 33. The kernel repeats a failed page if it needs that. */
static void the_page_after_failed_read_ahead_fails_once(void **state)
{
    struct world *w = *state;
    const uint64_t id = keep(w, "f", 1)->id, page = 4096;

    assert_false(kernel_refuse_read_ahead(w->inodes, id, 0, page, page));
    assert_false(kernel_refuse_read_ahead(w->inodes, id, 64 * page, page, page));
    assert_true(kernel_refuse_read_ahead(w->inodes, id, 32 * page, 32 * page, page));
    assert_true(kernel_refuse_read_ahead(w->inodes, id, 64 * page, page, page));
    assert_true(kernel_refuse_read_ahead(w->inodes, id, 32 * page, 32 * page, page));
    for (uint64_t i = 33; i <= 64; i++)
        assert_false(kernel_refuse_read_ahead(w->inodes, id, i * page, page, page));
}

static void on_track(void *arg, uint64_t id, enum inode_kind kind)
{
    (void)kind;
    *(uint64_t *)arg = id;
}

/* An exchange deletes no marker, and a broken feed reports nothing. */
static void a_directory_whose_name_an_older_kernel_keeps_in_doubt_is_located(void **state)
{
    struct world *w = *state;
    uint64_t tracked = 0;
    struct inode *dir;

    attach_kernel(w, false);
    cache_on_live(w->inodes, true);
    cache_set_tracker(w->inodes, on_track, &tracked);
    dir = keep(w, "d/", 1);
    change(w, "d/f", 2);
    assert_int_equal(tracked, 0);
    change(w, "d/", 2);
    assert_int_equal(tracked, dir->id);
    assert_true(atomic_exchange(&dir->is_tracked, false));
    cache_on_live(w->inodes, false);
    assert_true(atomic_exchange(&dir->is_tracked, false));
    cache_on_live(w->inodes, true);
    assert_true(dir->is_tracked);
    assert_revoked(w, NULL);
    cache_set_tracker(w->inodes, NULL, NULL);
}

/* An exchange first makes its target an alias, and then gives that name to the other file. */
static void an_alias_that_an_older_kernel_keeps_is_checked_when_it_changes(void **state)
{
    struct world *w = *state;
    uint64_t tracked = 0;
    struct inode *in;

    attach_kernel(w, false);
    cache_on_live(w->inodes, true);
    cache_set_tracker(w->inodes, on_track, &tracked);
    in = keep(w, "f", 1);
    assert_false(kernel_keeps_alias(w->inodes, in));
    assert_int_equal(inode_share(w->inodes, in, span_str("home")), 0);
    change(w, "g", 2);
    assert_int_equal(tracked, 0);
    change(w, "f", 2);
    assert_int_equal(tracked, in->id);
    assert_true(kernel_keeps_alias(w->inodes, in));
    assert_revoked(w, NULL);
    inode_set_state(w->inodes, in, INODE_MOVED); /* as the tracker's check does */
    assert_revoked(w, "f");
    cache_set_tracker(w->inodes, NULL, NULL);
}

static void a_file_read_while_a_directory_came_to_hide_it_is_not_kept(void **state)
{
    struct world *w = *state;
    struct found found = found_of("a", 1);
    struct cache_mark mark;
    struct inode *in;

    cache_on_live(w->inodes, true);
    mark = mark_of(w, "a");
    change(w, "a/x", 2);
    in = inode_of(w, "a", 1);
    (void)inode_update(w->inodes, in, span_str("a"), &found, &mark);
    assert_false(is_kept(w, in));
}

static void a_directory_that_is_known_to_exist_hides_a_new_file(void **state)
{
    struct world *w = *state;
    struct inode *in;

    cache_on_live(w->inodes, true);
    in = keep(w, "a/", 3);
    change(w, "a", 4);
    assert_true(is_kept(w, in));
    assert_true(inode_attrs(w->inodes, in).facts & FOUND_HIDES_FILE);
    assert_int_equal(w->n_names, 0);
    cache_on_change(w->inodes, span_str("a/"), ver(5), FEED_DELETE);
    assert_false(is_kept(w, in));
    assert_int_equal(w->n_names, 1); /* the file shows now */
    assert_string_equal(w->revoked, "a");
}

/* Others may have removed the directory, and that been reported, before there was an inode. */
static void a_directory_made_here_is_kept_unless_others_changed_it_meanwhile(void **state)
{
    struct world *w = *state;
    struct found found = found_of("a/", 6);
    struct cache_mark mark;
    struct inode *in;

    cache_on_live(w->inodes, true);
    cache_proposed(w->inodes, ver(1));
    cache_proposed(w->inodes, (struct ballot){.counter = 2, .proposer = 0x900}); /* 2nd thread */
    for (unsigned removed = 0; removed < 2; removed++) {
        mark = cache_mark(w->inodes, span_str("a"), span_str("a/"));
        change(w, "a/", 6); /* our own */
        if (removed)
            cache_on_change(w->inodes, span_str("a/"),
                            (struct ballot){.counter = 7, .proposer = 0x800}, FEED_DELETE);
        cache_wrote(w->inodes, span_str("a/"), ver(6));
        in = inode_of(w, "a/", 6);
        found.source = SOURCE_WRITE;
        (void)inode_update(w->inodes, in, span_str("a/"), &found, &mark);
        assert_int_equal(is_kept(w, in), !removed);
    }
}

static void pieces_of_long_names_are_not_kept(void **state)
{
    struct world *w = *state;
    struct found found = {.kind = INODE_DIR, .meta.mode = S_IFDIR | 0755, .source = SOURCE_FEED};
    struct cache_mark mark;
    struct inode *in;

    cache_on_live(w->inodes, true);
    mark = cache_mark_dir(w->inodes, span_str("piece"));
    assert_false(cache_mark_holds(w->inodes, &mark));
    mark = cache_mark_dir(w->inodes, span_str(""));
    assert_int_equal(inode_remember(w->inodes, span_str("piece"), &found,
                                    &(struct cache_mark){.resolved = UINT64_MAX}, &in),
                     0);
    inode_put(w->inodes, in);
    (void)inode_update(w->inodes, in, span_str("piece"), &found, &mark);
    assert_false(is_kept(w, in));
}

static void what_was_kept_under_an_old_key_does_not_count_under_a_new_one(void **state)
{
    struct world *w = *state;
    struct cache_mark mark;
    struct inode *in;

    cache_on_live(w->inodes, true);
    in = keep(w, "a", 50); /* perhaps another file of this name, seen just before the move */
    mark = mark_of(w, "b");
    assert_int_equal(inode_move(w->inodes, in, span_str("a"), span_str("b"), &mark), 0);
    assert_false(is_kept(w, in));
    keep(w, "b", 3); /* versions of different keys do not compare */
    assert_true(is_kept(w, in));
    change(w, "b", 60);
    assert_false(is_kept(w, in));
}

static bool misleads_by_moving(struct world *w, struct inode *dir, const char *from, const char *to)
{
    uint64_t before_us = dir->misled_us;

    assert_int_equal(inode_move_tree(w->inodes, dir, span_str(from), span_str(to), MOVED_ELSEWHERE),
                     0);
    return dir->misled_us != before_us;
}

static void a_directory_that_moves_after_its_name_was_withheld_misleads_no_call(void **state)
{
    struct world *w = *state;
    struct inode *dir;

    cache_on_live(w->inodes, true);
    dir = keep(w, "a/", 1);
    assert_false(kernel_has_refused(w->inodes, dir, &(struct caller){0}));
    assert_true(misleads_by_moving(w, dir, "a/", "b/"));
    dir = keep(w, "c/", 1);
    kernel_withhold_name(w->inodes, dir);
    assert_true(kernel_has_refused(w->inodes, dir, &(struct caller){0}));
    assert_false(misleads_by_moving(w, dir, "c/", "d/"));
}

static void stale_pages_are_dropped_before_the_size_grows(void **state)
{
    struct world *w = *state;
    struct inode *in = inode_of(w, "a", 1);
    struct kernel_state k;

    kernel_tell(w->inodes, in, &(struct meta){.mode = S_IFREG, .size = 5});
    kernel_set_content(w->inodes, in, 4, false);
    kernel_fills_pages(w->inodes, in);
    kernel_set_content(w->inodes, in, 4, false);
    kernel_set_content(w->inodes, in, 5, true); /* written through these pages */
    assert_int_equal(kernel_state(w->inodes, in).stale_from, PAGES_NONE);
    kernel_set_content(w->inodes, in, 6, false);
    k = kernel_state(w->inodes, in);
    kernel_pages_changed(w->inodes, in, 7);
    kernel_sync(w->inodes, in, &k, 9, (const uint8_t *)"z");
    assert_true(span_eq(buf_span(&w->syncs), span_str("drop 0;extend 9 z;")));
    k = kernel_state(w->inodes, in);
    assert_true(kernel_has_size(&k, 9));
    assert_int_not_equal(k.stale_from, PAGES_NONE); /* they changed again meanwhile */
    kernel_sync(w->inodes, in, &k, 9, NULL);
    assert_int_equal(kernel_state(w->inodes, in).stale_from, PAGES_NONE);

    w->is_ending = true;
    k = kernel_state(w->inodes, in);
    kernel_sync(w->inodes, in, &k, 12, (const uint8_t *)"y");
    k = kernel_state(w->inodes, in);
    assert_int_equal(k.size_min, 9); /* the kernel was not told */
    assert_false(k.is_size_pending);
}

/* --- listings --------------------------------------------------------------------------------- */

static struct list_args args_of(const char *prefix, const char *after)
{
    return (struct list_args){
        .prefix = span_str(prefix), .start_after = span_str(after), .delimiter = true, .limit = 10};
}

static void put_page(struct world *w, const char *prefix, const char *after, size_t bytes)
{
    struct cache_mark mark = cache_mark_dir(w->inodes, span_str(prefix));
    struct list_args args = args_of(prefix, after);
    struct list_result page = {.n = 1, .more = true, .followed = true};

    for (size_t i = 0; i < bytes; i++)
        buf_u8(&page.entries, (uint8_t)i);
    buf_add_str(&page.next, "next");
    listings_put(w->listings, &args, &page, &mark);
    list_result_fini(&page);
}

static bool has_page(struct world *w, const char *prefix, const char *after)
{
    struct list_args args = args_of(prefix, after);
    struct list_result page = {0};
    struct cache_mark mark;
    bool there = listings_get(w->listings, &args, &page, &mark);

    if (there) {
        assert_true(page.more);
        assert_true(span_eq(buf_span(&page.next), span_str("next")));
    }
    list_result_fini(&page);
    return there;
}

static void pages_of_a_listing_stay_until_something_in_it_changes(void **state)
{
    struct world *w = *state;

    put_page(w, "d/", "", 100);
    assert_false(has_page(w, "d/", "")); /* not live */
    cache_on_live(w->inodes, true);
    put_page(w, "d/", "", 100);
    put_page(w, "d/", "next", 100);
    put_page(w, "e/", "", 100);
    assert_true(has_page(w, "d/", ""));
    assert_true(has_page(w, "d/", "next"));
    assert_false(has_page(w, "d/", "other"));
    change(w, "d/x", 1);
    assert_false(has_page(w, "d/", ""));
    assert_false(has_page(w, "d/", "next"));
    assert_true(has_page(w, "e/", ""));
    cache_wrote(w->inodes, span_str("e/y"), ver(2));
    assert_false(has_page(w, "e/", ""));
    put_page(w, "", "", 100);
    put_page(w, "e/", "", 100);
    change(w, "e/", 3); /* its attributes, which only the listing above shows */
    assert_false(has_page(w, "", ""));
    assert_true(has_page(w, "e/", ""));
    cache_on_live(w->inodes, false);
    cache_on_live(w->inodes, true);
    assert_false(has_page(w, "e/", ""));
}

static void a_page_under_way_during_a_change_is_not_kept(void **state)
{
    struct world *w = *state;
    struct list_args args = args_of("d/", "");
    struct list_result page = {.n = 1, .followed = true};
    struct cache_mark mark;

    cache_on_live(w->inodes, true);
    mark = cache_mark_dir(w->inodes, span_str("d/"));
    change(w, "d/x", 1);
    listings_put(w->listings, &args, &page, &mark);
    assert_false(has_page(w, "d/", ""));
}

/* A lookup or an open may see a version before the feed reports it. */
static void a_change_that_was_read_before_it_was_told_drops_the_listing_that_lacks_it(void **state)
{
    struct world *w = *state;
    struct cache_mark mark;
    struct inode *in, *top;

    cache_on_live(w->inodes, true);
    top = keep(w, "d/", 0);
    put_page(w, "d/", "", 100);
    mark = mark_of(w, "d/");
    in = keep(w, "d/x", 5);
    w->n_forget = 0;
    change(w, "d/x", 5);
    assert_false(has_page(w, "d/", ""));
    assert_false(cache_mark_holds(w->inodes, &mark));
    assert_false(is_kept(w, top));
    assert_true(is_kept(w, in)); /* it has this version */
    assert_int_equal(w->n_forget, 1);
    assert_int_equal(w->forgot, top->id);
}

static void a_directory_read_before_it_was_reported_drops_the_listing_above(void **state)
{
    struct world *w = *state;
    struct cache_mark mark;
    struct inode *in;

    cache_on_live(w->inodes, true);
    put_page(w, "", "", 100);
    mark = cache_mark_dir(w->inodes, span_str(""));
    in = keep(w, "d/", 5);
    w->n_forget = 0;
    change(w, "d/", 5);
    assert_false(has_page(w, "", ""));
    assert_false(cache_mark_holds(w->inodes, &mark));
    assert_true(is_kept(w, in));
    assert_int_equal(w->n_forget, 0);
}

static void the_listing_read_longest_ago_makes_room(void **state)
{
    struct world *w = *state;

    cache_on_live(w->inodes, true);
    put_page(w, "a/", "", 1000);
    put_page(w, "b/", "", 1000);
    put_page(w, "c/", "", 1000);
    assert_true(has_page(w, "a/", ""));
    put_page(w, "d/", "", 1000);
    assert_false(has_page(w, "b/", ""));
    assert_true(has_page(w, "a/", ""));
    assert_true(has_page(w, "d/", ""));
    put_page(w, "e/", "", 8000); /* more than the limit for all listings */
    assert_false(has_page(w, "e/", ""));
    assert_true(has_page(w, "d/", ""));
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, fixture, unfixture)

static void of_what_a_listing_told_only_what_has_changed_since_no_longer_holds(void **state)
{
    struct world *w = *state;
    struct cache_mark listed, a, b;

    cache_on_live(w->inodes, true);
    change(w, "d/a", 1);
    listed = mark_of(w, "d/");
    change(w, "d/b/x", 2);
    a = cache_mark_then(&listed, span_str("d/a"), span_str("d/a/"));
    b = cache_mark_then(&listed, span_str("d/b"), span_str("d/b/"));
    assert_false(cache_mark_holds(w->inodes, &listed));
    assert_true(cache_mark_holds(w->inodes, &a));
    assert_false(cache_mark_holds(w->inodes, &b));
    change(w, "d/a", 3);
    assert_false(cache_mark_holds(w->inodes, &a));
    a = cache_mark_then(&(struct cache_mark){0}, span_str("d/a"), span_str("d/a/"));
    assert_false(cache_mark_holds(w->inodes, &a)); /* the feed was not live at that mark */
}

static void add_inodes(struct world *w, const char *prefix, unsigned n, enum attrs_validity use)
{
    for (unsigned i = 0; i < n; i++) {
        char key[32];

        (void)snprintf(key, sizeof(key), "%s%u", prefix, i);
        inode_vouch(w->inodes, inode_of(w, key, 1), use, 1, 0);
    }
}

static void listed_inodes_are_pruned_before_used_ones(void **state)
{
    struct world *w = *state;
    uint64_t ids[100], now_us = clock_now_us();

    budget_set_max(w->inodes, 80);
    add_inodes(w, "used", 39, VALID_NEXT_CALL); /* and the root */
    add_inodes(w, "listed", 45, VALID_LISTED);
    assert_false(budget_is_exhausted(w->inodes));
    assert_int_equal(budget_take_victims(w->inodes, now_us, ids, 100), 5);
    assert_int_equal(ids[0], inode_of(w, "listed0", 1)->id);
    assert_int_equal(budget_take_victims(w->inodes, now_us, ids, 100), 0);

    /* After the grace period they keep only a sixteenth of the budget. */
    now_us = clock_now_us() + BUDGET_GRACE_US;
    assert_int_equal(budget_take_victims(w->inodes, now_us, ids, 100), 35);
    add_inodes(w, "more", 6, VALID_LISTED);
    assert_true(budget_is_exhausted(w->inodes)); /* this kernel has forgotten none */
}

static void on_wake_pruner(void *arg, uint64_t due_us)
{
    *(uint64_t *)arg = due_us;
}

static void inodes_that_the_kernel_keeps_wake_the_pruner_again(void **state)
{
    struct world *w = *state;
    uint64_t ids[100], due_us = 0, now_us = clock_now_us();

    budget_set_max(w->inodes, 80);
    add_inodes(w, "used", 84, VALID_NEXT_CALL);
    kernel_set_ops(w->inodes, (struct kernel_ops){.wake_pruner = on_wake_pruner, .arg = &due_us});
    assert_int_equal(budget_take_victims(w->inodes, now_us, ids, 100), 5);
    assert_int_equal(budget_take_victims(w->inodes, now_us, ids, 100), 0);
    assert_in_range(due_us, now_us + BUDGET_GRACE_US, now_us + 2 * BUDGET_GRACE_US);

    inode_put(w->inodes, inode_get(w->inodes, ids[1])); /* a request shows that it was kept */
    assert_true(due_us <= now_us);
    assert_int_equal(budget_take_victims(w->inodes, now_us, ids, 100), 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(nothing_is_kept_without_a_live_feed),
        TEST(what_no_followed_node_said_is_not_kept),
        TEST(a_newer_version_drops_what_is_kept_and_of_a_directory_tells_the_kernel),
        TEST(what_is_kept_does_not_count_once_a_newer_version_was_seen),
        TEST(a_change_while_it_was_read_keeps_it_from_being_kept),
        TEST(a_read_older_than_what_was_told_before_is_not_kept),
        TEST(what_this_mount_wrote_is_kept_unless_others_wrote_later),
        TEST(own_deletes_are_known_by_their_version),
        TEST(of_what_a_listing_told_only_what_has_changed_since_no_longer_holds),
        TEST(a_change_reaches_up_to_the_first_directory_with_a_marker),
        TEST(a_directory_that_comes_to_hide_a_file_drops_it),
        TEST(names_that_others_may_have_changed_are_revoked),
        TEST(an_older_kernel_keeps_names_until_they_are_gone),
        TEST(a_directory_whose_name_an_older_kernel_keeps_in_doubt_is_located),
        TEST(an_alias_that_an_older_kernel_keeps_is_checked_when_it_changes),
        TEST(a_file_read_while_a_directory_came_to_hide_it_is_not_kept),
        TEST(a_directory_that_is_known_to_exist_hides_a_new_file),
        TEST(a_directory_made_here_is_kept_unless_others_changed_it_meanwhile),
        TEST(pieces_of_long_names_are_not_kept),
        TEST(what_was_kept_under_an_old_key_does_not_count_under_a_new_one),
        TEST(a_directory_that_moves_after_its_name_was_withheld_misleads_no_call),
        TEST(the_page_after_failed_read_ahead_fails_once),
        TEST(stale_pages_are_dropped_before_the_size_grows),
        TEST(pages_of_a_listing_stay_until_something_in_it_changes),
        TEST(a_page_under_way_during_a_change_is_not_kept),
        TEST(a_change_that_was_read_before_it_was_told_drops_the_listing_that_lacks_it),
        TEST(a_directory_read_before_it_was_reported_drops_the_listing_above),
        TEST(the_listing_read_longest_ago_makes_room),
        TEST(listed_inodes_are_pruned_before_used_ones),
        TEST(inodes_that_the_kernel_keeps_wake_the_pruner_again),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
