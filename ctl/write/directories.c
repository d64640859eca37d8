/*
 * directories.c - a check of a directory's markers, and of those above, holds for a second. A
 * rename that begins within it overlaps with the command, as it could with rm -r.
 *
 * Such a rename may miss a key that is being stored. So the directories that have got keys are
 * checked again afterwards, as a mount does (docs/internals/names.md, "A late creator").
 */
#include "ctl/write/directories.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/clock.h"
#include "common/base/hash.h"
#include "common/base/id_map.h"
#include "common/base/log.h"
#include "common/base/minmax.h"
#include "common/cluster/cluster_move.h"
#include "common/cluster/dir_stamps.h"
#include "common/proto/key_class.h"
#include "ctl/base/output.h"
#include "ctl/write/markers.h"

#define CHECK_MS 1000U
#define TOUCHED_LEN_MAX (256U << 10)
#define FLAG_BITS 16U

enum dir_flags {
    DIR_MARKED = 1 << 0,
    DIR_LOST = 1 << 1, /* it was marked, and somebody else has taken the marker away */
    DIR_EXPECTING = 1 << 2,
    DIR_ANNOUNCED = 1 << 3,
    DIR_OWN_TIMES = 1 << 4,
    DIR_CHANGED = 1 << 5,
    DIR_FILLED = 1 << 6,  /* at any depth */
    DIR_TOUCHED = 1 << 7, /* it is in that list, for one of the next two */
    DIR_UNCONFIRMED = 1 << 8,
    DIR_UNSTAMPED = 1 << 9,
};

struct directories {
    struct cluster *cluster;
    struct err *err;
    struct id_map states; /* by hash: dir_flags, and above those the ms until which it is checked */
    struct move_check check;
    struct buf announced, touched, lost; /* directories, each as by buf_bytes16() */
    struct buf last_key;                 /* of directories_enter() */
    int rc;                              /* of on_marker() */
    uint64_t reviewed_ms;
    size_t n_unstamped;
};

/* --- states --- */

static uint64_t now_ms(void)
{
    return clock_now_us() / 1000;
}

static uint64_t state_of(const struct directories *d, struct span dir)
{
    return id_map_get(&d->states, max_u64(hash_xxh3(dir), 1));
}

static int change(struct directories *d, struct span dir, uint64_t clear, uint64_t set)
{
    uint64_t id = max_u64(hash_xxh3(dir), 1);

    return id_map_set(&d->states, id, (id_map_get(&d->states, id) & ~clear) | set);
}

static uint64_t checked_until_ms(const struct directories *d, struct span dir)
{
    return dir.len > 0 ? state_of(d, dir) >> FLAG_BITS : now_ms() + CHECK_MS;
}

static int set_checked(struct directories *d, struct span dir, uint64_t until_ms)
{
    return change(d, dir, UINT64_MAX << FLAG_BITS | DIR_ANNOUNCED, until_ms << FLAG_BITS);
}

/* The times of a directory without a marker are those of the nearest one with. */
static struct span nearest_marked(const struct directories *d, struct span dir)
{
    while (dir.len > 0 && !(state_of(d, dir) & DIR_MARKED))
        dir = key_parent(dir);
    return dir;
}

int directories_rely_on(struct directories *d, struct span dir)
{
    return change(d, dir, 0, DIR_MARKED);
}

bool directories_has_marker(const struct directories *d, struct span dir)
{
    return state_of(d, dir) & DIR_MARKED;
}

int directories_expect(struct directories *d, struct span key)
{
    return change(d, nearest_marked(d, key_parent(key)), 0, DIR_EXPECTING);
}

bool directories_is_expecting(const struct directories *d, struct span dir)
{
    return state_of(d, dir) & DIR_EXPECTING;
}

static bool has_own_times(const struct directories *d, struct span dir)
{
    return state_of(d, nearest_marked(d, dir)) & DIR_OWN_TIMES;
}

bool directories_needs_stamp(const struct directories *d, struct span key)
{
    return !has_own_times(d, key_parent(key));
}

bool directories_has_changed(const struct directories *d, struct span dir)
{
    return state_of(d, dir) & DIR_CHANGED;
}

/* --- checking --- */

