/*
 * routes_kv.c - GET and HEAD of /kv/{key}, and what they share with writes.
 *
 * A read brings the record, a snapshot of the value, and the first chunk of the requested range,
 * which is usually all of it. The rest is streamed from the snapshot (value_stream.h). If the
 * snapshot is lost before the response has begun, the request starts again.
 */
#include "node/routes/routes.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "common/proto/status.h"
#include "node/http/query.h"
#include "node/routes/value_stream.h"

/* Answers up to this size are not charged to the budget: the number of clients limits them. */
#define FREE_LEN (64u << 10)
#define TRIES_MAX 3u /* then the read itself brings WHOLE_LEN bytes */
#define READ_AHEAD_PARTS 4u
/* Up to this size an answer is complete before it is sent, so that any error has a status. */
#define WHOLE_LEN MEMORY_BLOB_MAX
#define TYPE_LEN_MAX 255

struct kv_get {
    struct task task;
    struct buf key;
    struct snapshot_choice snapshot;
    struct conditions cond;
    struct range range;
    bool head;
    unsigned tries;
    uint64_t taken; /* from the budget */
    struct read_args args;
    struct value_stream *stream;
    struct response response; /* while it waits for the stream's first bytes */
};

/* --- shared with writes ----------------------------------------------------------------------- */

void reply_not_here(struct service *s, struct exchange *x, struct span key)
{
    struct response r = {0};
    struct buf json = {0};

    layout_owners_json(cluster_layout(s->cluster), key, &json);
    if (json.err != 0) {
        buf_fini(&json);
        reply_problem(x, 503, "out of memory");
        return;
    }
    response_json(&r, 421, &json);
    exchange_reply(x, &r);
}

bool answer_take_room(struct task *t, uint64_t len, uint64_t *taken)
{
    struct budget *room = &t->service->memory;

    if (len <= *taken || len <= FREE_LEN)
        return true;
    if (!budget_take_below(room, len - *taken, room->max / 4 * 3)) {
        exchange_shed_slow(t->x);
        reply_problem(t->x, 503, "too many large answers are under way at the moment");
        return false;
    }
    *taken = len;
    return true;
}

void reply_failed(struct exchange *x, int err, const char *prefix, const struct err *why)
{
    bool passes = err == -EINTR || err == -ENOMEM || err == -ESTALE;
    unsigned status = passes ? 503 : status_from_errno(err);

    reply_problem(x, status, "%s%s%s", prefix, why->msg[0] != '\0' ? why->msg : strerror(-err),
                  err == -EBADE ? "; restore cluster.json, and change the ring with kvctl" : "");
}

bool kv_take_key(struct service *s, struct exchange *x, struct span path, struct buf *key)
{
    if (!take_key(x, path, key))
        return false;
    if (s->forward || s->self == MESSAGE_NODE_NONE ||
        layout_is_replica(cluster_layout(s->cluster), buf_span(key), s->self))
        return true;
    reply_not_here(s, x, buf_span(key));
    buf_fini(key);
    return false;
}

/*
 * Copies a header to *out if it is given. tags: it is a list of tags, perhaps in several lines.
 * Returns false if it has replied.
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
    } else if (!tags && exchange_header_count(x, name) > 1) {
        reply_problem(x, 400, "there is more than one %s header", name);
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

/* Date comes from the same clock as Last-Modified, which must not be ahead of it. */
void kv_add_version(struct service *s, struct response *r, const struct record *rec)
{
    uint64_t now_us = cluster_now(s->cluster).now_us;
    char version[BALLOT_TEXT_LEN], date[HTTP_DATE_LEN];

    if (!record_is_live(rec))
        return;
    ballot_text(rec->version, version);
    response_header(r, "ETag", "\"%s\"", version);
    if (rec->links.group != 0) {
        response_header(r, "Kvfs-Links", "%" PRIu32, record_n_links(rec));
        response_header(r, "Kvfs-Link-Id", "%016" PRIx64, rec->links.group);
    }
    http_date((int64_t)now_us * 1000, date);
    if (date[0] != '\0')
        response_header(r, "Date", "%s", date);
    http_date(conditions_last_modified(rec, now_us) * 1000000000, date);
    if (date[0] != '\0')
        response_header(r, "Last-Modified", "%s", date);
}

void kv_add_browser_policy(struct response *r)
{
    response_header(r, "Content-Security-Policy", "sandbox");
    response_header(r, "X-Content-Type-Options", "nosniff");
    response_header(r, "Cache-Control", "no-cache");
}

/* --- answers ---------------------------------------------------------------------------------- */

static void add_type(struct response *r, const struct record *rec)
{
    struct span type;

    if (attr_find(rec->attrs, ATTR_CONTENT_TYPE, (struct span){0}, &type) == 0 && type.len > 0 &&
        type.len <= TYPE_LEN_MAX)
        response_header(r, "Content-Type", "%.*s", (int)type.len, (const char *)type.data);
    else
        response_header(r, "Content-Type", "application/octet-stream");
}

