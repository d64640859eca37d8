/*
 * ceilings_make.c - descends to the target of a copy. Each marker is stored before any key below
 * it, so concurrent copies never take a new directory for one that has no marker.
 */
#include "common/client/names/ceilings.h"

#include <errno.h>
#include <string.h>

#include "common/client/names/inherit.h"
#include "common/client/round/job.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/attrs/rights.h"
#include "common/proto/key_class.h"

enum phase {
    PHASE_READ,
    PHASE_LIST,      /* without a marker, or with a soft-deleted one, it exists if it has a key */
    PHASE_REREAD,    /* that key may be of a writer who has just stored the marker */
    PHASE_READ_NAME, /* which may be a symlink */
    PHASE_MAKE,
};

struct descent {
    struct job job;
    struct buf *ceilings;

    enum phase phase;
    struct span dir; /* in the job's key */
    unsigned level;  /* of dir; 0: done */
    struct record_copy above;
    struct record draft;
    struct buf attrs; /* of the draft */
};

static const struct record unmarked;

static void enter_next(struct descent *d)
{
    const uint8_t *below = d->dir.data + d->dir.len;

    d->phase = PHASE_READ;
    if (d->level > 0)
        d->dir.len += (size_t)((const uint8_t *)rawmemchr(below, '/') - below) + 1;
}

static int descend(struct descent *d, const struct record *marker, bool is_ours)
{
    ceilings_pass(d->ceilings, d->level--, is_ours ? NULL : marker);
    enter_next(d);
    op_progress(&d->job.op, CHUNK_SIZE);
    return d->ceilings->err < 0 ? d->ceilings->err : record_replace(&d->above, marker);
}

static void resume(struct descent *d, int err, struct err *why)
{
    if (err < 0)
        (void)err_wrap(why, err, "a directory above the key");
    job_resume(d, err, why);
}

static bool proves_directory(const struct descent *d, const struct record *marker)
{
    return record_is_live(marker) &&
           (!key_is_soft_deleted(d->dir, marker->mode) || marker_is_moving(d->dir, marker));
}

static void on_read(void *arg, struct read_result *res)
{
    struct descent *d = arg;
    const struct record *marker = &res->rec.rec;
    int err = res->err;

    if (err == -EACCES) /* it lies above the token's prefix */
        err = descend(d, &unmarked, false);
    else if (err == 0 && (d->phase == PHASE_REREAD || proves_directory(d, marker)))
        err = descend(d, record_is_live(marker) ? marker : &unmarked, false);
    else
        d->phase = PHASE_LIST;
    resume(d, err, &res->why);
}

static void on_listed(void *arg, struct list_result *res)
{
    struct descent *d = arg;

    d->phase = res->n > 0 ? PHASE_REREAD : d->dir.len > 1 ? PHASE_READ_NAME : PHASE_MAKE;
    resume(d, res->err, &res->why);
}

static void on_name_read(void *arg, struct read_result *res)
{
    struct descent *d = arg;

    d->phase = PHASE_MAKE;
    if (res->err == 0 && inherit_is_link(&res->rec.rec))
        job_resume(d, inherit_refuse_link(d->dir, &res->why), &res->why);
    else
        resume(d, res->err == -EACCES ? 0 : res->err, &res->why);
}

static int edit_marker(void *ctx, const struct record *cur, struct value value, struct draft *next)
{
    struct descent *d = ctx;

    (void)value;
    next->rec = d->draft;
    next->replaces = true;
    return proves_directory(d, cur) ? -EEXIST : 0;
}

static void on_written(void *arg, struct write_result *res)
{
    struct descent *d = arg;
    int err = res->err == -EEXIST ? 0 : res->err;

    if (res->err == 0 && res->rec_is != WRITE_SUPERSEDED)
        err = descend(d, &res->rec.rec, true);
    else
        d->phase = PHASE_READ;
    resume(d, err, &res->why);
}

static void make(struct descent *d, uint32_t timeout_ms)
{
    const struct write_args write = {
        .key = d->dir, .edit = edit_marker, .ctx = d, .inherited = true, .timeout_ms = timeout_ms};
    int64_t now_ns = (int64_t)client_time(d->job.op.c).now_us * 1000;
    int err;

    d->draft = (struct record){.mtime_ns = now_ns, .ctime_ns = now_ns, .atime_ns = now_ns};
    ceilings_pass(d->ceilings, d->level + 1, &unmarked);
    err = inherit_apply(&d->above.rec, d->dir, d->ceilings, d->level, &d->draft, &d->attrs);
    if (err == 0 && d->draft.mode != 0)
        job_await(&d->job, client_write(d->job.op.c, &write, on_written, d));
    else if (err == 0 && (err = descend(d, &unmarked, false)) == 0)
        job_yield(&d->job);
    else
        job_finish(&d->job, err);
}

static void descent_step(struct job *job)
{
    struct descent *d = container_of(job, struct descent, job);
    uint32_t timeout_ms = op_left_ms(&job->op) / 2 + 1; /* the write needs the rest */
    const struct list_args list = {
        .prefix = d->dir, .limit = 1, .as_keys = true, .timeout_ms = timeout_ms};
    struct read_args read = {.key = d->dir, .timeout_ms = timeout_ms};

    if (d->level == 0) {
        job_finish(job, 0);
    } else if (d->phase == PHASE_LIST) {
        job_await(job, client_list(job->op.c, &list, on_listed, d));
    } else if (d->phase == PHASE_READ_NAME) {
        read.key.len--;
        job_await(job, client_read(job->op.c, &read, on_name_read, d));
    } else if (d->phase == PHASE_MAKE) {
        make(d, timeout_ms);
    } else {
        job_await(job, client_read(job->op.c, &read, on_read, d));
    }
}

static void descent_finish(struct job *job, int err)
{
    struct descent *d = container_of(job, struct descent, job);

    (void)err;
    record_copy_fini(&d->above);
    buf_fini(&d->attrs);
}

static const struct job_type descent_type = {sizeof(struct descent), OP_OF_NODE, descent_step,
                                             descent_finish};

static struct op *begin(struct descent *d, struct buf *ceilings)
{
    struct span key;

    if (d == NULL)
        return NULL;
    key = buf_span(&d->job.op.key);
    d->ceilings = ceilings;
    d->dir = span_of(key.data, 0);
    for (struct span dir = key_parent(key); dir.len > 0; dir = key_parent(dir))
        d->level++;
    ceilings_pass(ceilings, d->level + 1, &unmarked);
    enter_next(d);
    return &d->job.op;
}

struct op *ceilings_make_dirs(struct op *parent, struct buf *ceilings, op_done_fn *done, void *arg)
{
    return begin(job_new_child(&descent_type, parent, done, arg), ceilings);
}

struct op *ceilings_make_dirs_above(struct client *c, const struct ceilings_args *args,
                                    op_done_fn *done, void *arg)
{
    struct descent *d = job_new(&descent_type, c, args->to, 0);

    if (d != NULL) {
        d->job.done = done;
        d->job.arg = arg;
    }
    return begin(d, args->ceilings);
}
