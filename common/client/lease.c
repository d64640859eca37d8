/* lease.c - renews leases, with one HOLD for the trees of all keys that have the same replicas. */
#include "common/client/lease.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/minmax.h"
#include "common/client/op.h"

/* A lease is renewed at each tick from its second on, so it survives a lost renewal. */
#define TICK_MS (BLOCK_LEASE_MS / 5)

struct renewer {
    struct client *c; /* NULL once stopped; only its thread uses this and the timer */
    struct timer tick;
    pthread_mutex_t lock; /* guards the rest, and the leases */
    unsigned refs;
    struct list leases;
};

struct lease {
    struct renewer *owner;
    struct list link;
    bool due;
    struct lease_args args; /* its spans point into room */
    uint8_t room[];
};

static void arm(struct renewer *rn)
{
    struct transport *t = rn->c->opts.transport;

    if (rn->tick.slot == 0)
        t->ops->timer_set(t, &rn->tick, transport_now_us(t) + 1000ull * TICK_MS);
}

/* Nobody waits for the responses: a lost lease shows when its value is used. */
static void send_to_replicas(struct client *c, const struct lease_args *args, struct message *m)
{
    unsigned n = ring_n_replicas(c->opts.ring);
    const unsigned *nodes = ring_replicas(c->opts.ring, args->key);
    struct op op = {0};
    struct round *r;

    if (op_init(&op, c, args->key, OP_OF_NODE, TICK_MS, 0) < 0)
        return;
    r = round_new(&op, args->key, nodes, n, n, n, NULL);
    for (unsigned i = 0; r != NULL && i < n; i++) {
        m->flags = args->restore && args->node == nodes[i] ? MSG_RESTORE : 0;
        round_send(r, i, m);
    }
    op_fini(&op);
}

static bool renews_with(const struct ring *ring, const struct lease_args *a,
                        const struct lease_args *b)
{
    return ballot_is_none(b->pin) && a->restore == b->restore &&
           (!a->restore || a->node == b->node) &&
           memcmp(ring_replicas(ring, a->key), ring_replicas(ring, b->key),
                  ring_n_replicas(ring) * sizeof(unsigned)) == 0;
}

/* Renews `first`, and the later leases that can share its requests. */
static void renew_trees_locked(struct renewer *rn, struct lease *first)
{
    const size_t len_max = BLOCK_REFS_MAX * sizeof(struct block_ref);
    struct message hold = {.kind = MSG_HOLD};
    struct buf roots = {0};

    for (struct list *at = &first->link; at != &rn->leases; at = at->next) {
        struct lease *l = container_of(at, struct lease, link);

        if (l->due && renews_with(rn->c->opts.ring, &first->args, &l->args)) {
            buf_add_span(&roots, l->args.roots);
            l->due = false;
        }
    }
    for (size_t at = 0; at < roots.len; at += len_max) {
        hold.refs = span_of(roots.data + at, min_u64(len_max, roots.len - at));
        send_to_replicas(rn->c, &first->args, &hold);
    }
    buf_fini(&roots);
}

static void on_tick(struct timer *timer)
{
    struct renewer *rn = container_of(timer, struct renewer, tick);

    pthread_mutex_lock(&rn->lock);
    for (struct list *at = rn->leases.next; at != &rn->leases; at = at->next) {
        struct lease *l = container_of(at, struct lease, link);
        struct message read = {.kind = MSG_READ, .pin = l->args.pin};

        if (l->due && ballot_is_none(l->args.pin))
            renew_trees_locked(rn, l);
        else if (l->due)
            send_to_replicas(rn->c, &l->args, &read);
        l->due = true;
    }
    if (!list_empty(&rn->leases))
        arm(rn);
    pthread_mutex_unlock(&rn->lock);
}

struct renewer *renewer_new(struct client *c)
{
    struct renewer *rn = calloc(1, sizeof(*rn));

    if (rn == NULL)
        return NULL;
    rn->c = c;
    rn->tick.fire = on_tick;
    rn->refs = 1;
    pthread_mutex_init(&rn->lock, NULL);
    list_init(&rn->leases);
    return rn;
}

void renewer_stop(struct renewer *rn)
{
    if (rn->c != NULL)
        rn->c->opts.transport->ops->timer_clear(rn->c->opts.transport, &rn->tick);
    rn->c = NULL;
}

void renewer_unref(struct renewer *rn)
{
    bool last;

    if (rn == NULL)
        return;
    pthread_mutex_lock(&rn->lock);
    last = --rn->refs == 0;
    pthread_mutex_unlock(&rn->lock);
    if (last) {
        pthread_mutex_destroy(&rn->lock);
        free(rn);
    }
}

static struct span copy_to(uint8_t *room, struct span s)
{
    if (s.len > 0)
        memcpy(room, s.data, s.len);
    return span_of(room, s.len);
}

struct lease *lease_new(struct renewer *rn, const struct lease_args *args)
{
    struct lease *l = calloc(1, sizeof(*l) + args->key.len + args->roots.len);

    if (l == NULL)
        return NULL;
    l->owner = rn;
    l->args = *args;
    l->args.key = copy_to(l->room, args->key);
    l->args.roots = copy_to(l->room + args->key.len, args->roots);
    l->due = args->aged;
    pthread_mutex_lock(&rn->lock);
    rn->refs++;
    list_insert(&rn->leases, &l->link);
    pthread_mutex_unlock(&rn->lock);
    if (rn->c != NULL)
        arm(rn);
    return l;
}

void lease_free(struct lease *l)
{
    if (l == NULL)
        return;
    pthread_mutex_lock(&l->owner->lock);
    list_remove(&l->link);
    pthread_mutex_unlock(&l->owner->lock);
    renewer_unref(l->owner);
    free(l);
}
