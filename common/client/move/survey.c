/* survey.c - reads the markers at both ends of a move. */
#include "common/client/move/steps.h"
#include "common/proto/rename_note.h"

struct surveying {
    struct job job;
    struct move_survey *out;
    enum { READ_THIS_END, READ_OTHER_END, CLASSIFY } phase;
    struct record_copy *into; /* of the read under way */
};

void move_survey_fini(struct move_survey *s)
{
    buf_fini(&s->from);
    buf_fini(&s->to);
    record_copy_fini(&s->source);
    record_copy_fini(&s->target);
    *s = (struct move_survey){0};
}

static enum move_stage stage_of(const struct move_survey *s)
{
    const struct record *source = &s->source.rec;
    struct move_claim claim = marker_claim(buf_span(&s->from), source);
    struct move_origin origin = marker_origin(&s->target.rec);
    bool has_origin = origin.number != 0 && span_eq(origin.from, buf_span(&s->from));
    bool of_source = has_origin && record_is_live(source) && source->rdev == origin.number;
    struct span to;

    if (claim.id != 0 && span_eq(claim.to, buf_span(&s->to))) {
        if (!of_source)
            return STAGE_CLAIMED;
        return claim.committed ? STAGE_COMMITTED : STAGE_RESERVED;
    }
    if (!has_origin)
        return STAGE_NONE;
    if (of_source || (record_forward(source, origin.number, &to) && !span_eq(to, buf_span(&s->to))))
        return STAGE_WITHDRAWN;
    return STAGE_RETIRED;
}

static void on_read(void *arg, struct read_result *res)
{
    struct surveying *sv = arg;

    *sv->into = res->rec;
    res->rec = (struct record_copy){0};
    job_resume(sv, res->err, &res->why);
}

static void read_marker(struct surveying *sv, struct span key, struct record_copy *into)
{
    struct read_args args = {.key = key};

    sv->into = into;
    job_await(&sv->job, client_read(sv->job.op.c, &args, on_read, sv));
}

static void read_other_end(struct surveying *sv)
{
    struct move_survey *s = sv->out;
    struct span key = buf_span(&sv->job.op.key);
    struct move_claim claim = marker_claim(key, &s->target.rec);
    struct move_origin origin = marker_origin(&s->target.rec);

    buf_add_span(&s->from, claim.id != 0 ? key : origin.from);
    buf_add_span(&s->to, claim.id != 0 ? claim.to : key);
    if (s->from.err < 0 || s->to.err < 0) {
        job_finish(&sv->job, -ENOMEM);
    } else if (claim.id != 0) {
        s->source = s->target;
        s->target = (struct record_copy){0};
        read_marker(sv, claim.to, &s->target);
    } else if (origin.number != 0) {
        read_marker(sv, origin.from, &s->source);
    } else {
        job_finish(&sv->job, 0);
    }
}

static void surveying_step(struct job *job)
{
    struct surveying *sv = (struct surveying *)job;

    switch (sv->phase) {
    case READ_THIS_END:
        sv->phase = READ_OTHER_END;
        move_survey_fini(sv->out);
        read_marker(sv, buf_span(&job->op.key), &sv->out->target);
        break;
    case READ_OTHER_END:
        sv->phase = CLASSIFY;
        read_other_end(sv);
        break;
    case CLASSIFY:
        sv->out->stage = stage_of(sv->out);
        job_finish(job, 0);
        break;
    }
}

static void surveying_finish(struct job *job, int err)
{
    (void)job, (void)err;
}

struct op *survey_move(struct client *c, struct span key, struct move_survey *out, op_done_fn *done,
                       void *arg)
{
    static const struct job_type type = {sizeof(struct surveying), OP_OF_KEY, surveying_step,
                                         surveying_finish};
    struct surveying *sv = job_new_untimed(&type, c, key, done, arg);

    if (sv == NULL)
        return NULL;
    sv->out = out;
    return &sv->job.op;
}
