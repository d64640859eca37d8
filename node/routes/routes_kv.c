/* routes_kv.c - GET and HEAD of /kv/{key}, and what they share with writes. */
#include "node/routes/routes.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/text.h"
#include "common/proto/attrs/overwrite.h"
#include "common/proto/status.h"
#include "node/http/query.h"
#include "node/routes/download.h"
#include "node/routes/key_moves.h"

struct kv_get {
    struct task task;
    struct buf key;
    struct snapshot_choice snapshot;
    struct trash_choice trash;
    struct conditions cond;
    struct move_call moves;
    struct download download;
    bool is_attachment;
};

/* --- shared with writes ----------------------------------------------------------------------- */

void reply_owners(struct service *s, struct exchange *x, unsigned status, struct span key)
{
    struct response r = {0};
    struct buf json = {0};

    layout_owners_json(cluster_layout(s->cluster), key, &json);
    if (json.err != 0) {
        buf_fini(&json);
        reply_problem(x, 503, "out of memory");
        return;
    }
    response_json(&r, status, &json);
    exchange_reply(x, &r);
}

bool answer_take_room(struct task *t, uint64_t len, struct budget_claim *out)
{
    *out = (struct budget_claim){.budget = t->service->memory, .x = t->x};
    if (budget_try(out, len, FOR_MADE_RESPONSE))
        return true;
    reply_problem(t->x, 503, NO_ROOM_TEXT);
    return false;
}

void reply_failed(struct exchange *x, int err, const char *prefix, const struct err *why)
{
    bool passes = err == -EINTR || err == -ENOMEM || err == -ESTALE || err == -EBUSY;
    unsigned status = passes ? 503 : status_from_errno(err);

    reply_problem(x, status, "%s%s%s", prefix, why->msg[0] != '\0' ? why->msg : strerror(-err),
                  err == -EBADE ? "; restore cluster.json, and change the ring with kvctl" : "");
}

bool kv_check_served(struct service *s, struct exchange *x, struct span key)
{
    if (s->forward || s->self == MESSAGE_NODE_NONE ||
        layout_is_replica(cluster_layout(s->cluster), key, s->self))
        return true;
    reply_owners(s, x, 421, key);
    return false;
}

bool kv_take_key(struct service *s, struct exchange *x, struct span path, struct buf *key)
{
    if (!take_key(x, path, key))
        return false;
    if (kv_check_served(s, x, buf_span(key)))
        return true;
    buf_fini(key);
    return false;
}

/*
 * Copies a header to *out if it is given. tags: it is a list of tags, perhaps in several lines.
 * Two dates make an invalid one, which RFC 9110 wants ignored. Returns false if it has replied.
 */
static bool take_condition(struct exchange *x, const char *name, bool tags, char **out)
{
    struct buf value = {0};

    if (exchange_header(x, name) == NULL)
        return true;
    exchange_header_list(x, name, &value);
    buf_u8(&value, 0);
    if (value.err != 0) {
        reply_problem(x, 503, "nothing was stored: out of memory");
    } else if (tags && etags_check((const char *)value.data) != 0) {
        reply_problem(x, 400, "%s is neither * nor a list of quoted ETags", name);
    } else {
        *out = (char *)value.data;
        return true;
    }
    buf_fini(&value);
    return false;
}

bool kv_take_conditions(struct exchange *x, struct conditions *out)
{
    return take_condition(x, "If-Match", true, &out->if_match) &&
           take_condition(x, "If-None-Match", true, &out->if_none_match) &&
           take_condition(x, "If-Modified-Since", false, &out->if_modified_since) &&
           take_condition(x, "If-Unmodified-Since", false, &out->if_unmodified_since) &&
           take_condition(x, "If-Range", false, &out->if_range);
}

bool kv_take_source_conditions(struct exchange *x, struct conditions *out)
{
    return take_condition(x, "Kvfs-Source-If-Match", true, &out->if_match) &&
           take_condition(x, "Kvfs-Source-If-None-Match", true, &out->if_none_match);
}

/* Date comes from the same clock as Last-Modified, which must not be ahead of it. */
void kv_add_version(struct service *s, struct response *r, const struct record *rec)
{
    uint64_t now_us = cluster_now(s->cluster).now_us;
    char version[BALLOT_TEXT_LEN], date[HTTP_DATE_LEN], expires[LIST_DATE_LEN];

    if (!record_is_live(rec))
        return;
    ballot_text(rec->version, version);
    response_header(r, "ETag", "\"%s\"", version);
    if (rec->links.group != 0) {
        response_header(r, "Kvfs-Links", "%" PRIu32, record_n_links(rec));
        response_header(r, "Kvfs-Link-Id", "%016" PRIx64, rec->links.group);
    }
    if (rec->expires_ns != 0) {
        list_date(rec->expires_ns, expires);
        response_header(r, "Kvfs-Expires", "%s", expires);
    }
    http_date((int64_t)now_us * 1000, date);
    if (date[0] != '\0')
        response_header(r, "Date", "%s", date);
    http_date(conditions_last_modified(rec, now_us) * 1000000000, date);
    if (date[0] != '\0')
        response_header(r, "Last-Modified", "%s", date);
}

