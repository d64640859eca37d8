/*
 * routes_activity.c - GET /activity, which describes this node, and for the page
 * /activity/overview, which gathers that from all nodes, and /activity/deletions.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/minmax.h"
#include "common/base/text.h"
#include "node/replica/tables/grants.h"
#include "node/routes/routes.h"
#include "node/routes/trash/deletions.h"

#define WATCH_S_DEFAULT 10U
#define DELEGATIONS_LEN_MAX (1U << 20) /* of their list */
#define OVERVIEW_TIMEOUT_MS 3000U
#define DELETIONS_DEFAULT 50U
#define DELETIONS_MAX 10000U

/* --- /activity -------------------------------------------------------------------------------- */

struct delegation_list {
    struct json *j;
    size_t len_max;
    uint64_t now_us;
    bool is_cut;
};

static void add_delegation(void *arg, const struct granted_dir *g)
{
    static const char *const states[] = {
        [GRANT_HELD] = "held", [GRANT_RECALLED] = "recalled", [GRANT_EXPIRED] = "expired"};
    struct delegation_list *l = arg;

    l->is_cut = l->j->out->len > l->len_max;
    if (l->is_cut)
        return;
    json_begin(l->j, '{');
    json_field_key(l->j, "prefix", buf_span(&g->prefix));
    field_text(l->j, "holder", g->name.text);
    field_text(l->j, "state", states[g->state]);
    field_number(l->j, "age_s", (l->now_us - min_u64(l->now_us, g->granted_us)) / 1000000);
    field_text_if(l->j, "recalled_by", g->recalled_us != 0, g->recaller.text);
    json_end(l->j, '}');
}

static void add_delegations(struct service *s, struct json *j)
{
    struct delegation_list l = {j, j->out->len + DELEGATIONS_LEN_MAX, clock_now_us(), false};

    field_begin(j, "delegations", '[');
    grants_each(replica_grants(s->replica), add_delegation, &l);
    json_end(j, ']');
    field_flag(j, "more_delegations", l.is_cut);
}

struct task *activity_begin(struct service *s, struct exchange *x, struct span rest)
{
    struct query_param p[] = {{.name = "prefix"}, {.name = "seconds"}};
    uint32_t seconds = WATCH_S_DEFAULT;
    struct buf text = {0};
    struct span prefix;
    struct err why;
    int err;

    (void)rest;
    if (!only_get(x))
        return NULL;
    err = query_parse(exchange_query(x), s->cfg->query_plus, p, 2, &why);
    prefix = buf_span(&p[0].value);
    if (err == 0)
        err = query_number(&p[1], TRAFFIC_WATCH_S_MAX, &seconds, &why);
    if (err == 0 && p[0].given)
        err = traffic_watch(s->activity.traffic, prefix, seconds);
    if (err == -EBUSY) {
        reply_problem(x, 503, "too many other prefixes are being counted; try again later");
    } else if (err < 0) {
        reply_bad_query(x, err, &why);
    } else {
        struct json j = {.out = &text};

        json_begin(&j, '{');
        traffic_json(s->activity.traffic, p[0].given ? &prefix : NULL, &j);
        if (!p[0].given && s->replica != NULL)
            add_delegations(s, &j);
        json_end(&j, '}');
        (void)reply_json(x, &text);
    }
    query_fini(p, 2);
    return NULL;
}

/* --- /activity/overview ----------------------------------------------------------------------- */

struct question {
    struct overview *overview;
    struct get_args args;
    int err;
    struct buf body;
};

struct overview {
    struct task task;
    const struct layout *layout;
    struct loop_job merging;
    _Atomic unsigned n_open;
    struct question nodes[];
};

/* On a worker. */
static void on_merging(struct loop_job *job)
{
    struct overview *o = container_of(job, struct overview, merging);
    struct buf text = {0};
    struct json j = {.out = &text};

    json_begin(&j, '{');
    field_begin(&j, "nodes", '[');
    for (unsigned i = 0; i < o->layout->n_nodes; i++) {
        if (!layout_is_member(o->layout, i))
            continue;
        json_begin(&j, '{');
        field_text(&j, "id", o->layout->nodes[i].id);
        json_key(&j, "activity");
        if (o->nodes[i].err == 0)
            json_embed(&j, buf_span(&o->nodes[i].body));
        else
            json_none(&j);
        json_end(&j, '}');
    }
    json_end(&j, ']');
    json_end(&j, '}');
    (void)reply_json(o->task.x, &text);
}

