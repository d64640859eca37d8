/* routes_trash.c - GET /trash, trash=ID in reads, and POST /kv/{key}?restore=ID. */
#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/private_errors.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/keypath.h"
#include "node/routes/paging.h"
#include "node/routes/routes.h"
#include "node/routes/trash/restore.h"

void trash_run(struct task *t, const struct run_args *args, op_done_fn *done, void *arg)
{
    int err = cluster_run_async(t->service->cluster, args, done, arg);

    if (err < 0)
        reply_problem(t->x, 503, "cannot read the trash: %s", strerror(-err));
}

void trash_reply_failed(struct exchange *x, int err, const char *prefix, const struct err *why)
{
    if (err == -ENOMEDIUM || err == -EPERM)
        reply_problem(x, 409, "%s%s", prefix, why->msg);
    else
        reply_failed(x, err, prefix, why);
}

/* --- trash=ID --------------------------------------------------------------------------------- */

static void on_sought(void *arg, int err, const struct err *why)
{
    struct trash_choice *c = arg;

    if (err < 0)
        trash_reply_failed(c->task->x, err, "", why);
    else if (c->version.entry_key.len == 0)
        reply_problem(c->task->x, 404, VERSION_UNKNOWN);
    else
        c->then(c->task);
}

void trash_choice_resolve(struct trash_choice *c, struct task *t, struct span key,
                          void (*then)(struct task *t))
{
    assert(t->grant.public_use == PUBLIC_UNUSED && !t->grant.is_visitor);
    c->task = t;
    c->then = then;
    c->run = (struct run_args){client_walk_trash, &c->version.walk};
    kept_version_seek(&c->version, key, &t->grant.scope);
    trash_run(t, &c->run, on_sought, c);
}

int trash_choice_take(struct trash_choice *c, const struct query_param *p,
                      const struct snapshot_choice *snapshot, struct err *why)
{
    if (p->given && snapshot->name[0] != '\0')
        return err_set(why, -EINVAL, "snapshot and trash exclude each other");
    return p->given ? kept_version_choose(&c->version, buf_span(&p->value), why) : 0;
}

/* --- /trash ----------------------------------------------------------------------------------- */

enum { KEY = N_PAGING_PARAMS, N_PARAMS };

struct trash_list {
    struct task task;
    struct query_param params[N_PARAMS];
    struct list_args args;
    struct version_page page;
    struct run_args run;
    struct budget_claim memory;
};

static void on_listed(void *arg, int err, const struct err *why)
{
    struct trash_list *l = arg;
    struct buf text = {0};
    struct json j = {.out = &text};

    if (err < 0) {
        trash_reply_failed(l->task.x, err, "", why);
        return;
    }
    json_begin(&j, '{');
    version_page_json(&l->page, &j);
    paging_add_next(&j, l->page.has_more, buf_span(&l->page.next));
    json_end(&j, '}');
    if (answer_take_room(&l->task, text.len, &l->memory))
        (void)reply_json(l->task.x, &text);
    else
        buf_fini(&text);
}

static void list_end(struct task *t)
{
    struct trash_list *l = container_of(t, struct trash_list, task);
    const struct scope *scope = &t->grant.scope;
    struct span key = buf_span(&l->params[KEY].value);

    if (key.len > 0 ? !scope_allows_key(scope, ROLE_READ_ONLY, key)
                    : !scope_allows_list(scope, l->args.prefix)) {
        access_deny(t->x, scope);
        return;
    }
    if (key.len > 0)
        version_page_of_key(&l->page, key, l->args.start_after, l->args.limit, scope);
    else
        version_page_of_deleted(&l->page, l->args.prefix, l->args.start_after, l->args.limit,
                                scope);
    l->run = (struct run_args){client_walk_trash, &l->page.walk};
    trash_run(t, &l->run, on_listed, l);
}

static void list_free(struct task *t)
{
    struct trash_list *l = container_of(t, struct trash_list, task);

    budget_release(&l->memory);
    version_page_fini(&l->page);
    query_fini(l->params, N_PARAMS);
    free(l);
}

