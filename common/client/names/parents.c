/*
 * parents.c - reads each parent of a key, and settles those that were never written. A record of
 * one says nothing about those above it, which a failed delete or rename may never have visited.
 */
#include "common/client/names/parents.h"

#include <string.h>

#include "common/client/names/known_dirs.h"
#include "common/client/round/delegate.h"
#include "common/proto/key_class.h"

#define DIRS_PER_TIMEOUT 32U /* a key may have hundreds of parents */

struct parents_job {
    struct job job;
    struct span dir; /* the next to have a record, within the job's key; empty: all have */
    uint64_t term;   /* in which the request about it began */
    unsigned n_found;
};

static struct span first_unknown(const struct client *c, struct span dir)
{
    uint64_t term = known_dirs_term(c->opts.health);

    while (dir.len > 0 && known_dirs_has(c->opts.known_dirs, dir, term))
        dir = key_parent(dir);
    return dir;
}

bool parents_are_known(const struct client *c, struct span key)
{
    return first_unknown(c, key_parent(key)).len == 0;
}

bool parents_keep_tombstone(const struct client *c, const struct layout *l, struct span key)
{
    return parents_protect(health_parents(c->opts.health, l), key);
}

static void dir_has_record(struct parents_job *p)
{
    known_dirs_add(p->job.op.c->opts.known_dirs, p->dir, p->term);
    p->dir = key_parent(p->dir);
}

static void on_delegated(void *arg, int err, const struct err *why)
{
    struct parents_job *p = arg;

    while (err == 0 && p->dir.len > 0)
        dir_has_record(p);
    job_resume(p, err, why);
}

static void end_request(struct parents_job *p, int err, struct err *why)
{
    if (err == -EACCES && !p->job.ending) {
        job_await(&p->job, delegate_parents(&p->job.op, on_delegated, p));
        return;
    }
    if (err == 0) {
        dir_has_record(p);
        if (++p->n_found % DIRS_PER_TIMEOUT == 0)
            op_progress(&p->job.op, CHUNK_SIZE);
    } else {
        (void)err_wrap(why, err, "a directory above the key");
    }
    job_resume(p, err, why);
}

static void on_settled(void *arg, struct write_result *res)
{
    end_request(arg, res->err, &res->why);
}

static void on_read(void *arg, struct read_result *res)
{
    struct parents_job *p = arg;
    struct settle_args args = {.key = p->dir, .timeout_ms = op_left_ms(&p->job.op)};

    if (res->err == 0 && ballot_is_none(res->rec.rec.version))
        job_await(&p->job, client_settle(p->job.op.c, &args, on_settled, p));
    else
        end_request(p, res->err, &res->why);
}

static void parents_step(struct job *job)
{
    struct parents_job *p = container_of(job, struct parents_job, job);
    struct client *c = job->op.c;
    struct read_args args = {.raw = true, .timeout_ms = op_left_ms(&job->op)};

    p->term = known_dirs_term(c->opts.health);
    args.key = p->dir = first_unknown(c, p->dir);
    if (p->dir.len == 0)
        job_finish(job, 0);
    else
        job_await(job, client_read(c, &args, on_read, p));
}

static void parents_finish(struct job *job, int err)
{
    (void)job, (void)err;
}

struct op *parents_store(struct client *c, struct span key, uint32_t timeout_ms, op_done_fn *done,
                         void *arg)
{
    static const struct job_type type = {sizeof(struct parents_job), OP_OF_NODE, parents_step,
                                         parents_finish};
    struct parents_job *p = job_new(&type, c, key, timeout_ms);

    if (p == NULL)
        return NULL;
    p->dir = key_parent(buf_span(&p->job.op.key));
    p->job.done = done;
    p->job.arg = arg;
    return &p->job.op;
}
