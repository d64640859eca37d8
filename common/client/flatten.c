/*
 * flatten.c - gathers the bytes of a layout into one value, a window at a time. A large value goes
 * to a temporary file (spool.h).
 */
#include <string.h>

#include "common/base/minmax.h"
#include "common/client/job.h"
#include "common/io/spool.h"
#include "common/proto/sums.h"

struct flattening {
    struct job job;
    struct flatten_args args;
    struct blob *blob; /* NULL if nothing needs to be copied */
    struct sums *sums; /* or NULL */
    uint64_t at;
    /* the bytes fetched last; the extents of a patched value take turns with its base */
    const struct snapshot *window_source;
    uint64_t window_offset;
    struct value window;
};

static bool is_in_one_piece(const struct flatten_args *args)
{
    const struct layout *l = args->layout;

    return !args->to_file && l->n == 1 && layout_bytes_from(l, SNAPSHOT_LOCAL) == l->size;
}

static int spool_failed(struct flattening *f, int err)
{
    return err_set(&f->job.why, err, "temporary file in %s: %s", spool_get_dir(), strerror(-err));
}

static int append(struct flattening *f, struct span bytes)
{
    int err = f->blob != NULL ? spool_write(f->blob, f->at, bytes) : 0;

    if (f->sums != NULL)
        sums_add(f->sums, bytes);
    f->at += bytes.len;
    return err < 0 ? spool_failed(f, err) : 0;
}

static void on_window(void *arg, struct fetch_result *res)
{
    struct flattening *f = arg;

    f->window = value_ref(res->value);
    job_resume(&f->job, res->err, &res->why);
}

static void fetch_window(struct flattening *f)
{
    const struct layout *l = f->args.layout;
    const struct extent *e = &l->extents[layout_find(l, f->at)];
    uint64_t from = extent_source_at(e, f->at);
    struct fetch_args args = {
        .from = e->source,
        .offset = from,
        .length = min_u64(FETCH_LEN_MAX - from % CHUNK_SIZE, l->size - f->at),
        .timeout_ms = op_timeout_ms(&f->job.op),
    };

    value_fini(&f->window);
    f->window_source = e->source;
    f->window_offset = from;
    job_await(&f->job, client_fetch(f->job.op.c, &args, on_window, f));
}

/* Appends some bytes, up to the offset `end`. -EAGAIN: they must be fetched first. */
static int append_next(struct flattening *f, uint64_t end)
{
    static const uint8_t zeros[BLOCK_LEN_MAX];
    const struct layout *l = f->args.layout;
    size_t i = layout_find(l, f->at), from, n;
    const struct extent *e = &l->extents[i];
    uint64_t zeros_end = i < l->n ? min_u64(e->offset, end) : end;
    struct value bytes;
    int err;

    if (f->at < zeros_end)
        return append(f, span_of(zeros, min_u64(sizeof(zeros), zeros_end - f->at)));
    from = extent_source_at(e, f->at);
    bytes = e->source->bytes;
    if (e->source == f->window_source && from >= f->window_offset) {
        bytes = f->window;
        from -= f->window_offset;
    }
    if (from >= bytes.len)
        return -EAGAIN;
    n = min_u64(bytes.len - from, min_u64(extent_end(e), end) - f->at);
    err = append(f, span_of(bytes.data + from, n));
    spool_pass(bytes, from, from + n);
    return err;
}

static int reserve(struct flattening *f)
{
    size_t size = f->args.layout->size;
    int err;

    if (f->blob != NULL || is_in_one_piece(&f->args))
        return 0;
    err = f->args.to_file ? spool_new_file(size, &f->blob) : spool_reserve(&f->blob, 0, size);
    return err < 0 ? spool_failed(f, err) : 0;
}

static int deliver(struct flattening *f)
{
    struct span sums;

    if (f->sums != NULL) {
        if (sums_end(f->sums, &sums) < 0)
            return -ENOMEM;
        buf_add_span(f->args.sums, sums);
        if (f->args.sums->err < 0)
            return -ENOMEM;
    }
    if (f->blob == NULL)
        return layout_join(f->args.layout, f->args.value);
    spool_seal(f->blob);
    *f->args.value = (struct value){blob_ref(f->blob), f->blob->data, f->at};
    return 0;
}

static void flatten_step(struct job *job)
{
    struct flattening *f = container_of(job, struct flattening, job);
    uint64_t size = f->args.layout->size, end = min_u64(size, f->at + CHUNK_SIZE);
    int err = reserve(f);

    while (err == 0 && f->at < end)
        err = append_next(f, end);
    if (err == -EAGAIN) {
        fetch_window(f);
    } else if (err == 0 && f->at < size) {
        op_progress(&job->op, CHUNK_SIZE);
        job_yield(job);
    } else {
        job_finish(job, err < 0 ? err : deliver(f));
    }
}

static void flatten_finish(struct job *job, int err)
{
    struct flattening *f = container_of(job, struct flattening, job);

    (void)err;
    value_fini(&f->window);
    blob_unref(f->blob);
    sums_free(f->sums);
}

struct op *flatten(struct op *parent, const struct flatten_args *args, job_done_fn *done, void *arg)
{
    static const struct job_type type = {sizeof(struct flattening), OP_OF_NODE, flatten_step,
                                         flatten_finish};
    struct flattening *f = job_new_child(&type, parent, done, arg);

    if (f == NULL)
        return NULL;
    f->args = *args;
    if (args->sums != NULL) {
        f->sums = sums_new();
        if (f->sums == NULL)
            op_fail_soon(&f->job.op, -ENOMEM);
    }
    return &f->job.op;
}
