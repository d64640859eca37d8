/* client_fetch.c - reads a part of a pinned value, or finds its holes. */
#include <assert.h>

#include "common/base/minmax.h"
#include "common/client/blocks/blocks_impl.h"
#include "common/client/blocks/tree.h"

#define SEEK_POOL_BYTES_MAX (1u << 20)

void fetch_result_fini(struct fetch_result *r)
{
    value_fini(&r->value);
}

static bool wants_bytes(const struct fetch_args *args)
{
    return args->what == FETCH_BYTES || args->what == FETCH_EXCERPT;
}

static void fetch_tree(struct fetch *f)
{
    const struct pinned *s = f->args.from;
    int err;

    if (f->args.what == FETCH_EXCERPT && f->args.length > 0) {
        err = tree_read_excerpt(&f->pool, s->root, f->args.offset, f->args.length, &f->res.value);
    } else if (wants_bytes(&f->args)) {
        err = tree_read(&f->pool, s->root, f->args.offset, f->args.length, &f->res.value);
    } else {
        err = tree_seek(&f->pool, s->root, f->args.what == FETCH_NEXT_HOLE, s->size, &f->res.found);
        block_pool_trim(&f->pool, SEEK_POOL_BYTES_MAX);
    }
    if (err != -EAGAIN) {
        job_finish(&f->job, err);
        return;
    }
    donors_add(&f->donors, buf_span(&s->key));
    if (f->donors.err < 0)
        job_finish(&f->job, f->donors.err);
    else
        job_await(&f->job, block_load(&f->job, buf_span(&f->donors), MESSAGE_NODE_NONE, &f->pool));
}

static void fetch_step(struct job *job)
{
    struct fetch *f = container_of(job, struct fetch, job);
    const struct pinned *s = f->args.from;
    struct value local;

    if (s != NULL && s->kind == PINNED_TREE) {
        fetch_tree(f);
        return;
    }
    if (f->args.what == FETCH_NEXT_HOLE) {
        f->res.found = pinned_size(s); /* only trees have holes */
    } else if (pinned_bytes(s, &local)) {
        f->res.value = value_slice(local, f->args.offset, f->args.length);
    } else if (s != NULL && f->res.value.len < f->args.length) {
        job->op.c->blocks->hooks->fetch_flat(f);
        return;
    }
    job_finish(job, 0);
}

static void fetch_finish(struct job *job, int err)
{
    struct fetch *f = container_of(job, struct fetch, job);

    block_pool_clear(&f->pool);
    buf_fini(&f->donors);
    f->res.err = err;
    f->res.why = job->why;
    f->done(f->arg, &f->res);
    fetch_result_fini(&f->res);
}

struct op *client_fetch(struct client *c, const struct fetch_args *args, fetch_done_fn *done,
                        void *arg)
{
    static const struct job_type type = {sizeof(struct fetch), OP_OF_NODE, fetch_step,
                                         fetch_finish};
    struct span key = args->from != NULL ? buf_span(&args->from->key) : (struct span){0};
    struct fetch *f = job_new(&type, c, key, args->timeout_ms);
    uint64_t size = pinned_size(args->from);

    if (f == NULL)
        return NULL;
    if (key.len > 0)
        op_needs(&f->job.op, OP_OF_REPLICA);
    f->args = *args;
    f->args.offset = f->res.found = min_u64(args->offset, size);
    f->args.length = wants_bytes(args) ? min_u64(args->length, size - f->args.offset) : 0;
    assert(f->args.length <= FETCH_LEN_MAX);
    f->pool.cache = c->opts.cache;
    f->pool.is_striped = size > STRIPE_LEN;
    f->any_version = !pinned_is_retained(args->from);
    f->done = done;
    f->arg = arg;
    return &f->job.op;
}
