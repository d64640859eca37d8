/*
 * routes_tickets.c - POST /tickets and GET /download/{ticket}.
 *
 * A page cannot see why a download failed. So the request for a ticket reads the key's record, and
 * fails as the download would. The key is in the query, where browsers leave ".." alone.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/proto/keypath.h"
#include "node/routes/routes.h"
#include "node/routes/tickets.h"

struct ticket_request {
    struct task task;
    struct download_ticket ticket;
    struct snapshot_choice snapshot;
    struct trash_choice trash;
    struct buf stored_key; /* differs from the ticket's in a snapshot */
    struct read_args args;
};

static struct ticket_request *request_of(struct task *t)
{
    return container_of(t, struct ticket_request, task);
}

static void reply_ticket(struct exchange *x, const char *id)
{
    struct buf text = {0};
    struct json j = {.out = &text};

    json_begin(&j, '{');
    field_text(&j, "ticket", id);
    field_number(&j, "lifetime_s", TICKET_LIFETIME_S);
    json_end(&j, '}');
    (void)reply_json(x, &text);
}

static void issue(struct task *t)
{
    char id[TICKET_ID_SIZE];
    int err = tickets_issue(t->service->tickets, &request_of(t)->ticket, id);

    if (err == -EBUSY)
        reply_problem(t->x, 503, "too many tickets are unused; each expires after %u s",
                      TICKET_LIFETIME_S);
    else if (err < 0)
        reply_problem(t->x, 503, "cannot issue a ticket: %s", strerror(-err));
    else
        reply_ticket(t->x, id);
}

static void on_record(void *arg, struct read_result *res)
{
    struct task *t = arg;

    if (res->err < 0)
        reply_failed(t->x, res->err, "", &res->why);
    else if (!record_is_live(&res->rec.rec))
        reply_problem(t->x, 404, "there is no such key");
    else
        issue(t);
}

static void read_record(struct task *t)
{
    struct ticket_request *rq = request_of(t);
    int err = snapshot_choice_apply(&rq->snapshot, &rq->stored_key);

    rq->args = (struct read_args){
        .key = buf_span(&rq->stored_key), .scope = &t->grant.scope, .as_keys = true};
    if (err == 0)
        err = cluster_read_async(t->service->cluster, &rq->args, on_record, t);
    if (err < 0)
        reply_problem(t->x, 503, "cannot read: %s", strerror(-err));
}

static int parse_query(struct ticket_request *rq, struct err *why)
{
    struct query_param p[] = {{.name = "key"}, {.name = "snapshot"}, {.name = "trash"}};
    int err = query_parse(exchange_query(rq->task.x), rq->task.service->cfg->query_plus, p, 3, why);

    if (err == 0 && key_check(buf_span(&p[0].value)) < 0)
        err = err_set(why, -EINVAL, "a ticket needs the parameter key=KEY");
    if (err == 0)
        err = snapshot_choice_take(&rq->snapshot, &p[1], why);
    if (err == 0)
        err = trash_choice_take(&rq->trash, &p[2], &rq->snapshot, why);
    if (err == 0) {
        rq->stored_key = p[0].value;
        p[0].value = (struct buf){0};
    }
    query_fini(p, 3);
    return err;
}

static void request_end(struct task *t)
{
    struct ticket_request *rq = request_of(t);
    struct err why;
    int err = parse_query(rq, &why);
    struct span key = buf_span(&rq->stored_key);

    if (err < 0) {
        reply_bad_query(t->x, err, &why);
    } else if (!scope_allows_key(&t->grant.scope, ROLE_READ_ONLY, key)) {
        access_deny(t->x, &t->grant.scope);
    } else if (kv_check_served(t->service, t->x, key)) {
        rq->ticket.grant = t->grant;
        rq->ticket.key_len = key.len;
        memcpy(rq->ticket.key, key.data, key.len);
        memcpy(rq->ticket.snapshot, rq->snapshot.name, sizeof(rq->ticket.snapshot));
        memcpy(rq->ticket.trash, rq->trash.version.id, sizeof(rq->ticket.trash));
        if (trash_is_chosen(&rq->trash))
            trash_choice_resolve(&rq->trash, t, key, issue);
        else
            snapshot_choice_resolve(&rq->snapshot, t, read_record);
    }
}

static void request_free(struct task *t)
{
    kept_version_fini(&request_of(t)->trash.version);
    buf_fini(&request_of(t)->stored_key);
    free(request_of(t));
}

struct task *tickets_begin(struct service *s, struct exchange *x, struct span rest)
{
    static const struct task_ops ops = {.end = request_end, .free = request_free};

    (void)rest;
    if (strcmp(exchange_method(x), "POST") == 0)
        return task_new(sizeof(struct ticket_request), &ops, s, x);
    reply_not_allowed(x, "POST");
    return NULL;
}

struct task *tickets_begin_download(struct service *s, struct exchange *x, struct span rest)
{
    struct snapshot_choice snapshot = {0};
    struct trash_choice trash = {0};
    struct download_ticket ticket;

    if (!only_get(x) || !no_query(x))
        return NULL;
    if (!tickets_redeem(s->tickets, rest, &ticket)) {
        reply_problem(x, 404, "the ticket is used, expired, or from another node or gateway");
        return NULL;
    }
    memcpy(snapshot.name, ticket.snapshot, sizeof(snapshot.name));
    memcpy(trash.version.id, ticket.trash, sizeof(trash.version.id));
    return kv_attachment_begin(s, x, span_of(ticket.key, ticket.key_len), &snapshot, &trash);
}
