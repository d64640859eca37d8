/*
 * routes_list.c - GET /kv?prefix=&delimiter=/&start_after=&cursor=&limit=&snapshot=: one page of
 * the existing keys, as JSON.
 */
#include "node/routes/routes.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/base64.h"
#include "common/base/json.h"
#include "common/cluster/peers.h"
#include "common/proto/attrs/special_files.h"
#include "node/routes/paging.h"

enum { DELIMITER = N_PAGING_PARAMS, SNAPSHOT, N_PARAMS };

struct kv_list {
    struct task task;
    struct query_param params[N_PARAMS];
    struct list_args args;
    struct snapshot_choice snapshot;
    struct buf page;
    struct budget_claim memory;
};

/* --- the answer ------------------------------------------------------------------------------- */

/* Returns a key or position as the client knows it. */
static struct span shown(const struct kv_list *l, struct span key)
{
    return l->snapshot.number != 0 ? key_placed_as(key) : key;
}

static void add_key(const struct kv_list *l, struct json *j, const struct entry *e)
{
    char version[BALLOT_TEXT_LEN], date[LIST_DATE_LEN];
    const char *type = special_type(e->mode);

    ballot_text(e->version, version);
    list_date(e->mtime_ns, date);
    json_begin(j, '{');
    json_field_key(j, "key", shown(l, e->key));
    field_number(j, "size", e->size);
    field_text(j, "version", version);
    field_text(j, "mtime", date);
    if (type != NULL) {
        field_text(j, "type", type);
    }
    if (e->expires_ns != 0) {
        list_date(e->expires_ns, date);
        field_text(j, "expires", date);
    }
    if (e->group != 0) {
        field_number(j, "links", e->n_links);
        peers_json_hex(j, "link_id", e->group);
    }
    if (e->flags & ENTRY_DAMAGED) { /* on too many replicas: only the name is known */
        field_flag(j, "damaged", true);
    }
    json_end(j, '}');
}

/* Returns 0, or -EBADMSG if these are not entries. */
static int add_keys(const struct kv_list *l, struct json *j, struct span entries)
{
    struct cursor c = cursor_of(entries);
    struct entry e;
    int r;

    field_begin(j, "keys", '[');
    while ((r = entry_next(&c, &e)) == 1)
        if (e.prefix_len == 0)
            add_key(l, j, &e);
    json_end(j, ']');
    return r;
}

/*
 * Writes the prefixes that are UTF-8 as "prefixes", or the others as "prefixes_base64", which only
 * appears if needed. *n_other: how many were left out because they are of the other kind.
 */
static void add_prefixes(const struct kv_list *l, struct json *j, struct span entries,
                         bool as_base64, unsigned *n_other)
{
    struct cursor c = cursor_of(entries);
    struct buf text = {0};
    struct entry e;

    *n_other = 0;
    field_begin(j, as_base64 ? "prefixes_base64" : "prefixes", '[');
    while (entry_next(&c, &e) == 1) {
        struct span prefix = shown(l, span_of(e.key.data, e.prefix_len));

        if (e.prefix_len == 0)
            continue;
        if (json_is_utf8(prefix) == as_base64) {
            ++*n_other;
            continue;
        }
        buf_clear(&text);
        if (as_base64)
            base64_encode(&text, prefix);
        json_str(j, as_base64 ? buf_span(&text) : prefix);
    }
    json_end(j, ']');
    if (text.err != 0)
        j->out->err = text.err;
    buf_fini(&text);
}

static int make_page(const struct kv_list *l, const struct list_result *res, struct buf *out)
{
    struct json j = {.out = out};
    struct span entries = buf_span(&res->entries);
    unsigned n_other;
    int err;

    json_begin(&j, '{');
    err = add_keys(l, &j, entries);
    add_prefixes(l, &j, entries, false, &n_other);
    if (n_other > 0)
        add_prefixes(l, &j, entries, true, &n_other);
    paging_add_next(&j, res->more, shown(l, buf_span(&res->next)));
    json_end(&j, '}');
    buf_u8(out, '\n');
    return err != 0 ? err : out->err;
}

