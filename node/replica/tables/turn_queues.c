/*
 * turn_queues.c - a queue of places for each key. A place is in one of three states:
 *
 *   present  its request is held, until the turn begins or the request's wait is over
 *   absent   that wait is over, and the client is about to ask again
 *   holding  it has the turn, until it gives that back or the turn expires
 *
 * The turn goes to the first place that is present. An absent one keeps its position, but delays
 * nobody, so a client that has died while waiting usually costs no turn.
 *
 * A slow holder extends its turn at every replica, not only at the arbiter. So whichever replicas
 * answer another writer first, they send it to the queue.
 */
#include "node/replica/tables/turn_queues.h"

#include <assert.h>
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/base/hash_table.h"
#include "common/base/minmax.h"

#define ABSENCE_US 2000000U /* after which a place is dropped */

struct queue {
    struct hash_link link;
    struct place *holder; /* or NULL */
    struct list waiting;  /* the urgent places first; each group in order of arrival */
    unsigned n_urgent;    /* of those */
    uint64_t progress_us; /* of the last completed write or extended turn; 0: there was none */
    struct ballot highest;
    size_t key_len;
    uint8_t key[];
};

struct place {
    struct queue *queue;
    struct list in_queue, in_table;
    uint64_t id, account;
    uint64_t length_us;
    bool is_urgent;
    bool is_slow;         /* it has extended its turn */
    struct turn_ask *ask; /* while it is present */
    uint64_t due_us;      /* when its state ends */
};

struct turn_queues {
    struct clock *clock;
    void (*wake)(void *arg);
    void *wake_arg;
    _Atomic unsigned n_places; /* requests about other keys take no lock while this is 0 */
    pthread_mutex_t lock;      /* guards the rest */
    struct hash_table by_key;
    struct list places;
    uint64_t next_due_us; /* no place is due earlier */
    bool is_stopped;
    struct turn_counts counts;
};

/* One visit of the table, and the callbacks that follow it. */
struct visit {
    struct turn_queues *t;
    uint64_t now_us;
    struct list answered;
    bool is_earlier;
};

static void visit_begin(struct visit *v, struct turn_queues *t)
{
    pthread_mutex_lock(&t->lock);
    *v = (struct visit){.t = t, .now_us = t->clock->mono_us(t->clock)};
    list_init(&v->answered);
}

static void visit_end(struct visit *v)
{
    pthread_mutex_unlock(&v->t->lock);
    if (v->is_earlier && v->t->wake != NULL)
        v->t->wake(v->t->wake_arg);
    while (!list_empty(&v->answered)) {
        struct turn_ask *ask = container_of(v->answered.next, struct turn_ask, link);

        list_remove(&ask->link);
        ask->ready(ask->arg);
    }
}

/* --- queues ----------------------------------------------------------------------------------- */

static struct place *waiter_at(struct list *link)
{
    return container_of(link, struct place, in_queue);
}

static struct queue *queue_find(struct turn_queues *t, struct span key)
{
    uint64_t hash = hash_xxh3(key);

    for (struct hash_link *l = NULL; (l = hash_table_find(&t->by_key, hash, l)) != NULL;) {
        struct queue *q = container_of(l, struct queue, link);

        if (span_eq(span_of(q->key, q->key_len), key))
            return q;
    }
    return NULL;
}

static struct queue *queue_new(struct visit *v, struct span key)
{
    struct queue *q = calloc(1, sizeof(*q) + key.len);

    if (q == NULL)
        return NULL;
    list_init(&q->waiting);
    q->key_len = key.len;
    memcpy(q->key, key.data, key.len);
    hash_table_add(&v->t->by_key, &q->link, hash_xxh3(key));
    return q;
}

static void queue_insert(struct queue *q, struct place *p)
{
    struct list *at = p->is_urgent ? q->waiting.next : &q->waiting;

    while (at != &q->waiting && waiter_at(at)->is_urgent)
        at = at->next;
    list_insert(at, &p->in_queue);
    q->n_urgent += p->is_urgent;
}

static void queue_remove(struct queue *q, struct place *p)
{
    if (q->holder == p) {
        q->holder = NULL;
    } else if (!list_empty(&p->in_queue)) {
        list_remove(&p->in_queue);
        q->n_urgent -= p->is_urgent;
    }
}

static void describe(const struct visit *v, const struct queue *q, struct turn_ask *ask,
                     enum turn_status status)
{
    uint64_t idle_us = q->progress_us != 0 ? v->now_us - q->progress_us : UINT64_MAX;

