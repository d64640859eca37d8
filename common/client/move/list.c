/* list.c - a listing between two checks: of the directories above it, and of those in its page. */
#include "common/client/move/check.h"
#include "common/client/round/job.h"

enum phase { PHASE_CHECK_ABOVE, PHASE_LIST, PHASE_CHECK_PAGE, PHASE_JUDGE };

struct listing_at_rest {
    struct job job;
    const struct list_args *args;
    list_done_fn *done;
    void *arg;

    enum phase phase;
    struct move_check check;
    struct list_result page;
};

static void on_listed(void *arg, struct list_result *res)
{
    struct listing_at_rest *l = arg;

    list_result_fini(&l->page);
    l->page = *res;
    *res = (struct list_result){0};
    job_resume(l, l->page.err, &l->page.why);
}

static void listing_step(struct job *job)
{
    struct listing_at_rest *l = container_of(job, struct listing_at_rest, job);
    const struct list_args *args = l->args;

    if (l->phase == PHASE_JUDGE && !l->check.met) {
        job_finish(job, 0);
    } else if (l->phase == PHASE_LIST) {
        l->phase = PHASE_CHECK_PAGE;
        job_await(job, client_list(job->op.c, args, on_listed, l));
    } else if (l->phase == PHASE_CHECK_PAGE) {
        l->phase = PHASE_JUDGE;
        move_check_listed(&l->check, buf_span(&l->page.entries));
        job_await(job, client_check_moves(job->op.c, &l->check, job_resume, l));
    } else {
        l->phase = PHASE_LIST;
        move_check_path(&l->check, args->prefix);
        if (span_has_prefix(args->start_after, args->prefix))
            move_check_path(&l->check, args->start_after);
        job_await(job, client_check_moves(job->op.c, &l->check, job_resume, l));
    }
}

static void listing_finish(struct job *job, int err)
{
    struct listing_at_rest *l = container_of(job, struct listing_at_rest, job);

    if (err < 0) {
        list_result_fini(&l->page);
        l->page = (struct list_result){.err = err, .why = job->why};
    }
    l->done(l->arg, &l->page);
    list_result_fini(&l->page);
    move_check_fini(&l->check);
}

struct op *client_list_at_rest(struct client *c, const struct list_args *args, list_done_fn *done,
                               void *arg)
{
    static const struct job_type type = {sizeof(struct listing_at_rest), OP_OF_NODE, listing_step,
                                         listing_finish};
    struct listing_at_rest *l = job_new_untimed(&type, c, (struct span){0}, NULL, NULL);

    if (l == NULL)
        return NULL;
    l->args = args;
    l->done = done;
    l->arg = arg;
    l->check.patience_ms = MOVE_PATIENCE_MS;
    return &l->job.op;
}
