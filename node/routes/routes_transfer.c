/* routes_transfer.c - POST /kv/{key}?copy_from= and ?move_from=. No value passes through here. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/private_errors.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/attrs/overwrite.h"
#include "common/proto/attrs/special_files.h"
#include "common/proto/attrs/ctime.h"
#include "node/routes/routes.h"

struct kv_transfer {
    struct task task;
    struct write_query query;
    struct buf key;
    struct conditions of_target, of_source;
    struct ballot refused; /* the version on which a condition last failed; none: it was absent */
    struct buf attrs;      /* of the last draft */
    struct key_copy_args copy;
    struct move_key_args move;
};

/* --- the edits -------------------------------------------------------------------------------- */

static int64_t now_ns(const struct kv_transfer *t)
{
    return (int64_t)cluster_now(t->task.service->cluster).now_us * 1000;
}

static int check(struct kv_transfer *t, struct conditions *c, const struct record *rec)
{
    c->now_us = (uint64_t)now_ns(t) / 1000;
    if (conditions_write(c, rec) == 0)
        return 0;
    t->refused = record_is_live(rec) ? rec->version : BALLOT_NONE;
    return c == &t->of_source ? SOURCE_DIFFERS : TARGET_DIFFERS;
}

static int check_source(void *ctx, const struct record *source)
{
    struct kv_transfer *t = ctx;

    return check(t, &t->of_source, source);
}

static int edit_move(void *ctx, const struct record *source, const struct record *target,
                     struct record *next)
{
    struct kv_transfer *t = ctx;

    next->ctime_ns = ctime_next_in_cluster(source->ctime_ns, now_ns(t));
    return check(t, &t->of_target, target);
}

static int edit_copy(void *ctx, const struct record *source, const struct record *target,
                     struct draft *next)
{
    struct kv_transfer *t = ctx;
    int64_t now = now_ns(t);
    struct span type = {0};
    int err = check_source(t, source);

    if (err == 0)
        err = check(t, &t->of_target, target);
    if (err == 0 && source != target && special_is(target))
        err = BREAKS_SPECIAL_FILE;
    if (err < 0)
        return err;
    next->rec.ctime_ns = ctime_next_in_cluster(target->ctime_ns, now);
    next->ttl_ms = t->query.ttl_ms;
    if (source == target) /* only the expiry is renewed */
        return 0;
    next->rec.mtime_ns = now;
    if (!record_is_live(target))
        next->rec.atime_ns = now;
    (void)attr_find(source->attrs, ATTR_CONTENT_TYPE, (struct span){0}, &type);
    next->by = actor_relay(&t->task.grant.actor);
    return kv_draft_replacement(t->task.service, next, type, record_encoding(source), &t->attrs);
}

/* --- the answer ------------------------------------------------------------------------------- */

static void reply_refused(struct kv_transfer *t, bool by_source)
{
    struct response r = {0};
    char version[BALLOT_TEXT_LEN];

    ballot_text(t->refused, version);
    if (!ballot_is_none(t->refused))
        response_header(&r, by_source ? "Kvfs-Source-ETag" : "ETag", "\"%s\"", version);
    response_problem(&r, 412, "nothing was stored: the condition does not hold for the %s",
                     by_source ? "source" : "present version");
    exchange_reply(t->task.x, &r);
}

void kv_reply_stored(struct task *t, struct span key, const struct write_result *res, bool is_final)
{
    struct response r = {0};
    struct buf text = {0};
    struct json j = {.out = &text};

    json_begin(&j, '{');
    kv_add_stored(t->service, &r, &j, key,
                  is_final && res->rec_is != WRITE_SUPERSEDED ? &res->rec.rec : NULL);
    json_end(&j, '}');
    buf_u8(&text, '\n');
    response_json(&r, res->existed ? 200 : 201, &text);
    exchange_reply(t->x, &r);
}

static void stamp_directories(const struct kv_transfer *t, const struct write_result *res)
{
    struct dir_stamps *stamps = t->task.service->dir_stamps;

    if (t->query.kind == KV_COPY) {
        dir_stamps_note_write(stamps, buf_span(&t->key), res);
    } else if (res->err == 0 ? !res->same_file : !res->certain) {
        dir_stamps_note(stamps, buf_span(&t->query.source));
        dir_stamps_note(stamps, buf_span(&t->key));
    }
}

