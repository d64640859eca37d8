/* naming.c - plans, commits, and plans again if the names have changed. */
#include "common/client/link/naming.h"

#define LOOKS_MAX 64u

int naming_evict(struct naming *n, struct span key, uint64_t group)
{
    int err = home_plan_eviction(&n->move, n->job.op.c, key, group, n->timeout_ms);

    n->txn = &n->move.txn;
    return err < 0 ? err : NAMING_EVICT;
}

void naming_report_home(struct naming *n, struct span key, struct write_result *home)
{
    struct write_result *res = &n->res;

    write_result_fini(res);
    res->rec = home->rec;
    res->pinned = home->pinned;
    home->rec = (struct record_copy){0};
    home->pinned = NULL;
    buf_add_span(&res->home, key);
    if (res->home.err < 0 || ballot_is_none(res->rec.rec.version)) {
        write_result_fini(res);
        res->rec_is = WRITE_SUPERSEDED;
    }
}

static void on_read(void *arg, struct read_result *res)
{
    struct naming *n = arg;
    struct name *name = n->phase == NAMING_READ_FROM ? &n->from : &n->to;

    read_result_fini(&name->found);
    name->found = *res;
    *res = (struct read_result){0};
    n->phase = n->phase == NAMING_READ_FROM ? NAMING_READ_TO : NAMING_PLAN;
    job_resume(n, name->found.err, &name->found.why);
}

static struct op *start_read(struct naming *n, const struct name *name, uint64_t file)
{
    struct read_args args = {.key = name->key,
                             .file = file,
                             .prepare = true,
                             .scope = n->scope,
                             .timeout_ms = n->timeout_ms};

    return above(&n->job.op)->client_read(n->job.op.c, &args, on_read, n);
}

static void on_transaction(void *arg, struct write_result *res, struct write_result *sources)
{
    struct naming *n = arg;

    if (n->phase == NAMING_TIDY) {
        n->phase = NAMING_DONE;
    } else if (res->err == LINKS_CHANGED || n->phase == NAMING_EVICT) {
        n->phase = NAMING_READ_FROM;
        job_resume(n, res->err == LINKS_CHANGED ? 0 : res->err, &res->why);
        return;
    } else {
        write_result_take(&n->res, res);
        n->phase = n->res.err == 0 ? n->type->report(n, sources) : NAMING_DONE;
    }
    job_resume(n, 0, NULL);
}

void naming_step(struct job *job)
{
    struct naming *n = (struct naming *)job;
    int next = n->phase == NAMING_PLAN ? n->type->plan(n) : (int)n->phase;

    if (next == NAMING_READ_FROM && n->n_looks++ == LOOKS_MAX)
        next = err_set(&job->why, -EBUSY, "other writers kept changing the names");
    if (next < 0) {
        job_finish(job, next);
        return;
    }
    n->phase = (enum naming_phase)next;
    if (n->phase == NAMING_READ_FROM)
        job_await(job, start_read(n, &n->from, n->file));
    else if (n->phase == NAMING_READ_TO)
        job_await(job, start_read(n, &n->to, 0));
    else if (n->phase == NAMING_DONE)
        job_finish(job, 0);
    else
        job_await(job, transaction_start(job->op.c, n->txn, on_transaction, n));
}

void naming_finish(struct job *job, int err)
{
    struct naming *n = (struct naming *)job;

    if (n->phase != NAMING_DONE && n->phase != NAMING_TIDY)
        n->res = (struct write_result){.err = err, .certain = true, .why = job->why};
    n->done(n->arg, &n->res);
    write_result_fini(&n->res);
    read_result_fini(&n->from.found);
    read_result_fini(&n->to.found);
    home_move_fini(&n->move);
}

void *naming_new(const struct naming_type *type, struct client *c, struct span from, struct span to,
                 uint32_t timeout_ms, write_done_fn *done, void *arg)
{
    struct naming *n = job_new(&type->job, c, to, timeout_ms);

    if (n == NULL)
        return NULL;
    n->job.op.deadline_us = UINT64_MAX;
    n->type = type;
    n->done = done;
    n->arg = arg;
    n->timeout_ms = timeout_ms;
    n->from.key = from;
    n->to.key = to;
    return n;
}
