/*
 * key_writes.c - each change runs on the I/O threads to its end: it reads a saved value, writes the
 * key, and first deletes or renames it if it must.
 */
#include "ctl/write/key_writes.h"

#include <stdlib.h>

#include "common/base/private_errors.h"
#include "common/base/window.h"
#include "common/client/trash/scan.h"
#include "common/proto/attrs/acl.h"
#include "common/proto/attrs/ctime.h"
#include "common/proto/attrs/overwrite.h"
#include "ctl/archive/member.h"
#include "ctl/base/output.h"
#include "ctl/write/extents.h"
#include "ctl/write/markers.h"

#define N_WRITES 64U
#define WRITE_BYTES_MAX (16U << 20)

enum step { STEP_STORE, STEP_MAKE_ROOM, STEP_MOVE_AWAY, STEP_STORE_AGAIN };

struct key_write {
    const struct key_writes_opts *opts;
    struct key_change change; /* all {0} in a free slot; borrows from the next two lines */
    struct buf key, source, home, former_name;
    struct record_copy rec;
    struct buf digests, extents;
    enum step step;
    struct buf attrs; /* of the latest draft */
    struct patch patch;
    struct read_args read;
    struct write_args write;
    struct rename_args rename;
    struct run_args run; /* of that */
    op_done_fn *run_done;
    void *run_arg;
    int rc;
    struct err why;
    struct window_slot *slot;
};

struct key_writes {
    struct key_writes_opts opts;
    struct window window;
    struct key_write writes[N_WRITES];
};

/* --- one key --- */

/* As with tar --acls, a member that has an ACL replaces both. */
static void keep_attrs(struct buf *out, const struct record *cur, const struct record *rec)
{
    struct span name, value, replacement;
    enum attr_kind kind;

    for (size_t pos = 0; attr_next(cur->attrs, &pos, &kind, &name, &value) == 1;)
        if (member_keeps_attr(kind, name, value) &&
            attr_find(rec->attrs, kind, name, &replacement) != 0)
            attr_add(out, kind, name, value);
    if (member_has_acl(rec)) {
        xattr_remove(out, ACL_ACCESS_ATTR);
        xattr_remove(out, ACL_DEFAULT_ATTR);
    }
    acl_apply_mode(out, rec->mode);
}

/* Those that a backup keeps. Others, such as the id of a file's locks, must not exist twice. */
static void copy_attrs(struct buf *out, const struct record *rec)
{
    struct span name, value;
    enum attr_kind kind;

    for (size_t pos = 0; attr_next(rec->attrs, &pos, &kind, &name, &value) == 1;)
        if (member_keeps_attr(kind, name, value) || span_eq(name, span_str(INTEGRITY_ATTR)) ||
            span_eq(name, span_str(PARTS_ATTR)))
            attr_add(out, kind, name, value);
}

static int draft_key(struct key_write *w, const struct record *cur, struct draft *next)
{
    const struct key_change *c = &w->change;
    bool updates = c->kind == CHANGE_UPDATE && record_is_live(cur);
    int64_t now_ns = (int64_t)cluster_now(w->opts->cluster).now_us * 1000;

    buf_clear(&w->attrs);
    if (updates)
        keep_attrs(&w->attrs, cur, &c->rec);
    if (c->is_copy)
        copy_attrs(&w->attrs, &c->rec);
    else
        buf_add_span(&w->attrs, c->rec.attrs);
    buf_add_span(&w->attrs, buf_span(&w->digests));
    if (w->attrs.err < 0 || w->attrs.len > ATTRS_LEN_MAX)
        return w->attrs.err < 0 ? w->attrs.err : -E2BIG;
    next->rec.mode = c->rec.mode & ~MODE_SOFT_DELETED;
    next->rec.uid = c->rec.uid;
    next->rec.gid = c->rec.gid;
    next->rec.rdev =
        cur->rdev != 0 && (updates || cur->rdev == c->kept_rdev) ? cur->rdev : c->rec.rdev;
    next->rec.mtime_ns = c->rec.mtime_ns;
    next->rec.ctime_ns =
        c->renews_ctime ? ctime_next_in_cluster(cur->ctime_ns, now_ns) : c->rec.ctime_ns;
    next->rec.atime_ns = c->rec.atime_ns;
    next->rec.attrs = buf_span(&w->attrs);
    next->rec.expires_ns = c->rec.expires_ns;
    if (w->digests.len > 0)
        next->value_id = w->attrs.data + w->attrs.len - sizeof(uint64_t);
    next->patch = &w->patch;
    next->replaces = true;
    return 0;
}

