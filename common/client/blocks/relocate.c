/* relocate.c - brings leased trees to the replicas of a new ring, one replica after the other. */
#include "common/client/blocks/blocks_impl.h"

struct relocation {
    struct job job; /* has no deadline: each of its transfers has one */
    struct buf roots;
    unsigned n_tried, n_placed;
    int last_err;
};

static void on_transferred(void *arg, struct transfer_result *res)
{
    struct relocation *r = arg;

    if (res->err == 0)
        r->n_placed++;
    else if (res->err != -ECHRNG)
        r->last_err = res->err;
    job_resume(r, 0, &res->why);
}

static void relocation_step(struct job *job)
{
    struct relocation *r = container_of(job, struct relocation, job);
    const struct ring *ring = job->op.layout->ring;
    struct transfer_args args = {.key = buf_span(&job->op.key)};

    while (r->n_tried < ring_n_replicas(ring)) {
        args.node = ring_replicas(ring, args.key)[r->n_tried++];
        if (health_fit(client_health(job->op.c), args.node)) {
            job_await(job, transfer_start(job->op.c, &args, buf_span(&r->roots), (struct span){0},
                                          on_transferred, r));
            return;
        }
    }
    job_finish(job, r->n_placed >= ring_majority(ring) ? 0 : r->last_err);
}

static void relocation_finish(struct job *job, int err)
{
    (void)err;
    buf_fini(&container_of(job, struct relocation, job)->roots);
}

struct op *relocate(struct client *c, struct span key, struct span roots, op_done_fn *done,
                    void *arg)
{
    static const struct job_type type = {sizeof(struct relocation), OP_OF_NODE, relocation_step,
                                         relocation_finish};
    struct relocation *r = job_new_untimed(&type, c, key, done, arg);

    if (r == NULL)
        return NULL;
    r->last_err = -EHOSTDOWN;
    buf_add_span(&r->roots, roots);
    if (r->roots.err < 0)
        op_fail_soon(&r->job.op, -ENOMEM);
    return &r->job.op;
}