    ask->response = (struct turn_response){
        .status = status,
        .idle_ms = (uint32_t)min_u64(idle_us / 1000, UINT32_MAX),
        .n_urgent = q->n_urgent,
    };
    ask->highest = q->highest;
}

/* --- places ----------------------------------------------------------------------------------- */

static struct place *place_find(struct queue *q, uint64_t id)
{
    if (q->holder != NULL && q->holder->id == id)
        return q->holder;
    for (struct list *l = q->waiting.next; l != &q->waiting; l = l->next)
        if (waiter_at(l)->id == id)
            return waiter_at(l);
    return NULL;
}

static bool has_room(const struct turn_queues *t, uint64_t account)
{
    unsigned n = 0;

    if (t->is_stopped || t->n_places >= TURN_PLACES_MAX)
        return false;
    if (account == TURN_ACCOUNT_UNLIMITED || t->n_places < TURN_PLACES_PER_ACCOUNT)
        return true;
    for (struct list *l = t->places.next; l != &t->places; l = l->next)
        n += container_of(l, struct place, in_table)->account == account;
    return n < TURN_PLACES_PER_ACCOUNT;
}

/* Adds a place at the end of the key's queue, which is q or a new one. NULL: there is no room. */
static struct place *place_new(struct visit *v, struct queue *q, const struct turn_ask *ask)
{
    struct place *p = has_room(v->t, ask->account) ? malloc(sizeof(*p)) : NULL;

    if (p == NULL || (q == NULL && (q = queue_new(v, ask->key)) == NULL)) {
        free(p);
        return NULL;
    }
    *p = (struct place){.queue = q, .id = ask->request.id, .account = ask->account};
    list_insert(&v->t->places, &p->in_table);
    v->t->n_places++;
    queue_insert(q, p);
    return p;
}

static void place_set_due(struct visit *v, struct place *p, uint64_t after_us)
{
    p->due_us = v->now_us + after_us;
    if (p->due_us < v->t->next_due_us) {
        v->t->next_due_us = p->due_us;
        v->is_earlier = true;
    }
}

/* Answers the place's held request, if it has one. */
static void place_answer(struct visit *v, struct place *p, enum turn_status status)
{
    if (p->ask == NULL)
        return;
    describe(v, p->queue, p->ask, status);
    list_insert(&v->answered, &p->ask->link);
    p->ask = NULL;
}

static void place_grant(struct visit *v, struct place *p)
{
    assert(p->queue->holder == NULL);
    queue_remove(p->queue, p);
    p->queue->holder = p;
    v->t->counts.n_granted++;
    place_set_due(v, p, p->length_us);
    place_answer(v, p, TURN_GRANTED);
}

static void place_extend(struct visit *v, struct place *p)
{
    assert(p->queue->holder == p);
    p->is_slow = true;
    p->queue->progress_us = v->now_us;
    place_set_due(v, p, p->length_us);
}

/* Removes a place and passes its turn on. The last place takes the queue along. */
static void place_free(struct visit *v, struct place *p)
{
    struct queue *q = p->queue;

    place_answer(v, p, TURN_NOT_QUEUED);
    queue_remove(q, p);
    list_remove(&p->in_table);
    v->t->n_places--;
    free(p);
    for (struct list *l = q->waiting.next; q->holder == NULL && l != &q->waiting; l = l->next)
        if (waiter_at(l)->ask != NULL && !v->t->is_stopped)
            place_grant(v, waiter_at(l));
    if (q->holder == NULL && list_empty(&q->waiting)) {
        hash_table_remove(&v->t->by_key, &q->link);
        free(q);
    }
}

/* --- requests --------------------------------------------------------------------------------- */

/* Returns true if the request is held. */
static bool take(struct visit *v, struct place *p, struct turn_ask *ask)
{
    struct queue *q = p->queue;
    bool is_urgent = ask->request.action == TURN_TAKE_URGENT;
    bool extends = ask->request.action == TURN_EXTEND;

    place_answer(v, p, TURN_WAITING); /* the client has given up on its earlier request */
    p->length_us = ask->request.length_ms * UINT64_C(1000);
    if (q->holder != p && is_urgent && !p->is_urgent) {
        queue_remove(q, p);
        p->is_urgent = true;
        queue_insert(q, p);
    }
    if (q->holder == NULL) /* so all other places are absent */
        place_grant(v, p);
    if (q->holder == p && extends)
        place_extend(v, p);
    if (q->holder != p && ask->ready != NULL && !extends) {
        p->ask = ask;
        place_set_due(v, p, ask->request.wait_ms * UINT64_C(1000));
        return true;
    }
    if (q->holder != p)
        place_set_due(v, p, ABSENCE_US);
    describe(v, q, ask, q->holder == p ? TURN_GRANTED : TURN_WAITING);
    return false;
}

