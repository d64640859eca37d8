/* batch.c - carries out the messages of a batch in order, and frames their responses. */
#include "node/replica/batch.h"

#include "common/proto/batch_frame.h"
#include "node/replica/replica_impl.h"

/* Later messages are declined: on a slow store, they do better in parallel. */
#define SERIAL_US_MAX 20000u
/* A splice takes more memory than its message, until it is stored. */
#define SPLICED_LEN_MAX (512U << 10)

struct batch {
    struct buf *out;
    unsigned status;
    struct replica_request *accepts[BATCH_ITEMS_MAX]; /* valid, of distinct keys, not yet stored */
    unsigned n_accepts;
    uint64_t spliced_len; /* of those */
};

/* Tells the client to send the message alone. Frees rq. */
static void decline(struct batch *b, struct replica_request *rq)
{
    replica_abort(rq);
    batch_frame_item(b->out, 0);
}

/* Frees rq. */
static void respond(struct batch *b, struct replica_request *rq)
{
    struct reply reply;

    if (!replica_ask(rq, &reply)) {
        decline(b, rq);
        return;
    }
    batch_frame_item(b->out, (size_t)reply_len(&reply));
    buf_add_span(b->out, buf_span(&reply.head));
    buf_add_span(b->out, value_span(reply.value));
    if (reply.status > b->status)
        b->status = reply.status;
    reply_fini(&reply);
}

static void commit_accepts(struct batch *b)
{
    if (b->n_accepts > 0)
        replica_accept_many(b->accepts, b->n_accepts);
    for (unsigned i = 0; i < b->n_accepts; i++)
        respond(b, b->accepts[i]);
    b->n_accepts = 0;
    b->spliced_len = 0;
}

static void add_accept(struct batch *b, struct replica_request *rq)
{
    load_note(&rq->r->load, rq->r->opts.clock, &rq->m); /* it bypasses replica_perform() */
    for (unsigned i = 0; i < b->n_accepts; i++)
        if (span_eq(b->accepts[i]->m.key, rq->m.key))
            commit_accepts(b); /* rq must be checked against what that one stores */
    b->accepts[b->n_accepts++] = rq;
    b->spliced_len += rq->m.spliced_len;
    if (b->spliced_len >= SPLICED_LEN_MAX)
        commit_accepts(b);
}

/* Returns the complete request, which may have failed, or NULL if it does not belong in a batch. */
static struct replica_request *receive(struct replica *r, const struct scope *scope,
                                       const struct actor *actor, struct span message)
{
    struct replica_request *rq;
    struct span value;

    if (replica_begin(r, message.len, &rq) < 0)
        return NULL;
    rq->in_batch = true;
    replica_restrict(rq, scope);
    replica_attribute(rq, actor);
    value = replica_feed_head(rq, message);
    if (rq->decoded && batch_class_of(&rq->m, message.len) == BATCH_NEVER) {
        replica_abort(rq);
        return NULL;
    }
    (void)replica_feed(rq, value);
    return rq;
}

int replica_serve_batch(struct replica *r, const struct scope *scope, const struct actor *actor,
                        struct span frame, struct buf *out)
{
    struct clock *clock = r->opts.clock;
    uint64_t until_us = clock->mono_us(clock) + SERIAL_US_MAX;
    struct batch b = {.out = out, .status = 200};
    struct span items[BATCH_ITEMS_MAX];
    int n = batch_frame_decode(frame, items);

    if (n < 0)
        return n;
    batch_frame_begin(out);
    for (int i = 0; i < n && out->len < BATCH_RESPONSE_LEN; i++) {
        struct replica_request *rq = receive(r, scope, actor, items[i]);

        if (rq != NULL && rq->err == 0 && rq->m.kind == MSG_ACCEPT &&
            request_finish_value(rq) == 0) {
            add_accept(&b, rq);
            continue;
        }
        commit_accepts(&b);
        /* A refusal of an old sender is logged only outside a batch. */
        if (rq == NULL || rq->too_old != NULL ||
            (i > 0 && rq->err == 0 && clock->mono_us(clock) > until_us))
            decline(&b, rq);
        else
            respond(&b, rq);
    }
    commit_accepts(&b);
    return out->err < 0 ? out->err : (int)b.status;
}
