/*
 * routes_replica.c - this node's part of the protocol over HTTP: POST /replica for nodes and
 * mounts, GET /replica/{key} for people.
 *
 * Only MSG_SETTLE, MSG_FROM and what meets shards wait for other nodes, and MSG_TURN for other
 * clients; none of them holds a thread meanwhile. Small accesses run on the server's thread.
 * Large values are written by the workers as they arrive (relay.h), and read by them as they are
 * sent. A long block list is gathered in memory, and a worker stores or loads it in one step.
 */
#include "node/routes/routes.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/limits.h"
#include "common/base/log.h"
#include "common/cluster/cluster_move.h"
#include "common/io/relay.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/batch_frame.h"
#include "common/proto/status.h"
#include "node/replica/batch.h"
#include "node/replica/gather/gathering.h"

/* A value in memory of up to this size is copied behind its head, so that both go out together. */
#define COPY_MAX (128u << 10)

/* --- POST /replica ---------------------------------------------------------------------------- */

struct raw {
    struct task task;
    struct replica_request *rq; /* NULL once relayed or ended */
    struct relay *relay;        /* only for a large flat value */
    struct loop_job reading;    /* ends a request that takes long */
    uint64_t taken;             /* from the budget */
    enum budget_pool pool;
    struct read_args settle;
    struct move_call moves;
    struct message fetch; /* of a STAGE with MSG_FROM, as is the next */
    struct ask_args pull;
    struct run_args gather; /* of a request that has met shards */
    bool is_batch; /* the body goes into `batch`, and rq stays unused */
    struct buf batch;
};

/* Owned by the relay of a large request. */
struct relayed {
    struct task *task; /* valid while the body is paused or the answer is due */
    struct replica_request *rq;
};

/*
 * An answer that is read while it is sent. It belongs to the server's thread, or, while the
 * connection is suspended, to a worker that loads the next part from the file.
 */
struct sending {
    struct reply reply;
    struct exchange *x;
    struct workers *workers;
    struct loop_job loading;
    uint64_t pos; /* where to load */
    int err;
};

static void on_loading(struct loop_job *job)
{
    struct sending *s = container_of(job, struct sending, loading);

    s->err = workers_hurried(s->workers) ? -ECANCELED : reply_load(&s->reply, s->pos);
    exchange_wake(s->x);
}

static int64_t read_reply(void *arg, uint64_t pos, void *out, size_t cap)
{
    struct sending *s = arg;
    int64_t n = s->err < 0 ? s->err : reply_read_loaded(&s->reply, pos, out, cap);

    if (n == 0) {
        s->pos = pos;
        workers_post(s->workers, &s->loading);
    }
    return n;
}

static void free_reply(void *arg)
{
    struct sending *s = arg;

    reply_fini(&s->reply);
    free(s);
}

/* Replies with the headers of *r and the bytes of *reply. Takes both. */
static void send_body(struct task *t, struct response *r, struct reply *reply)
{
    struct exchange *x = t->x;
    struct sending *s;

    if (reply->large == NULL && reply->head.len == 0) {
        r->value = value_ref(reply->value);
        reply_fini(reply);
        exchange_reply(x, r);
        return;
    }
    if (reply->large == NULL && reply->value.len <= COPY_MAX) {
        buf_add_span(&reply->head, value_span(reply->value));
        if (reply->head.err == 0) {
            r->text = reply->head;
            reply->head = (struct buf){0};
            reply_fini(reply);
            exchange_reply(x, r);
            return;
        }
    }
    s = malloc(sizeof(*s));
    if (s == NULL || reply->head.err != 0) {
        free(s);
        reply_fini(reply);
        response_fini(r);
        reply_problem(x, 503, "out of memory");
        return;
    }
    *s = (struct sending){*reply, x, t->service->workers, {.fn = on_loading}, 0, 0};
    *reply = REPLY_NONE;
    r->read = read_reply;
    r->read_free = free_reply;
    r->read_arg = s;
    r->body_len = reply_len(&s->reply);
    exchange_reply(x, r);
}

/* An old program cannot decode the refusal, and repeats its probe every second. */
static void log_too_old(struct task *t, const char *reason)
{
    const char *addr = exchange_peer(t->x)->addr;

    if (log_throttle_admits(&t->service->too_old, addr))
        log_event(EVENT_PEER_TOO_OLD, "addr=%s reason=%s", addr, log_text(reason));
}

/* Takes *reply. */
static void send_reply(struct task *t, struct reply *reply)
{
    struct response r = {.status = reply->status};

    if (reply->too_old != NULL)
        log_too_old(t, reply->too_old);
    response_header(&r, "Content-Type", "application/octet-stream");
    send_body(t, &r, reply);
}