static void add_headers(struct kv_get *g, struct response *r, const struct record *rec,
                        uint64_t offset, uint64_t length)
{
    kv_add_version(g->task.service, r, rec);
    kv_add_browser_policy(r);
    add_type(r, rec);
    response_header(r, "Accept-Ranges", "bytes");
    if (r->status == 206)
        response_header(r, "Content-Range", "bytes %" PRIu64 "-%" PRIu64 "/%" PRIu64, offset,
                        offset + length - 1, rec->size);
}

static void reply_value(struct kv_get *g, const struct record *rec, unsigned status,
                        uint64_t offset, struct value value)
{
    struct response r = {.status = status};

    add_headers(g, &r, rec, offset, value.len);
    if (g->head)
        r.body_len = rec->size;
    else
        r.value = value_ref(value);
    exchange_reply(g->task.x, &r);
}

static void reply_without_value(struct kv_get *g, const struct record *rec, unsigned status)
{
    struct response r = {.status = status};

    kv_add_version(g->task.service, &r, rec);
    kv_add_browser_policy(&r);
    if (status == 304)
        r.body_len = rec->size; /* announced, not sent: caches take it for the size of their copy */
    if (status == 416)
        response_header(&r, "Content-Range", "bytes */%" PRIu64, rec->size);
    if (status == 412)
        response_problem(&r, status, "the condition does not hold for the present version");
    if (status == 416)
        response_problem(&r, status, "the value has %" PRIu64 " bytes", rec->size);
    exchange_reply(g->task.x, &r);
}

/* --- reading ---------------------------------------------------------------------------------- */

static void get_done(void *arg, struct read_result *res);

/* Returns how many bytes there are from offset to the end of their chunk. */
static uint64_t left_in_chunk(uint64_t offset)
{
    return CHUNK_SIZE - offset % CHUNK_SIZE;
}

static void start_read(struct kv_get *g)
{
    const struct range *r = &g->range;
    uint64_t offset = r->kind == RANGE_FROM ? r->first : 0, length = left_in_chunk(offset);
    int err;

    if (r->kind == RANGE_FROM && r->last - r->first < length)
        length = r->last - r->first + 1;
    if (r->kind == RANGE_SUFFIX) /* the start depends on the size */
        length = 0;
    if (++g->tries > TRIES_MAX) {
        length = WHOLE_LEN;
        if (!answer_take_room(&g->task, length, &g->taken))
            return;
    }
    g->args.offset = offset;
    g->args.length = g->head ? 0 : length;
    g->args.want_value = !g->head;
    err = cluster_read_async(g->task.service->cluster, &g->args, get_done, g);
    if (err != 0)
        reply_problem(g->task.x, 503, "cannot read: %s", strerror(-err));
}

static void retry_or_fail(struct kv_get *g, int err, const struct err *why)
{
    value_stream_free(g->stream);
    g->stream = NULL;
    response_fini(&g->response);
    if (err == -ESTALE && g->tries <= TRIES_MAX)
        start_read(g);
    else
        reply_failed(g->task.x, err, "", why);
}

static int64_t read_stream(void *arg, uint64_t pos, void *out, size_t cap)
{
    return value_stream_read(arg, pos, out, cap);
}

/* Begins the response once enough of it has arrived, and keeps it going afterwards. */
static void on_more(void *arg)
{
    struct kv_get *g = arg;
    uint64_t length = g->response.body_len;
    struct err why;
    int r;

    if (exchange_replied(g->task.x)) {
        exchange_wake(g->task.x);
        return;
    }
    r = value_stream_poll(g->stream, length <= WHOLE_LEN ? length : 1, &why);
    if (r > 0)
        exchange_reply(g->task.x, &g->response);
    else if (r < 0)
        retry_or_fail(g, r, &why);
}

static void start_stream(struct kv_get *g, const struct read_result *res, unsigned status,
                         uint64_t offset, uint64_t length, struct value first)
{
    const struct value_stream_opts opts = {
        .cluster = g->task.service->cluster,
        .from = res->snapshot,
        .offset = offset,
        .length = length,
        .first = first,
        /* Two more: `first`, and the range need not start with a chunk. */
        .n_parts = length <= WHOLE_LEN ? WHOLE_LEN / CHUNK_SIZE + 2 : READ_AHEAD_PARTS,
        .more = on_more,
        .arg = g,
    };

    if (value_stream_new(&opts, &g->stream) < 0) {
        reply_problem(g->task.x, 503, "out of memory");
        return;
    }
    g->response = (struct response){
        .status = status, .read = read_stream, .read_arg = g->stream, .body_len = length};
    add_headers(g, &g->response, &res->rec.rec, offset, length);
    on_more(g);
}

/* Returns those of the wanted bytes that res has, from the first one on. */
static struct value take_part(const struct read_result *res, uint64_t offset, uint64_t length)
{
    uint64_t skip = offset - res->value_offset;

