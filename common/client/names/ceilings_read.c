/* ceilings_read.c - climbs from the source of a copy to the directory that also has the target. */
#include "common/client/names/ceilings.h"

#include "common/client/round/job.h"
#include "common/proto/attrs/rights.h"
#include "common/proto/key_class.h"

struct climb {
    struct job job; /* has no deadline: each read has one */
    struct ceilings_args args;
    struct span dir; /* the next to read; empty: none */
    unsigned level;
};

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
        c->dir = is_last ? (struct span){0} : key_parent(c->dir);
        c->level++;
    }
    job_resume(c, err, &res->why);
}

static void climb_step(struct job *job)
{
    struct climb *c = container_of(job, struct climb, job);

    if (c->dir.len == 0)
        job_finish(job, c->args.ceilings->err);
    else
        job_await(job, client_read(job->op.c, &(struct read_args){.key = c->dir}, on_read, c));
}

struct op *ceilings_read_dirs(struct client *c, const struct ceilings_args *args, op_done_fn *done,
                              void *arg)
{
    static const struct job_type type = {sizeof(struct climb), OP_OF_NODE, climb_step, NULL};
    struct climb *climb = job_new_untimed(&type, c, (struct span){0}, done, arg);

    if (climb == NULL)
        return NULL;
    climb->args = *args;
    climb->level = 1;
    if (!span_eq(key_parent(args->from), key_parent(args->to)))
        climb->dir = key_parent(args->from);
    return &climb->job.op;
}
