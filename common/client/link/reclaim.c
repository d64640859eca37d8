/*
 * reclaim.c - makes an ordinary record of a file's last alias. A home does not know the names of
 * its aliases, so this is left to a reader whose token has the name, but not the home, and to
 * the nodes if the two are under different quotas.
 */
#include "common/client/link/link_impl.h"

enum reclaim_phase { RECLAIM_READ, RECLAIM_RETURN, RECLAIM_DONE };

struct reclaim {
    struct job job;
    enum reclaim_phase phase;
    struct read_result found;
    struct home_move move;
};

static void on_read(void *arg, struct read_result *res)
{
    struct reclaim *r = arg;
    const struct record *file = &r->found.rec.rec;

    r->found = *res;
    *res = (struct read_result){0};
    r->phase = file->links.role == LINK_INTERNAL_HOME && record_n_links(file) == 1 ? RECLAIM_RETURN
                                                                                   : RECLAIM_DONE;
    job_resume(r, r->found.err, &r->found.why);
}

static void on_returned(void *arg, struct write_result *res, struct write_result *sources)
{
    struct reclaim *r = arg;

    (void)sources;
    r->phase = RECLAIM_DONE;
    job_resume(r, res->err == LINKS_CHANGED ? 0 : res->err, &res->why);
}

static void reclaim_step(struct job *job)
{
    struct reclaim *r = (struct reclaim *)job;
    struct read_args args = {.key = buf_span(&job->op.key), .timeout_ms = op_left_ms(&job->op)};
    struct alias last = read_result_alias(&r->found);

    switch (r->phase) {
    case RECLAIM_READ:
        job_await(job, above(&job->op)->client_read(job->op.c, &args, on_read, r));
        break;
    case RECLAIM_RETURN:
        home_plan_return(&r->move, args.key, &last, args.timeout_ms);
        job_await(job, transaction_start(job->op.c, &r->move.txn, on_returned, r));
        break;
    case RECLAIM_DONE:
        job_finish(job, 0);
        break;
    }
}

static void reclaim_finish(struct job *job, int err)
{
    struct reclaim *r = (struct reclaim *)job;

    (void)err;
    read_result_fini(&r->found);
    home_move_fini(&r->move);
}

struct op *home_reclaim(struct op *parent, op_done_fn *done, void *arg)
{
    static const struct job_type type = {sizeof(struct reclaim), OP_OF_KEY, reclaim_step,
                                         reclaim_finish};
    struct reclaim *r = job_new_child(&type, parent, done, arg);

    return r != NULL ? &r->job.op : NULL;
}
