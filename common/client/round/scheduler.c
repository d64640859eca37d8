/* scheduler.c - a fair queue and a measured window for each flow. */
#include "common/client/round/scheduler.h"

#include <assert.h>
#include <pthread.h>
#include <stdlib.h>

#include "common/base/limits.h"
#include "common/base/minmax.h"
#include "common/client/round/meter.h"
#include "common/ring/layout.h"

struct flow {
    struct meter meter;
    struct list queued;   /* permits, in the order in which they will be admitted */
    struct list admitted; /* permits, in the order in which they were admitted */
    uint64_t n_queued;    /* bytes */
    uint64_t turn;        /* the turn of the last permit admitted */
    uint64_t moved_us;
};

struct path {
    struct flow flows[N_FLOW_KINDS];
    struct meter uplink; /* measures the link alone; the flows' meters include the node's disk */
    uint64_t rtt_us;
    _Atomic uint64_t n_lent; /* bytes lent from the download window; repaid without the lock */
};

struct scheduler {
    pthread_mutex_t lock; /* guards the paths, and the private part of their permits */
    struct path *paths[LAYOUT_NODES_MAX]; /* by node; NULL until used */
    _Atomic uint64_t n_done;
};

static struct permit *permit_at(struct list *link)
{
    return container_of(link, struct permit, link);
}

static struct path *path_new(void)
{
    struct path *p = calloc(1, sizeof(*p));

    for (unsigned i = 0; p != NULL && i < N_FLOW_KINDS; i++) {
        list_init(&p->flows[i].queued);
        list_init(&p->flows[i].admitted);
    }
    return p;
}

/* Returns NULL if out of memory. */
static struct path *path_get_locked(struct scheduler *s, unsigned node)
{
    assert(node < LAYOUT_NODES_MAX);
    if (s->paths[node] == NULL)
        s->paths[node] = path_new();
    return s->paths[node];
}

/* --- admission -------------------------------------------------------------------------------- */

static uint64_t window_of(uint64_t rate, uint64_t horizon_us)
{
    return max_u64(SCHEDULER_WINDOW_MIN, rate / 1000 * (horizon_us / 1000));
}

static bool is_within(const struct meter *m, uint64_t horizon_us, uint64_t now_us)
{
    return m->pending < window_of(meter_rate(m, now_us), horizon_us);
}

static bool has_room(const struct path *p, enum flow_kind kind, uint64_t now_us)
{
    const struct flow *f = &p->flows[kind];

    if (list_empty(&f->admitted))
        return true;
    if (kind == FLOW_UPLOAD &&
        !is_within(&p->uplink, SCHEDULER_UPLINK_HORIZON_US + 2 * p->rtt_us, now_us))
        return false;
    return is_within(&f->meter, SCHEDULER_HORIZON_US, now_us);
}

/* The time of a short request is mostly latency. */
static bool measures_uplink(const struct permit *t)
{
    return (t->kind == FLOW_UPLOAD || t->kind == FLOW_COMMIT) &&
           t->n_bytes > 2ULL * INLINE_VALUE_MAX;
}

static void admit_queued(struct path *p, enum flow_kind kind, uint64_t now_us)
{
    struct flow *f = &p->flows[kind];

    while (!list_empty(&f->queued) && has_room(p, kind, now_us)) {
        struct permit *t = permit_at(f->queued.next);

        list_move(&f->admitted, &t->link);
        f->n_queued -= t->n_bytes;
        f->turn = t->turn;
        t->moved_us = max_u64(t->moved_us, f->moved_us);
        t->n_pending = t->n_bytes;
        meter_begin(&f->meter, now_us, t->n_bytes);
        if (measures_uplink(t)) {
            t->n_unacknowledged = t->n_bytes;
            meter_begin(&p->uplink, now_us, t->n_bytes);
        }
        t->state = PERMIT_ADMITTED;
    }
}

static uint64_t next_turn(struct flow *f, uint64_t file)
{
    for (struct list *at = f->queued.prev; at != &f->queued; at = at->prev)
        if (permit_at(at)->file == file)
            return permit_at(at)->turn + 1;
    return f->turn + 1;
}

static bool precedes(const struct permit *a, const struct permit *b)
{
    return a->turn != b->turn ? a->turn < b->turn : a->since_us < b->since_us;
}

/* Commits are ordered by age alone, so that the retry of an expired commit does not starve. */
static void enqueue(struct flow *f, struct permit *t)
{
    struct list *at = &f->queued;

    t->turn = t->kind == FLOW_COMMIT ? 0 : next_turn(f, t->file);
    while (at->prev != &f->queued && precedes(t, permit_at(at->prev)))
        at = at->prev;
    list_insert(at, &t->link);
    f->n_queued += t->n_bytes;
    t->state = PERMIT_QUEUED;
}

void scheduler_enter(struct scheduler *s, struct permit *t, uint64_t now_us)
{
    struct path *p;

    assert(t->state == PERMIT_UNUSED);
    t->moved_us = now_us;
    pthread_mutex_lock(&s->lock);
    p = path_get_locked(s, t->node);
    if (p != NULL) {
        p->rtt_us = t->rtt_us;
        enqueue(&p->flows[t->kind], t);
        admit_queued(p, t->kind, now_us);
    }
    pthread_mutex_unlock(&s->lock);
}

/* --- loans ------------------------------------------------------------------------------------ */

