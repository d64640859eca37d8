/* move_key.c - READs of the source and its directories, the target's, and then the rename. */
#include "common/client/keys/move_key.h"

#include "common/client/move/check.h"
#include "common/client/names/inherit.h"
#include "common/client/names/ceilings.h"
#include "common/client/register/write.h"

enum phase {
    PHASE_AWAIT_MOVES,
    PHASE_CEILINGS,
    PHASE_READ,
    PHASE_LIMIT,
    PHASE_DIRECTORIES,
    PHASE_RENAME,
    PHASE_DONE,
};

struct moving {
    struct job job;
    const struct move_key_args *args;
    write_done_fn *done;
    void *arg;

    enum phase phase;
    struct move_check moves;
    struct buf ceilings;
    struct record_copy dir;
    struct write_result res;
};

/* A move that is refused must make no directories. If the target exists, so do they. */
static bool would_create(const struct rename_args *a, const struct record *source)
{
    struct record next = *source;

    return record_is_live(source) && a->check(a->ctx, source) == 0 &&
           a->edit(a->ctx, source, &(struct record){0}, &next) == 0;
}

static void on_ceilings_read(void *arg, int err, const struct err *why)
{
    struct moving *m = arg;
    bool is_plain =
        m->ceilings.len == 0 && inherit_is_needless(m->args->inherits, m->args->rename.to);

    m->phase = is_plain ? PHASE_RENAME : PHASE_READ;
    job_resume(m, err, why);
}

static void on_read(void *arg, struct read_result *res)
{
    struct moving *m = arg;
    bool creates = res->err == 0 && would_create(&m->args->rename, &res->rec.rec);

    m->phase = !creates ? PHASE_RENAME : m->ceilings.len > 0 ? PHASE_LIMIT : PHASE_DIRECTORIES;
    job_resume(m, res->err, &res->why);
}

static void on_directories(void *arg, int err, const struct err *why)
{
    struct moving *m = arg;

    m->phase = m->phase == PHASE_LIMIT ? PHASE_DIRECTORIES : PHASE_RENAME;
    job_resume(m, err, why);
}

static void on_renamed(void *arg, struct write_result *res)
{
    struct moving *m = arg;

    m->phase = PHASE_DONE;
    write_result_take(&m->res, res);
    job_resume(m, 0, NULL);
}

static void moving_step(struct job *job)
{
    struct moving *m = (struct moving *)job;
    const struct rename_args *a = &m->args->rename;
    const struct read_args read = {.key = a->from, .scope = a->scope, .as_keys = true};
    const struct ceilings_args ceilings = {a->from, a->to, .ceilings = &m->ceilings};

    if (m->phase == PHASE_AWAIT_MOVES) {
        m->phase = PHASE_CEILINGS;
        m->moves = MOVE_CHECK_OF_KEYS;
        move_check_path(&m->moves, a->from);
        move_check_path(&m->moves, a->to);
        job_await(job, client_check_moves(job->op.c, &m->moves, job_resume, m));
    } else if (m->phase == PHASE_CEILINGS) {
        job_await(job, ceilings_read_dirs(job->op.c, &ceilings, on_ceilings_read, m));
    } else if (m->phase == PHASE_LIMIT) {
        job_await(job, ceilings_make_dirs(&job->op, &m->ceilings, on_directories, m));
    } else if (m->phase == PHASE_READ) {
        job_await(job, client_read(job->op.c, &read, on_read, m));
    } else if (m->phase == PHASE_DIRECTORIES) {
        job_await(job, inherit_find(&job->op, m->args->inherits, &m->dir, on_directories, m));
    } else if (m->phase == PHASE_RENAME) {
        job->op.deadline_us = UINT64_MAX; /* the rename has its own */
        op_wake_at(&job->op, UINT64_MAX);
        job_await(job, client_rename(job->op.c, a, on_renamed, m));
    } else {
        job_finish(job, 0);
    }
}

static void moving_finish(struct job *job, int err)
{
    struct moving *m = (struct moving *)job;

    if (m->phase != PHASE_DONE)
        m->res = (struct write_result){.err = err, .certain = true, .why = job->why};
    m->done(m->arg, &m->res);
    write_result_fini(&m->res);
    record_copy_fini(&m->dir);
    buf_fini(&m->ceilings);
    move_check_fini(&m->moves);
}

struct op *client_move_key(struct client *c, const struct move_key_args *args, write_done_fn *done,
                           void *arg)
{
    static const struct job_type type = {sizeof(struct moving), OP_OF_NODE, moving_step,
                                         moving_finish};
    struct moving *m = job_new(&type, c, args->rename.to, 0);

    if (m == NULL)
        return NULL;
    m->args = args;
    m->done = done;
    m->arg = arg;
    return &m->job.op;
}
