/* replay.c - completes the batches that their writers have left in journals. */
#include <errno.h>

#include "common/base/minmax.h"
#include "common/base/transition.h"
#include "common/client/blocks/blocks.h"
#include "common/client/journal/codec.h"
#include "common/client/journal/steps.h"
#include "common/proto/key_class.h"

static int clear_edit(void *ctx, const struct record *cur, struct value cur_value,
                      struct draft *next)
{
    (void)cur_value;
    next->rec.flags = RECORD_TOMBSTONE;
    return journal_holds(cur, *(const uint64_t *)ctx) ? 0 : -EALREADY;
}

static void on_cleared(void *arg, struct write_result *res)
{
    job_resume(arg, res->err == -EALREADY ? 0 : res->err, &res->why);
}

struct op *journal_clear(struct job *parent, uint64_t *id)
{
    struct write_args args = {
        .key = buf_span(&parent->op.key), .edit = clear_edit, .ctx = id, .thrifty = true};

    return write_begin(parent->op.c, &args, on_cleared, parent);
}

/* --- one journal ------------------------------------------------------------------------------ */

enum step { STEP_READ, STEP_TRAILER, STEP_TABLE, STEP_APPLY, STEP_CLEAR, STEP_DONE };

static const unsigned transitions[] = {
    [STEP_READ] = TO(STEP_TRAILER) | TO(STEP_DONE),
    [STEP_TRAILER] = TO(STEP_TABLE) | TO(STEP_CLEAR), /* a malformed journal is only cleared */
    [STEP_TABLE] = TO(STEP_APPLY) | TO(STEP_CLEAR),
    [STEP_APPLY] = TO(STEP_CLEAR),
    [STEP_CLEAR] = TO(STEP_DONE),
    [STEP_DONE] = 0,
};

struct replay {
    struct job job; /* its key is the journal's */
    enum step step;
    int result;
    struct pinned *stored;
    uint64_t offset, length; /* of the part of it that is being fetched ... */
    struct buf bytes;        /* ... and what has come of that */
    struct redo_set set;
};

static void want(struct replay *r, enum step step, uint64_t offset, uint64_t length)
{
    TRANSITION(transitions, r->step, step);
    r->offset = offset;
    r->length = length;
    buf_clear(&r->bytes);
}

static void on_read(void *arg, struct read_result *res)
{
    struct replay *r = arg;
    uint64_t size = res->rec.rec.size, length = min_u64(size, JOURNAL_TRAILER_LEN);

    if (res->err == 0 && record_is_live(&res->rec.rec)) {
        r->set.id = res->rec.rec.rdev;
        r->set.tree = key_tree(buf_span(&r->job.op.key));
        r->stored = pinned_ref(res->pinned);
        want(r, STEP_TRAILER, size - length, length);
    } else if (res->err == 0) {
        TRANSITION(transitions, r->step, STEP_DONE);
    }
    /* Reading a commit that only a minority has stores it on the others. */
    job_resume(r, journal_turns_to_reserve(&r->job, res->err) ? 0 : res->err, &res->why);
}

static void on_applied(void *arg, int err, const struct err *why)
{
    struct replay *r = arg;

    if (err == 0)
        TRANSITION(transitions, r->step, STEP_CLEAR);
    job_resume(r, journal_turns_to_reserve(&r->job, err) ? 0 : err, why);
}

static void on_fetched(void *arg, struct fetch_result *res)
{
    struct replay *r = arg;

    buf_add_span(&r->bytes, value_span(res->value));
    job_resume(r, res->err < 0 ? res->err : r->bytes.err, &res->why);
}

/* Goes on with the part that was fetched. */
static void parse(struct replay *r)
{
    uint64_t offset = 0, length = 0;
    int err = r->step == STEP_TRAILER ? journal_find_table(buf_span(&r->bytes),
                                                           pinned_size(r->stored), &offset, &length)
                                      : journal_decode(buf_span(&r->bytes), r->stored, &r->set);

    if (err == -EILSEQ) { /* left in place, it would stop its tree and every snapshot */
        r->result = err;
        want(r, STEP_CLEAR, 0, 0);
        job_yield(&r->job);
    } else if (err < 0) {
        job_finish(&r->job, err);
    } else if (r->step == STEP_TRAILER) {
        want(r, STEP_TABLE, offset, length);
        job_yield(&r->job);
    } else {
        client_saw(r->job.op.c, r->set.born); /* its writes must be newer: see redo_outcome() */
        TRANSITION(transitions, r->step, STEP_APPLY);
        job_yield(&r->job);
    }
}

static void replay_step(struct job *job)
{
    struct replay *r = (struct replay *)job;
    struct read_args read = {
        .key = buf_span(&job->op.key), .want_value = true, .length = INLINE_VALUE_MAX, .raw = true};
    struct fetch_args fetch = {.from = r->stored,
                               .offset = r->offset + r->bytes.len,
                               .length = min_u64(r->length - r->bytes.len, FETCH_LEN_MAX)};

    switch (r->step) {
    case STEP_READ:
        job_await(job, read_begin(job->op.c, &read, on_read, r));
        break;
    case STEP_TRAILER:
    case STEP_TABLE:
        if (fetch.length > 0)
            job_await(job, client_fetch(job->op.c, &fetch, on_fetched, r));
        else
            parse(r);
        break;
    case STEP_APPLY:
        job_await(job, redo_apply(job, &r->set, ONCE_COMMITTED, on_applied));
        break;
    case STEP_CLEAR:
        TRANSITION(transitions, r->step, STEP_DONE);
        job_await(job, journal_clear(job, &r->set.id));
        break;
    case STEP_DONE:
        job_finish(job, err_set(&job->why, r->result, "the journal was malformed, and is dropped"));
        break;
    }
}

static void replay_finish(struct job *job, int err)
{
    struct replay *r = (struct replay *)job;

    (void)err;
    redo_set_fini(&r->set);
    buf_fini(&r->bytes);
    pinned_unref(r->stored);
}

struct op *journal_replay(struct client *c, struct span key, op_done_fn *done, void *arg)
{
    static const struct job_type type = {sizeof(struct replay), OP_OF_NODE, replay_step,
                                         replay_finish};
    struct replay *r = job_new_untimed(&type, c, key, done, arg);

    return r != NULL ? &r->job.op : NULL;
}