static bool deletes(const struct key_change *c)
{
    return c->kind == CHANGE_DELETE || c->kind == CHANGE_UNMARK;
}

static int draft_tombstone(const struct key_write *w, const struct record *cur, struct draft *next)
{
    const struct key_change *c = &w->change;

    if (!record_is_live(cur))
        return w->step == STEP_MAKE_ROOM ? -EALREADY : -ENOENT;
    if (marker_is_moving(c->key, cur))
        return DELETION_OVERTAKEN;
    next->rec.flags = RECORD_TOMBSTONE;
    next->rec.mtime_ns = (int64_t)cluster_now(w->opts->cluster).now_us * 1000;
    return 0;
}

/* A killed copy leaves writes on a minority, which no cut shows until another write meets them. */
static bool is_earlier_attempt(const struct key_change *c, const struct record *cur)
{
    return c->is_copy && !record_is_home(cur) && cur->mtime_ns == c->rec.mtime_ns &&
           cur->size == c->rec.size && cur->mode == c->rec.mode;
}

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    struct key_write *w = ctx;

    (void)cur_value;
    if (w->change.required_rdev != 0 && cur->rdev != w->change.required_rdev)
        return KEY_CHANGED;
    if (record_is_live(cur) ? !listed_state_holds(w->change.listed, w->change.key, cur)
                            : w->change.kind == CHANGE_OVERWRITE)
        return DELETION_OVERTAKEN;
    next->by = *w->opts->by;
    if (deletes(&w->change) || w->step == STEP_MAKE_ROOM)
        return draft_tombstone(w, cur, next);
    if (w->change.kind == CHANGE_CREATE && record_is_live(cur) &&
        !key_is_soft_deleted(w->change.key, cur->mode) && !is_earlier_attempt(&w->change, cur))
        return -EEXIST;
    if (marker_is_moving(w->change.key, cur))
        return DIRECTORY_MOVING;
    if (record_is_home(cur) && w->change.kind != CHANGE_OVERWRITE)
        return NAME_IS_LINKED;
    return draft_key(w, cur, next);
}

static void end_write(struct key_write *w, int rc, const struct err *why)
{
    w->rc = rc == NAME_IS_LINKED ? -EBUSY : rc; /* somebody has linked it again */
    w->why = *why;
    if (rc == DIRECTORY_MOVING)
        w->rc = err_set(&w->why, -EBUSY, "it is being renamed");
    window_post(w->slot);
}

static void on_written(void *arg, struct write_result *res);

static void send_write(struct key_write *w)
{
    int rc = w->change.link.from.len > 0 && w->step != STEP_MAKE_ROOM
                 ? cluster_link_async(w->opts->cluster, &w->change.link, on_written, w)
                 : cluster_write_async(w->opts->cluster, &w->write, on_written, w);

    if (rc < 0)
        end_write(w, rc, &(struct err){0});
}

