/*
 * stage_batch.c - stores a batch in as many messages as the link calls for.
 *
 * Whole data blocks depend on nothing, so *slices* of them travel side by side, and by different
 * routes. Each is cut when it can be sent, to follow a changing link. The last message has all
 * other blocks, and waits for the slices. On a fast link it is the only one.
 *
 * For a slow link the batch is compressed first (compression.h), so that a slice's length is what
 * the link carries. Shorter messages would never measure it, and each costs the replicas a file.
 */
#include "common/base/minmax.h"
#include "common/client/blocks/blocks_impl.h"
#include "common/client/blocks/lease.h"
#include "common/client/blocks/stage.h"

#define SLICES_MAX 16U /* under way */

enum slicing_phase { PHASE_PLANNING, PHASE_COMPRESSING, PHASE_SLICES, PHASE_LAST_MESSAGE };

struct slicing {
    struct job job;
    struct stage_blocks blocks;
    enum slicing_phase phase;
    struct lineup replicas;
    struct block_batch compressed; /* or empty */
    unsigned next;                 /* the first block of the batch that is in no message yet */
    uint64_t len_left;             /* of the data blocks from there on */
    struct block_lease *lease;     /* of the data blocks, which may wait long for their parents */
    struct block_batch slices[SLICES_MAX], rest;
    struct window window;
    int err; /* of the first slice that failed */
};

static void on_slice_stored(void *arg, int err, const struct err *why)
{
    struct window_slot *slot = arg;
    struct slicing *s = slot->window->owner;

    if (err == 0) {
        op_renew(&s->job.op);
    } else if (s->err == 0) {
        s->err = err;
        s->job.why = *why;
    }
    block_batch_fini(&s->slices[slot->index]);
    job_slot_ended(slot);
}

static bool belongs_in_slice(const struct block *b)
{
    return b->ref.level == 0 && b->unchanged == 0;
}

/* Moves the next data blocks into the slice. Equal lengths avoid a tiny last one. */
static int cut_slice(struct slicing *s, uint64_t len_max, struct block_batch *slice)
{
    const struct block_batch *batch = s->blocks.batch;
    uint64_t n = min_u64((s->len_left + len_max - 1) / len_max, s->len_left / STAGE_LEN_MIN);
    uint64_t len = n > 1 ? s->len_left / n / BLOCK_LEN_MAX * BLOCK_LEN_MAX : s->len_left;
    int err = 0;

    for (; err == 0 && slice->bytes.len < len && slice->n < BLOCK_FETCH_MAX; s->next++)
        if (belongs_in_slice(&batch->blocks[s->next]))
            err = block_batch_add_from(slice, batch, s->next);
    s->len_left -= slice->bytes.len;
    return err;
}

static int start_slice(struct slicing *s, const struct stage_plan *plan)
{
    struct window_slot *slot = window_enter(&s->window, NULL, 0);
    struct stage_blocks slice = s->blocks;
    struct op *op = NULL;

    slice.batch = &s->slices[slot->index];
    s->blocks.is_first = false;
    if (cut_slice(s, min_u64(plan->message_len, FETCH_LEN_MAX), &s->slices[slot->index]) == 0)
        op = stage_message(&s->job, &slice, plan->route, on_slice_stored, slot);
    return window_begun(slot, op);
}

/* One slice keeps this batch's place in the queue. Further ones only fill an idle link. */
static bool wants_slice(const struct slicing *s, const struct stage_plan *plan)
{
    if (s->len_left == 0 || !window_has_room(&s->window, 0))
        return false;
    for (struct window_slot *at = NULL; (at = window_next(&s->window, at)) != NULL;)
        if (stage_message_is_uploading(at->op))
            return plan->has_room;
    return true;
}

static int begin_slices(struct slicing *s)
{
    const struct block_batch *batch = s->blocks.batch;
    struct op *op = &s->job.op;
    struct block_lease_args lease = {.key = buf_span(&op->key)};
    struct buf refs = {0};
    int err = 0;

    s->phase = PHASE_SLICES;
    for (unsigned i = 0; err == 0 && i < batch->n; i++) {
        if (!belongs_in_slice(&batch->blocks[i]))
            err = block_batch_add_from(&s->rest, batch, i);
        else
            block_ref_encode(&refs, batch->blocks[i].ref);
    }
    s->len_left = batch->bytes.len - s->rest.bytes.len;
    lease.roots = buf_span(&refs);
    if (err == 0 && refs.err == 0)
        s->lease = block_lease_new(op->c->blocks->renewer, &lease);
    buf_fini(&refs);
    return s->lease != NULL ? 0 : -ENOMEM;
}

static void send_last(struct slicing *s, const struct block_batch *last)
{
    s->phase = PHASE_LAST_MESSAGE;
    s->blocks.batch = last;
    if (last->n == 0)
        job_finish(&s->job, 0);
    else
        job_await(&s->job, stage_message(&s->job, &s->blocks, ROUTE_DIRECT, job_resume, &s->job));
}

/* Goes by the plain length, which each replica of a direct message has to expand. */
static bool fits_one_message(const struct block_batch *batch, const struct stage_plan *plan)
{
    return batch->bytes.len + batch->saved_len - batch->deltas_len <= plan->whole_len;
}

static void slicing_step(struct job *job)
{
    struct slicing *s = container_of(job, struct slicing, job);
    int err = s->err < 0 ? s->err : op_line_up(&job->op, &s->replicas);
    struct stage_plan plan;

    if (err < 0 || s->phase == PHASE_LAST_MESSAGE) {
        job_finish(job, err);
        return;
    }
    if (s->phase == PHASE_PLANNING &&
        compression_choose(job->op.c, &s->replicas, s->blocks.batch)) {
        s->phase = PHASE_COMPRESSING;
        job_await(job, compression_start(job, s->blocks.batch, &s->compressed));
        return;
    }
    if (s->phase == PHASE_COMPRESSING)
        s->blocks.batch = &s->compressed;
    plan = stage_plan(job->op.c, &s->replicas);
    if (s->phase != PHASE_SLICES && fits_one_message(s->blocks.batch, &plan)) {
        send_last(s, s->blocks.batch);
    } else if (s->phase != PHASE_SLICES || wants_slice(s, &plan)) {
        s->err = s->phase != PHASE_SLICES ? begin_slices(s) : start_slice(s, &plan);
        op_wake_at(&job->op, transport_now_us(job->op.c->opts.transport) + 1); /* after the slice */
    } else if (s->window.n == 0) {
        send_last(s, &s->rest);
    }
}

static void slicing_finish(struct job *job, int err)
{
    struct slicing *s = container_of(job, struct slicing, job);

    (void)err;
    for (unsigned i = 0; i < SLICES_MAX; i++)
        block_batch_fini(&s->slices[i]);
    block_batch_fini(&s->rest);
    compression_release(job->op.c, &s->compressed);
    block_lease_free(s->lease);
    lineup_fini(&s->replicas);
}

struct op *stage_batch(struct job *parent, const struct stage_blocks *blocks)
{
    static const struct job_type type = {sizeof(struct slicing), OP_OF_KEY, slicing_step,
                                         slicing_finish};
    struct slicing *s = job_new_child(&type, &parent->op, job_resume, parent);

    if (s == NULL)
        return NULL;
    s->blocks = *blocks;
    window_init(&s->window, s, SLICES_MAX, UINT64_MAX);
    s->job.window = &s->window;
    return &s->job.op;
}
