/* ceilings_read.c - climbs from the source of a copy to the directory that also has the target. */
#include "common/client/names/ceilings.h"

#include <errno.h>

#include "common/client/names/move_check.h"
#include "common/client/register/hooks.h"
#include "common/client/round/job.h"
#include "common/proto/attrs/rights.h"
#include "common/proto/key_class.h"

struct climb {
    struct job job; /* has no deadline: each read has one */
    struct ceilings_args args;
    size_t given_len; /* of the ceilings */
    enum { PHASE_CLIMB, PHASE_READ_SOURCE } phase;
    struct span dir; /* the next to read; empty: none */
    unsigned level;
    uint64_t hints, checked_hints; /* of this climb, and of the one before */
    struct move_check moves;
};

static void begin_climb(struct climb *c)
{
    struct span parent = key_parent(c->args.from);

    c->args.ceilings->len = c->given_len;
    c->phase = PHASE_CLIMB;
    c->dir = span_eq(parent, key_parent(c->args.to)) ? (struct span){0} : parent;
    c->level = 1;
    c->checked_hints = c->hints;
    c->hints = 0;
}

static bool has_target(const struct climb *c, struct span dir)
{
    return dir.len == 0 || span_has_prefix(c->args.to, dir);
}

/* The last directory is also the model for the levels by which the target lies deeper. */
static void on_read(void *arg, struct read_result *res)
{
    struct climb *c = arg;
    bool is_last = has_target(c, key_parent(c->dir));
    int err = res->err;

    if (err < 0) {
        (void)err_wrap(&res->why, err, "a directory above the source");
    } else {
        ceilings_add_dir(c->args.ceilings, &res->rec.rec, c->level, is_last ? LEVEL_TOP : c->level);
        c->hints += marker_move_hint(c->dir, &res->rec.rec);
        c->dir = is_last ? (struct span){0} : key_parent(c->dir);
        c->level++;
    }
    job_resume(c, err, &res->why);
}

static void on_source_read(void *arg, struct read_result *res)
{
    struct climb *c = arg;
    bool has_left = res->err == 0 && !record_is_live(&res->rec.rec) && !c->args.is_implicit;

    begin_climb(c);
    job_resume(c, has_left ? -ENOENT : res->err, &res->why);
}

/* A move takes the markers before the files, so the source may have had other rights. */
static void climb_step(struct job *job)
{
    struct climb *c = container_of(job, struct climb, job);
    const struct read_args source = {.key = c->args.from};

    if (c->phase == PHASE_READ_SOURCE) {
        job_await(job, client_read(job->op.c, &source, on_source_read, c));
    } else if (c->dir.len > 0) {
        job_await(job, client_read(job->op.c, &(struct read_args){.key = c->dir}, on_read, c));
    } else if (c->hints == 0 || c->hints == c->checked_hints) {
        job_finish(job, c->args.ceilings->err);
    } else {
        c->phase = PHASE_READ_SOURCE;
        move_check_path(&c->moves, c->args.from);
        job_await(job, above(&job->op)->check_moves(job->op.c, &c->moves, job_resume, c));
    }
}

static void climb_finish(struct job *job, int err)
{
    (void)err;
    move_check_fini(&container_of(job, struct climb, job)->moves);
}

struct op *ceilings_read_dirs(struct client *c, const struct ceilings_args *args, op_done_fn *done,
                              void *arg)
{
    static const struct job_type type = {sizeof(struct climb), OP_OF_NODE, climb_step,
                                         climb_finish};
    struct climb *climb = job_new_untimed(&type, c, (struct span){0}, done, arg);

    if (climb == NULL)
        return NULL;
    climb->args = *args;
    climb->given_len = args->ceilings->len;
    climb->moves.patience_ms = MOVE_PATIENCE_MS;
    begin_climb(climb);
    return &climb->job.op;
}