/* err: why no worker has processed the request. */
static void reply_not_done(struct task *t, int err)
{
    reply_problem(t->x, 503, "%s", err == -ECANCELED ? "this node stops" : strerror(-err));
}

/* Never fails: while a body arrives nothing can be answered, so replica_end() reports the error. */
static int relayed_take(void *arg, struct span part)
{
    (void)replica_feed(((struct relayed *)arg)->rq, part);
    return 0;
}

static void relayed_room(void *arg)
{
    exchange_go_on(((struct relayed *)arg)->task->x);
}

static void relayed_ended(void *arg, int err)
{
    struct relayed *d = arg;
    struct task *t = d->task;
    struct reply reply;

    if (err < 0) {
        reply_not_done(t, err);
        return;
    }
    replica_end(d->rq, &reply);
    d->rq = NULL;
    send_reply(t, &reply);
}

static void relayed_free(void *arg)
{
    struct relayed *d = arg;

    replica_abort(d->rq);
    free(d);
}

static const struct relay_ops relayed_ops = {relayed_take, relayed_room, relayed_ended,
                                             relayed_free};

/* Moves the request to a relay. 0 or -ENOMEM. */
static int raw_relay(struct raw *w)
{
    struct relayed *d = malloc(sizeof(*d));
    int err = -ENOMEM;

    if (d != NULL) {
        *d = (struct relayed){&w->task, w->rq};
        err = relay_new(w->task.service->workers, &relayed_ops, d, &w->relay);
    }
    if (err < 0)
        free(d);
    else
        w->rq = NULL;
    return err;
}

/* Charges the request's blocks to the memory budget, or has it refused. */
static void raw_charge(struct raw *w)
{
    uint64_t needed = replica_memory_needed(w->rq);

    if (needed <= w->taken)
        return;
    w->pool = replica_serves_shards(w->rq) ? BUDGET_OF_SHARDS : BUDGET_OF_BLOCKS;
    if (budget_take_blocks(w->task.service->memory, w->pool, needed - w->taken))
        w->taken = needed;
    else
        replica_refuse_busy(w->rq);
}

static void batch_part(struct raw *w, struct span part)
{
    if (exchange_body_length(w->task.x) > BATCH_REQUEST_LEN_MAX)
        reply_problem(w->task.x, 413, "a batch has at most %u bytes", BATCH_REQUEST_LEN_MAX);
    else
        buf_add_span(&w->batch, part);
}

static void batch_end(struct raw *w)
{
    struct task *t = &w->task;
    struct reply reply = REPLY_NONE;
    int status = w->batch.err;

    if (status == 0)
        status = replica_serve_batch(t->service->replica, &t->grant.scope, &t->grant.actor,
                                     buf_span(&w->batch), &reply.head);
    if (status == -EBADMSG) {
        reply_problem(t->x, 400, "a batch must hold 1 to %u complete messages", BATCH_ITEMS_MAX);
    } else if (status < 0) {
        reply_not_done(t, status);
    } else {
        reply.status = (unsigned)status;
        send_reply(t, &reply);
    }
    reply_fini(&reply);
}

static void raw_part(struct task *t, struct span part)
{
    struct raw *w = container_of(t, struct raw, task);

    if (exchange_bytes_in(t->x) == part.len)
        w->is_batch = batch_frame_detect(part);
    if (w->is_batch) {
        batch_part(w, part);
        return;
    }
    if (w->relay == NULL) {
        part = replica_feed_head(w->rq, part);
        raw_charge(w);
        if (replica_streams(w->rq) && raw_relay(w) < 0)
            replica_refuse_busy(w->rq);
    }
    if (w->relay == NULL)
        (void)replica_feed(w->rq, part);
    else if (part.len > 0 && relay_add(w->relay, part) == RELAY_FULL)
        exchange_pause(t->x);
}

static bool raw_gather(struct raw *w, bool may_block);

/* On a worker, unless replica_ends_quickly(). */
static void on_reading(struct loop_job *job)
{
    struct raw *w = container_of(job, struct raw, reading);
    struct replica_request *rq = w->rq;
    struct reply reply;

    if (workers_hurried(w->task.service->workers)) {
        reply_not_done(&w->task, -ECANCELED);
        return;
    }
    if (raw_gather(w, true))
        return;
    w->rq = NULL;
    replica_end(rq, &reply);
    send_reply(&w->task, &reply);
}