/* Runs on an I/O thread, while ours waits for the check. */
static void on_marker(struct move_check *check, struct span dir, const struct record *marker)
{
    struct directories *d = container_of(check, struct directories, check);
    int rc = 0;

    if (record_is_live(marker)) {
        rc = key_is_soft_deleted(dir, marker->mode) ? change(d, dir, DIR_MARKED, 0)
                                                    : change(d, dir, 0, DIR_MARKED);
    } else if (state_of(d, dir) & DIR_MARKED) {
        buf_bytes16(&d->lost, dir);
        rc = d->lost.err < 0 ? d->lost.err : change(d, dir, DIR_MARKED, DIR_LOST);
    }
    d->rc = d->rc < 0 ? d->rc : rc;
}

static void announce(struct directories *d, struct span dir)
{
    if (dir.len == 0 || (state_of(d, dir) & DIR_ANNOUNCED))
        return;
    buf_bytes16(&d->announced, dir);
    if (change(d, dir, 0, DIR_ANNOUNCED) < 0)
        d->announced.err = -ENOMEM;
}

static int check_announced(struct directories *d)
{
    struct cursor c = cursor_of(buf_span(&d->announced));
    uint64_t until_ms;
    int rc = d->announced.err;

    if (rc < 0 || d->announced.len == 0)
        return rc;
    while (cursor_left(&c) > 0)
        move_check_path(&d->check, cursor_bytes16(&c));
    /* A node checks those above a token's prefix, but only for a key within it. */
    (void)buf_set(&d->check.path, buf_span(&d->last_key));
    rc = cluster_check_moves(d->cluster, &d->check, NULL, d->err);
    until_ms = rc == 0 ? now_ms() + CHECK_MS : 0;
    for (c = cursor_of(buf_span(&d->announced)); cursor_left(&c) > 0;)
        (void)set_checked(d, cursor_bytes16(&c), until_ms); /* it has its slot */
    buf_clear(&d->announced);
    return rc < 0 ? rc : d->rc;
}

/* A marker that the writer does not know of is checked by its own write. */
static struct span dir_to_check(const struct directories *d, struct span key)
{
    return key_is_marker(key) && directories_has_marker(d, key) ? key : key_parent(key);
}

void directories_announce(struct directories *d, struct span key)
{
    struct span dir = dir_to_check(d, key);

    if (checked_until_ms(d, dir) < now_ms() + CHECK_MS / 2)
        announce(d, dir);
}

static int refuse_lost(struct directories *d, struct span dir)
{
    return err_set(d->err, -ESTALE, "the directory %s has been renamed or removed meanwhile",
                   log_quote(dir.data, dir.len));
}

/* Confirms the directories that have got keys. Their times can wait: they may yet be deleted. */
static int review(struct directories *d)
{
    struct buf unstamped = {0};
    int rc = d->touched.err;

    for (struct cursor c = cursor_of(buf_span(&d->touched)); rc == 0 && cursor_left(&c) > 0;) {
        struct span dir = cursor_bytes16(&c);
        uint64_t state = state_of(d, dir);
        bool waits = (state & DIR_UNSTAMPED) && !has_own_times(d, dir);

        if (state & DIR_UNCONFIRMED)
            announce(d, dir);
        if (waits)
            buf_bytes16(&unstamped, dir);
        rc = change(d, dir, DIR_UNCONFIRMED | (waits ? 0 : DIR_TOUCHED | DIR_UNSTAMPED), 0);
    }
    buf_fini(&d->touched);
    d->touched = unstamped;
    d->reviewed_ms = now_ms();
    return rc < 0 ? rc : check_announced(d);
}

/* Call after a review. */
static void stamp(struct directories *d)
{
    d->n_unstamped += dir_stamps_store(d->cluster, buf_span(&d->touched));
    for (struct cursor c = cursor_of(buf_span(&d->touched)); cursor_left(&c) > 0;)
        (void)change(d, cursor_bytes16(&c), DIR_TOUCHED | DIR_UNSTAMPED, 0); /* it has its slot */
    buf_clear(&d->touched);
}

int directories_enter(struct directories *d, struct span key, bool stores)
{
    struct span dir = dir_to_check(d, key);
    uint64_t present_ms = now_ms();
    bool is_checked = checked_until_ms(d, dir) > present_ms;
    int rc = buf_set(&d->last_key, key);

    if (rc < 0)
        return rc;
    if (!is_checked)
        announce(d, dir);
    if (present_ms - d->reviewed_ms >= CHECK_MS || d->touched.len > TOUCHED_LEN_MAX) {
        rc = review(d);
        if (rc == 0 && d->touched.len > TOUCHED_LEN_MAX / 2)
            stamp(d);
    } else if (!is_checked) {
        rc = check_announced(d);
    }
    for (dir = key; rc == 0 && stores && d->lost.len > 0 && dir.len > 0; dir = key_parent(dir))
        rc = state_of(d, dir) & DIR_LOST ? refuse_lost(d, dir) : 0;
    return rc;
}