struct task *trash_begin(struct service *s, struct exchange *x, struct span rest)
{
    static const struct task_ops ops = {.end = list_end, .free = list_free};
    struct trash_list *l = only_get(x) ? task_new(sizeof(*l), &ops, s, x) : NULL;
    const struct query_param *key;
    struct err why;
    int err;

    (void)rest;
    if (l == NULL)
        return NULL;
    l->params[KEY].name = "key";
    key = &l->params[KEY];
    err = paging_parse(s->cfg, exchange_query(x), l->params, N_PARAMS, &l->args, &why);
    if (err == 0 && key->given && (key->value.len == 0 || l->args.prefix.len > 0))
        err = err_set(&why, -EINVAL, "give either key=KEY or prefix=PREFIX");
    if (err == 0 && l->args.prefix.len > 0 && key_check(l->args.prefix) < 0)
        err = err_set(&why, -EINVAL, "a prefix cannot contain a NUL byte");
    if (err < 0)
        reply_bad_query(x, err, &why);
    return &l->task;
}

/* --- restoring -------------------------------------------------------------------------------- */

struct kv_restore {
    struct task task;
    struct buf key;
    struct conditions conditions;
    struct kept_version version;
    struct restore_args args;
    struct run_args run;
};

static int check_conditions(struct restore_args *args, const struct record *present)
{
    struct kv_restore *r = container_of(args, struct kv_restore, args);

    r->conditions.now_us = cluster_now(r->task.service->cluster).now_us;
    return conditions_write(&r->conditions, present) == 0 ? 0 : TARGET_DIFFERS;
}

static void on_restored(void *arg, int err, const struct err *why)
{
    struct kv_restore *r = arg;
    struct write_result *res = &r->args.result;

    if (err < 0)
        *res = (struct write_result){.err = err, .certain = true, .why = *why};
    dir_stamps_note_write(r->task.service->dir_stamps, buf_span(&r->key), res);
    if (res->err == TARGET_DIFFERS)
        reply_problem(r->task.x, 412,
                      "nothing was stored: the condition does not hold for the present version");
    else if (res->err == -ENOENT || res->err == -EPERM || res->err == -ENOMEDIUM)
        trash_reply_failed(r->task.x, res->err, "nothing was stored: ", &res->why);
    else if (res->err < 0)
        reply_write_failed(r->task.x, res);
    else
        kv_reply_stored(&r->task, buf_span(&r->key), res, true);
}

static void restore_end(struct task *t)
{
    struct kv_restore *r = container_of(t, struct kv_restore, task);

    r->args = (struct restore_args){.key = buf_span(&r->key),
                                    .version = &r->version,
                                    .scope = &t->grant.scope,
                                    .inheritance = &t->service->inheritance,
                                    .by = actor_relay(&t->grant.actor),
                                    .check = check_conditions};
    r->run = (struct run_args){client_restore_version, &r->args};
    if (exchange_bytes_in(t->x) > 0)
        reply_problem(t->x, 400, "a restore takes no body");
    else
        trash_run(t, &r->run, on_restored, r);
}

static void restore_free(struct task *t)
{
    struct kv_restore *r = container_of(t, struct kv_restore, task);

    write_result_fini(&r->args.result);
    kept_version_fini(&r->version);
    conditions_fini(&r->conditions);
    buf_fini(&r->key);
    free(r);
}

struct task *kv_restore_begin(struct service *s, struct exchange *x, struct buf key,
                              struct write_query query)
{
    static const struct task_ops ops = {.end = restore_end, .free = restore_free};
    struct kv_restore *r = task_new(sizeof(*r), &ops, s, x);
    struct err why;
    int err = r != NULL ? kept_version_choose(&r->version, buf_span(&query.source), &why) : 0;

    buf_fini(&query.source);
    if (r == NULL) {
        buf_fini(&key);
        return NULL;
    }
    r->key = key;
    if (err < 0)
        reply_bad_query(x, err, &why);
    else if (key_is_marker(buf_span(&key)))
        reply_problem(x, 400, "a directory returns with the first file that is restored in it");
    else
        (void)kv_take_conditions(x, &r->conditions);
    return &r->task;
}
