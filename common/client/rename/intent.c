/* intent.c - removes the intents of renames. Any write does that, so this one changes nothing. */
#include "common/client/rename/intent.h"

#include "common/client/round/delegate.h"

#define CLEAR_PAUSE_US 50000u
#define CLEARINGS_MAX 64u /* with so many under way, others' intents are left alone */

struct rename_ref intent_in(const struct op *op, const struct record *rec)
{
    struct note n;

    if (!record_intent(rec, &n))
        return (struct rename_ref){0};
    return (struct rename_ref){n.id, buf_span(&op->key), n.key};
}

enum rename_outcome intent_meet(struct client *c, struct rename_ref ref, uint64_t *age_us)
{
    uint64_t now_us = transport_now_us(c->opts.transport);
    struct rename_facts facts =
        outcomes_add(c->opts.outcomes, ref, (struct rename_facts){.met_us = now_us});

    *age_us = now_us > facts.met_us ? now_us - facts.met_us : 0;
    return facts.outcome;
}

void intent_decided(struct client *c, struct rename_ref ref, enum rename_outcome outcome)
{
    (void)outcomes_add(c->opts.outcomes, ref, (struct rename_facts){.outcome = outcome});
}

void intent_cleared(struct client *c, struct rename_ref ref)
{
    (void)outcomes_add(c->opts.outcomes, ref, (struct rename_facts){.cleared = true});
}

/* --- one intent ------------------------------------------------------------------------------- */

enum clear_phase {
    CLEAR_TRY, /* a single attempt, whose ballot loses to any operation that follows the rename */
    CLEAR_PAUSE,
    CLEAR_CHECK, /* a READ disturbs nobody */
    CLEAR_WRITE,
    CLEAR_DONE,
};

struct clearing {
    struct job job;
    struct rename_ref ref; /* borrows from job.op.key and `to` */
    struct buf to;
    enum rename_outcome outcome; /* as of the start */
    enum clear_phase phase;
};

static int refuse(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    (void)ctx, (void)cur, (void)cur_value, (void)next;
    return -ECANCELED;
}

static void on_source_written(void *arg, struct write_result *res)
{
    struct clearing *cl = arg;
    bool settled = res->err == -ECANCELED;
    int err = settled || cl->phase == CLEAR_TRY ? 0 : res->err;

    cl->phase = settled && !record_has_intent(&res->rec.rec, cl->ref) ? CLEAR_DONE : CLEAR_PAUSE;
    job_resume(cl, err, &res->why);
}

static void on_source_read(void *arg, struct read_result *res)
{
    struct clearing *cl = arg;

    cl->phase = record_has_intent(&res->rec.rec, cl->ref) ? CLEAR_WRITE : CLEAR_DONE;
    job_resume(cl, res->err, &res->why);
}

static void clearing_step(struct job *job)
{
    struct clearing *cl = (struct clearing *)job;
    struct client *c = job->op.c;
    struct span key = buf_span(&job->op.key);
    struct read_args read = {.key = key, .raw = true};
    struct write_args write = {.key = key,
                               .edit = refuse,
                               .raw = cl->outcome != RENAME_PENDING,
                               .out_of_turn = true,
                               .thrifty = true,
                               .one_try = cl->phase == CLEAR_TRY};

    if (outcomes_get(c->opts.outcomes, cl->ref).cleared)
        cl->phase = CLEAR_DONE;
    switch (cl->phase) {
    case CLEAR_PAUSE:
        cl->phase = CLEAR_CHECK;
        op_wake_at(&job->op, transport_now_us(c->opts.transport) + CLEAR_PAUSE_US);
        break;
    case CLEAR_CHECK:
        job_await(job, read_begin(c, &read, on_source_read, cl));
        break;
    case CLEAR_TRY:
    case CLEAR_WRITE:
        intent_decided(c, cl->ref, cl->outcome); /* it may have been evicted */
        job_await(job, write_begin(c, &write, on_source_written, cl));
        break;
    case CLEAR_DONE:
        job_finish(job, 0);
        break;
    }
}

static void clearing_finish(struct job *job, int err)
{
    struct clearing *cl = (struct clearing *)job;

    if (err == 0 && cl->outcome == RENAME_COMMITTED)
        intent_cleared(job->op.c, cl->ref);
    buf_fini(&cl->to);
}

static const struct job_type clearing_type = {sizeof(struct clearing), OP_OF_KEY, clearing_step,
                                              clearing_finish};

