/* routes_usage.c - GET /usage and GET /quotas. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/cluster/cluster_usage.h"
#include "node/routes/routes.h"

#define PAGE_TIMEOUT_MS 5000U
#define QUERY_TIMEOUT_MS 2000U
#define DEPTH_MAX 2048U
#define LIMIT_DEFAULT 1000U
#define LIMIT_MAX 100000U

static void run(struct task *t, const struct run_args *args, op_done_fn *done)
{
    int err = cluster_run_async(t->service->cluster, args, done, t);

    if (err < 0)
        reply_problem(t->x, 503, "%s", strerror(-err));
}

/* --- /usage ----------------------------------------------------------------------------------- */

enum { PREFIX, PREFIX_BASE64, DEPTH, LIMIT, N_PARAMS };

struct usage_task {
    struct task task;
    struct query_param params[N_PARAMS];
    uint32_t limit;
    struct usage_gather gather;
    struct run_args run;
};

static struct usage_task *usage_task_of(struct task *t)
{
    return container_of(t, struct usage_task, task);
}

static int largest_first(const void *a, const void *b)
{
    const struct usage_row *x = a, *y = b;

    if (x->used.bytes != y->used.bytes)
        return x->used.bytes > y->used.bytes ? -1 : 1;
    if (x->used.keys != y->used.keys)
        return x->used.keys > y->used.keys ? -1 : 1;
    return span_cmp(x->prefix, y->prefix);
}

static void add_usage(struct json *j, const struct usage_row *row)
{
    json_field_key(j, "prefix", row->prefix);
    field_number(j, "bytes", (uint64_t)row->used.bytes);
    field_number(j, "keys", (uint64_t)row->used.keys);
}

/* The table's first row, if it has any, is that of the whole prefix. */
static void on_gathered(void *arg, int err, const struct err *why)
{
    struct usage_task *u = usage_task_of(arg);
    struct usage_table *t = &u->gather.table;
    struct buf text = {0};
    struct json j = {.out = &text};

    if (err == -E2BIG) {
        reply_problem(u->task.x, 400, "%s", why->msg);
        return;
    }
    if (err < 0) {
        reply_failed(u->task.x, err, "cannot count the usage: ", why);
        return;
    }
    if (t->n > 1)
        qsort(t->rows + 1, t->n - 1, sizeof(*t->rows), largest_first);
    json_begin(&j, '{');
    add_usage(&j, t->n > 0 ? t->rows : &(struct usage_row){.prefix = u->gather.prefix});
    if (u->gather.n_outside_links > 0)
        field_number(&j, "outside_links", u->gather.n_outside_links);
    field_begin(&j, "directories", '[');
    for (size_t i = 1; i < t->n && i <= u->limit; i++) {
        json_begin(&j, '{');
        add_usage(&j, &t->rows[i]);
        json_end(&j, '}');
    }
    json_end(&j, ']');
    field_flag(&j, "more", t->n > (size_t)u->limit + 1);
    json_end(&j, '}');
    (void)reply_json(u->task.x, &text);
}

static int take_query(struct usage_task *u, struct err *why)
{
    struct query_param *p = u->params;
    int err =
        query_parse(exchange_query(u->task.x), u->task.service->cfg->query_plus, p, N_PARAMS, why);

    if (err == 0)
        err = query_bytes(&p[PREFIX], &p[PREFIX_BASE64], &u->gather.prefix, why);
    if (err == 0 && key_is_internal(u->gather.prefix))
        err = err_set(why, -EINVAL, "a prefix has no NUL byte");
    if (err == 0)
        err = query_number(&p[DEPTH], DEPTH_MAX, &u->gather.depth, why);
    return err < 0 ? err : query_number(&p[LIMIT], LIMIT_MAX, &u->limit, why);
}

static void usage_end(struct task *t)
{
    struct usage_task *u = usage_task_of(t);
    const struct scope *scope = &t->grant.scope;
    struct err why;
    int err = take_query(u, &why);

    if (err < 0) {
        reply_bad_query(t->x, err, &why);
        return;
    }
    if (u->gather.prefix.len == 0)
        u->gather.prefix = scope_prefix(scope);
    if (scope_allows_list(scope, u->gather.prefix))
        run(t, &u->run, on_gathered);
    else
        access_deny(t->x, scope);
}

static void usage_free(struct task *t)
{
    struct usage_task *u = usage_task_of(t);

    usage_table_fini(&u->gather.table);
    query_fini(u->params, N_PARAMS);
    free(u);
}

struct task *usage_begin(struct service *s, struct exchange *x, struct span rest)
{
    static const struct task_ops ops = {.end = usage_end, .free = usage_free};
    struct usage_task *u = only_get(x) ? task_new(sizeof(*u), &ops, s, x) : NULL;

    (void)rest;
    if (u == NULL)
        return NULL;
    u->params[PREFIX].name = "prefix";
    u->params[PREFIX_BASE64] = query_base64("prefix_base64");
    u->params[DEPTH].name = "depth";
    u->params[LIMIT].name = "limit";
    u->limit = LIMIT_DEFAULT;
    u->gather = (struct usage_gather){.question = USAGE_OF_DIRECTORIES,
                                      .depth = 1,
                                      .first = s->self,
                                      .timeout_ms = PAGE_TIMEOUT_MS};
    u->run = (struct run_args){cluster_gather_usage, &u->gather};
    return &u->task;
}

/* --- /quotas ---------------------------------------------------------------------------------- */

struct quotas_task {
    struct task task;
    struct quota_query query;
    struct run_args run;
};

static void on_quotas(void *arg, int err, const struct err *why)
{
    struct quotas_task *q = container_of(arg, struct quotas_task, task);
    struct buf text = {0};
    struct json j = {.out = &text};

    if (err < 0) {
        reply_failed(q->task.x, err, "cannot read the quotas: ", why);
        return;
    }
    json_begin(&j, '{');
    quotas_json(&j, &q->query.table, q->query.prefix, 0);
    field_flag(&j, "counted", q->query.counted || q->query.table.n == 0);
    json_end(&j, '}');
    (void)reply_json(q->task.x, &text);
}

static void quotas_end(struct task *t)
{
    struct quotas_task *q = container_of(t, struct quotas_task, task);
    struct replica *replica = t->service->replica;

    q->query = (struct quota_query){.prefix = scope_prefix(&t->grant.scope),
                                    .node = MESSAGE_NODE_NONE,
                                    .timeout_ms = QUERY_TIMEOUT_MS};
    q->run = (struct run_args){cluster_query_quotas, &q->query};
    if (replica != NULL && replica_votes(replica))
        q->query.counted = quotas_get(replica_quotas(replica), q->query.prefix, &q->query.table);
    if (q->query.counted)
        on_quotas(t, q->query.table.err, &(struct err){{0}});
    else
        run(t, &q->run, on_quotas);
}

static void quotas_task_free(struct task *t)
{
    struct quotas_task *q = container_of(t, struct quotas_task, task);

    usage_table_fini(&q->query.table);
    free(q);
}

struct task *quotas_begin(struct service *s, struct exchange *x, struct span rest)
{
    static const struct task_ops ops = {.end = quotas_end, .free = quotas_task_free};

    (void)rest;
    if (!only_get(x) || !no_query(x))
        return NULL;
    return task_new(sizeof(struct quotas_task), &ops, s, x);
}
