/*
 * routes_watch.c - GET /watch?prefix=&after=: streams the changes that this node stores, one JSON
 * object per line.
 *
 * A watcher takes no memory but for the lines being sent. If it falls so far behind that changes it
 * has not seen are forgotten, it is told so and continues after the newest.
 */
#include "node/routes/routes.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/json.h"
#include "common/cluster/peers.h"
#include "common/proto/audience.h"
#include "common/proto/keypath.h"
#include "common/transport/transport.h"
#include "node/http/query.h"

/* Well within the promised 250 ms. */
#define HEARTBEAT_US 200000u
/* How many bytes of changes to turn into lines at a time. */
#define BATCH_LEN (16u << 10)

enum { PREFIX, PREFIX_BASE64, AFTER, SLOT, N_PARAMS };

struct watch_task {
    struct task task;
    struct query_param params[N_PARAMS];
    struct span prefix; /* borrowed from params */
    struct watcher watcher;
    bool watching; /* registered in service.watchers */
    bool resumes;  /* after= was given */
    struct ballot after;
    bool greeted;
    uint64_t number;  /* of the last change it was told of or that was skipped */
    struct buf lines; /* `sent` bytes of them have been sent */
    size_t sent;
    struct buf batch; /* scratch */
};

/* --- lines ------------------------------------------------------------------------------------ */

/* Writes life and number like a ballot, so that ballot_parse() can read them. */
static void json_position(struct json *j, const char *name, uint64_t life, uint64_t number)
{
    char text[BALLOT_TEXT_LEN];

    ballot_text((struct ballot){life, number, 0}, text);
    field_text(j, name, text);
}

static void line_begin(struct json *j, struct watch_task *w)
{
    w->watcher.told = w->number;
    json_begin(j, '{');
    json_position(j, "position", changes_life(w->task.service->changes), w->number);
}

static void line_end(struct json *j)
{
    json_end(j, '}');
    buf_u8(j->out, '\n');
}

static void json_epoch(struct json *j, uint32_t epoch)
{
    if (epoch == 0)
        return;
    field_number(j, "epoch", epoch);
}

static const struct layout *installed_layout(const struct watch_task *w, uint64_t *latest)
{
    const struct layout *l = changes_layout(w->task.service->changes, latest);

    return l != NULL ? l : w->task.service->cfg->layout;
}

/* Adds the first line: this node, the starting position and the latest change so far. */
static void add_greeting(struct watch_task *w, const struct layout *l, uint64_t latest)
{
    struct service *s = w->task.service;
    struct json j = {.out = &w->lines};

    line_begin(&j, w);
    field_text(&j, "node", s->name);
    peers_json_hex(&j, "ring", ring_fingerprint(l->ring));
    json_epoch(&j, l->epoch);
    if (l->cluster != 0)
        peers_json_hex(&j, "cluster_id", l->cluster);
    json_position(&j, "latest", changes_life(s->changes), latest);
    line_end(&j);
}

/* Adds a line that says that changes were missed. Those after the new position will be told. */
static void add_gap(struct watch_task *w, uint32_t epoch, const char *why)
{
    struct json j = {.out = &w->lines};

    line_begin(&j, w);
    field_text(&j, "gap", why);
    json_epoch(&j, epoch);
    line_end(&j);
}

static bool is_watched(const struct watch_task *w, struct span key)
{
    return span_has_prefix(key, w->prefix) && key_is_internal(key) == key_is_internal(w->prefix);
}

/*
 * The other names of a linked file may be below any prefix. So its changes go to every watcher that
 * may read it. `home` lets a mount tell the key of an internal home.
 */
