/*
 * soft_delete_read.c - reads a marker. If it is soft-deleted, the steps of rmdir follow: list,
 * delete, list again, and store it anew if a key has appeared.
 */
#include "common/client/names/soft_delete.h"

#include "common/client/register/write.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/key_class.h"

enum phase { PHASE_READ, PHASE_LIST, PHASE_DELETE, PHASE_LIST_AGAIN, PHASE_GIVE_BACK, PHASE_DONE };

struct reading {
    struct job job; /* has no deadline: each step has one */
    struct read_args args;
    read_done_fn *done;
    void *arg;

    enum phase phase;
    struct read_result res;
};

static void end_as_deleted(struct reading *r)
{
    r->res.rec.rec = record_tombstone(&r->res.rec.rec);
    r->phase = PHASE_DONE;
}

static void on_read(void *arg, struct read_result *res)
{
    struct reading *r = arg;
    bool found = res->err == 0 && key_is_soft_deleted(r->args.key, res->rec.rec.mode);

    read_result_fini(&r->res);
    r->res = *res;
    *res = (struct read_result){0};
    r->phase = found && !r->res.lone ? PHASE_LIST : PHASE_DONE;
    if (found && r->args.as_keys)
        end_as_deleted(r);
    job_resume(r, 0, NULL);
}

static void on_listed(void *arg, struct list_result *res)
{
    struct reading *r = arg;

    r->res.followed &= res->followed;
    if (r->phase == PHASE_LIST_AGAIN && (res->err < 0 || res->n > 0)) {
        r->phase = PHASE_GIVE_BACK;
        job_resume(r, 0, NULL);
        return;
    }
    if (res->err < 0 || res->n > 0)
        r->phase = PHASE_DONE;
    else if (r->phase == PHASE_LIST && !key_is_internal(r->args.key))
        r->phase = PHASE_DELETE;
    else
        end_as_deleted(r);
    job_resume(r, res->err, &res->why);
}

static int edit_delete(void *ctx, const struct record *cur, struct value cur_value,
                       struct draft *next)
{
    const struct reading *r = ctx;

    (void)cur_value;
    next->rec = (struct record){.flags = RECORD_TOMBSTONE, .mtime_ns = cur->mtime_ns};
    return record_same_write(cur, &r->res.rec.rec) ? 0 : -ESTALE;
}

static int edit_give_back(void *ctx, const struct record *cur, struct value cur_value,
                          struct draft *next)
{
    const struct reading *r = ctx;

    (void)cur_value;
    next->rec = marker_soft_deleted(&r->res.rec.rec, r->res.rec.rec.attrs);
    return record_is_live(cur) ? -ESTALE : 0;
}

/* The directory is gone even if the deletion fails, as it does for a token that may only read. */
static void on_written(void *arg, struct write_result *res)
{
    struct reading *r = arg;
    int err = 0;

    if (res->err == -ESTALE) {
        r->phase = PHASE_READ;
    } else if (r->phase == PHASE_GIVE_BACK) {
        r->phase = PHASE_DONE;
        err = res->err;
    } else if (res->err == 0 || !res->certain) {
        r->phase = PHASE_LIST_AGAIN;
    } else {
        end_as_deleted(r);
    }
    job_resume(r, err, &res->why);
}

static struct op *start_step(struct reading *r)
{
    struct client *c = r->job.op.c;
    struct list_args list = {
        .prefix = r->args.key, .limit = 1, .as_keys = true, .timeout_ms = r->args.timeout_ms};
    struct write_args write = {.key = r->args.key,
                               .edit = r->phase == PHASE_DELETE ? edit_delete : edit_give_back,
                               .ctx = r,
                               .as_keys = true,
                               .timeout_ms = r->args.timeout_ms};

    if (r->phase == PHASE_READ)
        return read_begin(c, &r->args, on_read, r);
    if (r->phase == PHASE_LIST || r->phase == PHASE_LIST_AGAIN)
        return client_list(c, &list, on_listed, r);
    return write_begin(c, &write, on_written, r);
}

static void reading_step(struct job *job)
{
    struct reading *r = (struct reading *)job;

    if (r->phase == PHASE_DONE)
        job_finish(job, 0);
    else
        job_await(job, start_step(r));
}

static void reading_finish(struct job *job, int err)
{
    struct reading *r = (struct reading *)job;

    if (err < 0) {
        read_result_fini(&r->res);
        r->res = (struct read_result){.err = err, .why = job->why};
    }
    if (r->done != NULL)
        r->done(r->arg, &r->res);
    read_result_fini(&r->res);
}

struct op *soft_delete_read(struct client *c, const struct read_args *args, read_done_fn *done,
                            void *arg)
{
    static const struct job_type type = {sizeof(struct reading), OP_OF_KEY, reading_step,
                                         reading_finish};
    struct reading *r = job_new(&type, c, args->key, args->timeout_ms);

    if (r == NULL)
        return NULL;
    r->args = *args;
    r->args.key = buf_span(&r->job.op.key);
    if (!job_begin_with(&r->job, start_step(r)))
        return NULL;
    r->done = done;
    r->arg = arg;
    return &r->job.op;
}
