/*
 * routes_activity.c - GET /activity and /activity/log, which describe this node, and
 * /activity/overview, which gathers both from all nodes for the page.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/activity/merged_log.h"
#include "common/base/minmax.h"
#include "common/base/text.h"
#include "node/replica/tables/grants.h"
#include "node/routes/routes.h"

#define WATCH_S_DEFAULT 10U
#define DELEGATIONS_LEN_MAX (1U << 20) /* of their list */
#define OVERVIEW_TIMEOUT_MS 3000U
#define OVERVIEW_RUNS_MAX 50U
#define OVERVIEW_US (UINT64_C(86400) * 1000000)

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

/* --- /activity/log ---------------------------------------------------------------------------- */

enum { PARAM_PATH, PARAM_SINCE, PARAM_CURSOR, PARAM_RECENT, N_PARAMS };

struct log_request {
    struct task task;
    struct query_param params[N_PARAMS];
    struct log_query query;
    struct loop_job reading;
};

/* On a worker. */
static void on_reading(struct loop_job *job)
{
    struct log_request *l = container_of(job, struct log_request, reading);
    struct response r = {.status = 200};
    int err = deletion_log_read(l->task.service->activity.deletions, &l->query, &r.text);

    if (err < 0) {
        response_fini(&r);
        reply_problem(l->task.x, 503, "cannot read the deletion log: %s", strerror(-err));
        return;
    }
    response_header(&r, "Content-Type", "text/plain");
    kv_add_browser_policy(&r);
    exchange_reply(l->task.x, &r);
}

static void log_end(struct task *t)
{
    struct log_request *l = container_of(t, struct log_request, task);

    l->reading.fn = on_reading;
    workers_post(t->service->workers, &l->reading);
}

static void log_free(struct task *t)
{
    query_fini(container_of(t, struct log_request, task)->params, N_PARAMS);
    free(t);
}

static int take_number(const struct query_param *p, uint64_t *out, struct err *why)
{
    if (p->given && !text_number(buf_span(&p->value), INT64_MAX, out))
        return err_set(why, -EINVAL, "%s must be a decimal number", p->name);
    return 0;
}

struct task *activity_begin_log(struct service *s, struct exchange *x, struct span rest)
{
    static const struct task_ops ops = {.end = log_end, .free = log_free};
    struct log_request *l = only_get(x) ? task_new(sizeof(*l), &ops, s, x) : NULL;
    struct err why;
    int err;

    (void)rest;
    if (l == NULL)
        return NULL;
    l->params[PARAM_PATH].name = "path";
    l->params[PARAM_SINCE].name = "since_us";
    l->params[PARAM_CURSOR].name = "cursor";
    l->params[PARAM_RECENT].name = "recent";
    err = query_parse(exchange_query(x), s->cfg->query_plus, l->params, N_PARAMS, &why);
    if (err == 0)
        err = take_number(&l->params[PARAM_SINCE], &l->query.since_us, &why);
    if (err == 0)
        err = take_number(&l->params[PARAM_CURSOR], &l->query.cursor, &why);
    l->query.path = buf_span(&l->params[PARAM_PATH].value);
    l->query.is_recent = l->params[PARAM_RECENT].given;
    if (err < 0)
        reply_bad_query(x, err, &why);
    return &l->task;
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
    struct {
        struct question clients, log;
    } nodes[];
};

static int add_runs(struct overview *o, struct json *j)
{
    uint64_t now_us = cluster_now(o->task.service->cluster).now_us;
    struct merged_log log = {0};
    struct log_page page;
    int err;

    for (unsigned i = 0; i < o->layout->n_nodes; i++) {
        struct question *q = &o->nodes[i].log;

        if (layout_is_member(o->layout, i) && q->err == 0)
            q->err = merged_log_add(&log, i, buf_span(&q->body), &page);
    }
    err = merged_log_finish(&log, o->layout, now_us > OVERVIEW_US ? now_us - OVERVIEW_US : 0);
    merged_log_json(j, &log);
    field_begin(j, "runs", '[');
    for (size_t i = 0; err == 0 && i < log.n_runs && i < OVERVIEW_RUNS_MAX; i++)
        deletion_run_json(j, &log.runs[log.n_runs - 1 - i], NULL);
    json_end(j, ']');
    merged_log_fini(&log);
    return err;
}

/* On a worker. */
static void on_merging(struct loop_job *job)
{
    struct overview *o = container_of(job, struct overview, merging);
    struct buf text = {0};
    struct json j = {.out = &text};
    int err;

    json_begin(&j, '{');
    err = add_runs(o, &j);
    field_begin(&j, "nodes", '[');
    for (unsigned i = 0; i < o->layout->n_nodes; i++) {
        if (!layout_is_member(o->layout, i))
            continue;
        json_begin(&j, '{');
        field_text(&j, "id", o->layout->nodes[i].id);
        json_key(&j, "activity");
        if (o->nodes[i].clients.err == 0 && o->nodes[i].log.err == 0)
            json_embed(&j, buf_span(&o->nodes[i].clients.body));
        else
            json_none(&j);
        json_end(&j, '}');
    }
    json_end(&j, ']');
    json_end(&j, '}');
    if (err < 0)
        text.err = err;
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
    for (unsigned i = 0; i < o->layout->n_nodes; i++) {
        if (layout_is_member(o->layout, i)) {
            ask(o, &o->nodes[i].clients, i, "/activity");
            ask(o, &o->nodes[i].log, i, "/activity/log?recent");
        }
    }
    close_question(o);
}

static void overview_free(struct task *t)
{
    struct overview *o = container_of(t, struct overview, task);

    for (unsigned i = 0; i < o->layout->n_nodes; i++) {
        buf_fini(&o->nodes[i].clients.body);
        buf_fini(&o->nodes[i].log.body);
    }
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