static void close_question(struct overview *o)
{
    if (atomic_fetch_sub(&o->n_open, 1) == 1)
        workers_post(o->task.service->workers, &o->merging);
}

static void on_answer(void *arg, struct get_result *res)
{
    struct question *q = arg;

    q->err = res->err;
    q->body = res->body;
    res->body = (struct buf){0};
    close_question(q->overview);
}

static void ask(struct overview *o, struct question *q, unsigned node, const char *target)
{
    int err;

    *q = (struct question){.overview = o, .args = {node, target, OVERVIEW_TIMEOUT_MS}};
    o->n_open++;
    err = cluster_get_async(o->task.service->cluster, &q->args, on_answer, q);
    if (err < 0)
        on_answer(q, &(struct get_result){.err = err});
}

static void overview_end(struct task *t)
{
    struct overview *o = container_of(t, struct overview, task);

    o->merging.fn = on_merging;
    o->n_open = 1;
    for (unsigned i = 0; i < o->layout->n_nodes; i++)
        if (layout_is_member(o->layout, i))
            ask(o, &o->nodes[i], i, "/activity");
    close_question(o);
}

static void overview_free(struct task *t)
{
    struct overview *o = container_of(t, struct overview, task);

    for (unsigned i = 0; i < o->layout->n_nodes; i++)
        buf_fini(&o->nodes[i].body);
    free(o);
}

struct task *activity_begin_overview(struct service *s, struct exchange *x, struct span rest)
{
    static const struct task_ops ops = {.end = overview_end, .free = overview_free};
    const struct layout *l = cluster_layout(s->cluster);
    struct overview *o;

    (void)rest;
    if (!only_get(x) || !no_query(x))
        return NULL;
    o = task_new(sizeof(*o) + l->n_nodes * sizeof(o->nodes[0]), &ops, s, x);
    if (o == NULL)
        return NULL;
    o->layout = l;
    return &o->task;
}

/* --- /activity/deletions ---------------------------------------------------------------------- */

enum { PARAM_PREFIX, PARAM_LIMIT, N_PARAMS };

struct deletions_request {
    struct task task;
    struct query_param params[N_PARAMS];
    struct deletions deletions;
    struct run_args run;
    struct budget_claim memory;
};

static void on_deletions(void *arg, int err, const struct err *why)
{
    struct deletions_request *r = arg;
    struct buf text = {0};

    if (err < 0) {
        trash_reply_failed(r->task.x, err, "", why);
        return;
    }
    deletions_json(&r->deletions, cluster_layout(r->task.service->cluster),
                   &(struct json){.out = &text});
    if (answer_take_room(&r->task, text.len, &r->memory))
        (void)reply_json(r->task.x, &text);
    else
        buf_fini(&text);
}

static void deletions_end(struct task *t)
{
    struct deletions_request *r = container_of(t, struct deletions_request, task);

    r->run = (struct run_args){client_walk_trash, &r->deletions.walk};
    trash_run(t, &r->run, on_deletions, r);
}

static void deletions_free(struct task *t)
{
    struct deletions_request *r = container_of(t, struct deletions_request, task);

    budget_release(&r->memory);
    deletions_fini(&r->deletions);
    query_fini(r->params, N_PARAMS);
    free(r);
}

struct task *activity_begin_deletions(struct service *s, struct exchange *x, struct span rest)
{
    static const struct task_ops ops = {.end = deletions_end, .free = deletions_free};
    struct deletions_request *r = only_get(x) ? task_new(sizeof(*r), &ops, s, x) : NULL;
    uint32_t limit = DELETIONS_DEFAULT;
    struct err why;
    int err;

    (void)rest;
    if (r == NULL)
        return NULL;
    r->params[PARAM_PREFIX].name = "prefix";
    r->params[PARAM_LIMIT].name = "limit";
    err = query_parse(exchange_query(x), s->cfg->query_plus, r->params, N_PARAMS, &why);
    if (err == 0)
        err = query_number(&r->params[PARAM_LIMIT], DELETIONS_MAX, &limit, &why);
    if (err < 0)
        reply_bad_query(x, err, &why);
    deletions_begin(&r->deletions, buf_span(&r->params[PARAM_PREFIX].value), limit);
    return &r->task;
}
