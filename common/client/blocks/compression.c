/* compression.c - the queue of batches that are being compressed, and the choice to compress. */
#include "common/client/blocks/compression.h"

#include <assert.h>

#include "common/base/minmax.h"
#include "common/client/blocks/blocks_impl.h"
#include "common/client/round/bandwidth.h"
#include "common/host/budgets.h"
#include "common/proto/encodings/compressed.h"

#define STEP_BLOCKS 8U /* about a millisecond */
/* Only plain blocks measure the link. So after this much, a batch tries one that may be fast. */
#define TRIAL_AFTER_LEN (64U << 20)
#define TRIAL_LEN_MIN (2U << 20)
#define TRIAL_RATE_MIN 50000000U /* bytes a second */

struct compressing {
    struct job job;
    struct list link; /* in compressions.queue */
    const struct block_batch *batch;
    struct block_batch *out;
    struct compressor compressor;
};

void compressions_init(struct compressions *all)
{
    *all = (struct compressions){0};
    list_init(&all->queue);
}

/* Where the link is no limit, compressing would hold up the write. The nodes do it later. */
bool compression_choose(struct client *c, const struct lineup *replicas,
                        const struct block_batch *batch)
{
    struct compressions *all = &c->blocks->compressions;
    uint64_t now_us = transport_now_us(c->opts.transport), rate = 0;
    unsigned n_compressing = 0, n_slow = 0;

    if (batch->deltas_len > 0 || batch->bytes.len < COMPRESSED_LIST_PLAIN_MIN)
        return false;
    for (unsigned i = 0; i < replicas->n_fit; i++) {
        unsigned node = replicas->nodes[i];
        struct block_times times = health_block_times(c->opts.health, node, now_us);

        if (!health_get(c->opts.health, node).compresses)
            continue;
        n_compressing++;
        if (times.is_remote && !times.is_uplink_fast) {
            n_slow++;
            rate = max_u64(rate, bandwidth_of(c, node, FLOW_UPLOAD).uplink_rate);
        }
    }
    if (n_slow == 0 || n_compressing <= replicas->n_fit / 2)
        return false;
    if (all->untried_len >= TRIAL_AFTER_LEN && batch->bytes.len >= TRIAL_LEN_MIN &&
        rate >= TRIAL_RATE_MIN) {
        all->untried_len = 0;
        return false;
    }
    all->untried_len += batch->bytes.len;
    return true;
}

static uint64_t held_by(const struct block_batch *b)
{
    uint64_t len = 0;

    for (unsigned i = 0; i < b->n; i++)
        len += block_is_compressed(&b->blocks[i]) ? b->blocks[i].bytes.len : 0;
    return len;
}

void compression_release(struct client *c, struct block_batch *compressed)
{
    uint64_t len = held_by(compressed);

    assert(len <= c->blocks->compressions.held_len);
    c->blocks->compressions.held_len -= len;
    block_batch_fini(compressed);
}

static int add_next(struct compressing *z)
{
    struct compressions *all = &z->job.op.c->blocks->compressions;
    const struct block *plain = &z->batch->blocks[z->out->n];
    uint8_t room[BLOCK_LEN_MAX];
    struct span compressed = {0};
    struct value bytes = {0};
    int err;

    if (all->held_len < memory_budget(MEMORY_COMPRESSED))
        compressed = block_compress(&z->compressor, plain, room);
    if (compressed.len == 0)
        return block_batch_add_from(z->out, z->batch, z->out->n);
    err = value_copy(compressed, &bytes);
    if (err == 0)
        err = block_batch_add_block(z->out, plain, bytes);
    if (err == 0)
        all->held_len += bytes.len;
    value_fini(&bytes);
    return err;
}

static struct compressing *compressing_at(struct list *link)
{
    return container_of(link, struct compressing, link);
}

static void compressing_step(struct job *job)
{
    struct compressing *z = container_of(job, struct compressing, job);
    struct list *queue = &job->op.c->blocks->compressions.queue;
    uint64_t began_us = transport_now_us(job->op.c->opts.transport), now_us;
    int err = 0;

    if (queue->next != &z->link)
        return;
    for (unsigned n = 0; err == 0 && n < STEP_BLOCKS && z->out->n < z->batch->n;) {
        n += z->compressor.n_to_skip == 0;
        err = add_next(z);
    }
    now_us = transport_now_us(job->op.c->opts.transport);
    for (struct list *at = queue->next; at != queue; at = at->next)
        op_credit(&compressing_at(at)->job.op, began_us, now_us);
    if (err < 0 || z->out->n == z->batch->n)
        job_finish(job, err);
    else
        job_yield(job);
}

static void compressing_finish(struct job *job, int err)
{
    struct list *queue = &job->op.c->blocks->compressions.queue;

    (void)err;
    list_remove(&container_of(job, struct compressing, job)->link);
    if (!list_empty(queue))
        job_yield(&compressing_at(queue->next)->job);
}

struct op *compression_start(struct job *parent, const struct block_batch *batch,
                             struct block_batch *out)
{
    static const struct job_type type = {sizeof(struct compressing), OP_OF_KEY, compressing_step,
                                         compressing_finish};
    struct compressing *z = job_new_child(&type, &parent->op, job_resume, parent);

    if (z == NULL)
        return NULL;
    z->batch = batch;
    z->out = out;
    list_insert(&parent->op.c->blocks->compressions.queue, &z->link);
    return &z->job.op;
}
