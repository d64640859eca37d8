/* journal.c - what the writer of a batch does: commit, apply, clear (see journal.h). */
#include "common/client/journal/journal.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>

#include "common/base/transition.h"
#include "common/client/journal/codec.h"
#include "common/client/journal/steps.h"
#include "common/proto/key_class.h"
#include "common/proto/roots.h"

enum step {
    STEP_VACATE,
    STEP_PLAN,
    STEP_COMMIT,
    STEP_APPLY,
    STEP_FIND_LOST,
    STEP_CLEAR,
    STEP_DONE,
};

/* The steps of one call of journal_store(). It plans again only with fewer mutations. */
static const unsigned steps[] = {
    [STEP_VACATE] = TO(STEP_PLAN),
    [STEP_PLAN] = TO(STEP_COMMIT) | TO(STEP_APPLY),
    [STEP_COMMIT] = TO(STEP_APPLY) | TO(STEP_FIND_LOST),
    [STEP_APPLY] = TO(STEP_CLEAR) | TO(STEP_PLAN),
    [STEP_FIND_LOST] = TO(STEP_PLAN),
    [STEP_CLEAR] = TO(STEP_DONE),
    [STEP_DONE] = 0,
};

/* The progress of the batch, over all calls. One that needs no journal is never committed. */
static const unsigned phases[] = {
    [JOURNAL_UNCOMMITTED] = TO(JOURNAL_COMMITTED) | TO(JOURNAL_APPLIED),
    [JOURNAL_COMMITTED] = TO(JOURNAL_APPLIED),
    [JOURNAL_APPLIED] = TO(JOURNAL_CLEARED),
    [JOURNAL_CLEARED] = 0,
};

struct storing {
    struct job job; /* its key is the journal's */
    struct journal_batch *batch;
    enum step step;
    enum commitment how;
    struct redo_set set;
    struct journal_value value;
    struct pinned *stored;
};

void mutation_fini(struct mutation *m)
{
    record_copy_fini(&m->result);
    record_copy_fini(&m->theirs);
    buf_fini(&m->copy_key);
    record_copy_fini(&m->base);
}

static bool needs_journal(const struct journal_batch *b)
{
    return b->n > 1 || b->follows_uncleared;
}

/* True if the batch only deletes keys or changes their attributes. */
static bool adds_nothing(const struct redo_set *set)
{
    for (const struct redo *rd = set->records; rd < set->records + set->n; rd++)
        if (!redo_deletes(rd) && (rd->base.state == 0 || rd->patch.n_extents > 0))
            return false;
    return true;
}

/* Goes on after a commit or an apply. Full disks and lost data each have a way out. */
static void resume(struct storing *s, int err, const struct err *why)
{
    bool may_use_reserve = s->batch->phase == JOURNAL_COMMITTED || adds_nothing(&s->set);

    if (s->step == STEP_COMMIT && (err == -ESTALE || err == -EBADMSG)) {
        TRANSITION(steps, s->step, STEP_FIND_LOST);
        err = 0;
    } else if (s->step == STEP_APPLY && err == -ENODATA) {
        TRANSITION(steps, s->step, STEP_PLAN);
        err = 0;
    } else if (may_use_reserve && journal_turns_to_reserve(&s->job, err)) {
        err = 0;
    }
    job_resume(s, err, why);
}

static int commit_edit(void *ctx, const struct record *cur, struct value cur_value,
                       struct draft *next)
{
    const struct storing *s = ctx;

    (void)cur_value;
    if (record_is_recent(cur, s->batch->id))
        return -EALREADY;
    if (record_is_live(cur))
        return -EBUSY;
    next->rec.rdev = s->batch->id;
    next->patch = &s->value.patch;
    return 0;
}

static void on_replayed(void *arg, int err, const struct err *why)
{
    job_resume(arg, err == -EILSEQ ? 0 : err, why);
}

static void on_committed(void *arg, struct write_result *res)
{
    struct storing *s = arg;
    struct op *op = &s->job.op;

    if (res->err == -EBUSY && !s->job.ending) { /* a predecessor's batch comes first */
        s->job.child = NULL;
        job_await(&s->job, journal_replay(op->c, buf_span(&op->key), on_replayed, s));
        return;
    }
    if (res->err == 0 || res->err == -EALREADY) {
        TRANSITION(phases, s->batch->phase, JOURNAL_COMMITTED);
        TRANSITION(steps, s->step, STEP_APPLY);
    }
    if (res->err == 0 && journal_holds(&res->rec.rec, s->batch->id)) {
        s->how = JUST_COMMITTED;
        assert(s->stored == NULL);
        s->stored = pinned_ref(res->pinned);
        if (pinned_size(s->stored) == s->value.patch.size)
            journal_share(&s->set, &s->value, s->stored);
    }
    resume(s, res->err == -EALREADY ? 0 : res->err, &res->why);
}

