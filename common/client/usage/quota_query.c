/* quota_query.c - USAGE_TOTALS, to one node after the other. */
#include "common/client/usage/quota_query.h"

#include <errno.h>

#include "common/client/round/ask.h"
#include "common/client/round/job.h"

#define TRIES_MAX 3U

struct querying {
    struct job job;
    struct quota_query *q;
    unsigned next; /* node */
    unsigned n_tries;
    int err; /* 0 once any node has responded */
};

static void on_totals(void *arg, struct ask_result *res)
{
    struct querying *g = arg;
    struct usage_table table;
    int err = res->err < 0 ? res->err : usage_table_decode(value_span(res->value), &table);

    if (err == 0) {
        usage_table_fini(&g->q->table);
        g->q->table = table;
        g->q->counted = res->answer->counted;
    }
    if (g->err < 0) {
        g->err = err == -EACCES || err == 0 ? err : -EHOSTDOWN;
        g->job.why = res->why;
    }
    job_resume(g, 0, NULL);
}

static bool may_ask(const struct querying *g, unsigned node)
{
    const struct client *c = g->job.op.c;

    if (g->q->node != MESSAGE_NODE_NONE)
        return node == g->q->node;
    return layout_is_member(client_layout(c), node) && health_fit(client_health(c), node);
}

static void querying_step(struct job *job)
{
    struct querying *g = (struct querying *)job;
    unsigned n_nodes = client_layout(job->op.c)->n_nodes;
    struct message m = {
        .kind = MSG_USAGE, .question = USAGE_TOTALS, .key = g->q->prefix, .serial = g->q->serial};
    struct ask_args args = {.m = &m, .timeout_ms = g->q->timeout_ms};

    while (g->next < n_nodes && !may_ask(g, g->next))
        g->next++;
    if (g->q->counted || g->next == n_nodes || g->n_tries++ == TRIES_MAX) {
        job_finish(job, g->err);
        return;
    }
    args.node = g->next++;
    job_await(job, client_ask(job->op.c, &args, on_totals, g));
}

struct op *client_query_quotas(struct client *c, struct quota_query *q, op_done_fn *done, void *arg)
{
    static const struct job_type type = {sizeof(struct querying), OP_OF_NODE, querying_step, NULL};
    struct querying *g = job_new_untimed(&type, c, (struct span){0}, done, arg);

    if (g == NULL)
        return NULL;
    g->q = q;
    g->err = err_set(&g->job.why, -EHOSTDOWN, "no node is up");
    q->counted = false;
    return &g->job.op;
}
