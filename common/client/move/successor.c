/*
 * successor.c - gives the old name of a directory to a file, which the directory hides until it
 * retires. As in drain.c, the write is conditional on a version that was read before the claim was
 * last checked, so a late mover does no harm.
 *
 * The claim has a tag byte in place of an encoded marker.
 */
#include <sys/stat.h>

#include "common/base/private_errors.h"
#include "common/client/move/steps.h"
#include "common/proto/attrs/ctime.h"

#define TAG_FILE 'F'
#define TAG_WHITEOUT 'W' /* its owner, group, number and time follow */

enum phase { PHASE_READ, PHASE_CHECK_CLAIM, PHASE_WRITE, PHASE_DONE };

struct succession {
    struct job job;
    const struct move_args *args;
    uint64_t claim_id;
    enum successor kind;
    struct record whiteout;
    struct rename_args rename; /* `to` is the old name, for a whiteout too */
    enum phase phase;
    struct ballot seen;
};

static struct span file_key_of(struct span marker)
{
    return span_of(marker.data, marker.len - 1);
}

void successor_encode(struct buf *out, const struct move_args *args)
{
    struct record left = args->leaves != NULL ? *args->leaves : (struct record){0};

    left.notes = span_of(NULL, 0);
    if (args->successor == SUCCESSOR_FILE || args->successor == SUCCESSOR_WHITEOUT)
        buf_u8(out, args->successor == SUCCESSOR_FILE ? TAG_FILE : TAG_WHITEOUT);
    if (args->successor == SUCCESSOR_MARKER) {
        record_encode(out, args->from, &left);
    } else if (args->successor == SUCCESSOR_WHITEOUT) {
        buf_u32(out, left.uid);
        buf_u32(out, left.gid);
        buf_u64(out, left.rdev);
        buf_u64(out, (uint64_t)left.ctime_ns);
    }
}

static enum successor decode(struct span bytes, struct record *whiteout)
{
    struct cursor c = cursor_of(bytes);
    uint8_t tag = cursor_u8(&c);

    if (tag == TAG_FILE && cursor_left(&c) == 0)
        return SUCCESSOR_FILE;
    *whiteout = (struct record){.mode = S_IFCHR, .uid = cursor_u32(&c)};
    whiteout->gid = cursor_u32(&c);
    whiteout->rdev = cursor_u64(&c);
    whiteout->mtime_ns = whiteout->atime_ns = whiteout->ctime_ns = (int64_t)cursor_u64(&c);
    return tag == TAG_WHITEOUT && c.err == 0 && cursor_left(&c) == 0 ? SUCCESSOR_WHITEOUT
                                                                     : SUCCESSOR_NONE;
}

static int check_version(void *ctx, const struct record *cur)
{
    return ballot_cmp(cur->version, ((const struct succession *)ctx)->seen) == 0 ? 0 : KEY_CHANGED;
}

static int keep_target(void *ctx, const struct record *source, const struct record *target,
                       struct record *next)
{
    const struct succession *s = ctx;

    next->ctime_ns = ctime_after(source->ctime_ns, 1, s->args->ctime_ns);
    return record_is_live(target) ? -EEXIST : 0;
}

static int whiteout_edit(void *ctx, const struct record *cur, struct value cur_value,
                         struct draft *next)
{
    (void)cur_value;
    next->rec = ((const struct succession *)ctx)->whiteout;
    return record_is_live(cur) ? -EEXIST : check_version(ctx, cur);
}

static void on_read(void *arg, struct read_result *res)
{
    struct succession *s = arg;
    int err = res->err;

    if (s->phase == PHASE_READ) {
        bool is_due = record_is_live(&res->rec.rec) == (s->kind == SUCCESSOR_FILE);

        s->seen = res->rec.rec.version;
        s->phase = is_due ? PHASE_CHECK_CLAIM : PHASE_DONE;
    } else {
        if (err == 0 && marker_claim(s->args->from, &res->rec.rec).id != s->claim_id)
            err = CLAIM_LOST;
        s->phase = PHASE_WRITE;
    }
    job_resume(s, err, &res->why);
}

/* A file that somebody else has given the old name meanwhile stays. */
static void on_written(void *arg, struct write_result *res)
{
    struct succession *s = arg;
    bool goes_on = has_source_changed(res->err) || res->err == -EEXIST || res->err == -ENOENT;

    if (s->args->wrote != NULL) {
        s->args->wrote(s->args->ctx, s->rename.from, &(struct write_result){.err = -ENOENT});
        s->args->wrote(s->args->ctx, s->rename.to, res);
    }
    s->phase = has_source_changed(res->err) ? PHASE_READ : PHASE_DONE;
    job_resume(s, goes_on ? 0 : res->err, &res->why);
}

static void succession_step(struct job *job)
{
    struct succession *s = (struct succession *)job;
    struct write_args whiteout = {
        .key = s->rename.to, .edit = whiteout_edit, .ctx = s, .exempt = true};
    struct read_args read = {.key = s->kind == SUCCESSOR_FILE ? s->rename.from : s->rename.to};
    struct client *c = job->op.c;

    if (s->phase == PHASE_CHECK_CLAIM)
        read.key = s->args->from;
    if (s->phase == PHASE_DONE)
        job_finish(job, 0);
    else if (s->phase != PHASE_WRITE)
        job_await(job, client_read(c, &read, on_read, s));
    else if (s->kind == SUCCESSOR_FILE)
        job_await(job, client_rename(c, &s->rename, on_written, s));
    else
        job_await(job, client_write(c, &whiteout, on_written, s));
}

static void succession_finish(struct job *job, int err)
{
    (void)job, (void)err;
}

struct op *place_successor(struct client *c, const struct move_args *args, struct move_claim claim,
                           op_done_fn *done, void *arg)
{
    static const struct job_type type = {sizeof(struct succession), OP_OF_RING, succession_step,
                                         succession_finish};
    struct succession *s = job_new_untimed(&type, c, args->from, done, arg);

    if (s == NULL)
        return NULL;
    s->args = args;
    s->claim_id = claim.id;
    s->kind = decode(claim.successor, &s->whiteout);
    s->phase = s->kind != SUCCESSOR_NONE ? PHASE_READ : PHASE_DONE;
    s->rename = (struct rename_args){.from = file_key_of(args->to),
                                     .by = args->by,
                                     .to = file_key_of(args->from),
                                     .check = check_version,
                                     .edit = keep_target,
                                     .ctx = s,
                                     .ctime_ns = args->ctime_ns,
                                     .exempt = true};
    return &s->job.op;
}
