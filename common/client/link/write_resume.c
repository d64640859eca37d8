/*
 * write_resume.c - a WRITE that may continue an earlier one of unknown outcome.
 *
 * The caller keeps the write's trace, so the next attempt is an ordinary retry however late it
 * comes. This job does what a single write cannot. Each step depends on the fate in the trace:
 *
 *   unsent    write
 *   in doubt  the same, but decide the doubt first if it is about another key
 *   hidden    look for the bytes of an append; failing that, let the edit decide
 *   applied   read the file's present record, for the result
 */
#include "common/base/minmax.h"
#include "common/base/private_errors.h"
#include "common/client/link/link_impl.h"
#include "common/client/register/write.h"

enum resume_phase {
    RESUME_NEXT,    /* choose the next step */
    RESUME_COMPARE, /* `read` has the bytes at a landing */
    RESUME_FOUND,   /* the write was applied, and `read` has the present record */
    RESUME_WRITTEN, /* `res` is the result */
};

struct resumption {
    struct job job; /* has no deadline: each write and read has one */
    struct write_args args;
    write_done_fn *done;
    void *arg;

    enum resume_phase phase;
    bool continues; /* an earlier call has sent ACCEPTs */
    struct write_result res;
    struct read_result read;

    /* Of a hidden append: */
    uint64_t length;
    struct overlay head; /* its first bytes */
    struct value sample; /* the same, in memory */
};

/* --- writing ---------------------------------------------------------------------------------- */

static int edit_and_note(void *ctx, const struct record *cur, struct value cur_value,
                         struct draft *next)
{
    const struct write_args *args = &((struct resumption *)ctx)->args;
    int err;

    next->maybe_applied = args->resume->undecided;
    err = args->edit(args->ctx, cur, cur_value, next);
    return err < 0 ? err : resume_note_draft(args->resume, next->key, cur, args->appends);
}

static int refuse(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    (void)ctx, (void)cur, (void)cur_value, (void)next;
    return WRITE_NOT_APPLIED;
}

static void on_written(void *arg, struct write_result *res)
{
    struct resumption *r = arg;
    enum write_fate fate = r->args.resume->trace.fate;
    bool found_earlier = res->err == 0 && r->continues && res->rec_is != WRITE_AS_DRAFTED;

    if (!found_earlier && fate != FATE_HIDDEN && res->err != WRITE_NOT_APPLIED) {
        write_result_take(&r->res, res);
        r->phase = RESUME_WRITTEN;
    }
    job_resume(r, 0, NULL);
}

static struct op *start_write(struct resumption *r)
{
    const struct write_resume *resume = r->args.resume;
    struct write_args args = r->args;

    args.edit = edit_and_note;
    args.ctx = r;
    if (resume->trace.fate == FATE_IN_DOUBT && !span_eq(buf_span(&resume->key), args.key)) {
        args.key = buf_span(&resume->key);
        args.edit = refuse;
        return write_begin(r->job.op.c, &args, on_written, r);
    }
    return write_following(r->job.op.c, &args, on_written, r);
}

/* --- reading ---------------------------------------------------------------------------------- */

static void on_read(void *arg, struct read_result *res)
{
    struct resumption *r = arg;

    if (res->err == 0) {
        read_result_fini(&r->read);
        r->read = *res;
        *res = (struct read_result){0};
        r->phase = r->args.resume->trace.fate == FATE_APPLIED ? RESUME_FOUND : RESUME_COMPARE;
    }
    job_resume(r, res->err, &res->why);
}

static struct op *start_read(struct resumption *r, uint64_t offset)
{
    struct read_args args = {.key = r->args.key,
                             .file = r->args.file,
                             .scope = r->args.scope,
                             .want_value = true,
                             .offset = offset,
                             .length = APPEND_SAMPLE_LEN,
                             .timeout_ms = r->args.timeout_ms};

    return above(&r->job.op)->client_read(r->job.op.c, &args, on_read, r);
}

/* --- recognizing an append -------------------------------------------------------------------- */

/* Sets r->length and r->head from a patch that appends to a value of `size` bytes. */
static int take_head(struct resumption *r, const struct patch *patch, uint64_t size)
{
    struct patch head = {.size = min_u64(patch->size - size, APPEND_SAMPLE_LEN)};
    struct buf extents = {0};
    int err;

    for (size_t i = 0; i < patch->n_extents && patch->extents[i].offset < size + head.size; i++) {
        struct extent e = patch->extents[i];

        e.offset -= size;
        e.length = min_u64(e.length, head.size - e.offset);
        buf_add(&extents, &e, sizeof(e));
        head.n_extents++;
    }
    head.extents = (const struct extent *)(const void *)extents.data;
    r->length = patch->size - size;
    err = extents.err < 0 ? extents.err : overlay_init(&r->head, &head, NULL);
    buf_fini(&extents);
    return err;
}

