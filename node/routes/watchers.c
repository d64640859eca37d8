/* watchers.c - wakes the clients that watch changes. */
#include "node/routes/watchers.h"

#include <assert.h>
#include <errno.h>
#include <pthread.h>
#include <stdlib.h>

#include "common/base/minmax.h"

/*
 * The shortest interval between two wakes for changes of files. In a flood each watcher gets many
 * changes at once; a single change is not delayed. A wake costs about as much as a request, so
 * after a burst of them the interval grows with the number of watchers. Watchers of internal keys
 * never wait.
 */
#define PACE_US 1000u
#define FLOOD_PACE_PER_WATCHER_US UINT64_C(3000)
#define FLOOD_PACE_MIN_US 10000u
#define FLOOD_PACE_MAX_US 100000u
#define BURST_WAKES 16u
/* When to wake a watcher again that has not looked since it was woken. */
#define AGAIN_US 100000u
/* How long after it was asked to end a client that reads nothing is cut. */
#define STOP_US 200000u

struct watchers {
    struct changes *changes;
    struct clock *clock;
    unsigned max;
    pthread_t thread;
    pthread_mutex_t lock;
    struct list all; /* lock */
    unsigned n;      /* lock; without those that must end */
    bool stopped;    /* lock */
    _Atomic bool end;
};

/* How far the watchers of files have been woken. Only the thread uses it. */
struct pace {
    uint64_t released;   /* the last change of a file that they need not wait for */
    uint64_t resume_us;  /* no later one is released before this */
    uint64_t drained_us; /* when the leaky bucket of releases is empty */
    unsigned n_watchers;
};

static void release(struct pace *p, uint64_t number, uint64_t now)
{
    uint64_t cost_us = min_u64(
        max_u64(p->n_watchers * FLOOD_PACE_PER_WATCHER_US, FLOOD_PACE_MIN_US), FLOOD_PACE_MAX_US);
    uint64_t full_us = now + BURST_WAKES * cost_us;

    p->released = number;
    p->drained_us = min_u64(max_u64(p->drained_us, now), full_us) + cost_us;
    p->resume_us = now + (p->drained_us > full_us + PACE_US ? p->drained_us - full_us : PACE_US);
}

static bool has_news(const struct watchers *ws, const struct watcher *w, const struct pace *p,
                     uint64_t latest)
{
    if (w->keys == KEY_USER)
        return w->seen < p->released || w->told < changes_flushed(ws->changes);
    return w->seen < (w->keys == KEY_LOCK ? changes_latest_of_locks(ws->changes, w->slot) : latest);
}

/* Wakes the watchers that have something to send. Returns how long until the next one is due. */
static uint64_t wake_locked(struct watchers *ws, struct pace *p, uint64_t latest, uint64_t now)
{
    uint64_t next = UINT64_MAX;

    p->n_watchers = 0;
    for (struct list *l = ws->all.next; l != &ws->all; l = l->next) {
        struct watcher *w = container_of(l, struct watcher, link);
        uint64_t due = atomic_load(&w->due_us);

        p->n_watchers += w->keys == KEY_USER;
        if (has_news(ws, w, p, latest) || due <= now) {
            exchange_wake(w->x);
            due = now + AGAIN_US;
        }
        next = due - now < next ? due - now : next;
    }
    return next;
}

static void *watchers_thread(void *arg)
{
    struct watchers *ws = arg;
    struct pace pace = {0};

    while (!atomic_load(&ws->end)) {
        uint64_t now = ws->clock->mono_us(ws->clock), latest = changes_latest(ws->changes), next;
        uint64_t of_files = changes_latest_of_files(ws->changes);
        bool any;

        if (now >= pace.resume_us && of_files > pace.released)
            release(&pace, of_files, now);
        pthread_mutex_lock(&ws->lock);
        next = wake_locked(ws, &pace, latest, now);
        any = !list_empty(&ws->all);
        pthread_mutex_unlock(&ws->lock);
        if (any && now < pace.resume_us)
            changes_await(ws->changes, UINT64_MAX, min_u64(next, pace.resume_us - now));
        else
            changes_await(ws->changes, any ? latest : UINT64_MAX, next);
    }
    return NULL;
}

int watchers_new(struct changes *changes, struct clock *clock, unsigned max, struct watchers **out)
{
    struct watchers *ws = calloc(1, sizeof(*ws));
    int err;

    if (ws == NULL)
        return -ENOMEM;
    ws->changes = changes;
    ws->clock = clock;
    ws->max = max;
    list_init(&ws->all);
    pthread_mutex_init(&ws->lock, NULL);
    err = pthread_create(&ws->thread, NULL, watchers_thread, ws);
    if (err != 0) {
        pthread_mutex_destroy(&ws->lock);
        free(ws);
        return -err;
    }
    pthread_setname_np(ws->thread, "kv-watchers");
    *out = ws;
    return 0;
}

void watchers_free(struct watchers *ws)
{
    if (ws == NULL)
        return;
    atomic_store(&ws->end, true);
    changes_kick(ws->changes);
    pthread_join(ws->thread, NULL);
    assert(list_empty(&ws->all));
    pthread_mutex_destroy(&ws->lock);
    free(ws);
}

static void end_locked(struct watchers *ws, struct watcher *w)
{
    ws->n -= !atomic_exchange(&w->must_end, true);
    exchange_hurry(w->x, STOP_US);
    exchange_wake(w->x);
}

/* A watcher can resume its stream later, whereas a mount without one can cache nothing. */
static void make_room_locked(struct watchers *ws)
{
    for (struct list *l = ws->all.prev; l != &ws->all && ws->n >= ws->max; l = l->prev) {
        struct watcher *w = container_of(l, struct watcher, link);

        if (!w->is_of_mount && !w->must_end)
            end_locked(ws, w);
    }
}

int watchers_add(struct watchers *ws, struct watcher *w)
{
    int err = 0;

    pthread_mutex_lock(&ws->lock);
    if (w->is_of_mount)
        make_room_locked(ws);
    if (ws->stopped)
        err = -ESHUTDOWN;
    else if (ws->n >= ws->max)
        err = -EBUSY;
    if (err == 0) {
        list_insert(&ws->all, &w->link);
        ws->n++;
    }
    pthread_mutex_unlock(&ws->lock);
    if (err == 0)
        changes_kick(ws->changes); /* its due_us may be the earliest */
    return err;
}

void watchers_remove(struct watchers *ws, struct watcher *w)
{
    pthread_mutex_lock(&ws->lock);
    list_remove(&w->link);
    ws->n -= !w->must_end;
    pthread_mutex_unlock(&ws->lock);
}

unsigned watchers_count(struct watchers *ws)
{
    unsigned n;

    pthread_mutex_lock(&ws->lock);
    n = ws->n;
    pthread_mutex_unlock(&ws->lock);
    return n;
}

void watchers_stop(struct watchers *ws)
{
    if (ws == NULL)
        return;
    pthread_mutex_lock(&ws->lock);
    ws->stopped = true;
    for (struct list *l = ws->all.next; l != &ws->all; l = l->next)
        end_locked(ws, container_of(l, struct watcher, link));
    pthread_mutex_unlock(&ws->lock);
}