static void on_written(void *arg, struct write_result *res)
{
    struct key_write *w = arg;
    int rc = res->err == -EALREADY ? 0 : res->err;
    bool needs_room = w->change.kind != CHANGE_CREATE &&
                      rc == (w->change.link.from.len > 0 ? -EEXIST : NAME_IS_LINKED);

    if (w->step == STEP_STORE ? needs_room : w->step == STEP_MAKE_ROOM && rc == 0) {
        w->step = w->step == STEP_STORE ? STEP_MAKE_ROOM : STEP_STORE_AGAIN;
        send_write(w);
    } else {
        w->change.is_new_name = w->step != STEP_STORE || w->change.kind == CHANGE_CREATE ||
                                !res->existed || res->rec_is == WRITE_SUPERSEDED;
        end_write(w, rc, &res->why);
    }
}

static int check_moved(void *ctx, const struct record *source)
{
    const struct key_change *c = &((const struct key_write *)ctx)->change;

    return listed_state_holds(c->listed, c->key, source) ? 0 : DELETION_OVERTAKEN;
}

static int check_former_name(void *ctx, const struct record *source, const struct record *target,
                             struct record *next)
{
    (void)ctx, (void)source, (void)next;
    return record_is_live(target) ? DELETION_OVERTAKEN : 0;
}

static void on_renamed(void *arg, struct write_result *res)
{
    const struct key_write *w = arg;

    w->run_done(w->run_arg, res->err, &res->why);
}

static struct op *start_rename(struct client *c, void *ctx, op_done_fn *done, void *arg)
{
    struct key_write *w = ctx;

    w->run_done = done;
    w->run_arg = arg;
    return client_rename(c, &w->rename, on_renamed, w);
}

static void on_moved_away(void *arg, int rc, const struct err *why)
{
    struct key_write *w = arg;

    w->step = STEP_STORE_AGAIN;
    if (rc == 0 || rc == -ENOENT)
        send_write(w);
    else
        end_write(w, rc, why != NULL ? why : &(struct err){0});
}

static void move_away(struct key_write *w)
{
    int rc;

    w->step = STEP_MOVE_AWAY;
    w->rename = (struct rename_args){.from = w->change.key,
                                     .to = w->change.former_name,
                                     .check = check_moved,
                                     .edit = check_former_name,
                                     .ctx = w,
                                     .exempt = w->change.is_exempt,
                                     .by = *w->opts->by};
    w->run = (struct run_args){start_rename, w};
    rc = cluster_run_async(w->opts->cluster, &w->run, on_moved_away, w);
    if (rc < 0)
        end_write(w, rc, &(struct err){0});
}

static void begin_write(struct key_write *w)
{
    bool overwrites = w->change.kind == CHANGE_OVERWRITE;

    w->patch = extents_patch(&w->extents, w->change.rec.size);
    w->write = (struct write_args){.key = overwrites ? w->change.home : w->change.key,
                                   .file = overwrites ? w->change.kept_rdev : 0,
                                   .edit = edit,
                                   .ctx = w,
                                   .as_keys = w->change.kind == CHANGE_DELETE,
                                   .exempt = w->change.is_exempt,
                                   .unstamped = w->change.is_unstamped};
    if (w->change.former_name.len > 0)
        move_away(w);
    else
        send_write(w);
}

struct read_args saved_read_args(const struct cut_row *saved, uint64_t length)
{
    struct span key = buf_span(&saved->key);

    return key_class_of(key) == KEY_TRASH ? trash_entry_read_args(key, &saved->rec.rec, length)
                                          : cut_read_args(saved, length);
}

static void on_read(void *arg, struct read_result *res)
{
    struct key_write *w = arg;
    int rc = res->err < 0 ? res->err : extents_add(&w->extents, 0, pinned_ref(res->pinned));

    if (rc < 0)
        end_write(w, rc, &res->why);
    else
        begin_write(w);
}