static void on_applied(void *arg, int err, const struct err *why)
{
    struct storing *s = arg;

    s->how = is_journaled(s->how) ? ONCE_COMMITTED : SINGLE_AGAIN;
    if (err == 0)
        TRANSITION(steps, s->step, STEP_CLEAR);
    resume(s, err, why);
}

static void announce_applied(struct journal_batch *b)
{
    for (size_t i = 0; i < b->n; i++)
        assert(b->mutations[i].outcome != MUTATION_PENDING);
    TRANSITION(phases, b->phase, JOURNAL_APPLIED);
    if (b->applied != NULL)
        b->applied(b->ctx);
}

static int plan(struct storing *s)
{
    struct journal_batch *b = s->batch;
    struct client *c = s->job.op.c;
    int err;

    if (ballot_is_none(b->born))
        b->born = client_ballot(c, client_layout(c)->epoch);
    redo_set_fini(&s->set);
    journal_value_fini(&s->value);
    err = journal_withdraw(b);
    if (err == 0)
        err = redo_set_of_batch(b, &s->set);
    TRANSITION(steps, s->step,
               needs_journal(b) && b->phase == JOURNAL_UNCOMMITTED ? STEP_COMMIT : STEP_APPLY);
    if (err == 0 && s->step == STEP_COMMIT)
        err = journal_encode(&s->set, &s->value);
    if (err == -EINVAL || err == -E2BIG)
        err_set(&s->job.why, err, "the batch is %s", err == -E2BIG ? "too large" : "malformed");
    return err;
}

static void storing_step(struct job *job)
{
    struct storing *s = (struct storing *)job;
    struct journal_batch *b = s->batch;
    struct write_args commit = {
        .key = buf_span(&job->op.key), .edit = commit_edit, .ctx = s, .id = b->id, .thrifty = true};
    int err;

    switch (s->step) {
    case STEP_VACATE:
        TRANSITION(steps, s->step, STEP_PLAN);
        job_await(job, journal_vacate(job, b));
        break;
    case STEP_PLAN:
        err = plan(s);
        if (err < 0)
            job_finish(job, err);
        else
            job_yield(job);
        break;
    case STEP_COMMIT:
        job_await(job, write_begin(job->op.c, &commit, on_committed, s));
        break;
    case STEP_APPLY:
        assert(is_journaled(s->how) == (b->phase == JOURNAL_COMMITTED));
        job_await(job, redo_apply(job, &s->set, s->how, on_applied));
        break;
    case STEP_FIND_LOST:
        TRANSITION(steps, s->step, STEP_PLAN);
        job_await(job, journal_find_lost(job, b));
        break;
    case STEP_CLEAR:
        TRANSITION(steps, s->step, STEP_DONE);
        if (b->phase < JOURNAL_APPLIED)
            announce_applied(b);
        if (!is_journaled(s->how))
            job_yield(job);
        else
            job_await(job, journal_clear(job, &b->id));
        break;
    case STEP_DONE:
        TRANSITION(phases, b->phase, JOURNAL_CLEARED);
        job_finish(job, 0);
        break;
    }
}

static void storing_finish(struct job *job, int err)
{
    struct storing *s = (struct storing *)job;

    (void)err;
    redo_set_fini(&s->set);
    journal_value_fini(&s->value);
    pinned_unref(s->stored);
}

struct op *journal_store(struct client *c, struct journal_batch *batch, op_done_fn *done, void *arg)
{
    static const struct job_type type = {sizeof(struct storing), OP_OF_NODE, storing_step,
                                         storing_finish};
    struct buf key = {0};
    struct storing *s;

    key_of_journal(&key, batch->tree, batch->writer);
    s = key.err == 0 ? job_new_untimed(&type, c, buf_span(&key), done, arg) : NULL;
    buf_fini(&key);
    if (s == NULL)
        return NULL;
    s->batch = batch;
    s->how = needs_journal(batch)          ? ONCE_COMMITTED
             : ballot_is_none(batch->born) ? SINGLE
                                           : SINGLE_AGAIN;
    if (batch->phase >= JOURNAL_APPLIED) /* its owner may have freed the mutations */
        s->step = STEP_CLEAR;
    else if (!ballot_is_none(batch->born)) /* it may be committed, and must not change */
        s->step = STEP_PLAN;
    else
        s->step = c->opts.seals != NULL ? STEP_VACATE : STEP_PLAN;
    return &s->job.op;
}