/* A write whose turn has expired has no place any more, but its completion is still progress. */
static void leave(struct visit *v, struct queue *q, struct place *p, const struct turn_ask *ask)
{
    q->highest = ballot_max(q->highest, ask->used);
    if (ask->request.action == TURN_COMPLETE)
        q->progress_us = v->now_us;
    if (p != NULL)
        place_free(v, p);
}

bool turn_queues_submit(struct turn_queues *t, struct turn_ask *ask)
{
    bool takes = ask->request.action != TURN_GIVE_BACK && ask->request.action != TURN_COMPLETE;
    bool is_held = false;
    struct queue *q;
    struct place *p;
    struct visit v;

    ask->response = (struct turn_response){.status = TURN_NOT_QUEUED};
    ask->highest = BALLOT_NONE;
    visit_begin(&v, t);
    q = queue_find(t, ask->key);
    p = q != NULL ? place_find(q, ask->request.id) : NULL;
    if (takes && (p != NULL || (p = place_new(&v, q, ask)) != NULL))
        is_held = take(&v, p, ask);
    else if (takes)
        t->counts.n_declined++;
    else if (q != NULL)
        leave(&v, q, p, ask);
    visit_end(&v);
    return is_held;
}

enum queue_report turn_queues_report(struct turn_queues *t, struct span key)
{
    enum queue_report report = NO_QUEUE;
    const struct queue *q;

    if (t->n_places == 0)
        return NO_QUEUE;
    pthread_mutex_lock(&t->lock);
    q = queue_find(t, key);
    if (q != NULL && q->holder != NULL && q->holder->is_slow)
        report = QUEUE_HAS_SLOW_HOLDER;
    else if (q != NULL && !list_empty(&q->waiting))
        report = QUEUE_HAS_WAITERS;
    pthread_mutex_unlock(&t->lock);
    return report;
}

/* --- time ------------------------------------------------------------------------------------- */

static void place_expire(struct visit *v, struct place *p)
{
    if (p->ask != NULL) {
        place_answer(v, p, TURN_WAITING);
        place_set_due(v, p, ABSENCE_US);
    } else {
        v->t->counts.n_expired += p->queue->holder == p;
        place_free(v, p);
    }
}

uint64_t turn_queues_expire(struct turn_queues *t)
{
    uint64_t due_us;
    struct visit v;

    visit_begin(&v, t);
    t->next_due_us = UINT64_MAX;
    for (struct list *l = t->places.next, *next; l != &t->places; l = next) {
        struct place *p = container_of(l, struct place, in_table);

        next = l->next;
        if (p->due_us <= v.now_us)
            place_expire(&v, p);
        else
            t->next_due_us = min_u64(t->next_due_us, p->due_us);
    }
    due_us = t->next_due_us;
    v.is_earlier = false; /* the caller learns the time from the result */
    visit_end(&v);
    return due_us;
}

void turn_queues_on_earlier(struct turn_queues *t, void (*wake)(void *arg), void *arg)
{
    t->wake = wake;
    t->wake_arg = arg;
}

/* --- lifetime --------------------------------------------------------------------------------- */

int turn_queues_new(struct clock *clock, struct turn_queues **out)
{
    struct turn_queues *t = calloc(1, sizeof(*t));

    if (t == NULL)
        return -ENOMEM;
    t->clock = clock;
    t->next_due_us = UINT64_MAX;
    pthread_mutex_init(&t->lock, NULL);
    list_init(&t->places);
    *out = t;
    return 0;
}

void turn_queues_stop(struct turn_queues *t)
{
    struct visit v;

    visit_begin(&v, t);
    t->is_stopped = true;
    for (struct list *l = t->places.next, *next; l != &t->places; l = next) {
        next = l->next;
        place_free(&v, container_of(l, struct place, in_table));
    }
    visit_end(&v);
}

void turn_queues_free(struct turn_queues *t)
{
    if (t == NULL)
        return;
    turn_queues_stop(t);
    pthread_mutex_destroy(&t->lock);
    free(t);
}

struct turn_counts turn_queues_counts(struct turn_queues *t)
{
    struct turn_counts counts;

    pthread_mutex_lock(&t->lock);
    counts = t->counts;
    counts.n_places = t->n_places;
    pthread_mutex_unlock(&t->lock);
    return counts;
}