static void on_done(void *arg, struct write_result *res)
{
    struct kv_transfer *t = arg;

    stamp_directories(t, res);
    if (res->err == TARGET_DIFFERS || res->err == SOURCE_DIFFERS)
        reply_refused(t, res->err == SOURCE_DIFFERS);
    else if (res->err == -ENOENT)
        reply_problem(t->task.x, 404, "nothing was stored: the source does not exist");
    else if (res->err < 0)
        reply_write_failed(t->task.x, res);
    else if (res->same_file)
        reply_problem(t->task.x, 409, "nothing was stored: both keys are names of one file");
    else /* a linked file that has moved gets one more version, in the background */
        kv_reply_stored(&t->task, buf_span(&t->key), res,
                        t->query.kind == KV_COPY || res->home.len == 0);
}

/* --- the request ------------------------------------------------------------------------------ */

static int start_copy(struct kv_transfer *t)
{
    t->copy = (struct key_copy_args){.from = buf_span(&t->query.source),
                                     .to = buf_span(&t->key),
                                     .length = READ_ALL,
                                     .edit = edit_copy,
                                     .ctx = t,
                                     .scope = &t->task.grant.scope};
    return cluster_copy_async(t->task.service->cluster, &t->copy, on_done, t);
}

static int start_move(struct kv_transfer *t)
{
    const struct conditions *c = &t->of_target;

    t->move.inherits = &t->task.service->inheritance;
    t->move.rename = (struct rename_args){
        .from = buf_span(&t->query.source),
        .to = buf_span(&t->key),
        .check = check_source,
        .edit = edit_move,
        .ctx = t,
        .ctime_ns = now_ns(t),
        .looks_first =
            c->if_match != NULL || c->if_none_match != NULL || c->if_unmodified_since != NULL,
        .scope = &t->task.grant.scope,
        .by = actor_relay(&t->task.grant.actor),
    };
    return cluster_move_key_async(t->task.service->cluster, &t->move, on_done, t);
}

static void transfer_end(struct task *task)
{
    struct kv_transfer *t = container_of(task, struct kv_transfer, task);
    bool moves = t->query.kind == KV_MOVE;
    int err;

    if (!scope_allows_key(&task->grant.scope, moves ? ROLE_READ_WRITE : ROLE_READ_ONLY,
                          buf_span(&t->query.source))) {
        access_deny(task->x, &task->grant.scope);
        return;
    }
    if (exchange_bytes_in(task->x) > 0) {
        reply_problem(task->x, 400, "a copy or move takes no body");
        return;
    }
    err = moves ? start_move(t) : start_copy(t);
    if (err < 0)
        reply_problem(task->x, 503, "nothing was stored: %s", strerror(-err));
}

static void transfer_free(struct task *task)
{
    struct kv_transfer *t = container_of(task, struct kv_transfer, task);

    conditions_fini(&t->of_target);
    conditions_fini(&t->of_source);
    buf_fini(&t->query.source);
    buf_fini(&t->key);
    buf_fini(&t->attrs);
    free(t);
}

/* Returns false if it has replied. */
static bool check_keys(struct exchange *x, enum write_kind kind, struct span from, struct span to)
{
    if (kind == KV_MOVE && span_eq(from, to))
        reply_problem(x, 400, "a key cannot be moved onto itself");
    else if (kind == KV_MOVE && key_is_marker(from))
        reply_problem(x, 400, "a key that ends in / is a directory: move it on a mount");
    else if (key_is_marker(to) && !span_eq(from, to))
        reply_problem(x, 400, KEY_IS_DIRECTORY);
    return !exchange_replied(x);
}

struct task *kv_transfer_begin(struct service *s, struct exchange *x, struct buf key,
                               struct write_query query)
{
    static const struct task_ops ops = {.end = transfer_end, .free = transfer_free};
    struct kv_transfer *t = task_new(sizeof(*t), &ops, s, x);

    if (t == NULL) {
        buf_fini(&key);
        buf_fini(&query.source);
        return NULL;
    }
    t->key = key;
    t->query = query;
    if (!check_keys(x, query.kind, buf_span(&query.source), buf_span(&key)))
        return &t->task;
    if (kv_take_conditions(x, &t->of_target))
        (void)kv_take_source_conditions(x, &t->of_source);
    return &t->task;
}