/* Learns what is appended from the edit, whose draft is not stored. */
static int describe_append(struct resumption *r)
{
    const struct record *cur = &r->read.rec.rec;
    struct span key = read_result_key(&r->read, r->args.key);
    struct buf notes = {0};
    struct draft draft = write_draft_of(key, cur, &notes);
    int err = r->args.edit(r->args.ctx, cur, (struct value){0}, &draft);

    if (err == 0 && draft.patch != NULL && draft.patch->size > cur->size)
        err = take_head(r, draft.patch, cur->size);
    value_fini(&draft.value);
    buf_fini(&notes);
    return err;
}

static bool has_landed(const struct resumption *r, uint64_t offset)
{
    const struct read_result *got = &r->read;
    uint64_t skip = offset - got->value_offset;

    return r->length > 0 && got->rec.rec.size >= offset + r->length && skip < got->value.len &&
           span_has_prefix(span_of(got->value.data + skip, got->value.len - skip),
                           value_span(r->sample));
}

static void compare(struct resumption *r)
{
    struct write_resume *resume = r->args.resume;
    struct flatten_args gather = {.overlay = &r->head, .value = &r->sample};
    struct landing at = {0};
    int err = 0;

    (void)resume_next_landing(resume, &at);
    if (r->length == 0 && r->read.rec.rec.size > at.offset)
        err = describe_append(r);
    if (err == EDIT_AWAITS_LEASE) /* the outcome stays unknown, and the caller may resume again */
        err = err_set(&r->job.why, -EHOSTDOWN, "the lock lease could not be renewed");
    if (err < 0) {
        job_finish(&r->job, err);
        return;
    }
    if (r->sample.len < r->head.size) {
        job_await(&r->job, flatten(&r->job.op, &gather, job_resume, r));
        return;
    }
    if (has_landed(r, at.offset)) {
        resume->trace.fate = FATE_APPLIED;
        r->phase = RESUME_FOUND;
    } else {
        resume_note_absent(resume, &r->read.rec.rec);
        r->phase = RESUME_NEXT;
    }
    job_yield(&r->job);
}

/* --- the job ---------------------------------------------------------------------------------- */

static struct op *start_next(struct resumption *r)
{
    struct write_resume *resume = r->args.resume;
    struct landing at;

    if (resume->trace.fate == FATE_APPLIED)
        return start_read(r, 0);
    if (resume->trace.fate == FATE_HIDDEN) {
        if (resume_next_landing(resume, &at))
            return start_read(r, at.offset);
        resume_end_search(resume, r->args.appends);
    }
    return start_write(r);
}

static void resumption_step(struct job *job)
{
    struct resumption *r = (struct resumption *)job;

    switch (r->phase) {
    case RESUME_NEXT:
        job_await(job, start_next(r));
        break;
    case RESUME_COMPARE:
        compare(r);
        break;
    case RESUME_FOUND:
    case RESUME_WRITTEN:
        job_finish(job, 0);
        break;
    }
}

/* The result of a write that turned out to be applied has the record that was read last, if any. */
static void report_applied(struct resumption *r)
{
    r->res = (struct write_result){.rec_is = WRITE_SUPERSEDED,
                                   .existed = r->args.resume->trace.replaces_live};
    if (r->phase != RESUME_FOUND)
        return;
    r->res.rec = r->read.rec;
    r->res.pinned = r->read.pinned;
    r->res.moved_to = r->read.moved_to;
    r->res.home = r->read.home;
    r->read.rec = (struct record_copy){0};
    r->read.pinned = NULL;
    r->read.moved_to = r->read.home = (struct buf){0};
}

static void resumption_finish(struct job *job, int err)
{
    struct resumption *r = (struct resumption *)job;
    const struct write_resume *resume = r->args.resume;

    if (r->phase != RESUME_WRITTEN && resume->trace.fate == FATE_APPLIED)
        report_applied(r);
    else if (r->phase != RESUME_WRITTEN)
        r->res = (struct write_result){.err = err, .why = job->why};
    r->res.id = resume->trace.id;
    r->res.certain = !write_resume_has_begun(resume);
    r->done(r->arg, &r->res);
    write_result_fini(&r->res);
    read_result_fini(&r->read);
    overlay_fini(&r->head);
    value_fini(&r->sample);
}

struct op *write_resuming(struct client *c, const struct write_args *args, write_done_fn *done,
                          void *arg)
{
    static const struct job_type type = {sizeof(struct resumption), OP_OF_KEY, resumption_step,
                                         resumption_finish};
    struct resumption *r = job_new(&type, c, args->key, args->timeout_ms);

    if (r == NULL)
        return NULL;
    r->job.op.deadline_us = UINT64_MAX;
    r->args = *args;
    r->args.key = buf_span(&r->job.op.key);
    r->done = done;
    r->arg = arg;
    r->continues = args->resume->trace.fate != FATE_UNSENT;
    return &r->job.op;
}
