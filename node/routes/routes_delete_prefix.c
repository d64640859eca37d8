/* routes_delete_prefix.c - DELETE /kv?prefix=&start_after=&cursor=&limit=: one page of keys. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/client/keys/delete_prefix.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/keypath.h"
#include "node/routes/paging.h"
#include "node/routes/routes.h"

enum { KEY_PREFIX = N_PAGING_PARAMS, KEY_PREFIX_BASE64, N_PARAMS };

struct kv_delete_prefix {
    struct task task;
    struct query_param params[N_PARAMS];
    struct prefix_deletion deletion;
    struct run_args run;
};

static void on_deleted(void *arg, int err, const struct err *why)
{
    struct kv_delete_prefix *t = arg;
    const struct prefix_deletion *d = &t->deletion;
    struct buf text = {0};
    struct json j = {.out = &text};
    char lead[80];

    if (err < 0 ? d->listed : d->n_deleted > 0)
        dir_stamps_note(t->task.service->dir_stamps, d->list.prefix);
    if (err < 0) {
        (void)snprintf(lead, sizeof(lead),
                       "outcome unknown: at least %" PRIu64 " keys were deleted: ", d->n_deleted);
        reply_failed(t->task.x, err, d->listed ? lead : "nothing was stored: ", why);
        return;
    }
    json_begin(&j, '{');
    field_number(&j, "deleted", d->n_deleted);
    paging_add_next(&j, d->more, buf_span(&d->next));
    json_end(&j, '}');
    (void)reply_json(t->task.x, &text);
}

static struct op *start(struct client *c, void *deletion, op_done_fn *done, void *arg)
{
    return client_delete_prefix(c, deletion, done, arg);
}

static void delete_end(struct task *task)
{
    struct kv_delete_prefix *t = container_of(task, struct kv_delete_prefix, task);
    int err;

    if (!scope_allows_key(&task->grant.scope, ROLE_READ_WRITE, t->deletion.list.prefix)) {
        access_deny(task->x, &task->grant.scope);
        return;
    }
    t->deletion.list.scope = &task->grant.scope;
    t->deletion.by = actor_relay(&task->grant.actor);
    t->run = (struct run_args){start, &t->deletion};
    err = cluster_run_async(task->service->cluster, &t->run, on_deleted, t);
    if (err < 0)
        reply_problem(task->x, 503, "nothing was stored: %s", strerror(-err));
}

static void delete_free(struct task *task)
{
    struct kv_delete_prefix *t = container_of(task, struct kv_delete_prefix, task);

    query_fini(t->params, N_PARAMS);
    buf_fini(&t->deletion.next);
    free(t);
}

/* A prefix without its slash would also select the directory's neighbours. */
static int take_prefix(struct query_param *p, struct span *prefix, struct err *why)
{
    bool is_literal = p[KEY_PREFIX].given || p[KEY_PREFIX_BASE64].given;

    if (is_literal && (p[PAGING_PREFIX].given || p[PAGING_PREFIX_BASE64].given))
        return err_set(why, -EINVAL, "prefix and key_prefix exclude each other");
    if (is_literal)
        return query_bytes(&p[KEY_PREFIX], &p[KEY_PREFIX_BASE64], prefix, why);
    if (prefix->len > 0 && !key_is_marker(*prefix))
        return err_set(why, -EINVAL,
                       "prefix must end in / to delete a directory. To delete every key that "
                       "begins with this text, use key_prefix");
    return 0;
}

/* Ignoring a condition would delete what the client meant to protect. */
static int check_request(const struct exchange *x, struct span prefix, struct err *why)
{
    static const char *const conditions[] = {"If-Match", "If-None-Match", "If-Unmodified-Since"};

    if (prefix.len == 0)
        return err_set(why, -EINVAL, "DELETE /kv needs a prefix that is not empty");
    if (key_check(prefix) < 0)
        return err_set(why, -EINVAL, "the prefix holds a NUL");
    for (size_t i = 0; i < sizeof(conditions) / sizeof(conditions[0]); i++) {
        if (exchange_header(x, conditions[i]) != NULL)
            return err_set(why, -EINVAL, "%s applies to one key, not to a prefix", conditions[i]);
    }
    return 0;
}

struct task *delete_prefix_begin(struct service *s, struct exchange *x, struct span rest)
{
    static const struct task_ops ops = {.end = delete_end, .free = delete_free};
    struct kv_delete_prefix *t = task_new(sizeof(*t), &ops, s, x);
    struct err why = {""};
    int err;

    (void)rest;
    if (t == NULL)
        return NULL;
    t->params[KEY_PREFIX] = (struct query_param){.name = "key_prefix"};
    t->params[KEY_PREFIX_BASE64] = query_base64("key_prefix_base64");
    err = paging_parse(s->cfg, exchange_query(x), t->params, N_PARAMS, &t->deletion.list, &why);
    if (err == 0)
        err = take_prefix(t->params, &t->deletion.list.prefix, &why);
    if (err == 0)
        err = check_request(x, t->deletion.list.prefix, &why);
    if (err < 0)
        reply_bad_query(x, err, &why);
    return &t->task;
}
