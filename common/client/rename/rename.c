/*
 * rename.c - RENAME (docs/protocol.md): two WRITEs in three round trips, and a third that the
 * caller does not wait for.
 *
 *   claim     PREPARE  ACCEPT                            the source gets an intent
 *   publish            PREPARE  ACCEPT                   the target gets the value and a receipt
 *   clear                               ACCEPT           the source becomes a tombstone
 *
 * Reservations save the other PREPAREs too.
 */
#include <assert.h>

#include "common/client/format1/format1.h"
#include "common/client/register/write.h"
#include "common/client/rename/intent.h"

#define ATTEMPTS_MAX 32u

/* Results of publish_edit() that do not end the rename. */
#define FENCED (-ERESTART)
#define RECEIPTS_FULL (-EMLINK)

enum phase { PHASE_BEGIN, PHASE_CLAIM, PHASE_PUBLISH, PHASE_CONFIRM, PHASE_BACK_OFF, PHASE_DONE };

struct rename {
    struct job job; /* has no deadline: each of its writes has one */
    const struct rename_args *args;
    write_done_fn *done;
    void *arg;

    enum phase phase;
    unsigned n_attempts;
    struct rename_ref ref;       /* of this attempt */
    bool claimed;                /* the source may have its intent */
    enum rename_outcome outcome; /* if the attempt ended now */
    struct op *ahead;            /* the publish, while it waits for the claim */
    uint64_t ahead_us;
    struct write_result source, target;
    struct extent extent;
    struct patch patch;
};

/* --- claim ------------------------------------------------------------------------------------ */

static int claim_edit(void *ctx, const struct record *cur, struct value cur_value,
                      struct draft *next)
{
    struct rename *r = ctx;
    int err = record_is_live(cur) ? 0 : -ENOENT;

    (void)cur_value;
    if (format1_in_use(r->job.op.c))
        return -EOPNOTSUPP;
    if (err == 0 && r->args->check != NULL)
        err = r->args->check(r->args->ctx, cur);
    if (err < 0)
        return err;
    note_add(next->notes, &(struct note){.kind = NOTE_INTENT, .id = r->ref.id, .key = r->args->to});
    buf_add_span(next->notes, cur->notes);
    r->patch = (struct patch){.keep = cur->size, .size = cur->size}; /* yields a snapshot */
    next->patch = &r->patch;
    r->claimed = true;
    job_yield(&r->job); /* to prepare the target once the ACCEPTs are out */
    return next->notes->err;
}

static void on_claimed(void *arg, struct write_result *res)
{
    struct rename *r = arg;

    write_result_take(&r->source, res);
    r->phase = record_has_intent(&r->source.rec.rec, r->ref) ? PHASE_PUBLISH : PHASE_BACK_OFF;
    op_wake_at(&r->job.op, UINT64_MAX);
    job_resume(r, r->source.err, &r->source.why);
}

static void claim(struct rename *r)
{
    struct write_args args = {.key = r->args->from,
                              .edit = claim_edit,
                              .ctx = r,
                              .patches = true,
                              .reserve = true,
                              .thrifty = true,
                              .timeout_ms = r->args->timeout_ms};

    r->phase = PHASE_CLAIM;
    r->ref.id = client_ballot(r->job.op.c, 0); /* fences order ids across epochs */
    job_await(&r->job, client_write(r->job.op.c, &args, on_claimed, r));
}

/* --- publish ---------------------------------------------------------------------------------- */

static int add_receipt(const struct rename *r, const struct record *target, struct buf *notes)
{
    struct note n = {.kind = NOTE_RECEIPT, .id = r->ref.id, .key = r->args->from};
    uint64_t file = record_file_id(&r->source.rec.rec);

    note_add(notes, &n);
    for (struct cursor c = cursor_of(target->notes); note_next(&c, &n);) {
        struct rename_ref earlier = {n.id, n.key, r->ref.to};
        bool obsolete = n.kind == NOTE_RECEIPT
                            ? outcomes_get(r->job.op.c->opts.outcomes, earlier).cleared
                            : n.kind == NOTE_FORWARD && n.file == file;

        if (!obsolete)
            note_add(notes, &n);
    }
    return notes_count(buf_span(notes), NOTE_RECEIPT) > RECEIPTS_MAX ? RECEIPTS_FULL : notes->err;
}

static int publish_edit(void *ctx, const struct record *cur, struct value cur_value,
                        struct draft *next)
{
    struct rename *r = ctx;
    const struct record *source = &r->source.rec.rec;
    int err;

