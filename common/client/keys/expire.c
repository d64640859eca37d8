/* expire.c - deletes the keys that are due. */
#include "common/client/keys/expire.h"

#include "common/base/private_errors.h"
#include "common/client/keys/each.h"
#include "common/client/move/check.h"
#include "common/client/register/write.h"
#include "common/client/round/job.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/key_class.h"

#define TIMEOUT_MS 1000u /* the next batch waits for this one */

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    struct time_reading now = client_time(ctx);

    (void)cur_value;
    if (expiry_dating(cur->expires_ns, now) == DATED_LATE) {
        next->ttl_ms = expiry_mark_ttl_ms(cur->expires_ns % EXPIRY_MARKS);
        next->same_value = true;
        return 0;
    }
    if (!expiry_is_due(cur->expires_ns, now) || !key_rules(key_class_of(next->key))->expires)
        return NOT_DUE;
    next->ttl_ms = expiry_postponement_ms(cur->expires_ns, now);
    if (next->ttl_ms > 0) {
        next->same_value = true;
        return 0;
    }
    if (marker_is_moving(next->key, cur)) /* it holds the state of that move */
        return -EBUSY;
    next->rec = (struct record){.flags = RECORD_TOMBSTONE, .mtime_ns = cur->expires_ns};
    next->removes.kind = REMOVAL_EXPIRED; /* a marker may only be soft-deleted */
    return 0;
}

/* client_write() would take a home for one name of its file. A marker is never one. */
static struct op *start(struct client *c, void *ctx, struct span key, write_done_fn *done,
                        void *arg)
{
    struct write_args args = {.key = key,
                              .edit = edit,
                              .ctx = c,
                              .as_keys = true,
                              .thrifty = true,
                              .timeout_ms = TIMEOUT_MS};

    (void)ctx;
    return (key_is_marker(key) ? client_write : write_begin)(c, &args, done, arg);
}

static bool ended(struct client *c, void *ctx, struct span key, const struct write_result *res)
{
    struct expire_batch *batch = ctx;

    if (res->err == 0)
        batch->n_expired += res->rec_is == WRITE_SUPERSEDED || !record_is_live(&res->rec.rec);
    else if (res->err == NOT_DUE) /* the replica that took it for due may be behind */
        background_mend(c, key, res->rec.rec.size);
    else
        batch->n_failed++;
    return true;
}

/* --- the batch -------------------------------------------------------------------------------- */

struct expiring {
    struct job job;
    struct expire_batch *batch;
    enum { PHASE_AWAIT_MOVES, PHASE_WRITE, PHASE_DONE } phase;
    struct move_check moves;
    struct buf keys; /* that may go now */
};

/* A marker that has arrived before its files would take their directory's rights along. */
static void on_moves_checked(void *arg, int err, const struct err *why)
{
    struct expiring *e = arg;

    for (struct cursor c = cursor_of(buf_span(&e->batch->keys)); cursor_left(&c) > 0;) {
        struct span key = cursor_bytes16(&c);

        if (err < 0 && key_is_marker(key))
            e->batch->n_failed++;
        else
            buf_bytes16(&e->keys, key);
    }
    job_resume(e, err == -EINTR ? err : e->keys.err, why);
}

static struct op *await_moves(struct expiring *e)
{
    e->moves = MOVE_CHECK_OF_KEYS;
    e->moves.patience_ms = TIMEOUT_MS;
    for (struct cursor c = cursor_of(buf_span(&e->batch->keys)); cursor_left(&c) > 0;) {
        struct span key = cursor_bytes16(&c);

        if (key_is_marker(key))
            move_check_path(&e->moves, key);
    }
    return client_check_moves(e->job.op.c, &e->moves, on_moves_checked, e);
}

static void expiring_step(struct job *job)
{
    struct expiring *e = container_of(job, struct expiring, job);
    const struct each_args each = {buf_span(&e->keys), start, ended, e->batch};

    if (e->phase == PHASE_AWAIT_MOVES) {
        e->phase = PHASE_WRITE;
        job_await(job, await_moves(e));
    } else if (e->phase == PHASE_WRITE) {
        e->phase = PHASE_DONE;
        job_await(job, write_each(job->op.c, &each, job_resume, e));
    } else {
        job_finish(job, 0);
    }
}

static void expiring_finish(struct job *job, int err)
{
    struct expiring *e = container_of(job, struct expiring, job);

    (void)err;
    move_check_fini(&e->moves);
    buf_fini(&e->keys);
}

struct op *client_expire(struct client *c, struct expire_batch *batch, op_done_fn *done, void *arg)
{
    static const struct job_type type = {sizeof(struct expiring), OP_OF_NODE, expiring_step,
                                         expiring_finish};
    struct expiring *e = job_new_untimed(&type, c, (struct span){0}, done, arg);

    if (e == NULL)
        return NULL;
    e->batch = batch;
    return &e->job.op;
}
