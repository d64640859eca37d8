/*
 * rollback.c - each key is read from the snapshot and then written, without this thread in between.
 *
 * A file that still exists keeps its inode number, and so its open descriptors. Any other gets a
 * new one, since the old one may live on under another name. The names of a linked file are
 * restored one by one: the first gets the value, and the others are linked to it.
 */
#include "ctl/snapshot/rollback.h"

#include <stdlib.h>
#include <sys/random.h>

#include "common/client/capture/copy.h"
#include "common/proto/marker.h"
#include "ctl/archive/link_table.h"
#include "ctl/base/output.h"
#include "ctl/base/window.h"

#define N_CHANGES 64u

struct change {
    struct rollback *r;
    struct buf name, source;
    struct record_copy rec; /* to be stored; not live: the name is deleted */
    struct read_args read;
    struct write_args write;
    struct extent all;
    struct patch patch;
    int rc;
    struct err why;
    sem_t *done;
};

struct rollback {
    struct cluster *cluster;
    struct progress *progress;
    struct err *err;
    uint64_t seed;
    struct link_table anchors; /* a live name of each linked file, by its rdev in the snapshot */
    struct window window;
    struct change changes[N_CHANGES];
};

/* --- one key ---------------------------------------------------------------------------------- */

static void end_change(struct change *c, int rc, const struct err *why)
{
    c->rc = rc;
    c->why = *why;
    sem_post(c->done);
}

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    const struct change *c = ctx;
    const struct record *rec = &c->rec.rec;

    (void)cur_value;
    if (!record_is_live(rec)) {
        next->rec.flags = RECORD_TOMBSTONE;
        return record_is_live(cur) ? 0 : -EALREADY;
    }
    next->rec.mode = rec->mode;
    next->rec.uid = rec->uid;
    next->rec.gid = rec->gid;
    next->rec.rdev = rec->rdev;
    next->rec.mtime_ns = rec->mtime_ns;
    next->rec.ctime_ns = (int64_t)cluster_now(c->r->cluster).now_us * 1000;
    next->rec.atime_ns = rec->atime_ns;
    next->rec.attrs = rec->attrs;
    next->rec.expires_ns = rec->expires_ns;
    next->patch = &c->patch;
    next->replaces = true;
    return 0;
}

static void on_written(void *arg, struct write_result *res)
{
    end_change(arg, res->err == -EALREADY ? 0 : res->err, &res->why);
}

static void on_read(void *arg, struct read_result *res)
{
    struct change *c = arg;
    uint64_t size = c->rec.rec.size;
    int rc = res->err;

    c->all = (struct extent){.length = size, .source = snapshot_ref(res->snapshot)};
    c->patch = (struct patch){.size = size, .extents = &c->all, .n_extents = size > 0};
    c->write = (struct write_args){buf_span(&c->name), edit, .ctx = c};
    if (rc == 0)
        rc = cluster_write_async(c->r->cluster, &c->write, on_written, c);
    if (rc < 0)
        end_change(c, rc, &res->why);
}

/* saved NULL: deletes the name. */
static void begin_change(struct rollback *r, struct span name, const struct cut_row *saved,
                         uint64_t rdev)
{
    unsigned slot = window_push(&r->window);
    struct change *c = &r->changes[slot];
    int rc = 0;

    *c = (struct change){.r = r, .done = &r->window.done[slot]};
    buf_add_span(&c->name, name);
    if (saved != NULL) {
        buf_add_span(&c->source, buf_span(&saved->key));
        c->read = cut_read_args(saved, saved->rec.rec.size <= INLINE_VALUE_MAX ? READ_ALL : 0);
        c->read.key = buf_span(&c->source);
        rc = record_copy(&saved->rec.rec, &c->rec);
        c->rec.rec.rdev = rdev;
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
    struct change *c = &r->changes[window_pop(&r->window)];

    if (c->rc == 0) {
        r->progress->n_bytes += c->rec.rec.size;
    } else if (rc == 0) {
        *r->err = c->why;
        rc = output_blame_key(r->err, c->rc, buf_span(&c->name));
    }
    snapshot_unref(c->all.source);
    record_copy_fini(&c->rec);
    buf_fini(&c->name);
    buf_fini(&c->source);
    return rc;
}

int rollback_finish(struct rollback *r, int rc)
{
    while (r->window.n > 0)
        rc = finish_change(r, rc);
    return rc;
}

/* --- linked files ----------------------------------------------------------------------------- */

static struct span find_anchor(const struct rollback *r, const struct name_pair *p)
{
    if (p->saved == NULL || p->saved->rec.rec.links.group == 0)
        return (struct span){0};
    return link_table_find(&r->anchors, p->saved->rec.rec.rdev);
}

static int add_anchor(struct rollback *r, const struct name_pair *p)
{
    const struct record *saved = &p->saved->rec.rec;

    return saved->links.group != 0 ? link_table_add(&r->anchors, saved->rdev, p->name) : 0;
}

static int link_to(struct rollback *r, struct span anchor, struct span name)
{
    struct link_args args = {.from = anchor, .to = name};
    struct write_result res = {0};
    int rc = rollback_finish(r, 0);

    if (rc < 0)
        return rc;
    rc = cluster_link(r->cluster, &args, NULL, &res);
    if (rc < 0)
        *r->err = res.why;
    write_result_fini(&res);
    return output_blame_key(r->err, rc, name);
}

/* --- pairs ------------------------------------------------------------------------------------ */

int rollback_note(struct rollback *r, const struct name_pair *p)
{
    return p->same_file ? add_anchor(r, p) : 0;
}

static uint64_t rdev_for(const struct rollback *r, const struct name_pair *p)
{
    const struct record *live = p->live != NULL ? &p->live->rec.rec : NULL;

    if (live != NULL && live->rdev != 0 && (p->same_file || key_is_marker(p->name)))
        return live->rdev;
    return copy_rdev(&p->saved->rec.rec, r->seed);
}

int rollback_apply(struct rollback *r, const struct name_pair *p)
{
    struct span anchor = find_anchor(r, p);
    bool links = anchor.len > 0 && !p->same_file;
    int rc = 0;

    if (p->difference == DIFF_NONE)
        return 0;
    /* A write would go through to the other names of the live file. */
    if (p->difference == DIFF_CHANGED && !p->same_file &&
        (links || p->live->rec.rec.links.group != 0)) {
        begin_change(r, p->name, NULL, 0);
        rc = rollback_finish(r, 0);
    }
    if (rc == 0 && links) {
        rc = link_to(r, anchor, p->name);
    } else if (rc == 0) {
        begin_change(r, p->name, p->saved, p->saved != NULL ? rdev_for(r, p) : 0);
        rc = p->saved != NULL ? add_anchor(r, p) : 0;
    }
    return window_is_full(&r->window) ? finish_change(r, rc) : rc;
}

int rollback_new(struct cluster *cluster, struct progress *progress, struct err *err,
                 struct rollback **out)
{
    struct rollback *r = calloc(1, sizeof(*r));

    if (r == NULL)
        return -ENOMEM;
    if (getrandom(&r->seed, sizeof(r->seed), 0) < 0) {
        free(r);
        return -EIO;
    }
    r->cluster = cluster;
    r->progress = progress;
    r->err = err;
    window_init(&r->window, N_CHANGES);
    *out = r;
    return 0;
}

void rollback_free(struct rollback *r)
{
    if (r == NULL)
        return;
    window_fini(&r->window);
    link_table_fini(&r->anchors);
    free(r);
}