static int copy_change(struct key_write *w, const struct key_change *c)
{
    int rc = record_copy(&c->rec, &w->rec);

    if (c->extents != NULL) {
        w->extents = *c->extents;
        *c->extents = (struct buf){0};
    }
    buf_add_span(&w->key, c->key);
    buf_add_span(&w->source, c->saved != NULL ? buf_span(&c->saved->key) : c->link.from);
    buf_add_span(&w->digests, c->digests);
    buf_add_span(&w->home, c->home);
    buf_add_span(&w->former_name, c->former_name);
    w->change = *c;
    w->change.home = buf_span(&w->home);
    w->change.former_name = buf_span(&w->former_name);
    w->change.key = buf_span(&w->key);
    w->change.rec = w->rec.rec;
    w->change.digests = (struct span){0};
    w->change.extents = NULL;
    w->change.saved = NULL;
    w->change.link.from = c->link.from.len > 0 ? buf_span(&w->source) : c->link.from;
    w->change.link.to = w->change.key;
    w->change.link.exempt = c->is_exempt;
    if (w->key.err < 0 || w->source.err < 0 || w->digests.err < 0 || w->home.err < 0 ||
        w->former_name.err < 0)
        return -ENOMEM;
    return rc;
}

/* --- the window --- */

/* Waits for the oldest change. Returns its error, unless rc is one already. */
static int finish_oldest(struct key_writes *all, int rc)
{
    struct key_write *w = &all->writes[window_await(&all->window)];
    int result = all->opts.on_end(all->opts.ctx, &w->change, w->rc);

    if (rc == 0 && result < 0) {
        *all->opts.err = w->why;
        rc = output_blame_key(all->opts.err, result, w->change.key);
    }
    extent_list_fini(&w->extents);
    record_copy_fini(&w->rec);
    buf_fini(&w->attrs);
    buf_fini(&w->digests);
    buf_fini(&w->key);
    buf_fini(&w->source);
    buf_fini(&w->home);
    buf_fini(&w->former_name);
    w->change = (struct key_change){0};
    return rc;
}

static bool is_busy(const struct key_writes *all, struct span key)
{
    for (unsigned i = 0; key.len > 0 && i < N_WRITES; i++) {
        const struct key_change *c = &all->writes[i].change;

        if (span_eq(c->key, key) || span_eq(c->link.from, key) || marker_is_above(c->key, key) ||
            member_is_root(c->key, &c->rec))
            return true;
    }
    return false;
}

int key_writes_await(struct key_writes *w, struct span key)
{
    int rc = 0;

    while (!window_has_room(&w->window, 0) || is_busy(w, key))
        rc = finish_oldest(w, rc);
    return rc;
}

int key_writes_add(struct key_writes *w, const struct key_change *c)
{
    bool reads = c->saved != NULL && c->rec.size > 0;
    int rc = key_writes_await(w, c->key);
    struct window_slot *slot;
    struct key_write *write;

    if (rc == 0)
        rc = key_writes_await(w, c->link.from);
    if (rc < 0)
        return rc;
    slot = window_enter(&w->window, NULL, c->extents != NULL ? c->rec.size : 0);
    write = &w->writes[slot->index];
    *write = (struct key_write){.opts = &w->opts, .slot = slot};
    rc = copy_change(write, c);
    if (rc == 0 && reads) {
        write->read = saved_read_args(c->saved, c->rec.size <= INLINE_VALUE_MAX ? READ_ALL : 0);
        write->read.key = buf_span(&write->source);
        rc = cluster_read_async(w->opts.cluster, &write->read, on_read, write);
    }
    if (rc < 0)
        end_write(write, rc, &(struct err){0});
    else if (!reads)
        begin_write(write);
    return 0;
}

int key_writes_wait(struct key_writes *w, int rc)
{
    while (w->window.n > 0)
        rc = finish_oldest(w, rc);
    return rc;
}

int key_writes_new(const struct key_writes_opts *opts, struct key_writes **out)
{
    *out = calloc(1, sizeof(**out));
    if (*out == NULL)
        return -ENOMEM;
    (*out)->opts = *opts;
    window_init(&(*out)->window, NULL, N_WRITES, WRITE_BYTES_MAX);
    return 0;
}

void key_writes_free(struct key_writes *w)
{
    free(w);
}