static void send_page(struct task *t)
{
    struct response r = {0};

    response_json(&r, 200, &container_of(t, struct kv_list, task)->page);
    exchange_reply(t->x, &r);
}

/* The page of a snapshot that has been deleted may lack keys. */
static void list_done(void *arg, struct list_result *res)
{
    struct kv_list *l = arg;
    int err;

    if (res->err != 0) {
        reply_failed(l->task.x, res->err, "", &res->why);
        return;
    }
    err = make_page(l, res, &l->page);
    if (err != 0)
        reply_problem(l->task.x, 503, "cannot make the listing: %s", strerror(-err));
    else if (answer_take_room(&l->task, l->page.len, &l->memory))
        snapshot_choice_resolve(&l->snapshot, &l->task, send_page);
}

/* --- the request ------------------------------------------------------------------------------ */

static void list_chosen(struct task *t)
{
    struct kv_list *l = container_of(t, struct kv_list, task);
    struct buf *prefix = &l->params[PAGING_PREFIX].value;
    struct buf *after = &l->params[PAGING_START_AFTER].value;
    int err = snapshot_choice_apply(&l->snapshot, prefix);

    if (err == 0 && after->len > 0)
        err = snapshot_choice_apply(&l->snapshot, after);
    l->args.prefix = buf_span(prefix);
    l->args.start_after = buf_span(after);
    l->args.scope = &t->grant.scope;
    l->args.as_keys = true;
    l->args.at_rest = true;
    if (err == 0)
        err = cluster_list_async(t->service->cluster, &l->args, list_done, l);
    if (err != 0)
        reply_problem(t->x, 503, "cannot list: %s", strerror(-err));
}

static void list_end(struct task *t)
{
    struct kv_list *l = container_of(t, struct kv_list, task);

    if (scope_allows_list(&t->grant.scope, l->args.prefix))
        snapshot_choice_resolve(&l->snapshot, t, list_chosen);
    else
        access_deny(t->x, &t->grant.scope);
}

static void list_free(struct task *t)
{
    struct kv_list *l = container_of(t, struct kv_list, task);

    budget_release(&l->memory);
    query_fini(l->params, N_PARAMS);
    buf_fini(&l->page);
    free(l);
}

static const struct task_ops list_ops = {NULL, list_end, list_free};

static int take_args(struct kv_list *l, struct span query, struct err *why)
{
    struct query_param *p = l->params;
    int err;

    p[DELIMITER].name = "delimiter";
    p[SNAPSHOT].name = "snapshot";
    err = paging_parse(l->task.service->cfg, query, p, N_PARAMS, &l->args, why);
    if (err == 0)
        err = snapshot_choice_take(&l->snapshot, &p[SNAPSHOT], why);
    if (err != 0)
        return err;
    l->args.delimiter = p[DELIMITER].value.len > 0;
    if (l->args.delimiter && !span_eq(buf_span(&p[DELIMITER].value), span_str("/")))
        return err_set(why, -EINVAL, "delimiter can only be /");
    return 0;
}

struct task *list_begin(struct service *s, struct exchange *x, struct span rest)
{
    const char *method = exchange_method(x);
    struct kv_list *l;
    struct err why = {{0}};
    int err;

    if (strcmp(method, "DELETE") == 0)
        return delete_prefix_begin(s, x, rest);
    if (strcmp(method, "GET") != 0 && strcmp(method, "HEAD") != 0) {
        reply_not_allowed(x, "GET, HEAD, DELETE");
        return NULL;
    }
    l = task_new(sizeof(*l), &list_ops, s, x);
    if (l == NULL)
        return NULL;
    err = take_args(l, exchange_query(x), &why);
    if (err != 0)
        reply_bad_query(x, err, &why);
    return &l->task;
}
