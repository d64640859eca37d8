/* completion.c - loads the origins of a batch's partial blocks, and makes all its blocks whole. */
#include "common/client/blocks/blocks_impl.h"
#include "common/host/budgets.h"

struct completion {
    struct job job;
    struct completion_args args;
    struct block_pool pool;
};

/* Lists the origins from this block on as missing, so that one request serves many of them. */
static void request_origins(struct completion *c, unsigned first)
{
    const struct block_batch *batch = c->args.batch;
    uint64_t n_max = memory_budget(MEMORY_REWRITE) / BLOCK_LEN_MAX;

    block_pool_clear(&c->pool);
    for (unsigned i = first; i < batch->n && c->pool.n_missing < n_max; i++)
        if (batch->blocks[i].is_partial)
            (void)block_pool_get(&c->pool, batch->blocks[i].origin, &(struct value){0});
}

static void completion_step(struct job *job)
{
    struct completion *c = container_of(job, struct completion, job);
    const struct block_batch *batch = c->args.batch;
    struct block_batch *out = c->args.out;
    int err = 0;

    while (err == 0 && out->n < batch->n) {
        struct value origin = {0};

        if (batch->blocks[out->n].is_partial)
            err = block_pool_get(&c->pool, batch->blocks[out->n].origin, &origin);
        if (err == 0)
            err = block_batch_add_whole(out, batch, out->n, value_span(origin));
    }
    if (err != -EAGAIN) {
        job_finish(job, err);
        return;
    }
    request_origins(c, out->n);
    if (c->pool.n_missing > 0)
        job_await(job, block_load(job, c->args.donors, MESSAGE_NODE_NONE, &c->pool));
    else /* another thread has just cached them */
        job_yield(job);
}

static void completion_finish(struct job *job, int err)
{
    (void)err;
    block_pool_clear(&container_of(job, struct completion, job)->pool);
}

struct op *batch_complete(struct client *c, const struct completion_args *args, op_done_fn *done,
                          void *arg)
{
    static const struct job_type type = {sizeof(struct completion), OP_OF_NODE, completion_step,
                                         completion_finish};
    struct completion *job = job_new(&type, c, args->key, args->timeout_ms);

    if (job == NULL)
        return NULL;
    job->args = *args;
    job->pool.cache = c->opts.cache;
    job->job.done = done;
    job->job.arg = arg;
    return &job->job.op;
}
