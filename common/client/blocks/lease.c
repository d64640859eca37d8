/* lease.c - renews leases, with one HOLD for the trees of all keys that have the same replicas. */
#include "common/client/blocks/lease.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/minmax.h"
#include "common/client/blocks/blocks_impl.h"
#include "common/proto/session_tag.h"

/* A lease is renewed at each tick from its second on, so it survives a lost renewal. */
#define TICK_MS LEASE_TICK_MS
/* How often the layout is looked at while there are leases. Leaving nodes wait longer. */
#define WATCH_US 500000u

struct renewer {
    struct client *c; /* NULL once stopped; only its thread uses this and the next three */
    struct timer tick, watch;
    struct op *relocation;
    pthread_mutex_t lock; /* guards the rest, and the leases */
    unsigned refs;
    struct list leases;
    struct block_lease *moving; /* what the relocation is for; NULL once that is freed */
};

struct block_lease {
    struct renewer *owner;
    struct list link;
    bool due;
    uint64_t retry_us;            /* after a failed relocation */
    struct block_lease_args args; /* its spans point into room */
    uint8_t room[];
};

static void arm(struct renewer *rn)
{
    struct transport *t = rn->c->opts.transport;

    if (rn->tick.slot == 0)
        t->ops->timer_set(t, &rn->tick, transport_now_us(t) + 1000ull * TICK_MS);
    if (rn->watch.slot == 0)
        t->ops->timer_set(t, &rn->watch, transport_now_us(t) + WATCH_US);
}

static void add_former_replicas(struct lineup *to, const struct layout *l,
                                const struct block_lease_args *args)
{
    const unsigned *former = ring_replicas(args->placed->ring, args->key);

    for (unsigned i = 0; i < ring_n_replicas(args->placed->ring); i++)
        if (layout_is_member(l, former[i]) && !layout_is_replica(l, args->key, former[i]))
            to->nodes[to->n++] = former[i];
}

/* Nobody waits for the responses: a lost lease shows when its value is used. */
static void send_to_replicas(struct client *c, const struct block_lease_args *args,
                             struct message *m)
{
    struct op op = {0};
    struct lineup to = {0};
    struct round *r = NULL;

    if (op_init(&op, c, args->key, OP_OF_NODE, TICK_MS, 0) < 0)
        return;
    if (lineup_replicas(&to, op.layout, args->key, NULL) == 0) {
        if (args->placed != NULL && args->placed != op.layout)
            add_former_replicas(&to, op.layout, args);
        r = round_new(&op, args->key, to.nodes, to.n, to.n, to.n, NULL);
    }
    for (unsigned i = 0; r != NULL && i < to.n; i++) {
        m->flags = args->restore && args->node == to.nodes[i] ? MSG_RESTORE : 0;
        round_send(r, i, m);
    }
    lineup_fini(&to);
    op_fini(&op);
}

static bool same_replicas(const struct ring *ring, struct span a, struct span b)
{
    return ring == NULL || memcmp(ring_replicas(ring, a), ring_replicas(ring, b),
                                  ring_n_replicas(ring) * sizeof(unsigned)) == 0;
}

static bool renews_with(const struct layout *l, const struct block_lease_args *a,
                        const struct block_lease_args *b)
{
    return ballot_is_none(b->pin) && a->restore == b->restore &&
           (!a->restore || a->node == b->node) && a->placed == b->placed &&
           same_replicas(l->ring, a->key, b->key) && same_replicas(l->next, a->key, b->key) &&
           (a->placed == NULL || same_replicas(a->placed->ring, a->key, b->key));
}