static void add_change(struct watch_task *w, const struct change *c)
{
    bool is_internal_home = key_class_of(c->key) == KEY_HOME;
    uint64_t group = is_internal_home ? key_number(c->key) : c->group;
    struct json j = {.out = &w->lines};
    char version[BALLOT_TEXT_LEN];

    if (!is_watched(w, c->key) && (group == 0 || key_is_internal(w->prefix)))
        return;
    ballot_text(c->version, version);
    line_begin(&j, w);
    if (is_watched(w, c->key))
        json_field_key(&j, "key", c->key);
    else if (is_internal_home)
        json_field_key(&j, "home", key_placed_as(c->key));
    if (group != 0)
        peers_json_hex(&j, "link_id", group);
    if (c->audience != AUDIENCE_UNKNOWN && w->watcher.slot != 0)
        peers_json_hex(&j, "audience", c->audience);
    field_text(&j, "version", version);
    json_epoch(&j, c->version.epoch);
    field_text(&j, "kind", c->deleted ? "delete" : "put");
    if (c->cause == CAUSE_UNSTAMPED)
        field_text(&j, "directory", "unstamped");
    else if (c->cause != CAUSE_WRITE)
        field_text(&j, "cause", c->cause == CAUSE_REPAIR ? "repair" : "settle");
    line_end(&j);
}

static void add_recall(struct watch_task *w, const struct change *c)
{
    struct json j = {.out = &w->lines};

    if (!w->watcher.is_of_mount || !is_watched(w, c->key))
        return;
    line_begin(&j, w);
    json_field_key(&j, "recall", c->key);
    peers_json_hex(&j, "holder", c->group);
    line_end(&j);
}

static void add_heartbeat(struct watch_task *w)
{
    struct json j = {.out = &w->lines};

    line_begin(&j, w);
    line_end(&j);
}

/* --- the stream ------------------------------------------------------------------------------- */

static void greet(struct watch_task *w)
{
    struct changes *changes = w->task.service->changes;
    uint64_t latest;
    const struct layout *l = installed_layout(w, &latest);
    bool same_life = w->resumes && w->after.counter == changes_life(changes);

    w->greeted = true;
    w->number = same_life && w->after.proposer <= latest ? w->after.proposer : latest;
    add_greeting(w, l, latest);
    if (w->resumes && !same_life)
        add_gap(w, l->epoch, "the position is from an earlier run of the node");
    else if (w->resumes && w->after.proposer > latest)
        add_gap(w, l->epoch, "the position has not been reached yet");
}

/* Adds lines for the next changes, if there are any. Returns 0 or -ENOMEM. */
static int fill_changes(struct watch_task *w)
{
    struct changes *changes = w->task.service->changes;
    uint64_t upto = w->number;
    struct change c;
    struct cursor from;
    int err;

    do {
        buf_clear(&w->batch);
        err = changes_read(changes, w->number, BATCH_LEN, &w->batch, &upto);
        if (err == -ENODATA) {
            const struct layout *l = installed_layout(w, &w->number);

            add_gap(w, l->epoch, "changes came faster than they were fetched");
            return 0;
        }
        if (err < 0)
            return err;
        from = cursor_of(buf_span(&w->batch));
        while (changes_next(&from, &c)) {
            w->number = c.number;
            if (c.key.len == 0) {
                add_gap(w, c.version.epoch, "the layout of the cluster has changed");
                continue;
            }
            c.key = scope_watched_key(&w->task.grant.scope, c.key);
            if (c.key.len > 0)
                (c.cause == CAUSE_RECALL ? add_recall : add_change)(w, &c);
        }
    } while (w->batch.len > 0 && w->lines.len == 0);
    return 0;
}

/*
 * Fills lines with what to send next; leaves them empty if there is nothing. Returns 0 or -ENOMEM.
 */
static int fill(struct watch_task *w)
{
    struct clock *clock = w->task.service->clock;
    uint64_t now = clock->mono_us(clock);
    int err;

    buf_clear(&w->lines);
    w->sent = 0;
    if (!w->greeted)
        greet(w);
    err = fill_changes(w);
    if (err == 0 && w->lines.len == 0 &&
        (now >= atomic_load(&w->watcher.due_us) ||
         w->watcher.told < changes_flushed(w->task.service->changes)))
        add_heartbeat(w);
    if (err == 0)
        err = w->lines.err;
    if (w->lines.len > 0)
        atomic_store(&w->watcher.due_us, now + HEARTBEAT_US);
    atomic_store(&w->watcher.seen, w->number);
    return err;
}

