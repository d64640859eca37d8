/*
 * batcher.c - queues of small messages, and the requests that carry them.
 *
 * A request has its own copy of the bytes, so each message can end at its own deadline. Whenever
 * batching fails, for lack of memory or because the node declines, the message is sent alone.
 */
#include "common/transport/batcher.h"

#include <stdatomic.h>
#include <stdlib.h>

#include "common/base/minmax.h"
#include "common/proto/batch_frame.h"

struct batcher {
    struct transport base;
    struct batcher_opts opts;
    struct queue **queues; /* by node and class; NULL until used */
    size_t n_queues;
    bool stopped;
    _Atomic uint64_t n_requests;
};

struct queue {
    struct batcher *batcher;
    unsigned node;
    struct list members;
    struct timer flush;
    const struct request *holding; /* the newest that is awaited; NULL once it has ended */
    uint64_t hold_until_us;
    uint64_t sent_us; /* of the newest request */
    bool awaited;     /* a member is not spare */
};

/* A caller's call, while it is in a queue or a request. */
struct member {
    struct queue *queue;
    struct request *request; /* NULL while it is queued */
    struct call *call;
    struct list link;
    struct timer deadline;
    unsigned index;        /* in its request */
    struct span key;       /* borrowed from the call */
    struct ballot version; /* of an ACCEPT; otherwise none */
    bool has_value;        /* that ACCEPT needs nothing of an earlier one */
};

struct request {
    struct call call;
    struct queue *queue;
    struct list members; /* those that have not timed out */
    unsigned n_sent;
    bool awaited; /* a member is not spare */
    struct buf frame;
};

static struct batcher *batcher_of(struct transport *t)
{
    return container_of(t, struct batcher, base);
}

static struct member *member_at(struct list *link)
{
    return container_of(link, struct member, link);
}

static size_t call_len(const struct call *c)
{
    return c->head.len + c->body.len + c->blocks.len;
}

/* --- the inner transport ---------------------------------------------------------------------- */

static void inner_send(struct batcher *b, struct call *c)
{
    atomic_fetch_add_explicit(&b->n_requests, 1, memory_order_relaxed);
    b->opts.inner->ops->send(b->opts.inner, c);
}

static int stream_open(struct transport *t, struct stream *s)
{
    struct transport *inner = batcher_of(t)->opts.inner;

    return inner->ops->stream_open(inner, s);
}

static void stream_close(struct transport *t, struct stream *s)
{
    struct transport *inner = batcher_of(t)->opts.inner;

    inner->ops->stream_close(inner, s);
}

static void timer_set(struct transport *t, struct timer *timer, uint64_t due_us)
{
    struct transport *inner = batcher_of(t)->opts.inner;

    inner->ops->timer_set(inner, timer, due_us);
}

static void timer_clear(struct transport *t, struct timer *timer)
{
    struct transport *inner = batcher_of(t)->opts.inner;

    inner->ops->timer_clear(inner, timer);
}

/* --- members ---------------------------------------------------------------------------------- */

/* Frees the member, and returns its call. */
static struct call *member_release(struct member *m)
{
    struct call *c = m->call;

    list_remove(&m->link);
    timer_clear(&m->queue->batcher->base, &m->deadline);
    free(m);
    c->carrier = NULL;
    return c;
}

static void member_end(struct member *m, int err, struct blob *answer)
{
    struct call *c = member_release(m);

    c->done(c, err, answer);
}

/* Copies the response, or a cached value would keep the whole batch in memory. */
static void member_respond(struct member *m, struct span response)
{
    struct value copy = {0};
    int err = value_copy(response, &copy);

    member_end(m, err, copy.blob);
}

static void on_deadline(struct timer *t)
{
    struct member *m = container_of(t, struct member, deadline);
    struct transport *own = &m->queue->batcher->base;

    if (m->call->deadline_us > transport_now_us(own))
        timer_set(own, t, m->call->deadline_us);
    else
        member_end(m, -ETIMEDOUT, NULL);
}

/* A member makes progress with its request, which must last as long. */
static uint64_t member_poll(struct call *c)
{
    struct request *rq = ((struct member *)c->priv)->request;

    if (rq == NULL)
        return 0;
    rq->call.deadline_us = max_u64(rq->call.deadline_us, c->deadline_us);
    return call_poll(&rq->call);
}

static void member_cancel(struct call *c)
{
    struct request *rq = ((struct member *)c->priv)->request;

    if (rq != NULL && rq->n_sent == 1)
        call_cancel(&rq->call);
}

static void schedule_flush(struct queue *q)
{
    uint64_t due_us = q->holding != NULL ? q->hold_until_us : 0;

    timer_set(&q->batcher->base, &q->flush, q->awaited ? due_us : q->sent_us + CALL_SPARE_US);
}

static void member_enqueue(struct member *m)
{
    struct queue *q = m->queue;

    if (list_empty(&q->members) || !q->awaited) {
        q->awaited = !m->call->spare;
        schedule_flush(q);
    }
    m->request = NULL;
    list_move(&q->members, &m->link);
}

