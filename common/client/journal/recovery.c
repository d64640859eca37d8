/*
 * recovery.c - empties the journals of earlier writers.
 *
 * A dead writer's commit may be on a minority of the replicas, or on its way. So a journal is
 * *settled* only by a write that finds it empty and stores that under a higher ballot.
 *
 * An exclusive mount runs this on a client without fence and seals, because a standby has no lease
 * yet, and another may get the tree.
 */
#include "common/client/journal/steps.h"
#include "common/proto/key_class.h"

/* --- one journal --- */

static int settle_edit(void *ctx, const struct record *cur, struct value cur_value,
                       struct draft *next)
{
    (void)ctx, (void)cur_value;
    next->rec.flags = RECORD_TOMBSTONE;
    return record_is_live(cur) ? -EBUSY : 0;
}

/* The writer may have sent its next commit already, so the write is repeated after a replay. */
static void on_replayed(void *job, int err, const struct err *why)
{
    job_resume(job, err == -EILSEQ ? 0 : err, why);
}

static void on_written(void *arg, struct write_result *res)
{
    struct job *job = arg;

    job->child = NULL;
    if (res->err == 0 && !job->ending)
        job_finish(job, 0);
    else if (res->err == -EBUSY && !job->ending)
        job_await(job, journal_replay(job->op.c, buf_span(&job->op.key), on_replayed, job));
    else /* a commit that only a minority has needs room on the others */
        job_resume(job, journal_turns_to_reserve(job, res->err) ? 0 : res->err, &res->why);
}

static void settling_step(struct job *job)
{
    struct write_args args = {.key = buf_span(&job->op.key), .edit = settle_edit};

    job_await(job, write_begin(job->op.c, &args, on_written, job));
}

struct op *journal_settle(struct client *c, struct span key, op_done_fn *done, void *arg)
{
    static const struct job_type type = {sizeof(struct job), OP_OF_NODE, settling_step, NULL};
    struct job *job = job_new_untimed(&type, c, key, done, arg);

    return job != NULL ? &job->op : NULL;
}

/* --- all that overlap a tree --- */

/* Their mounts may be alive, so these journals are only replayed. */
struct recovery {
    struct job job;    /* its key is the tree */
    struct span level; /* the tree, or one above, whose journals are being listed */
    bool is_listed;    /* the last level is */
    struct buf prefix, after;
    struct buf page;    /* of entries ... */
    struct cursor left; /* ... and what has yet to be replayed of it */
};

static void on_listed(void *arg, struct list_result *res)
{
    struct recovery *r = arg;
    int err = buf_set(&r->after, res->more ? buf_span(&res->next) : (struct span){0});

    buf_fini(&r->page);
    r->page = res->entries;
    res->entries = (struct buf){0};
    r->left = cursor_of(buf_span(&r->page));
    if (!res->more) {
        r->is_listed = r->level.len == 0;
        r->level = key_parent(r->level);
    }
    job_resume(r, res->err < 0 && res->err != -EACCES ? res->err : err, &res->why);
}

static void on_recovered(void *job, int err, const struct err *why)
{
    job_resume(job, err == -EACCES || err == -EILSEQ ? 0 : err, why);
}

static struct op *list_level(struct recovery *r)
{
    struct list_args args = {.start_after = buf_span(&r->after), .limit = LIST_LIMIT_DEFAULT};

    buf_clear(&r->prefix);
    key_of_journal(&r->prefix, r->level, 0); /* those of all its mounts begin so */
    args.prefix = buf_span(&r->prefix);
    if (r->level.len == r->job.op.key.len)
        args.prefix.len = key_rules(KEY_JOURNAL)->prefix.len + r->level.len;
    return r->prefix.err == 0 ? client_list(r->job.op.c, &args, on_listed, r) : NULL;
}

static void recovery_step(struct job *job)
{
    struct recovery *r = (struct recovery *)job;
    struct entry e;

    if (entry_next(&r->left, &e) == 1)
        job_await(job, journal_replay(job->op.c, e.key, on_recovered, r));
    else if (!r->is_listed)
        job_await(job, list_level(r));
    else
        job_finish(job, 0);
}

static void recovery_finish(struct job *job, int err)
{
    struct recovery *r = (struct recovery *)job;

    (void)err;
    buf_fini(&r->prefix);
    buf_fini(&r->after);
    buf_fini(&r->page);
}

struct op *journal_recover(struct client *c, struct span tree, op_done_fn *done, void *arg)
{
    static const struct job_type type = {sizeof(struct recovery), OP_OF_NODE, recovery_step,
                                         recovery_finish};
    struct recovery *r = job_new_untimed(&type, c, tree, done, arg);

    if (r == NULL)
        return NULL;
    r->level = buf_span(&r->job.op.key);
    return &r->job.op;
}