static int64_t watch_read(void *arg, uint64_t pos, void *out, size_t cap)
{
    struct watch_task *w = arg;
    size_t n;
    int err;

    (void)pos;
    if (w->watcher.must_end)
        return RESPONSE_END;
    if (w->sent == w->lines.len) {
        if (access_is_revoked(w->task.service, &w->task.grant))
            return RESPONSE_END;
        err = fill(w);
        if (err < 0)
            return err;
    }
    n = w->lines.len - w->sent;
    n = n < cap ? n : cap;
    if (n > 0)
        memcpy(out, w->lines.data + w->sent, n);
    w->sent += n;
    return (int64_t)n;
}

/* --- the request ------------------------------------------------------------------------------ */

static void watch_end(struct task *t)
{
    struct watch_task *w = container_of(t, struct watch_task, task);
    struct clock *clock = t->service->clock;
    struct response r = {.status = 200};
    int err;

    if (!scope_allows_watch(&t->grant.scope, w->prefix)) {
        access_deny(t->x, &t->grant.scope);
        return;
    }
    response_header(&r, "Content-Type", "application/x-ndjson");
    response_header(&r, "Cache-Control", "no-store");
    response_header(&r, "X-Accel-Buffering", "no"); /* or nginx holds lines back */
    if (strcmp(exchange_method(t->x), "HEAD") == 0) {
        exchange_reply(t->x, &r);
        return;
    }
    w->watcher.x = t->x;
    w->watcher.is_of_mount = exchange_header(t->x, MOUNT_STREAM_HEADER) != NULL;
    w->watcher.keys = key_class_of(w->prefix);
    atomic_store(&w->watcher.due_us, clock->mono_us(clock) + HEARTBEAT_US);
    atomic_store(&w->watcher.seen, UINT64_MAX); /* until it has looked for the first time */
    err = watchers_add(t->service->watchers, &w->watcher);
    if (err < 0) {
        response_fini(&r);
        reply_problem(t->x, 503, "%s",
                      err == -EBUSY ? "too many watch this node already" : "the node is stopping");
        return;
    }
    w->watching = true;
    r.read = watch_read;
    r.read_arg = w;
    r.body_len = RESPONSE_ENDLESS;
    exchange_reply(t->x, &r);
}

static void watch_gone(struct task *t)
{
    struct watch_task *w = container_of(t, struct watch_task, task);

    if (w->watching)
        watchers_remove(t->service->watchers, &w->watcher);
    query_fini(w->params, N_PARAMS);
    buf_fini(&w->lines);
    buf_fini(&w->batch);
    free(w);
}

static const struct task_ops watch_ops = {NULL, watch_end, watch_gone};

static int take_params(struct watch_task *w, struct span query, struct err *why)
{
    struct query_param *p = w->params;
    int err;

    p[PREFIX].name = "prefix";
    p[PREFIX_BASE64] = query_base64("prefix_base64");
    p[AFTER].name = "after";
    p[SLOT].name = "slot";
    err = query_parse(query, w->task.service->cfg->query_plus, p, N_PARAMS, why);
    if (err == 0)
        err = query_number(&p[SLOT], AUDIENCE_SLOTS, &w->watcher.slot, why);
    if (err == 0)
        err = query_bytes(&p[PREFIX], &p[PREFIX_BASE64], &w->prefix, why);
    if (err != 0)
        return err;
    w->resumes = p[AFTER].given;
    buf_u8(&p[AFTER].value, 0);
    if (p[AFTER].value.err != 0)
        return err_set(why, -ENOMEM, "out of memory");
    if (w->resumes && ballot_parse((const char *)p[AFTER].value.data, &w->after) != 0)
        return err_set(why, -EINVAL, "after is no \"position\" of an earlier line");
    return 0;
}

struct task *watch_begin(struct service *s, struct exchange *x, struct span rest)
{
    struct watch_task *w;
    struct err why = {{0}};
    int err;

    (void)rest;
    if (!only_get(x))
        return NULL;
    if (s->changes == NULL) {
        reply_problem(x, 404, "a gateway stores nothing: watch the nodes (/status names them)");
        return NULL;
    }
    w = task_new(sizeof(*w), &watch_ops, s, x);
    if (w == NULL)
        return NULL;
    err = take_params(w, exchange_query(x), &why);
    if (err != 0)
        reply_bad_query(x, err, &why);
    return &w->task;
}
