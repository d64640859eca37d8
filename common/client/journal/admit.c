/*
 * admit.c - weighs a batch against the quotas before its commit. Afterwards no quota may refuse it,
 * or it would stay half applied.
 */
#include <errno.h>
#include <stdlib.h>

#include "common/base/minmax.h"
#include "common/client/blocks/pinned_impl.h"
#include "common/client/journal/steps.h"
#include "common/client/usage/quota_query.h"
#include "common/client/usage/room.h"

struct admission {
    struct job job;
    const struct journal_batch *batch;
    bool asked;
    struct quota_query query;
};

/* A sparse file that is renamed comes whole, and keeps its holes. */
static uint64_t data_len(const struct extent *e)
{
    if (e->source == NULL)
        return 0;
    if (e->source->kind == PINNED_TREE && e->length == e->source->size)
        return e->length - block_hole_len(e->source->root, e->length);
    return e->length;
}

/* An estimate: bytes that overwrite those of a sparse file count as new. */
static struct usage growth_of(const struct mutation *m)
{
    struct usage before = usage_of(m->key, m->before);
    uint64_t n_bytes = min_u64(m->patch.keep, (uint64_t)before.bytes);

    if (m->after->flags & RECORD_TOMBSTONE)
        return usage_minus((struct usage){0}, before);
    for (size_t i = 0; i < m->patch.n_extents; i++)
        n_bytes += data_len(&m->patch.extents[i]);
    return usage_minus((struct usage){(int64_t)min_u64(n_bytes, m->patch.size), 1}, before);
}

static bool has_growth(const struct journal_batch *b)
{
    for (size_t i = 0; i < b->n; i++) {
        struct usage growth = growth_of(&b->mutations[i]);

        if (growth.bytes > 0 || growth.keys > 0)
            return true;
    }
    return false;
}

static int weigh(const struct journal_batch *b, const struct usage_table *quotas, struct err *why)
{
    struct usage *net = calloc(quotas->n + 1, sizeof(*net)); /* by quota */
    int err = net != NULL ? 0 : -ENOMEM;

    for (const struct mutation *m = b->mutations; err == 0 && m < b->mutations + b->n; m++)
        for (const struct usage_row *q = usage_table_innermost(quotas, m->key); q != NULL;
             q = q->outer)
            net[q - quotas->rows] = usage_plus(net[q - quotas->rows], growth_of(m));
    for (size_t i = 0; err == 0 && i < quotas->n; i++)
        err = quota_check_room(&quotas->rows[i], net[i], why);
    free(net);
    return err;
}

static void admission_step(struct job *job)
{
    struct admission *a = (struct admission *)job;

    if (!a->asked && has_growth(a->batch)) {
        a->asked = true;
        job_await(job, client_query_quotas(job->op.c, &a->query, job_resume, a));
    } else {
        job_finish(job, weigh(a->batch, &a->query.table, &job->why));
    }
}

static void admission_finish(struct job *job, int err)
{
    (void)err;
    usage_table_fini(&((struct admission *)job)->query.table);
}

struct op *journal_admit(struct job *parent, const struct journal_batch *batch)
{
    static const struct job_type type = {sizeof(struct admission), OP_OF_NODE, admission_step,
                                         admission_finish};
    struct admission *a = job_new_untimed(&type, parent->op.c, batch->tree, job_resume, parent);

    if (a == NULL)
        return NULL;
    a->batch = batch;
    a->query = (struct quota_query){.prefix = batch->tree, .node = MESSAGE_NODE_NONE};
    return &a->job.op;
}