static void add_policy(struct response *r, const char *policy)
{
    response_header(r, "Content-Security-Policy", "%s", policy);
    response_header(r, "X-Content-Type-Options", "nosniff");
    response_header(r, "Cache-Control", "no-cache");
}

void kv_add_browser_policy(struct response *r)
{
    add_policy(r, POLICY_INERT);
}

/* --- answers ---------------------------------------------------------------------------------- */

/* A client of the API gets the stored bytes as they are, which it may store again. */
static void add_type(const struct download *d, struct response *r, const struct record *rec)
{
    response_header_span(r, "Content-Type", download_type(d, rec));
    if (d->visit.state != VISIT_NONE && record_encoding(rec).len > 0)
        response_header_span(r, "Content-Encoding", record_encoding(rec));
}

/* Names the file after the last part of the key (RFC 6266). A byte that is not UTF-8 becomes _. */
static void add_attachment(struct response *r, struct span key)
{
    const uint8_t *slash = memrchr(key.data, '/', key.len);
    struct span name = text_from(key, slash == NULL ? 0 : (size_t)(slash - key.data) + 1);
    struct buf value = {0};

    buf_add_str(&value, "attachment; filename*=UTF-8''");
    while (name.len > 0) {
        size_t len = utf8_char_len(name);

        text_uri_encode(&value, len > 0 ? span_of(name.data, len) : span_str("_"), SLASHES_ENCODED);
        name = text_from(name, len > 0 ? len : 1);
    }
    response_header_span(r, "Content-Disposition",
                         value.err == 0 ? buf_span(&value) : span_str("attachment"));
    response_header(r, "Content-Type", "application/octet-stream");
    response_header(r, "Cache-Control", "no-store");
    buf_fini(&value);
}

static void add_version(struct kv_get *g, struct response *r, const struct record *rec)
{
    kv_add_version(g->task.service, r, rec);
    add_policy(r, download_policy(&g->download, rec));
}

static const struct range *accept_record(struct download *d, const struct record *rec,
                                         struct response *r)
{
    static const struct range whole;
    struct kv_get *g = container_of(d, struct kv_get, download);

    if (!record_is_live(rec)) {
        reply_problem(d->x, g->cond.if_match != NULL ? 412 : 404, "there is no such key");
        return NULL;
    }
    g->cond.now_us = cluster_now(d->service->cluster).now_us;
    add_version(g, r, rec);
    r->status = conditions_read(&g->cond, rec);
    if (r->status == 0) {
        if (g->is_attachment)
            add_attachment(r, buf_span(&g->key));
        else
            add_type(d, r, rec);
        return conditions_range(&g->cond, rec) ? &d->range : &whole;
    }
    if (r->status == 304) /* announced, not sent: caches take it for the size of their copy */
        r->body_len = rec->size;
    else
        response_problem(r, 412, "the condition does not hold for the present version");
    exchange_reply(d->x, r);
    return NULL;
}

static void reply_unsatisfiable(struct download *d, const struct record *rec, struct response *r)
{
    add_version(container_of(d, struct kv_get, download), r, rec);
    response_problem(r, 416, "the value has %" PRIu64 " bytes", rec->size);
    exchange_reply(d->x, r);
}

static void reply_unread(struct download *d, int err, const struct err *why)
{
    reply_failed(d->x, err, "", why);
}

static const struct download_ops download_ops = {accept_record, reply_unsatisfiable, reply_unread};

/* --- the request ------------------------------------------------------------------------------ */

static void on_moves_checked(void *arg, int err, const struct err *why)
{
    struct kv_get *g = arg;

    if (err < 0)
        reply_failed(g->task.x, err, "", why);
    else if (g->task.grant.is_visitor)
        download_visit(&g->download);
    else
        download_start(&g->download);
}

static void read_chosen(struct task *t)
{
    struct kv_get *g = container_of(t, struct kv_get, task);

    if (snapshot_choice_apply(&g->snapshot, &g->key) < 0) {
        reply_problem(t->x, 503, "out of memory");
        return;
    }
    g->download.args.key = buf_span(&g->key);
    g->download.public_use = t->grant.public_use;
    key_moves_collect(t->service, REQUEST_DOWNLOAD, buf_span(&g->key), &g->moves.check);
    cluster_check_moves_async(t->service->cluster, &g->moves, on_moves_checked, g);
}