/* --- after a change --- */

static int note_marker(struct directories *d, struct span dir, enum name_event event)
{
    uint64_t until_ms = max_u64(checked_until_ms(d, dir), checked_until_ms(d, key_parent(dir)));

    if (event == NAME_DELETED)
        return change(d, dir, ~(uint64_t)(DIR_TOUCHED | DIR_ANNOUNCED), 0);
    return change(d, dir, UINT64_MAX << FLAG_BITS,
                  until_ms << FLAG_BITS | DIR_MARKED | DIR_OWN_TIMES);
}

static int note_in(struct directories *d, struct span parent, enum name_event event)
{
    uint64_t set = DIR_TOUCHED | (event != NAME_DELETED ? DIR_UNCONFIRMED : 0) |
                   (event != NAME_REPLACED ? DIR_UNSTAMPED | DIR_CHANGED : 0);
    int rc;

    if (parent.len == 0)
        return 0;
    if (!(state_of(d, parent) & DIR_TOUCHED))
        buf_bytes16(&d->touched, parent);
    rc = change(d, parent, 0, set);
    for (struct span dir = parent;
         rc == 0 && event != NAME_DELETED && dir.len > 0 && !(state_of(d, dir) & DIR_FILLED);
         dir = key_parent(dir))
        rc = change(d, dir, 0, DIR_FILLED);
    return rc;
}

int directories_note(struct directories *d, struct span key, enum name_event event)
{
    int rc = key_is_marker(key) ? note_marker(d, key, event) : 0;

    return rc < 0 ? rc : note_in(d, key_parent(key), event);
}

int directories_note_entry(struct directories *d, struct span key)
{
    return note_in(d, key_parent(key), NAME_CREATED);
}

/* The marker is soft-deleted, so it lasts only while a key is left below it. */
static int edit_shelter(void *ctx, const struct record *cur, struct value value, struct draft *next)
{
    int64_t now_ns = (int64_t)cluster_now(ctx).now_us * 1000;
    const struct record closed = {.mode = S_IFDIR | S_IRWXU,
                                  .uid = geteuid(),
                                  .gid = getegid(),
                                  .mtime_ns = now_ns,
                                  .ctime_ns = now_ns,
                                  .atime_ns = now_ns};

    (void)value;
    next->rec = marker_soft_deleted(&closed, (struct span){0});
    next->replaces = true;
    return record_is_live(cur) ? -EEXIST : 0;
}

/* Returns 1 if keys were left there, 0 or -errno. */
static int shelter(struct directories *d, struct span dir)
{
    const struct write_args args = {
        .key = dir, .edit = edit_shelter, .ctx = d->cluster, .exempt = true};
    struct write_result res = {0};
    bool is_empty = false;
    int rc = cluster_write(d->cluster, &args, NULL, &res);

    if (rc < 0 && rc != -EEXIST)
        *d->err = res.why;
    else
        rc = marker_is_missing(d->cluster, dir, &is_empty, d->err);
    write_result_fini(&res);
    return rc < 0 ? rc : !is_empty;
}

int directories_finish(struct directories *d, int rc)
{
    struct err first = *d->err;
    int own = review(d);

    if (d->touched.len > 0 && d->touched.err == 0)
        stamp(d);
    for (struct cursor c = cursor_of(buf_span(&d->lost)); cursor_left(&c) > 0;) {
        struct span dir = cursor_bytes16(&c);
        int found = state_of(d, dir) & DIR_FILLED ? shelter(d, dir) : 0;

        if (found != 0)
            own = found < 0 ? found : refuse_lost(d, dir);
    }
    buf_clear(&d->lost);
    if (rc < 0)
        *d->err = first;
    else if (own == 0 && d->n_unstamped > 0)
        output_warn("directories whose times could not be stored: %zu", d->n_unstamped);
    return rc < 0 ? rc : own;
}

struct directories *directories_new(struct cluster *cluster, struct err *err)
{
    struct directories *d = calloc(1, sizeof(*d));

    if (d == NULL)
        return NULL;
    d->cluster = cluster;
    d->err = err;
    d->check.saw = on_marker;
    d->reviewed_ms = now_ms();
    return d;
}

void directories_free(struct directories *d)
{
    if (d == NULL)
        return;
    id_map_fini(&d->states);
    buf_fini(&d->announced);
    buf_fini(&d->touched);
    buf_fini(&d->lost);
    buf_fini(&d->last_key);
    free(d);
}