    if (offset < res->value_offset || skip >= res->value.len)
        return (struct value){0};
    if (length > res->value.len - skip)
        length = res->value.len - skip;
    return value_slice(res->value, (size_t)skip, (size_t)length);
}

/* Handles a live record: replies, or starts the stream. */
static void answer(struct kv_get *g, struct read_result *res)
{
    const struct record *rec = &res->rec.rec;
    uint64_t offset, length, held;
    struct value part;
    unsigned status = conditions_read(&g->cond, rec);
    const struct range whole = {0}, *range = conditions_range(&g->cond, rec) ? &g->range : &whole;

    if (status != 0) {
        reply_without_value(g, rec, status);
        return;
    }
    if (g->head) {
        reply_value(g, rec, 200, 0, (struct value){0});
        return;
    }
    status = range_resolve(range, rec->size, &offset, &length);
    if (status == 416) {
        reply_without_value(g, rec, status);
        return;
    }
    held = length <= WHOLE_LEN ? length : READ_AHEAD_PARTS * CHUNK_SIZE;
    if (!answer_take_room(&g->task, held, &g->taken))
        return;
    part = take_part(res, offset, length);
    if (part.len == length)
        reply_value(g, rec, status, offset, part);
    else
        start_stream(g, res, status, offset, length, part);
    value_fini(&part);
}

static void get_done(void *arg, struct read_result *res)
{
    struct kv_get *g = arg;

    if (res->err != 0) {
        retry_or_fail(g, res->err, &res->why);
    } else if (!record_is_live(&res->rec.rec)) {
        reply_problem(g->task.x, g->cond.if_match != NULL ? 412 : 404, "there is no such key");
    } else {
        g->cond.now_us = cluster_now(g->task.service->cluster).now_us;
        answer(g, res);
    }
}

static void read_chosen(struct task *t)
{
    struct kv_get *g = container_of(t, struct kv_get, task);

    if (snapshot_choice_apply(&g->snapshot, &g->key) < 0) {
        reply_problem(t->x, 503, "out of memory");
        return;
    }
    g->args.key = buf_span(&g->key);
    start_read(g);
}

static void get_end(struct task *t)
{
    snapshot_choice_resolve(&container_of(t, struct kv_get, task)->snapshot, t, read_chosen);
}

static void get_free(struct task *t)
{
    struct kv_get *g = container_of(t, struct kv_get, task);

    budget_give(&t->service->memory, g->taken);
    value_stream_free(g->stream);
    conditions_fini(&g->cond);
    buf_fini(&g->key);
    free(g);
}

static const struct task_ops get_ops = {NULL, get_end, get_free};

/* Parses read=one or read=quorum, and snapshot=NAME. Returns false if it has replied. */
static bool take_query(struct exchange *x, enum read_from *out, struct snapshot_choice *snapshot)
{
    struct query_param p[] = {{.name = "read", .max = sizeof("quorum")}, {.name = "snapshot"}};
    struct err why;
    int err = query_parse(exchange_query(x), p, 2, &why);
    struct span value = buf_span(&p[0].value);
    bool one = span_eq(value, span_str("one"));

    if (err == 0 && p[0].given && !one && !span_eq(value, span_str("quorum")))
        err = err_set(&why, -EINVAL, "read is one or quorum");
    if (err == 0)
        err = snapshot_choice_take(snapshot, &p[1], &why);
    query_fini(p, 2);
    if (err != 0)
        reply_bad_query(x, err, &why);
    *out = one ? READ_ONE : READ_MAJORITY;
    return err == 0;
}

struct task *kv_begin(struct service *s, struct exchange *x, struct span rest)
{
    const char *method = exchange_method(x);
    struct snapshot_choice snapshot = {0};
    enum read_from from;
    struct buf key = {0};
    struct kv_get *g;

    if (strcmp(method, "PUT") == 0 || strcmp(method, "DELETE") == 0 || strcmp(method, "POST") == 0)
        return kv_write_begin(s, x, rest);
    if (strcmp(method, "GET") != 0 && strcmp(method, "HEAD") != 0) {
        reply_not_allowed(x, "GET, HEAD, PUT, DELETE, POST");
        return NULL;
    }
    if (!take_query(x, &from, &snapshot) || !kv_take_key(s, x, rest, &key))
        return NULL;
    g = task_new(sizeof(*g), &get_ops, s, x);
    if (g == NULL) {
        buf_fini(&key);
        return NULL;
    }
    g->key = key;
    g->snapshot = snapshot;
    g->args.from = from;
    g->args.scope = &g->task.grant.scope;
    g->head = strcmp(method, "HEAD") == 0;
    if (!g->head && exchange_header_count(x, "Range") == 1)
        g->range = range_parse(exchange_header(x, "Range"));
    (void)kv_take_conditions(x, &g->cond);
    g->args.at_least = conditions_newest(&g->cond); /* read=one must not fall behind these */
    return &g->task;
}
