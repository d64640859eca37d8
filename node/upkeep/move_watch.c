/* move_watch.c - a queue of markers, in the order in which they are due. */
#include "node/upkeep/move_watch.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/log.h"

#define DELAY_US 1000000U /* most moves are over by then */
#define IDLE_US 60000000U
#define WATCHED_MAX 1024U /* mounts complete the others when they meet them */

struct watched {
    struct list link;
    uint64_t due_us;
    size_t key_len;
    uint8_t key[];
};

struct move_watch {
    pthread_mutex_t lock; /* guards the next two; innermost */
    struct list queue;
    unsigned n;
};

struct move_watch *move_watch_new(void)
{
    struct move_watch *w = calloc(1, sizeof(*w));

    if (w == NULL)
        return NULL;
    pthread_mutex_init(&w->lock, NULL);
    list_init(&w->queue);
    return w;
}

static struct watched *take_locked(struct move_watch *w, struct list *link)
{
    list_remove(link);
    w->n--;
    return container_of(link, struct watched, link);
}

void move_watch_free(struct move_watch *w)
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

static struct list *find_locked(struct move_watch *w, struct span key)
{
    for (struct list *l = w->queue.next; l != &w->queue; l = l->next) {
        const struct watched *m = container_of(l, struct watched, link);

        if (span_eq(span_of(m->key, m->key_len), key))
            return l;
    }
    return NULL;
}

bool move_watch_note(struct move_watch *w, struct span key, bool moving)
{
    struct watched *added = NULL;
    struct list *known;
    bool is_first;

    pthread_mutex_lock(&w->lock);
    known = find_locked(w, key);
    if (known != NULL && !moving)
        free(take_locked(w, known));
    else if (known == NULL && moving && w->n < WATCHED_MAX)
        added = malloc(sizeof(*added) + key.len);
    if (added != NULL) {
        *added = (struct watched){.due_us = clock_now_us() + DELAY_US, .key_len = key.len};
        memcpy(added->key, key.data, key.len);
        list_insert(&w->queue, &added->link);
        w->n++;
    }
    is_first = added != NULL && w->n == 1;
    pthread_mutex_unlock(&w->lock);
    return is_first;
}

int move_watch_step(struct move_watch *w, struct cluster *cluster, struct waiter *waiter,
                    struct bg_step *step)
{
    struct await_args args = {.role = AWAIT_IF_ABANDONED};
    uint64_t now = clock_now_us(), due_us = now + IDLE_US;
    struct watched *m = NULL;
    int err;

    pthread_mutex_lock(&w->lock);
    if (w->n > 0)
        due_us = container_of(w->queue.next, struct watched, link)->due_us;
    if (due_us <= now)
        m = take_locked(w, w->queue.next);
    pthread_mutex_unlock(&w->lock);
    if (m == NULL) {
        step->pause_us = due_us - now;
        return step->pause_us < IDLE_US ? BG_UNCHANGED : BG_IDLE;
    }
    args.key = span_of(m->key, m->key_len);
    err = cluster_await_move(cluster, &args, waiter, &step->why);
    if (err < 0 && err != -EBUSY && err != -EINTR)
        log_event(LOG_LEVEL_WARN, "move-incomplete", "key=%s reason=%s",
                  log_quote(m->key, m->key_len), log_text(step->why.msg));
    if (err < 0)
        (void)move_watch_note(w, args.key, true);
    free(m);
    step->n_done += err == 0;
    return err == -EBUSY ? BG_WORKING : err;
}