static struct clearing *clearing_new(struct client *c, struct rename_ref ref,
                                     enum rename_outcome outcome, enum clear_phase phase)
{
    struct clearing *cl = job_new(&clearing_type, c, ref.from, 0);

    if (cl != NULL) {
        buf_add_span(&cl->to, ref.to);
        if (cl->to.err < 0) {
            job_finish(&cl->job, -ENOMEM);
            return NULL;
        }
        cl->ref = (struct rename_ref){ref.id, buf_span(&cl->job.op.key), buf_span(&cl->to)};
        cl->outcome = outcome;
        cl->phase = phase;
    }
    return cl;
}

static struct op *clearing_awaited(struct clearing *cl, op_done_fn *done, void *arg)
{
    if (cl == NULL)
        return NULL;
    cl->job.done = done;
    cl->job.arg = arg;
    return &cl->job.op;
}

struct op *intent_clear(struct client *c, struct rename_ref ref, op_done_fn *done, void *arg)
{
    return clearing_awaited(clearing_new(c, ref, RENAME_COMMITTED, CLEAR_WRITE), done, arg);
}

static bool has_room_for(struct client *c, struct rename_ref ref)
{
    unsigned n = 0;

    for (struct list *l = c->background.next; l != &c->background; l = l->next) {
        struct job *job = container_of(l, struct job, link);

        if (job->type == &clearing_type &&
            (++n == CLEARINGS_MAX || ballot_cmp(((struct clearing *)job)->ref.id, ref.id) == 0))
            return false;
    }
    return true;
}

void intent_clear_soon(struct client *c, struct rename_ref ref, enum clear_urgency urgency)
{
    enum rename_outcome outcome = outcomes_get(c->opts.outcomes, ref).outcome;
    struct clearing *cl;

    if (c->stopped || (urgency == CLEARS_IF_IDLE && !has_room_for(c, ref)))
        return;
    cl = clearing_new(c, ref, outcome, urgency == CLEARS_AT_ONCE ? CLEAR_TRY : CLEAR_PAUSE);
    if (cl == NULL)
        return;
    job_in_background(&cl->job);
    op_wake_at(&cl->job.op, UINT64_MAX);
    clearing_step(&cl->job); /* takes its ballot before the rename returns */
}

/* --- all receipts of a record ----------------------------------------------------------------- */

struct confirmation {
    struct job job;
    struct cursor notes;
    bool with_intent;
    struct rename_ref ref; /* being cleared */
};

static void on_delegated(void *arg, int err, const struct err *why)
{
    struct confirmation *cf = arg;

    if (err == 0)
        intent_cleared(cf->job.op.c, cf->ref);
    job_resume(cf, err, why);
}

static void on_cleared(void *arg, int err, const struct err *why)
{
    struct confirmation *cf = arg;

    if (err == -EACCES && !cf->with_intent && !cf->job.ending)
        job_await(&cf->job, delegate_resolve(&cf->job.op, on_delegated, cf));
    else
        job_resume(cf, err, why);
}

static void confirmation_step(struct job *job)
{
    struct confirmation *cf = (struct confirmation *)job;
    struct span key = buf_span(&job->op.key);
    struct clearing *cl;
    struct note n;

    do {
        if (!note_next(&cf->notes, &n)) {
            job_finish(job, 0);
            return;
        }
    } while (n.kind != NOTE_RECEIPT && !(n.kind == NOTE_INTENT && cf->with_intent));
    cf->ref = n.kind == NOTE_RECEIPT ? (struct rename_ref){n.id, n.key, key}
                                     : (struct rename_ref){n.id, key, n.key};
    cl = clearing_new(job->op.c, cf->ref,
                      n.kind == NOTE_RECEIPT ? RENAME_COMMITTED : RENAME_PENDING, CLEAR_CHECK);
    job_await(job, clearing_awaited(cl, on_cleared, job));
}

struct op *receipts_confirm(struct op *parent, const struct record *target, op_done_fn *done,
                            void *arg)
{
    static const struct job_type type = {sizeof(struct confirmation), OP_OF_KEY, confirmation_step,
                                         NULL};
    struct confirmation *cf = job_new_child(&type, parent, done, arg);

    if (cf == NULL)
        return NULL;
    cf->notes = cursor_of(target->notes);
    return &cf->job.op;
}

struct op *notes_resolve(struct op *parent, const struct record *rec, op_done_fn *done, void *arg)
{
    struct op *op = receipts_confirm(parent, rec, done, arg);

    if (op != NULL)
        container_of(op, struct confirmation, job.op)->with_intent = true;
    return op;
}