/* --- requests --------------------------------------------------------------------------------- */

/* Frees a request without members, and releases the queue that waited for it. */
static void request_free(struct request *rq)
{
    struct queue *q = rq->queue;

    if (q->holding == rq) {
        q->holding = NULL;
        if (!list_empty(&q->members))
            schedule_flush(q);
    }
    buf_fini(&rq->frame);
    free(rq);
}

static void on_batch_done(struct call *c, int err, struct blob *answer)
{
    struct request *rq = container_of(c, struct request, call);
    struct batcher *b = rq->queue->batcher;
    struct span items[BATCH_ITEMS_MAX];
    int n = err < 0 ? err : batch_frame_decode(span_of(answer->data, answer->len), items);
    bool understood = n > 0 && (unsigned)n <= rq->n_sent;

    for (struct list *at = rq->members.next, *next; at != &rq->members; at = next) {
        struct member *m = member_at(at);
        bool reached = understood && m->index < (unsigned)n;

        next = at->next;
        if (err < 0)
            member_end(m, err, NULL);
        else if (reached && items[m->index].len > 0)
            member_respond(m, items[m->index]);
        else if (understood && !reached && !b->stopped)
            member_enqueue(m);
        else
            inner_send(b, member_release(m));
    }
    blob_unref(answer);
    request_free(rq);
}

static void on_single_done(struct call *c, int err, struct blob *answer)
{
    struct request *rq = container_of(c, struct request, call);

    if (list_empty(&rq->members))
        blob_unref(answer);
    else
        member_end(member_at(rq->members.next), err, answer);
    request_free(rq);
}

static void on_single_arrived(struct call *c, struct blob *answer, size_t len)
{
    struct request *rq = container_of(c, struct request, call);
    struct call *outer = list_empty(&rq->members) ? NULL : member_at(rq->members.next)->call;

    if (outer != NULL && outer->arrived != NULL)
        outer->arrived(outer, answer, len);
}

static void share_begun_us(struct call *c)
{
    struct request *rq = container_of(c, struct request, call);

    for (struct list *at = rq->members.next; at != &rq->members; at = at->next)
        member_at(at)->call->begun_us = c->begun_us;
}

/* Moves a member into the request. Returns false if there is no room for it. */
static bool request_add(struct request *rq, struct member *m)
{
    const struct call *c = m->call;
    size_t len = BATCH_ITEM_OVERHEAD + call_len(c);

    if (rq->n_sent == BATCH_ITEMS_MAX || rq->frame.len + len > BATCH_REQUEST_LEN_MAX ||
        buf_reserve(&rq->frame, len) == NULL)
        return false;
    batch_frame_item(&rq->frame, call_len(c));
    buf_add_span(&rq->frame, c->head);
    buf_add_span(&rq->frame, value_span(c->body));
    for (size_t i = 0; i < c->blocks.n; i++)
        buf_add_span(&rq->frame, value_span(c->blocks.pieces[i]));
    rq->call.head = buf_span(&rq->frame);
    rq->call.deadline_us = max_u64(rq->call.deadline_us, c->deadline_us);
    rq->call.fresh_us = max_u64(rq->call.fresh_us, c->fresh_us);
    rq->call.suspect_us = max_u64(rq->call.suspect_us, c->suspect_us);
    rq->awaited |= !c->spare;
    m->request = rq;
    m->index = rq->n_sent++;
    list_move(&rq->members, &m->link);
    return true;
}

/* Takes as many members from the queue as fit. Returns NULL if out of memory. */
static struct request *request_new(struct queue *q)
{
    struct request *rq = malloc(sizeof(*rq));

    if (rq == NULL)
        return NULL;
    *rq = (struct request){
        .call = {.node = q->node, .done = on_batch_done, .begun = share_begun_us},
        .queue = q,
    };
    list_init(&rq->members);
    batch_frame_begin(&rq->frame);
    while (!list_empty(&q->members) && request_add(rq, member_at(q->members.next)))
        continue;
    if (rq->n_sent > 0)
        return rq;
    request_free(rq);
    return NULL;
}

/* A single message travels without the frame, so its response may have any size. */
static void request_unframe(struct request *rq)
{
    const struct call *c = member_at(rq->members.next)->call;

    rq->call.head = span_of(rq->frame.data + rq->frame.len - call_len(c), call_len(c));
    rq->call.bulk = c->bulk;
    rq->call.wanted = c->wanted;
    rq->call.done = on_single_done;
    rq->call.arrived = on_single_arrived;
}

static void request_send(struct request *rq)
{
    struct queue *q = rq->queue;
    struct batcher *b = q->batcher;

    q->sent_us = transport_now_us(&b->base);
    if (rq->awaited) {
        q->holding = rq;
        q->hold_until_us = q->sent_us + BATCHER_HOLD_US;
    }
    if (b->opts.bypass != NULL && b->opts.bypass(b->opts.bypass_arg, &rq->call))
        return;
    if (rq->n_sent == 1)
        request_unframe(rq);
    inner_send(b, &rq->call);
    share_begun_us(&rq->call);
}

