/*
 * rename_by_copy.c - RENAME in format 1, whose records cannot hold intents. The key is copied, and
 * then deleted unless it has changed meanwhile. If this stops half way, the key has both names; and
 * two clients may both succeed.
 */
#include "common/base/private_errors.h"
#include "common/client/format1/format1.h"
#include "common/client/link/link_impl.h"

#define TRIES_LIMIT_US 10000000U /* for a key that others keep writing */

enum phase { PHASE_READ, PHASE_COPY, PHASE_TAKE_BACK, PHASE_UPGRADED, PHASE_DONE };

struct copying {
    struct job job; /* has no deadline: each read and write has one */
    const struct rename_args *args;
    write_done_fn *done;
    void *arg;

    enum phase phase;
    uint64_t until_us;
    struct read_result source;
    struct write_args writes[2];
    struct extent extent;
    struct patch patch;
    struct write_result copy; /* the latest that was stored */
    bool replaced;            /* something other than an earlier copy */
};

static bool has_copied(const struct copying *cp)
{
    return !ballot_is_none(cp->copy.rec.rec.version);
}

static bool is_own_copy(const struct copying *cp, const struct record *rec)
{
    return has_copied(cp) && cp->copy.rec_is != WRITE_SUPERSEDED &&
           record_same_write(&cp->copy.rec.rec, rec);
}

static int copy_edit(void *ctx, const struct record *cur, struct value cur_value,
                     struct draft *next)
{
    static const struct record none;
    struct copying *cp = ctx;
    const struct record *source = &cp->source.rec.rec, *target = is_own_copy(cp, cur) ? &none : cur;
    int err;

    (void)cur_value;
    cp->extent = (struct extent){.length = source->size, .source = cp->source.pinned};
    cp->patch = (struct patch){0, source->size, &cp->extent, source->size > 0};
    next->patch = &cp->patch;
    next->rec = *source;
    next->rec.generation = record_generation(source);
    err = cp->args->edit(cp->args->ctx, source, target, &next->rec);
    cp->replaced |= err == 0 && record_is_live(target);
    return err;
}

static int delete_edit(void *ctx, const struct record *cur, struct value cur_value,
                       struct draft *next)
{
    const struct copying *cp = ctx;
    bool takes_back = cp->phase == PHASE_TAKE_BACK;

    (void)cur_value;
    next->rec = (struct record){.flags = RECORD_TOMBSTONE};
    if (!record_is_live(cur))
        return -ENOENT;
    return (takes_back ? is_own_copy(cp, cur) : record_same_write(cur, &cp->source.rec.rec))
               ? 0
               : KEY_CHANGED;
}

/* Somebody else has moved or deleted the key. What our copy has replaced cannot come back. */
static void lose_source(struct copying *cp, const struct err *why)
{
    cp->phase = cp->replaced ? PHASE_DONE : PHASE_TAKE_BACK;
    job_resume(cp, has_copied(cp) ? 0 : -ENOENT, why);
}

static void on_taken_back(void *arg, struct write_result *res)
{
    struct copying *cp = arg;

    cp->phase = PHASE_DONE; /* if others have gone on with the copy, it stays */
    job_resume(cp, res->err == KEY_CHANGED ? 0 : res->err == 0 ? -ENOENT : res->err, &res->why);
}

static void on_copied(void *arg, struct write_result res[2])
{
    struct copying *cp = arg;
    const struct write_result *last = &res[res[0].err == 0];
    struct err why = last->why;
    int err = last->err;

    if (res[0].err == 0)
        write_result_take(&cp->copy, &res[0]);
    if (err == -ENOENT) {
        lose_source(cp, &why);
        return;
    }
    cp->phase = err == 0 ? PHASE_DONE : PHASE_READ;
    if (err == KEY_CHANGED || (err == -ESTALE && last == &res[0]))
        err = transport_now_us(cp->job.op.c->opts.transport) < cp->until_us ? 0 : -EBUSY;
    job_resume(cp, err, &why);
}

static void on_renamed(void *arg, struct write_result *res)
{
    struct copying *cp = arg;

    write_result_take(&cp->copy, res);
    if (cp->copy.err == 0)
        cp->phase = PHASE_DONE;
    job_resume(cp, cp->copy.err, &cp->copy.why);
}

static void on_read(void *arg, struct read_result *res)
{
    struct copying *cp = arg;
    int err = res->err;

    /* A client assumes format 1 until a node has told it otherwise. */
    if (err == 0 && !has_copied(cp) && !format1_in_use(cp->job.op.c)) {
        cp->phase = PHASE_UPGRADED;
        job_resume(cp, 0, NULL);
        return;
    }
    read_result_fini(&cp->source);
    cp->source = *res;
    *res = (struct read_result){0};
    if (err == 0 && !record_is_live(&cp->source.rec.rec)) {
        lose_source(cp, &cp->source.why);
        return;
    }
    if (err == 0 && cp->args->check != NULL && !has_copied(cp))
        err = cp->args->check(cp->args->ctx, &cp->source.rec.rec);
    cp->phase = PHASE_COPY;
    job_resume(cp, err, &cp->source.why);
}

static void copying_step(struct job *job)
{
    struct copying *cp = (struct copying *)job;
    const struct rename_args *a = cp->args;
    struct write_args copy = {
        .key = a->to, .edit = copy_edit, .ctx = cp, .timeout_ms = a->timeout_ms};
    struct write_args deletion = {.key = cp->phase == PHASE_TAKE_BACK ? a->to : a->from,
                                  .edit = delete_edit,
                                  .ctx = cp,
                                  .timeout_ms = a->timeout_ms};
    struct read_args read = {.key = a->from,
                             .want_value = true,
                             .length = INLINE_VALUE_MAX,
                             .timeout_ms = a->timeout_ms};

    switch (cp->phase) {
    case PHASE_READ:
        job_await(job, above(&job->op)->client_read(job->op.c, &read, on_read, cp));
        break;
    case PHASE_COPY:
        cp->writes[0] = copy;
        cp->writes[1] = deletion;
        job_await(job, client_write_then(job->op.c, cp->writes, on_copied, cp));
        break;
    case PHASE_TAKE_BACK:
        job_await(job, write_following(job->op.c, &deletion, on_taken_back, cp));
        break;
    case PHASE_UPGRADED:
        job_await(job, rename_begin(job->op.c, a, on_renamed, cp));
        break;
    case PHASE_DONE:
        job_finish(job, 0);
        break;
    }
}

static void copying_finish(struct job *job, int err)
{
    struct copying *cp = (struct copying *)job;

    if (cp->phase != PHASE_UPGRADED)
        cp->copy.certain = err < 0 && cp->phase == PHASE_READ && !has_copied(cp) &&
                           ballot_is_none(cp->source.rec.rec.version);
    cp->copy.err = err;
    cp->copy.why = job->why;
    cp->done(cp->arg, &cp->copy);
    write_result_fini(&cp->copy);
    read_result_fini(&cp->source);
}

struct op *format1_rename(struct client *c, const struct rename_args *args, write_done_fn *done,
                          void *arg)
{
    static const struct job_type type = {sizeof(struct copying), OP_OF_KEY, copying_step,
                                         copying_finish};
    struct copying *cp = job_new(&type, c, args->to, args->timeout_ms);

    if (cp == NULL)
        return NULL;
    cp->job.op.deadline_us = UINT64_MAX;
    cp->args = args;
    cp->done = done;
    cp->arg = arg;
    cp->until_us = transport_now_us(c->opts.transport) + TRIES_LIMIT_US;
    return &cp->job.op;
}
