/*
 * rollback.c - each key is read from the snapshot and then written, without this thread in between.
 *
 * A name is replaced, and never written through: its file may have names that the plan does not
 * count. So only a file with one name keeps its inode number, and with it its open descriptors. Of
 * the names of a saved file, one gets the value if none has it, and the others are linked to it.
 *
 * A directory is stored before its entries and deleted after them, so they are never without it.
 */
#include "ctl/snapshot/rollback.h"

#include <stdlib.h>
#include <sys/random.h>

#include "common/base/private_errors.h"
#include "common/base/window.h"
#include "common/proto/attrs/ctime.h"
#include "ctl/backup/markers.h"
#include "ctl/base/output.h"

#define N_CHANGES 64u

enum step { STEP_STORE, STEP_MAKE_ROOM, STEP_DELETE };

struct change {
    struct rollback *r;
    enum step step;
    struct buf name, source; /* empty in a free slot */
    struct record_copy rec;  /* to be stored */
    uint64_t kept_rdev;      /* which it gets instead of its own, if the name still has that */
    struct read_args read;
    struct write_args write;
    struct extent all;
    struct patch patch;
    int rc;
    struct err why;
    struct window_slot *slot;
};

struct rollback {
    struct cluster *cluster;
    struct link_table *anchors; /* a live name of each linked file, by its group in the snapshot */
    struct progress *progress;
    struct err *err;
    bool exempt;
    uint64_t seed;
    struct buf markers; /* to be deleted at the end */
    struct window window;
    struct change changes[N_CHANGES];
};

/* --- one key ---------------------------------------------------------------------------------- */

static void end_change(struct change *c, int rc, const struct err *why)
{
    c->rc = rc;
    c->why = *why;
    window_post(c->slot);
}

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    const struct change *c = ctx;
    const struct record *rec = &c->rec.rec;

    (void)cur_value;
    if (c->step != STEP_STORE) {
        next->rec.flags = RECORD_TOMBSTONE;
        return record_is_live(cur) ? 0 : -EALREADY;
    }
    if (record_is_home(cur))
        return NAME_IS_LINKED;
    next->rec.mode = rec->mode & ~MODE_SOFT_DELETED;
    next->rec.uid = rec->uid;
    next->rec.gid = rec->gid;
    next->rec.rdev = cur->rdev != 0 && cur->rdev == c->kept_rdev ? cur->rdev : rec->rdev;
    next->rec.mtime_ns = rec->mtime_ns;
    next->rec.ctime_ns =
        ctime_next_in_cluster(cur->ctime_ns, (int64_t)cluster_now(c->r->cluster).now_us * 1000);
    next->rec.atime_ns = rec->atime_ns;
    next->rec.attrs = rec->attrs;
    next->rec.expires_ns = rec->expires_ns;
    next->patch = &c->patch;
    next->replaces = true;
    return 0;
}

static void on_written(void *arg, struct write_result *res)
{
    struct change *c = arg;
    int rc = res->err == -EALREADY ? 0 : res->err;

    if (rc == NAME_IS_LINKED || (rc == 0 && c->step == STEP_MAKE_ROOM)) {
        c->step = rc == 0 ? STEP_STORE : STEP_MAKE_ROOM;
        rc = cluster_write_async(c->r->cluster, &c->write, on_written, c);
        if (rc == 0)
            return;
    }
    end_change(c, rc, &res->why);
}

static void on_read(void *arg, struct read_result *res)
{
    struct change *c = arg;
    uint64_t size = c->rec.rec.size;
    int rc = res->err;

    c->all = (struct extent){.length = size, .source = pinned_ref(res->pinned)};
    c->patch = (struct patch){.size = size, .extents = &c->all, .n_extents = size > 0};
    c->write = (struct write_args){buf_span(&c->name), edit, .ctx = c, .exempt = c->r->exempt};
    if (rc == 0)
        rc = cluster_write_async(c->r->cluster, &c->write, on_written, c);
    if (rc < 0)
        end_change(c, rc, &res->why);
}

/* saved NULL: deletes the name. */
static void begin_change(struct rollback *r, struct span name, const struct cut_row *saved,
                         uint64_t kept_rdev)
{
    struct window_slot *slot = window_enter(&r->window, NULL, 0);
    struct change *c = &r->changes[slot->index];
    int rc = 0;

    *c = (struct change){r, saved != NULL ? STEP_STORE : STEP_DELETE, .kept_rdev = kept_rdev,
                         .slot = slot};
    buf_add_span(&c->name, name);
    if (saved != NULL) {
        buf_add_span(&c->source, buf_span(&saved->key));
        c->read = cut_read_args(saved, saved->rec.rec.size <= INLINE_VALUE_MAX ? READ_ALL : 0);
        c->read.key = buf_span(&c->source);
        rc = record_copy(&saved->rec.rec, &c->rec);
        c->rec.rec.rdev = inode_number_from(record_renumbered(&saved->rec.rec, r->seed));
    }
    if (c->name.err < 0 || c->source.err < 0)
        rc = -ENOMEM;
    if (rc == 0 && c->rec.rec.size > 0)
        rc = cluster_read_async(r->cluster, &c->read, on_read, c);
    if (rc < 0 || c->rec.rec.size == 0)
        on_read(c, &(struct read_result){.err = rc});
}

