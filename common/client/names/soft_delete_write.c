/*
 * soft_delete_write.c - writes a marker as a key. The caller's edit sees a soft-deleted marker as a
 * tombstone. If the edit deletes a marker, that is soft-deleted. If it creates one over a
 * soft-deleted marker, the rights are kept.
 */
#include "common/client/names/soft_delete.h"

#include "common/base/private_errors.h"
#include "common/client/link/link_impl.h"
#include "common/proto/attrs/marker.h"

enum phase {
    PHASE_WRITE,
    PHASE_LOOK, /* a READ deletes the soft-deleted marker if its directory is empty */
    PHASE_WRITE_AGAIN,
    PHASE_TIDY, /* the same READ, after a deletion */
    PHASE_DONE,
};

struct writing {
    struct job job; /* has no deadline: each step has one */
    struct write_args args;
    write_done_fn *done;
    void *arg;

    enum phase phase;
    bool met_soft_deleted; /* the last edit found a soft-deleted marker */
    struct buf attrs;      /* of its draft */
    struct write_result res;
};

/* --- the edit --------------------------------------------------------------------------------- */

static int soft_delete(struct writing *w, const struct record *marker, struct draft *next)
{
    buf_clear(&w->attrs);
    marker_add_rights(&w->attrs, marker->attrs);
    next->rec = marker_soft_deleted(marker, buf_span(&w->attrs));
    next->replaces = true;
    return w->attrs.err;
}

static int take_rights(struct writing *w, const struct record *soft_deleted, struct draft *next)
{
    size_t value_id_at = 0;
    struct span name, value;
    enum attr_kind kind;

    buf_clear(&w->attrs);
    marker_add_rights(&w->attrs, soft_deleted->attrs);
    for (size_t pos = 0; attr_next(next->rec.attrs, &pos, &kind, &name, &value) == 1;) {
        if (!marker_attr_is_right(kind, name))
            attr_add(&w->attrs, kind, name, value);
        if (next->value_id != NULL && next->value_id >= value.data &&
            next->value_id < value.data + value.len)
            value_id_at = w->attrs.len - (size_t)(value.data + value.len - next->value_id);
    }
    if (w->attrs.err < 0 || w->attrs.len > ATTRS_LEN_MAX)
        return w->attrs.err < 0 ? w->attrs.err : -E2BIG;
    next->value_id = value_id_at > 0 ? w->attrs.data + value_id_at : NULL;
    next->rec.attrs = buf_span(&w->attrs);
    next->rec.mode = soft_deleted->mode & ~MODE_SOFT_DELETED;
    next->rec.uid = soft_deleted->uid;
    next->rec.gid = soft_deleted->gid;
    next->rec.rdev = soft_deleted->rdev;
    return 0;
}

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    struct writing *w = ctx;
    struct record shown = *cur;
    int err;

    w->met_soft_deleted = key_is_soft_deleted(next->key, cur->mode);
    if (w->met_soft_deleted) {
        shown = record_tombstone(cur);
        next->rec = (struct record){0};
    }
    err = w->args.edit(w->args.ctx, &shown, cur_value, next);
    if (err < 0 || !record_is_live(cur) || cur->mode == 0)
        return err;
    if (next->rec.flags & RECORD_TOMBSTONE)
        return soft_delete(w, cur, next);
    if (!w->met_soft_deleted)
        return 0;
    return w->phase == PHASE_WRITE ? MARKER_NEEDS_READ : take_rights(w, cur, next);
}

/* --- the job ---------------------------------------------------------------------------------- */

static void on_written(void *arg, struct write_result *res)
{
    struct writing *w = arg;
    const struct report *reports = res->reports;
    unsigned n_reports = res->n_reports;
    struct record *rec = &w->res.rec.rec;

    write_result_take(&w->res, res);
    w->res.existed &= !w->met_soft_deleted;
    w->phase = w->res.err == MARKER_NEEDS_READ ? PHASE_LOOK : PHASE_DONE;
    if (key_is_soft_deleted(w->args.key, rec->mode)) {
        *rec = record_tombstone(rec);
        w->phase = w->res.err == 0 ? PHASE_TIDY : w->phase;
    }
    if (w->phase == PHASE_DONE && !w->job.ending) { /* done() follows within this call */
        w->res.reports = reports;
        w->res.n_reports = n_reports;
    }
    job_resume(w, 0, NULL);
}

static void on_read(void *arg, struct read_result *res)
{
    struct writing *w = arg;

    (void)res; /* after an error the directory keeps its rights */
    w->phase = w->phase == PHASE_LOOK ? PHASE_WRITE_AGAIN : PHASE_DONE;
    job_resume(w, 0, NULL);
}

static struct op *start_step(struct writing *w)
{
    struct read_args read = {.key = w->args.key, .timeout_ms = w->args.timeout_ms};
    struct write_args write = w->args;

    if (w->phase == PHASE_LOOK || w->phase == PHASE_TIDY)
        return client_read(w->job.op.c, &read, on_read, w);
    write.edit = edit;
    write.ctx = w;
    return write_following(w->job.op.c, &write, on_written, w);
}

static void writing_step(struct job *job)
{
    struct writing *w = (struct writing *)job;

    if (w->phase == PHASE_DONE)
        job_finish(job, 0);
    else
        job_await(job, start_step(w));
}

static void writing_finish(struct job *job, int err)
{
    struct writing *w = (struct writing *)job;

    if (w->phase != PHASE_DONE && w->phase != PHASE_TIDY) {
        write_result_fini(&w->res);
        w->res = (struct write_result){.err = err, .certain = true, .why = job->why};
    }
    if (w->done != NULL)
        w->done(w->arg, &w->res);
    write_result_fini(&w->res);
    buf_fini(&w->attrs);
}

struct op *soft_delete_write(struct client *c, const struct write_args *args, write_done_fn *done,
                             void *arg)
{
    static const struct job_type type = {sizeof(struct writing), OP_OF_KEY, writing_step,
                                         writing_finish};
    struct writing *w = job_new(&type, c, args->key, args->timeout_ms);

    if (w == NULL)
        return NULL;
    w->args = *args;
    w->args.key = buf_span(&w->job.op.key);
    if (!job_begin_with(&w->job, start_step(w)))
        return NULL;
    w->done = done;
    w->arg = arg;
    return &w->job.op;
}
