/* stored.c - runs the client's operations directly, on an I/O thread. */
#include "fs/core/stored.h"

struct direct_call {
    enum { DIRECT_READ, DIRECT_LIST, DIRECT_WRITE } kind;
    const void *args;
    void *out;
    op_done_fn *done;
    void *done_arg;
};

static void on_read(void *arg, struct read_result *res)
{
    struct direct_call *call = arg;
    struct read_result *out = call->out;

    *out = *res;
    *res = (struct read_result){0};
    call->done(call->done_arg, out->err, &out->why);
}

static void on_listed(void *arg, struct list_result *res)
{
    struct direct_call *call = arg;

    *(bool *)call->out = res->n > 0;
    call->done(call->done_arg, res->err, &res->why);
}

static void on_written(void *arg, struct write_result *res)
{
    struct direct_call *call = arg;

    call->done(call->done_arg, res->err, &res->why);
}

static struct op *start(struct client *c, void *ctx, op_done_fn *done, void *arg)
{
    struct direct_call *call = ctx;

    call->done = done;
    call->done_arg = arg;
    if (call->kind == DIRECT_READ)
        return client_read(c, call->args, on_read, call);
    if (call->kind == DIRECT_LIST)
        return client_list(c, call->args, on_listed, call);
    return write_begin(c, call->args, on_written, call);
}

static int run(struct fs *fs, struct caller *who, struct direct_call call)
{
    return cluster_run(fs->cluster, start, &call, who->waiter, &who->why);
}

int stored_read(struct fs *fs, struct caller *who, const struct read_args *args,
                struct read_result *out)
{
    read_result_fini(out);
    *out = (struct read_result){0};
    return run(fs, who, (struct direct_call){.kind = DIRECT_READ, .args = args, .out = out});
}

int stored_has_keys(struct fs *fs, struct caller *who, struct span prefix, bool *out)
{
    struct list_args args = {.prefix = prefix, .marker_first = true, .limit = 1, .probes = true};

    return run(fs, who, (struct direct_call){.kind = DIRECT_LIST, .args = &args, .out = out});
}

int stored_write(struct fs *fs, struct caller *who, const struct write_args *args)
{
    return run(fs, who, (struct direct_call){.kind = DIRECT_WRITE, .args = args});
}