static void read_kept(struct task *t)
{
    struct kv_get *g = container_of(t, struct kv_get, task);
    const struct kept_version *v = &g->trash.version;

    g->download.args = trash_entry_read_args(buf_span(&v->entry_key), &v->rec.rec, 0);
    download_start(&g->download);
}

static void get_end(struct task *t)
{
    struct kv_get *g = container_of(t, struct kv_get, task);

    if (trash_is_chosen(&g->trash))
        trash_choice_resolve(&g->trash, t, buf_span(&g->key), read_kept);
    else
        snapshot_choice_resolve(&g->snapshot, t, read_chosen);
}

static void get_free(struct task *t)
{
    struct kv_get *g = container_of(t, struct kv_get, task);

    download_fini(&g->download);
    kept_version_fini(&g->trash.version);
    move_check_fini(&g->moves.check);
    conditions_fini(&g->cond);
    buf_fini(&g->key);
    free(g);
}

static const struct task_ops get_ops = {NULL, get_end, get_free};

/* Parses read=one or read=quorum, snapshot=NAME and trash=ID. Returns false if it has replied. */
static bool take_query(const struct service *s, struct exchange *x, enum read_from *out,
                       struct snapshot_choice *snapshot, struct trash_choice *trash)
{
    struct query_param p[] = {
        {.name = "read", .max = sizeof("quorum")}, {.name = "snapshot"}, {.name = "trash"}};
    struct err why;
    int err = query_parse(exchange_query(x), s->cfg->query_plus, p, 3, &why);
    struct span value = buf_span(&p[0].value);
    bool one = span_eq(value, span_str("one"));

    if (err == 0 && p[0].given && !one && !span_eq(value, span_str("quorum")))
        err = err_set(&why, -EINVAL, "read is one or quorum");
    if (err == 0)
        err = snapshot_choice_take(snapshot, &p[1], &why);
    if (err == 0)
        err = trash_choice_take(trash, &p[2], snapshot, &why);
    query_fini(p, 3);
    if (err != 0)
        reply_bad_query(x, err, &why);
    *out = one ? READ_ONE : READ_MAJORITY;
    return err == 0;
}

/* Takes the key. */
static struct task *get_begin(struct service *s, struct exchange *x, struct buf key,
                              const struct snapshot_choice *snapshot,
                              const struct trash_choice *trash, enum read_from from)
{
    struct kv_get *g = task_new(sizeof(*g), &get_ops, s, x);

    if (g == NULL) {
        buf_fini(&key);
        return NULL;
    }
    g->key = key;
    g->snapshot = *snapshot;
    g->trash = *trash;
    (void)kv_take_conditions(x, &g->cond);
    g->download = (struct download){
        .ops = &download_ops,
        .service = s,
        .x = x,
        /* read=one must not fall behind the conditions */
        .args = {.from = from,
                 .scope = &g->task.grant.scope,
                 .as_keys = true,
                 .at_least = conditions_newest(&g->cond)},
        .range = download_range(x),
    };
    return &g->task;
}

struct task *kv_begin(struct service *s, struct exchange *x, struct span rest)
{
    const char *method = exchange_method(x);
    struct snapshot_choice snapshot = {0};
    struct trash_choice trash = {0};
    enum read_from from;
    struct buf key = {0};

    if (strcmp(method, "PUT") == 0 || strcmp(method, "DELETE") == 0 || strcmp(method, "POST") == 0)
        return kv_write_begin(s, x, rest);
    if (strcmp(method, "GET") != 0 && strcmp(method, "HEAD") != 0) {
        reply_not_allowed(x, "GET, HEAD, PUT, DELETE, POST");
        return NULL;
    }
    if (!take_query(s, x, &from, &snapshot, &trash) || !kv_take_key(s, x, rest, &key))
        return NULL;
    return get_begin(s, x, key, &snapshot, &trash, from);
}

struct task *kv_visit_begin(struct service *s, struct exchange *x, struct span rest)
{
    static const struct snapshot_choice present;
    static const struct trash_choice none;
    struct buf key = {0};

    if (!kv_take_key(s, x, rest, &key))
        return NULL;
    return get_begin(s, x, key, &present, &none, READ_MAJORITY);
}

struct task *kv_attachment_begin(struct service *s, struct exchange *x, struct span key,
                                 const struct snapshot_choice *snapshot,
                                 const struct trash_choice *trash)
{
    struct buf own = {0};
    struct task *t;

    buf_add_span(&own, key);
    if (own.err < 0) {
        reply_problem(x, 503, "out of memory");
        return NULL;
    }
    t = get_begin(s, x, own, snapshot, trash, READ_MAJORITY);
    if (t != NULL)
        container_of(t, struct kv_get, task)->is_attachment = true;
    return t;
}
