/* delegate.c - sends a READ with MSG_SETTLE to the key's replicas in turn, until one succeeds. */
#include "common/client/round/delegate.h"

#include <errno.h>

#include "common/client/round/ask.h"

struct delegation {
    struct job job;
    uint32_t flags;
    struct extensions ext;
    struct record_copy *out; /* may be NULL */
    unsigned n_tries, next;
    bool settled, backs_off;
};

static void on_answer(void *arg, struct ask_result *res)
{
    struct delegation *d = arg;
    int err = res->err == -EACCES || res->err == -ENOSPC || res->err == -EOPNOTSUPP ? res->err : 0;

    d->settled = res->err == 0;
    d->backs_off = res->err != -ECHRNG;
    d->job.why = res->why;
    if (d->settled && d->out != NULL) {
        record_copy_fini(d->out);
        err = record_copy(&res->answer->record, d->out);
    }
    job_resume(d, err, &res->why);
}

static void ask_next(struct delegation *d)
{
    struct op *op = &d->job.op;
    const struct client_opts *opts = &op->c->opts;
    const struct layout *l = client_layout(op->c);
    struct message m = {
        .kind = MSG_READ, .flags = d->flags, .ext = d->ext, .key = buf_span(&op->key)};
    /* Half of the time is left for another node, should this one hang. */
    struct ask_args args = {.m = &m, .timeout_ms = op_left_ms(op) / 2 + 1, .layout = l};
    unsigned n = ring_n_replicas(l->ring);

    for (unsigned i = 0; i < n && (i == 0 || !health_fit(opts->health, args.node)); i++)
        args.node = ring_replicas(l->ring, m.key)[d->next++ % n];
    job_await(&d->job, client_ask(op->c, &args, on_answer, d));
}

static void delegation_step(struct job *job)
{
    struct delegation *d = (struct delegation *)job;
    struct op *op = &job->op;

    if (d->settled) {
        job_finish(job, 0);
    } else if (d->backs_off) {
        d->backs_off = false;
        op_wake_at(op, transport_now_us(op->c->opts.transport) + op_backoff_us(op, d->n_tries++));
    } else {
        ask_next(d);
    }
}

static struct op *delegate(struct op *parent, uint32_t flags, struct record_copy *out,
                           op_done_fn *done, void *arg)
{
    static const struct job_type type = {sizeof(struct delegation), OP_OF_KEY, delegation_step,
                                         NULL};
    struct delegation *d = job_new_child(&type, parent, done, arg);

    if (d == NULL)
        return NULL;
    d->flags = flags;
    d->out = out;
    return &d->job.op;
}

struct op *delegate_settle(struct op *parent, struct record_copy *out, op_done_fn *done, void *arg)
{
    return delegate(parent, MSG_SETTLE, out, done, arg);
}

struct op *delegate_resolve(struct op *parent, op_done_fn *done, void *arg)
{
    return delegate(parent, MSG_SETTLE | MSG_RESOLVE, NULL, done, arg);
}

struct op *delegate_parents(struct op *parent, op_done_fn *done, void *arg)
{
    return delegate(parent, MSG_SETTLE | MSG_PARENTS, NULL, done, arg);
}

struct op *delegate_moves(struct op *parent, uint64_t wait_us, struct record_copy *out,
                          op_done_fn *done, void *arg)
{
    struct op *op = delegate(parent, MSG_SETTLE, out, done, arg);

    if (op == NULL)
        return NULL;
    extension_require(&container_of(op, struct delegation, job.op)->ext, EXT_CHECK_MOVES, 1);
    op->deadline_us += 4 * wait_us; /* a node gets half of it, and then has the move to complete */
    return op;
}
