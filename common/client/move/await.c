/*
 * await.c - waits for the move of a directory. Its mover stores the claim anew while it works, so a
 * claim that stays the same is abandoned. Taking over a move that is only slow does no harm.
 */
#include "common/base/minmax.h"
#include "common/client/move/steps.h"
#include "common/client/round/delegate.h"

#define POLL_MIN_US 2000U
#define POLL_MAX_US 100000U

enum phase { PHASE_SURVEY, PHASE_DECIDE, PHASE_PAUSE, PHASE_DONE };

struct awaiting {
    struct job job;
    enum await_role role;
    enum phase phase;
    struct move_survey move;
    struct ballot version; /* of the marker that shows progress */
    uint64_t since_us;     /* it has had that version */
    uint64_t pause_us;
    bool asked_node; /* since then */
};

static uint64_t now_us(const struct awaiting *a)
{
    return transport_now_us(a->job.op.c->opts.transport);
}

/* If one end lies outside our token, only a node can tell more than the marker at hand does. */
static void on_surveyed(void *arg, int err, const struct err *why)
{
    struct awaiting *a = arg;

    if (err == -EACCES) {
        bool is_source = !ballot_is_none(a->move.source.rec.version);
        bool is_target = !ballot_is_none(a->move.target.rec.version);

        a->move.stage = is_source || is_target ? STAGE_CLAIMED : STAGE_NONE;
        a->role = AWAIT_READ_ONLY;
        err = 0;
    }
    job_resume(a, err, why);
}

static void on_completed(void *arg, int err, const struct err *why)
{
    struct awaiting *a = arg;

    if (err == -EACCES) {
        a->role = AWAIT_READ_ONLY;
        a->phase = PHASE_PAUSE;
        err = 0;
    }
    job_resume(a, err, why);
}

/* Returns for how long the move has stood still. */
static uint64_t note_progress(struct awaiting *a)
{
    struct ballot version = ballot_max(a->move.source.rec.version, a->move.target.rec.version);

    if (ballot_cmp(version, a->version) != 0) {
        a->version = version;
        a->since_us = now_us(a);
        a->asked_node = false;
    }
    return now_us(a) - a->since_us;
}

static void pause_or_fail(struct awaiting *a, uint64_t still_us)
{
    struct job *job = &a->job;

    /* The node, too, waits until it sees the move stand still. */
    if (still_us > 2 * (uint64_t)MOVE_ABANDONED_US + job->op.limit_us) {
        job_finish(job, err_set(&job->why, -EHOSTDOWN, "no node completes a directory move"));
        return;
    }
    a->phase = PHASE_SURVEY;
    a->pause_us = min_u64(max_u64(a->pause_us + a->pause_us / 2, POLL_MIN_US), POLL_MAX_US);
    op_wake_at(&job->op, now_us(a) + a->pause_us);
}

/*
 * For a client that may not write: a node completes the move. That includes the target's number,
 * without which a forward seems to lead to another directory.
 */
static void delegate(struct awaiting *a, uint64_t still_us)
{
    if (!a->asked_node) {
        a->asked_node = true;
        a->phase = PHASE_SURVEY;
        job_await(&a->job, delegate_resolve(&a->job.op, job_resume, a));
    } else if (a->move.stage != STAGE_WITHDRAWN) {
        pause_or_fail(a, still_us);
    } else { /* no key will move */
        job_finish(&a->job, 0);
    }
}

static void decide(struct awaiting *a)
{
    struct job *job = &a->job;
    bool claimed = survey_is_claimed(&a->move), seen = !ballot_is_none(a->version);
    uint64_t still_us = note_progress(a);

    if (a->move.stage == STAGE_NONE) {
        job_finish(job, 0);
    } else if (a->role == AWAIT_IF_ABANDONED && claimed && seen && still_us == 0) {
        job_finish(job, -EBUSY);
    } else if (claimed && still_us < MOVE_ABANDONED_US) {
        pause_or_fail(a, still_us);
    } else if (a->role != AWAIT_READ_ONLY) {
        a->phase = claimed ? PHASE_SURVEY : PHASE_DONE;
        job_await(job, complete_move(job->op.c, &a->move, on_completed, a));
    } else {
        delegate(a, still_us);
    }
}

static void awaiting_step(struct job *job)
{
    struct awaiting *a = (struct awaiting *)job;

    switch (a->phase) {
    case PHASE_SURVEY:
        a->phase = PHASE_DECIDE;
        job_await(job, survey_move(job->op.c, buf_span(&job->op.key), &a->move, on_surveyed, a));
        break;
    case PHASE_DECIDE:
        decide(a);
        break;
    case PHASE_PAUSE:
        pause_or_fail(a, 0);
        break;
    case PHASE_DONE:
        job_finish(job, 0);
        break;
    }
}

static void awaiting_finish(struct job *job, int err)
{
    (void)err;
    move_survey_fini(&((struct awaiting *)job)->move);
}

struct op *client_await_move(struct client *c, const struct await_args *args, op_done_fn *done,
                             void *arg)
{
    static const struct job_type type = {sizeof(struct awaiting), OP_OF_KEY, awaiting_step,
                                         awaiting_finish};
    struct awaiting *a = job_new_untimed(&type, c, args->key, done, arg);

    if (a == NULL)
        return NULL;
    a->role = args->role;
    return &a->job.op;
}
