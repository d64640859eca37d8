/* check_nodes.c - a HELLO to one node after the other, to find those that know no journals. */
#include <errno.h>

#include "common/client/journal/journal.h"
#include "common/client/round/ask.h"
#include "common/client/round/job.h"

#define HELLO_TIMEOUT_MS 1000U

struct node_check {
    struct job job;
    unsigned next;  /* node */
    struct buf old; /* their names */
};

static void on_hello(void *arg, struct ask_result *res)
{
    struct node_check *r = arg;

    if (res->err == 0 && !answer_find_known(res->answer, KNOWN_JOURNALS, &(uint64_t){0}))
        buf_addf(&r->old, "%s%s", r->old.len > 0 ? ", " : "",
                 client_node_name(r->job.op.c, r->next));
    r->next++;
    job_resume(r, r->old.err, &res->why);
}

static int verdict(struct node_check *r)
{
    if (health_format(client_health(r->job.op.c)) < 3)
        return err_set(&r->job.why, -EOPNOTSUPP, "write-behind needs format 3: run kvctl upgrade");
    if (r->old.len > 0)
        return err_set(&r->job.why, -EOPNOTSUPP,
                       "update these nodes first, which cannot replay a journal: %.*s",
                       (int)r->old.len, (const char *)r->old.data);
    return 0;
}

static void node_check_step(struct job *job)
{
    struct node_check *r = (struct node_check *)job;
    struct client *c = job->op.c;
    const struct layout *l = client_layout(c);
    struct message hello = {.kind = MSG_HELLO, .node = MESSAGE_NODE_NONE};
    struct ask_args args = {.m = &hello, .timeout_ms = HELLO_TIMEOUT_MS};

    while (r->next < l->n_nodes &&
           !(layout_is_member(l, r->next) && health_up(client_health(c), r->next)))
        r->next++;
    args.node = r->next;
    if (r->next < l->n_nodes)
        job_await(job, client_ask(c, &args, on_hello, r));
    else
        job_finish(job, verdict(r));
}

static void node_check_finish(struct job *job, int err)
{
    (void)err;
    buf_fini(&((struct node_check *)job)->old);
}

struct op *journal_check_nodes(struct client *c, op_done_fn *done, void *arg)
{
    static const struct job_type type = {sizeof(struct node_check), OP_OF_NODE, node_check_step,
                                         node_check_finish};
    struct node_check *r = job_new_untimed(&type, c, (struct span){0}, done, arg);

    return r != NULL ? &r->job.op : NULL;
}