/* Renews `first`, and the later leases that can share its requests. */
static void renew_trees_locked(struct renewer *rn, struct block_lease *first)
{
    const size_t len_max = BLOCK_REFS_MAX * sizeof(struct block_ref);
    struct message hold = {.kind = MSG_HOLD};
    struct buf roots = {0};

    for (struct list *at = &first->link; at != &rn->leases; at = at->next) {
        struct block_lease *l = container_of(at, struct block_lease, link);

        if (l->due && renews_with(client_layout(rn->c), &first->args, &l->args)) {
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
        struct block_lease *l = container_of(at, struct block_lease, link);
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

/* --- following a change of the ring ----------------------------------------------------------- */

static void on_relocated(void *arg, int err, const struct err *why)
{
    struct renewer *rn = arg;
    struct transport *t = rn->c->opts.transport;
    uint64_t now_us = transport_now_us(t);

    (void)why;
    pthread_mutex_lock(&rn->lock);
    if (rn->moving != NULL && err == 0)
        rn->moving->args.placed = rn->relocation->layout;
    else if (rn->moving != NULL)
        rn->moving->retry_us = now_us + (err == -EHOSTDOWN ? WATCH_US : 1000ull * TICK_MS);
    rn->moving = NULL;
    pthread_mutex_unlock(&rn->lock);
    rn->relocation = NULL;
    t->ops->timer_set(t, &rn->watch, now_us);
}

/* Relocates one lease at a time. One of a live value costs only a HOLD: it has been migrated. */
static void on_watch(struct timer *timer)
{
    struct renewer *rn = container_of(timer, struct renewer, watch);
    const struct ring *ring = client_layout(rn->c)->ring;
    uint64_t now_us = transport_now_us(rn->c->opts.transport);

    pthread_mutex_lock(&rn->lock);
    for (struct list *at = rn->leases.next; at != &rn->leases && rn->relocation == NULL;
         at = at->next) {
        struct block_lease *l = container_of(at, struct block_lease, link);

        if (l->args.placed == NULL || l->args.placed->ring == ring || now_us < l->retry_us)
            continue;
        rn->moving = l;
        rn->relocation = relocate(rn->c, l->args.key, l->args.roots, on_relocated, rn);
    }
    if (!list_empty(&rn->leases))
        arm(rn);
    pthread_mutex_unlock(&rn->lock);
}

const struct layout *block_lease_placed(const struct block_lease *l)
{
    const struct layout *placed;

    pthread_mutex_lock(&l->owner->lock);
    placed = l->args.placed;
    pthread_mutex_unlock(&l->owner->lock);
    return placed;
}

void block_lease_set_placed(struct block_lease *l, const struct layout *placed)
{
    pthread_mutex_lock(&l->owner->lock);
    l->args.placed = placed;
    pthread_mutex_unlock(&l->owner->lock);
}

/* --- life cycle ------------------------------------------------------------------------------- */

struct renewer *renewer_new(struct client *c)
{
    struct renewer *rn = calloc(1, sizeof(*rn));

    if (rn == NULL)
        return NULL;
    rn->c = c;
    rn->tick.fire = on_tick;
    rn->watch.fire = on_watch;
    rn->refs = 1;
    pthread_mutex_init(&rn->lock, NULL);
    list_init(&rn->leases);
    return rn;
}

void renewer_stop(struct renewer *rn)
{
    struct transport *t;

    if (rn->c == NULL)
        return;
    t = rn->c->opts.transport;
    op_end_now(rn->relocation);
    t->ops->timer_clear(t, &rn->tick);
    t->ops->timer_clear(t, &rn->watch);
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

struct block_lease *block_lease_new(struct renewer *rn, const struct block_lease_args *args)
{
    struct block_lease *l = calloc(1, sizeof(*l) + args->key.len + args->roots.len);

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

void block_lease_free(struct block_lease *l)
{
    if (l == NULL)
        return;
    pthread_mutex_lock(&l->owner->lock);
    list_remove(&l->link);
    if (l->owner->moving == l)
        l->owner->moving = NULL;
    pthread_mutex_unlock(&l->owner->lock);
    renewer_unref(l->owner);
    free(l);
}