/* Waits for the oldest change. Returns its error, unless rc is one already. */
static int finish_change(struct rollback *r, int rc)
{
    struct change *c = &r->changes[window_await(&r->window)];

    if (c->rc == 0) {
        r->progress->n_bytes += c->rec.rec.size;
    } else if (rc == 0) {
        *r->err = c->why;
        rc = output_blame_key(r->err, c->rc, buf_span(&c->name));
    }
    pinned_unref(c->all.source);
    record_copy_fini(&c->rec);
    buf_fini(&c->name);
    buf_fini(&c->source);
    return rc;
}

static int finish_changes(struct rollback *r, int rc)
{
    while (r->window.n > 0)
        rc = finish_change(r, rc);
    return rc;
}

static bool is_storing_above(const struct rollback *r, struct span name)
{
    for (unsigned i = 0; i < N_CHANGES; i++)
        if (marker_is_above(buf_span(&r->changes[i].name), name))
            return true;
    return false;
}

/* --- pairs ------------------------------------------------------------------------------------ */

static int restore_link(struct rollback *r, const struct name_pair *p, struct span anchor)
{
    struct link_args args = {.from = anchor, .to = p->name, .exempt = r->exempt};
    struct write_result res = {0};
    int rc;

    if (p->live != NULL)
        begin_change(r, p->name, NULL, 0);
    rc = finish_changes(r, 0);
    if (rc < 0)
        return rc;
    rc = cluster_link(r->cluster, &args, NULL, &res);
    if (rc < 0)
        *r->err = res.why;
    write_result_fini(&res);
    return output_blame_key(r->err, rc, p->name);
}

static int restore_name(struct rollback *r, const struct name_pair *p)
{
    uint64_t group = p->saved->rec.rec.links.group;
    struct span anchor = group != 0 ? link_table_find(r->anchors, group) : (struct span){0};
    bool stays = p->live != NULL && (p->same_file || key_is_marker(p->name));
    int rc = 0;

    while (is_storing_above(r, p->name))
        rc = finish_change(r, rc);
    if (rc < 0 || anchor.len > 0)
        return rc < 0 ? rc : restore_link(r, p, anchor);
    begin_change(r, p->name, p->saved, stays ? p->live->rec.rec.rdev : 0);
    return group != 0 ? link_table_add(r->anchors, group, p->name) : 0;
}

int rollback_apply(struct rollback *r, const struct name_pair *p)
{
    /* Even an unchanged soft-deleted marker: it would not outlast a moment without entries. */
    bool is_soft_deleted = p->saved != NULL && key_is_soft_deleted(p->name, p->saved->rec.rec.mode);
    int rc = 0;

    if (is_soft_deleted || (p->saved == NULL && key_is_marker(p->name)))
        buf_bytes16(&r->markers, p->name);
    else if (p->saved == NULL)
        begin_change(r, p->name, NULL, 0);
    if (is_soft_deleted || (p->saved != NULL && p->difference != DIFF_NONE))
        rc = restore_name(r, p);
    return !window_has_room(&r->window, 0) ? finish_change(r, rc) : rc;
}

int rollback_finish(struct rollback *r, int rc)
{
    rc = finish_changes(r, rc);
    return rc < 0 ? rc : markers_delete(r->cluster, &r->markers, r->err);
}

int rollback_new(struct comparison *compare, bool exempt, struct progress *progress,
                 struct err *err, struct rollback **out)
{
    struct rollback *r = calloc(1, sizeof(*r));

    if (r == NULL)
        return -ENOMEM;
    if (getrandom(&r->seed, sizeof(r->seed), 0) < 0) {
        free(r);
        return -EIO;
    }
    r->cluster = compare->cluster;
    r->anchors = &compare->saved_files;
    r->progress = progress;
    r->err = err;
    r->exempt = exempt;
    window_init(&r->window, NULL, N_CHANGES, 0);
    *out = r;
    return 0;
}

void rollback_free(struct rollback *r)
{
    if (r == NULL)
        return;
    buf_fini(&r->markers);
    free(r);
}