static void on_settled(void *arg, struct read_result *res)
{
    struct raw *w = arg;
    struct reply reply;

    if (w->settle.resolve && marker_is_moving(w->settle.key, &res->rec.rec))
        upkeep_work(w->task.service->upkeep, w->settle.key, true);
    replica_end_settled(w->rq, res->err, &res->rec.rec, &reply);
    w->rq = NULL;
    send_reply(&w->task, &reply);
}

static void on_parents(void *arg, int err, const struct err *why)
{
    on_settled(arg, &(struct read_result){.err = err, .why = *why});
}

static void on_moves_checked(void *arg, int err, const struct err *why)
{
    struct raw *w = arg;
    struct read_result res = {.err = err == -EBUSY ? 0 : err, .why = *why};

    move_check_fini(&w->moves.check);
    res.rec.rec = move_check_verdict(w->moves.check.met || err == -EBUSY);
    on_settled(w, &res);
}

static void raw_check_moves(struct raw *w, struct span key)
{
    w->moves.check = (struct move_check){.role = AWAIT_IF_ABANDONED};
    move_check_path(&w->moves.check, key);
    cluster_check_moves_async(w->task.service->cluster, &w->moves, on_moves_checked, w);
}

static void raw_settle(struct raw *w)
{
    const struct message *m = replica_to_settle(w->rq);
    struct read_result res = {0};

    if (extension_is_set(&m->ext, EXT_CHECK_MOVES)) {
        raw_check_moves(w, m->key);
        return;
    }
    /* The sender has recalled what it had to. It may be the holder, in the middle of a flush. */
    w->settle = (struct read_args){
        .key = m->key, .raw = true, .resolve = m->flags & MSG_RESOLVE, .is_passive = true};
    res.err = m->flags & MSG_PARENTS
                  ? cluster_store_parents_async(w->task.service->cluster, &w->settle, on_parents, w)
                  : cluster_read_async(w->task.service->cluster, &w->settle, on_settled, w);
    if (res.err < 0)
        on_settled(w, &res);
}

static void raw_end_on_worker(struct raw *w)
{
    w->reading.fn = on_reading;
    workers_post(w->task.service->workers, &w->reading);
}

/* replica_end() finds what is missing. */
static void on_gathered(void *arg, int, const struct err *)
{
    struct raw *w = arg;
    struct gathering *g = w->gather.ctx;

    if (!gathering_has_run(g)) /* the cluster has stopped */
        gathering_skip(g);
    if (replica_ends_quickly(w->rq))
        on_reading(&w->reading);
    else
        raw_end_on_worker(w);
}

/* True if the request now waits for other nodes' shards. */
static bool raw_gather(struct raw *w, bool may_block)
{
    w->gather = (struct run_args){gathering_start, replica_to_gather(w->rq, may_block)};
    return w->gather.ctx != NULL &&
           cluster_run_async(w->task.service->cluster, &w->gather, on_gathered, w) == 0;
}

static void on_pulled(void *arg, struct ask_result *res)
{
    struct raw *w = arg;

    replica_pulled(w->rq, res->err, res->value);
    raw_end_on_worker(w);
}

/* If the source is known to be out of reach, the client learns that at once. */
static void raw_pull(struct raw *w)
{
    struct cluster *cluster = w->task.service->cluster;
    int err = -EHOSTDOWN;

    w->pull = (struct ask_args){.node = w->fetch.node, .m = &w->fetch};
    if (health_up(cluster_health(cluster), w->pull.node))
        err = cluster_ask_async(cluster, &w->pull, on_pulled, w);
    if (err < 0)
        on_pulled(w, &(struct ask_result){.err = err});
}

static void on_turn_ready(void *arg)
{
    struct raw *w = arg;
    struct reply reply;

    replica_end(w->rq, &reply);
    w->rq = NULL;
    send_reply(&w->task, &reply);
}

static void raw_end(struct task *t)
{
    struct raw *w = container_of(t, struct raw, task);
    struct reply reply;

    if (w->is_batch) {
        batch_end(w);
    } else if (w->relay != NULL) {
        relay_end(w->relay);
    } else if (replica_to_settle(w->rq) != NULL) {
        raw_settle(w);
    } else if (replica_to_pull(w->rq, &w->fetch)) {
        raw_pull(w);
    } else if (replica_hold_turn(w->rq, on_turn_ready, w)) {
        return;
    } else if (replica_ask(w->rq, &reply)) {
        w->rq = NULL;
        send_reply(t, &reply);
    } else if (!raw_gather(w, false)) {
        raw_charge(w);
        raw_end_on_worker(w);
    }
}

static void raw_free(struct task *t)
{
    struct raw *w = container_of(t, struct raw, task);

    buf_fini(&w->batch);
    relay_free(w->relay);
    replica_abort(w->rq);
    budget_give_blocks(t->service->memory, w->pool, w->taken);
    free(w);
}

