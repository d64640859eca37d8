/*
 * recovery.c - empties the journals of a tree's earlier writers, for good.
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

struct op *journal_settle(struct client *c, struct span tree, op_done_fn *done, void *arg)
{
    static const struct job_type type = {sizeof(struct job), OP_OF_NODE, settling_step, NULL};
    struct buf key = {0};
    struct job *job;

    key_of_journal(&key, tree);
    job = key.err == 0 ? job_new_untimed(&type, c, buf_span(&key), done, arg) : NULL;
    buf_fini(&key);
    return job != NULL ? &job->op : NULL;
}

/* --- all that overlap a tree --- */

struct recovery {
    struct job job;   /* its key is the prefix of the journals in the tree */
    struct buf trees; /* whose journals are to be settled, each as by buf_bytes16() */
    size_t done_len;  /* of them */
    bool listed;
    struct buf after;
};

static void on_listed(void *arg, struct list_result *res)
{
    struct recovery *r = arg;
    struct entry e;
    int err = res->err < 0 ? res->err : buf_set(&r->after, buf_span(&res->next));

    for (struct cursor c = cursor_of(buf_span(&res->entries)); entry_next(&c, &e) == 1;)
        buf_bytes16(&r->trees, key_tree(e.key));
    r->listed = !res->more;
    job_resume(r, err, &res->why);
}

static void on_settled(void *job, int err, const struct err *why)
{
    job_resume(job, err == -EACCES ? 0 : err, why);
}

static void recovery_step(struct job *job)
{
    struct recovery *r = (struct recovery *)job;
    struct list_args list = {.prefix = buf_span(&job->op.key),
                             .start_after = buf_span(&r->after),
                             .limit = LIST_LIMIT_DEFAULT};
    struct cursor left = cursor_of(buf_span(&r->trees));

    (void)cursor_bytes(&left, r->done_len);
    if (r->trees.err == 0 && cursor_left(&left) > 0) {
        struct span tree = cursor_bytes16(&left);

        r->done_len = r->trees.len - cursor_left(&left);
        job_await(job, journal_settle(job->op.c, tree, on_settled, r));
    } else if (r->trees.err == 0 && !r->listed) {
        job_await(job, client_list(job->op.c, &list, on_listed, r));
    } else {
        job_finish(job, r->trees.err);
    }
}

static void recovery_finish(struct job *job, int err)
{
    struct recovery *r = (struct recovery *)job;

    (void)err;
    buf_fini(&r->trees);
    buf_fini(&r->after);
}

struct op *journal_recover(struct client *c, struct span tree, op_done_fn *done, void *arg)
{
    static const struct job_type type = {sizeof(struct recovery), OP_OF_NODE, recovery_step,
                                         recovery_finish};
    struct buf prefix = {0};
    struct recovery *r;

    buf_add_span(&prefix, key_rules(KEY_JOURNAL)->prefix);
    buf_add_span(&prefix, tree);
    r = prefix.err == 0 ? job_new_untimed(&type, c, buf_span(&prefix), done, arg) : NULL;
    buf_fini(&prefix);
    for (bool more = r != NULL; more; tree = key_parent(tree)) {
        more = tree.len > 0;
        buf_bytes16(&r->trees, tree);
    }
    return r != NULL ? &r->job.op : NULL;
}
