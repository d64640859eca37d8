/*
 * read_via.c - a READ of a key that is likely to be a certain alias, which begins at the home.
 *
 * If the home has the link id, the name stands for it at that moment (read_alias.c), so the alias
 * need not be read. Any other outcome says nothing about the name, and an ordinary READ follows.
 */
#include "common/base/minmax.h"
#include "common/client/link/link_impl.h"
#include "common/proto/scope.h"

struct via_read {
    struct job job;
    struct read_args args; /* borrows from the job, and from `home` */
    struct buf home;
    read_done_fn *done;
    void *arg;
    struct read_result res;
};

bool read_may_go_via(const struct client *c, const struct read_args *args)
{
    /* These concern the name's own record, or would need more time than the detour leaves. */
    if (args->via.id == 0 || args->raw || args->resolve || args->prepare || args->file != 0 ||
        !ballot_is_none(args->pin) || args->length > INLINE_VALUE_MAX || c->opts.seals != NULL)
        return false;
    return (args->scope == NULL || scope_allows_key(args->scope, ROLE_READ_ONLY, args->via.home)) &&
           client_quorum_is_fit(c, args->via.home);
}

static void take_result(struct via_read *v, struct read_result *res)
{
    v->res = *res;
    *res = (struct read_result){0};
}

static void on_name_read(void *arg, struct read_result *res)
{
    struct via_read *v = arg;

    take_result(v, res);
    job_resume(v, v->res.err, &v->res.why);
}

/* The job has no deadline, so that the last read may end in its own way. */
static uint32_t time_left_ms(const struct via_read *v)
{
    const struct op *op = &v->job.op;
    uint64_t spent_ms = (transport_now_us(op->c->opts.transport) - op->began_us) / 1000;

    return op_timeout_ms(op) - (uint32_t)min_u64(spent_ms, op_timeout_ms(op) / 2);
}

static void on_home_read(void *arg, struct read_result *home)
{
    struct via_read *v = arg;
    struct alias alias = v->args.via;
    struct read_result *res = &v->res;

    if (home->err == 0 && !home->lone && record_has_link(&home->rec.rec, alias.group, alias.id)) {
        take_result(v, home);
        buf_add_span(&res->home, read_result_key(res, alias.home));
        buf_fini(&res->moved_to);
        res->link_id = alias.id;
        job_resume(v, res->home.err, &res->why);
    } else if (v->job.ending) {
        job_resume(v, home->err, &home->why);
    } else {
        v->args.via = (struct alias){0};
        v->args.timeout_ms = time_left_ms(v);
        v->job.child = NULL;
        job_await(&v->job, above(&v->job.op)->client_read(v->job.op.c, &v->args, on_name_read, v));
    }
}

static void via_step(struct job *job)
{
    job_finish(job, 0); /* a read has brought the result */
}

static void via_finish(struct job *job, int err)
{
    struct via_read *v = (struct via_read *)job;

    v->res.err = err;
    v->res.why = job->why;
    if (v->done != NULL)
        v->done(v->arg, &v->res);
    read_result_fini(&v->res);
    buf_fini(&v->home);
}

struct op *read_via(struct client *c, const struct read_args *args, read_done_fn *done, void *arg)
{
    static const struct job_type type = {sizeof(struct via_read), OP_OF_NODE, via_step, via_finish};
    struct via_read *v = job_new(&type, c, args->key, args->timeout_ms);
    struct read_args of_home;
    struct op *first;

    if (v == NULL)
        return NULL;
    buf_add_span(&v->home, args->via.home);
    v->args = *args;
    v->args.key = buf_span(&v->job.op.key);
    v->args.via.home = buf_span(&v->home);
    of_home = read_args_of_home(args, &args->via);
    of_home.unchecked = args->peek; /* the lookups of one name would use up the rate of checks */
    of_home.timeout_ms = op_timeout_ms(&v->job.op) / 2 + 1;
    first = v->home.err == 0 ? above(&v->job.op)->client_read(c, &of_home, on_home_read, v) : NULL;
    if (!job_begin_with(&v->job, first))
        return NULL;
    v->done = done;
    v->arg = arg;
    return &v->job.op;
}