/* --- queues ----------------------------------------------------------------------------------- */

static bool is_superseded(const struct member *m)
{
    for (struct list *at = m->link.next; at != &m->queue->members; at = at->next) {
        const struct member *later = member_at(at);

        if (later->has_value && span_eq(later->key, m->key) &&
            ballot_cmp(later->version, m->version) > 0)
            return true;
    }
    return false;
}

static void queue_drop_superseded(struct queue *q)
{
    for (struct list *at = q->members.next, *next; at != &q->members; at = next) {
        next = at->next;
        if (member_at(at)->call->spare && is_superseded(member_at(at)))
            member_end(member_at(at), -ECANCELED, NULL);
    }
}

static void queue_flush(struct queue *q)
{
    struct request *rq;

    queue_drop_superseded(q); /* first, since its callbacks may queue more */
    timer_clear(&q->batcher->base, &q->flush);
    while (!list_empty(&q->members) && (rq = request_new(q)) != NULL)
        request_send(rq);
    for (struct list *at = q->members.next, *next; at != &q->members; at = next) {
        next = at->next;
        inner_send(q->batcher, member_release(member_at(at)));
    }
}

static void on_flush(struct timer *t)
{
    queue_flush(container_of(t, struct queue, flush));
}

/* Returns NULL if out of memory. */
static struct queue *queue_for(struct batcher *b, unsigned node, enum batch_class kind)
{
    size_t i = (size_t)node * BATCH_NEVER + kind;

    if (i >= b->n_queues) {
        struct queue **grown = realloc(b->queues, (i + 1) * sizeof(struct queue *));

        if (grown == NULL)
            return NULL;
        b->queues = grown;
        while (b->n_queues <= i)
            b->queues[b->n_queues++] = NULL;
    }
    if (b->queues[i] == NULL) {
        struct queue *q = malloc(sizeof(*q));

        if (q == NULL)
            return NULL;
        *q = (struct queue){.batcher = b, .node = node, .flush.fire = on_flush};
        list_init(&q->members);
        b->queues[i] = q;
    }
    return b->queues[i];
}

static bool try_enqueue(struct batcher *b, struct call *c, const struct message *msg)
{
    enum batch_class kind = batch_class_of(msg, call_len(c));
    struct queue *q = kind == BATCH_NEVER || b->stopped ? NULL : queue_for(b, c->node, kind);
    struct member *m = q == NULL ? NULL : malloc(sizeof(*m));

    if (m == NULL)
        return false;
    *m = (struct member){.queue = q, .call = c, .deadline.fire = on_deadline, .key = msg->key};
    if (kind == BATCH_ACCEPTS) {
        m->version = msg->record.version;
        m->has_value = !(msg->flags & (MSG_SAME_VALUE | MSG_SPLICE));
    }
    list_init(&m->link);
    c->carrier = &b->base;
    c->priv = m;
    timer_set(&b->base, &m->deadline, c->deadline_us);
    member_enqueue(m);
    return true;
}

static void batcher_send(struct transport *t, struct call *c)
{
    struct batcher *b = batcher_of(t);
    struct message m;
    size_t head_len;

    if (message_decode(c->head, &m, &head_len) < 0 || m.kind == MSG_HELLO)
        b->opts.inner->ops->send(b->opts.inner, c);
    else if (!try_enqueue(b, c, &m))
        inner_send(b, c);
}

int batcher_new(const struct batcher_opts *opts, struct transport **out)
{
    static const struct transport_ops ops = {
        .send = batcher_send,
        .poll = member_poll,
        .cancel = member_cancel,
        .stream_open = stream_open,
        .stream_close = stream_close,
        .timer_set = timer_set,
        .timer_clear = timer_clear,
    };
    struct batcher *b = calloc(1, sizeof(*b));

    if (b == NULL)
        return -ENOMEM;
    b->base = (struct transport){.ops = &ops, .clock = opts->inner->clock};
    b->opts = *opts;
    *out = &b->base;
    return 0;
}

void batcher_stop(struct transport *t)
{
    struct batcher *b = batcher_of(t);

    if (b->stopped)
        return;
    b->stopped = true;
    for (size_t i = 0; i < b->n_queues; i++)
        if (b->queues[i] != NULL)
            queue_flush(b->queues[i]);
}

void batcher_free(struct transport *t)
{
    struct batcher *b;

    if (t == NULL)
        return;
    b = batcher_of(t);
    for (size_t i = 0; i < b->n_queues; i++)
        free(b->queues[i]);
    free(b->queues);
    free(b);
}

uint64_t batcher_n_requests(struct transport *t)
{
    return atomic_load_explicit(&batcher_of(t)->n_requests, memory_order_relaxed);
}
