/* watchlist.c - a queue of keys, in the order in which they are due. */
#include "node/upkeep/watchlist.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/list.h"

#define IDLE_US 60000000U
#define WATCHED_MAX 1024U /* mounts complete the others when they meet them */

struct watched {
    struct list link;
    uint64_t due_us;
    size_t key_len;
    uint8_t key[];
};

struct watchlist {
    uint64_t delay_us;
    pthread_mutex_t lock; /* guards the next three; innermost */
    struct list queue;
    unsigned n;
    const struct watched *current; /* off the queue while it is being completed; or NULL */
};

struct watchlist *watchlist_new(uint64_t delay_us)
{
    struct watchlist *w = calloc(1, sizeof(*w));

    if (w == NULL)
        return NULL;
    w->delay_us = delay_us;
    pthread_mutex_init(&w->lock, NULL);
    list_init(&w->queue);
    return w;
}

static struct watched *take_locked(struct watchlist *w, struct list *link)
{
    list_remove(link);
    w->n--;
    return container_of(link, struct watched, link);
}

void watchlist_free(struct watchlist *w)
{
    if (w == NULL)
        return;
    for (struct list *l = w->queue.next, *next; l != &w->queue; l = next) {
        next = l->next;
        free(container_of(l, struct watched, link));
    }
    pthread_mutex_destroy(&w->lock);
    free(w);
}

static struct list *find_locked(struct watchlist *w, struct span key)
{
    for (struct list *l = w->queue.next; l != &w->queue; l = l->next) {
        const struct watched *m = container_of(l, struct watched, link);

        if (span_eq(span_of(m->key, m->key_len), key))
            return l;
    }
    return NULL;
}

bool watchlist_note(struct watchlist *w, struct span key, bool unfinished)
{
    struct watched *added = NULL;
    struct list *known;
    bool is_first;

    pthread_mutex_lock(&w->lock);
    known = find_locked(w, key);
    if (known != NULL && !unfinished)
        free(take_locked(w, known));
    else if (known == NULL && unfinished && w->n < WATCHED_MAX)
        added = malloc(sizeof(*added) + key.len);
    if (added != NULL) {
        *added = (struct watched){.due_us = clock_now_us() + w->delay_us, .key_len = key.len};
        memcpy(added->key, key.data, key.len);
        list_insert(&w->queue, &added->link);
        w->n++;
    }
    is_first = added != NULL && w->n == 1;
    pthread_mutex_unlock(&w->lock);
    return is_first;
}

static bool is_prefix(const struct watched *m, struct span key)
{
    return span_has_prefix(key, span_of(m->key, m->key_len));
}

bool watchlist_covers(struct watchlist *w, struct span key)
{
    bool covers;

    pthread_mutex_lock(&w->lock);
    covers = w->current != NULL && is_prefix(w->current, key);
    for (struct list *l = w->queue.next; !covers && l != &w->queue; l = l->next)
        covers = is_prefix(container_of(l, struct watched, link), key);
    pthread_mutex_unlock(&w->lock);
    return covers;
}

int watchlist_step(struct watchlist *w, complete_fn *complete, void *arg, struct bg_step *step)
{
    uint64_t now = clock_now_us(), due_us = now + IDLE_US;
    struct watched *m = NULL;
    int err;

    pthread_mutex_lock(&w->lock);
    if (w->n > 0)
        due_us = container_of(w->queue.next, struct watched, link)->due_us;
    if (due_us <= now)
        w->current = m = take_locked(w, w->queue.next);
    pthread_mutex_unlock(&w->lock);
    if (m == NULL) {
        step->pause_us = due_us - now;
        return step->pause_us < IDLE_US ? BG_UNCHANGED : BG_IDLE;
    }
    err = complete(arg, span_of(m->key, m->key_len), &step->why);
    if (err < 0)
        (void)watchlist_note(w, span_of(m->key, m->key_len), true);
    pthread_mutex_lock(&w->lock);
    w->current = NULL;
    pthread_mutex_unlock(&w->lock);
    free(m);
    step->n_done += err == 0;
    return err == -EBUSY ? BG_WORKING : err;
}