    (void)cur_value;
    if (record_outcome(cur, r->ref.id) != RENAME_PENDING) {
        client_saw(r->job.op.c, record_fence(cur));
        return FENCED;
    }
    r->extent = (struct extent){.length = source->size, .source = r->source.snapshot};
    r->patch = (struct patch){0, source->size, &r->extent, source->size > 0};
    next->patch = &r->patch;
    next->rec = *source;
    err = r->args->edit(r->args->ctx, source, cur, &next->rec);
    return err < 0 ? err : add_receipt(r, cur, next->notes);
}

static void on_published(void *arg, struct write_result *res)
{
    struct rename *r = arg;
    int err = res->err;

    if (r->ahead != NULL) { /* it begins anew if the claim succeeds */
        r->ahead = NULL;
        return;
    }
    write_result_take(&r->target, res);
    r->outcome = err == 0 ? RENAME_COMMITTED : r->target.certain ? RENAME_ABORTED : RENAME_PENDING;
    if (err == RECEIPTS_FULL)
        r->phase = PHASE_CONFIRM;
    else if (err == FENCED || (err == -ESTALE && r->target.certain))
        r->phase = PHASE_BACK_OFF;
    else
        r->phase = PHASE_DONE;
    job_resume(r, r->phase == PHASE_DONE ? err : 0, &r->target.why);
}

static struct op *publish_begin(struct rename *r, bool ahead)
{
    struct write_args args = {.key = r->args->to,
                              .edit = publish_edit,
                              .ctx = r,
                              .thrifty = true,
                              .rename = r->ref.id,
                              .ahead = ahead,
                              .timeout_ms = r->args->timeout_ms};

    return write_begin(r->job.op.c, &args, on_published, r);
}

static void publish(struct rename *r)
{
    struct op *op = r->ahead;

    r->ahead = NULL;
    if (op != NULL)
        write_proceed(op, r->ahead_us);
    job_await(&r->job, op != NULL ? op : publish_begin(r, false));
}

/* --- the job ---------------------------------------------------------------------------------- */

static void end_attempt(struct rename *r)
{
    if (r->ahead != NULL)
        op_end_now(r->ahead);
    if (r->claimed) {
        intent_decided(r->job.op.c, r->ref, r->outcome);
        intent_clear_soon(r->job.op.c, r->ref, true);
    }
    r->claimed = false;
}

static void rename_step(struct job *job)
{
    struct rename *r = (struct rename *)job;
    uint64_t now_us = transport_now_us(job->op.c->opts.transport);

    if ((r->phase == PHASE_CONFIRM || r->phase == PHASE_BACK_OFF) &&
        ++r->n_attempts == ATTEMPTS_MAX) {
        job_finish(job, err_set(&job->why, -EBUSY, "other writers kept aborting the rename"));
        return;
    }
    switch (r->phase) {
    case PHASE_BEGIN:
        claim(r);
        break;
    case PHASE_CLAIM:
        if (r->ahead == NULL) {
            r->ahead_us = now_us;
            r->ahead = publish_begin(r, true);
        }
        break;
    case PHASE_PUBLISH:
        publish(r);
        break;
    case PHASE_CONFIRM:
        r->phase = PHASE_PUBLISH;
        job_await(job, receipts_confirm(&job->op, &r->target.rec.rec, job_resume, r));
        break;
    case PHASE_BACK_OFF:
        end_attempt(r);
        r->phase = PHASE_BEGIN;
        op_wake_at(&job->op, now_us + op_backoff_us(&job->op, r->n_attempts));
        break;
    case PHASE_DONE:
        job_finish(job, 0);
        break;
    }
}

static void rename_finish(struct job *job, int err)
{
    struct rename *r = (struct rename *)job;

    end_attempt(r);
    r->target.err = err;
    r->target.why = job->why;
    r->target.certain = r->outcome == RENAME_ABORTED;
    r->done(r->arg, &r->target);
    write_result_fini(&r->source);
    write_result_fini(&r->target);
}

struct op *client_rename(struct client *c, const struct rename_args *args, write_done_fn *done,
                         void *arg)
{
    static const struct job_type type = {sizeof(struct rename), OP_OF_KEY, rename_step,
                                         rename_finish};
    struct rename *r = job_new(&type, c, args->to, args->timeout_ms);

    assert(!span_eq(args->from, args->to));
    if (r == NULL)
        return NULL;
    r->job.op.deadline_us = UINT64_MAX;
    r->args = args;
    r->ref = (struct rename_ref){.from = args->from, .to = args->to};
    r->done = done;
    r->arg = arg;
    r->outcome = RENAME_ABORTED;
    return &r->job.op;
}