static const struct task_ops raw_ops = {raw_part, raw_end, raw_free};

/* Returns true if this process has a replica, else replies 404. */
static bool has_replica(struct service *s, struct exchange *x)
{
    if (s->replica != NULL)
        return true;
    reply_problem(x, 404, service_is_waiting(s) ? WAITING_TEXT : "a gateway keeps no replicas");
    return false;
}

struct task *replica_begin_raw(struct service *s, struct exchange *x, struct span rest)
{
    uint64_t len = exchange_body_length(x);
    struct raw *w;
    int err;

    if (strcmp(exchange_method(x), "POST") != 0) {
        reply_not_allowed(x, "POST");
        return NULL;
    }
    if (service_is_waiting(s))
        return join_begin(s, x, rest);
    if (!has_replica(s, x))
        return NULL;
    if (len == 0 || len == BODY_LENGTH_UNKNOWN) {
        reply_problem(x, 411, "a replica request says how long it is");
        return NULL;
    }
    if (len > MESSAGE_HEAD_MAX + VALUE_SIZE_LIMIT) {
        reply_problem(x, 413, "a request of %" PRIu64 " bytes is longer than any", len);
        return NULL;
    }
    w = task_new(sizeof(*w), &raw_ops, s, x);
    if (w == NULL)
        return NULL;
    exchange_keep_connection(x);
    err = replica_begin(s->replica, len, &w->rq);
    if (err != 0) {
        reply_problem(x, status_from_errno(err), "%s", strerror(-err));
        return &w->task;
    }
    replica_restrict(w->rq, &w->task.grant.scope);
    replica_attribute(w->rq, &w->task.grant.actor);
    return &w->task;
}

/* --- GET /replica/{key} ----------------------------------------------------------------------- */

struct peek {
    struct task task;
    struct buf key;
    struct loop_job reading;
    struct budget_claim memory;
};

/* Runs on a worker, as the value may be large. */
static void on_peek(struct loop_job *job)
{
    struct peek *p = container_of(job, struct peek, reading);
    struct task *t = &p->task;
    struct service *s = t->service;
    struct span key = buf_span(&p->key);
    struct response r = {.status = 200};
    struct record_copy rec = {0};
    struct reply value = REPLY_NONE;
    int err = replica_peek(s->replica, key, &rec, &value);

    if (err == -EREMCHG) {
        reply_owners(s, t->x, 421, key);
    } else if (err == -ENODATA) {
        reply_problem(t->x, 409, "this node has only shards of that value: use /kv/");
    } else if (err != 0) {
        reply_problem(t->x, status_from_errno(err), "this node's copy cannot be read: %s",
                      err != -EAGAIN                   ? strerror(-err)
                      : replica_superseded(s->replica) ? "superseded"
                                                       : "recovering");
    } else if (!record_is_live(&rec.rec)) {
        reply_problem(t->x, 404, "this node has no copy of that key");
    } else if (value.large == NULL || answer_take_room(t, CHUNK_SIZE, &p->memory)) {
        kv_add_version(s, &r, &rec.rec);
        kv_add_browser_policy(&r);
        response_header(&r, "Content-Type", "application/octet-stream");
        send_body(t, &r, &value);
    }
    reply_fini(&value);
    record_copy_fini(&rec);
}

static void peek_end(struct task *t)
{
    struct peek *p = container_of(t, struct peek, task);

    p->reading.fn = on_peek;
    workers_post(t->service->workers, &p->reading);
}

static void peek_free(struct task *t)
{
    struct peek *p = container_of(t, struct peek, task);

    budget_release(&p->memory);
    buf_fini(&p->key);
    free(p);
}

static const struct task_ops peek_ops = {NULL, peek_end, peek_free};

struct task *replica_begin_peek(struct service *s, struct exchange *x, struct span rest)
{
    const char *ring = exchange_header(x, "Kvfs-Ring");
    char own[17];
    struct buf key = {0};
    struct peek *p;

    if (!only_get(x) || !has_replica(s, x) || !no_query(x) || !take_key(x, rest, &key))
        return NULL;
    p = task_new(sizeof(*p), &peek_ops, s, x);
    if (p == NULL) {
        buf_fini(&key);
        return NULL;
    }
    p->key = key;
    snprintf(own, sizeof(own), "%016" PRIx64, ring_fingerprint(replica_layout(s->replica)->ring));
    if (ring != NULL && strcmp(ring, own) != 0)
        reply_problem(x, 409, "this node's ring is %s", own);
    return &p->task;
}