uint64_t scheduler_lend(struct scheduler *s, unsigned node, uint64_t n_bytes,
                        uint64_t initial_window, uint64_t now_us)
{
    uint64_t n_lent = 0;
    struct path *p;

    pthread_mutex_lock(&s->lock);
    p = path_get_locked(s, node);
    if (p != NULL) {
        const struct flow *f = &p->flows[FLOW_DOWNLOAD];
        uint64_t rate = meter_rate(&f->meter, now_us);
        uint64_t window = rate > 0 ? window_of(rate, SCHEDULER_HORIZON_US) : initial_window;
        uint64_t n_used = f->n_queued + f->meter.pending + p->n_lent;

        n_lent = min_u64(n_bytes, window - min_u64(window, n_used));
        p->n_lent += n_lent;
    }
    pthread_mutex_unlock(&s->lock);
    return n_lent;
}

void scheduler_repay(struct scheduler *s, unsigned node, uint64_t n_bytes)
{
    if (n_bytes == 0)
        return;
    assert(s->paths[node]->n_lent >= n_bytes);
    s->paths[node]->n_lent -= n_bytes;
}

/* --- progress --------------------------------------------------------------------------------- */

/* Progress also counts for later messages, which may be waiting behind this one in the node. */
static void note_progress(struct flow *f, struct permit *t, uint64_t now_us)
{
    f->moved_us = now_us;
    for (struct list *at = &t->link; at != &f->admitted; at = at->next)
        permit_at(at)->moved_us = now_us;
}

/* Ends up to n of the bytes that a permit has pending in a meter, which *part counts. */
static void release(struct meter *m, uint64_t *part, uint64_t n, uint64_t n_moved, uint64_t now_us)
{
    n = min_u64(n, *part);
    if (n > 0)
        meter_end(m, now_us, n, min_u64(n, n_moved));
    *part -= n;
}

uint64_t scheduler_poll(struct scheduler *s, struct permit *t, uint64_t now_us, uint64_t n_more)
{
    struct path *p;
    struct flow *f;
    uint64_t moved_us;

    assert(t->state == PERMIT_ADMITTED || n_more == 0);
    pthread_mutex_lock(&s->lock);
    p = s->paths[t->node];
    f = &p->flows[t->kind];
    if (n_more > 0) {
        note_progress(f, t, now_us);
        release(&p->uplink, &t->n_unacknowledged, n_more, n_more, now_us);
        if (t->kind == FLOW_DOWNLOAD) /* other flows count bytes once the node has stored them */
            release(&f->meter, &t->n_pending, n_more, n_more, now_us);
        admit_queued(p, t->kind, now_us);
    }
    moved_us = t->state == PERMIT_QUEUED ? max_u64(t->moved_us, f->moved_us) : t->moved_us;
    pthread_mutex_unlock(&s->lock);
    return moved_us;
}

void scheduler_leave(struct scheduler *s, struct permit *t, uint64_t now_us, uint64_t n_done)
{
    struct path *p;
    struct flow *f;

    if (t->state == PERMIT_UNUSED)
        return;
    pthread_mutex_lock(&s->lock);
    p = s->paths[t->node];
    f = &p->flows[t->kind];
    if (t->state == PERMIT_QUEUED) {
        f->n_queued -= t->n_bytes;
    } else {
        uint64_t n_counted = min_u64(n_done, t->n_bytes - t->n_pending);

        if (n_done > 0)
            note_progress(f, t, now_us);
        release(&p->uplink, &t->n_unacknowledged, t->n_bytes, n_done, now_us);
        release(&f->meter, &t->n_pending, t->n_bytes, n_done - n_counted, now_us);
    }
    list_remove(&t->link);
    t->state = PERMIT_UNUSED;
    s->n_done += n_done;
    admit_queued(p, t->kind, now_us);
    pthread_mutex_unlock(&s->lock);
}

struct flow_status scheduler_status(struct scheduler *s, unsigned node, enum flow_kind kind,
                                    uint64_t now_us)
{
    struct flow_status status = {.has_room = true};

    assert(node < LAYOUT_NODES_MAX);
    pthread_mutex_lock(&s->lock);
    if (s->paths[node] != NULL) {
        const struct path *p = s->paths[node];
        const struct flow *f = &p->flows[kind];

        status.rate = meter_rate(&f->meter, now_us);
        status.uplink_rate = meter_rate(&p->uplink, now_us);
        status.measured_us = status.rate > 0 ? f->meter.busy_us : 0;
        status.backlog = f->n_queued + f->meter.pending;
        status.has_room = list_empty(&f->queued) && has_room(p, kind, now_us);
    }
    pthread_mutex_unlock(&s->lock);
    return status;
}

uint64_t scheduler_n_done(struct scheduler *s)
{
    return s->n_done;
}

/* --- life cycle ------------------------------------------------------------------------------- */

struct scheduler *scheduler_new(void)
{
    struct scheduler *s = calloc(1, sizeof(*s));

    if (s != NULL)
        pthread_mutex_init(&s->lock, NULL);
    return s;
}

void scheduler_free(struct scheduler *s)
{
    if (s == NULL)
        return;
    for (unsigned i = 0; i < LAYOUT_NODES_MAX; i++)
        free(s->paths[i]);
    pthread_mutex_destroy(&s->lock);
    free(s);
}
