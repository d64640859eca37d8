/* queue.c - a plain list: it holds only unfinished work, and each item costs several requests. */
#include "csi/provisioner/queue.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/list.h"
#include "common/base/minmax.h"

#define CONTINUE_US 20000U
#define RETRY_MIN_US 250000U
#define RETRY_MAX_US 15000000U
#define SLOW_US 1000000U
#define NOT_DUE UINT64_MAX

struct item {
    struct list link;
    uint64_t due_us; /* NOT_DUE while it is worked on, unless it is added again */
    uint64_t retry_us;
    uint64_t slow_us;      /* when the running work counts as slow; 0: none is running */
    struct buf memory;     /* only the running work uses it */
    struct kube_name name; /* points into text */
    char text[];
};

struct queue {
    pthread_mutex_t lock; /* protects all members, and the items */
    pthread_cond_t changed;
    struct list items;
    bool is_stopped;
};

int queue_new(struct queue **out)
{
    struct queue *q = calloc(1, sizeof(*q));

    if (q == NULL)
        return -ENOMEM;
    pthread_mutex_init(&q->lock, NULL);
    pthread_cond_init(&q->changed, NULL);
    list_init(&q->items);
    *out = q;
    return 0;
}

static void item_free(struct item *item)
{
    list_remove(&item->link);
    buf_fini(&item->memory);
    free(item);
}

void queue_free(struct queue *q)
{
    if (q == NULL)
        return;
    for (struct list *at = q->items.next, *next; at != &q->items; at = next) {
        next = at->next;
        item_free(container_of(at, struct item, link));
    }
    pthread_cond_destroy(&q->changed);
    pthread_mutex_destroy(&q->lock);
    free(q);
}

static struct item *find_or_add_locked(struct queue *q, struct kube_name name)
{
    size_t space_size = strlen(name.space) + 1, name_size = strlen(name.name) + 1;
    struct item *item;

    for (struct list *at = q->items.next; at != &q->items; at = at->next) {
        item = container_of(at, struct item, link);
        if (strcmp(item->name.name, name.name) == 0 && strcmp(item->name.space, name.space) == 0)
            return item;
    }
    item = calloc(1, sizeof(*item) + space_size + name_size);
    if (item == NULL)
        return NULL;
    item->due_us = NOT_DUE;
    item->retry_us = RETRY_MIN_US;
    item->name.space = memcpy(item->text, name.space, space_size);
    item->name.name = memcpy(item->text + space_size, name.name, name_size);
    list_insert(&q->items, &item->link);
    return item;
}

int queue_add(struct queue *q, struct kube_name name)
{
    struct item *item;

    pthread_mutex_lock(&q->lock);
    item = find_or_add_locked(q, name);
    if (item != NULL)
        item->due_us = min_u64(item->due_us, clock_now_us());
    pthread_cond_broadcast(&q->changed);
    pthread_mutex_unlock(&q->lock);
    return item != NULL ? 0 : -ENOMEM;
}

/* Returns the next item to work on, if there is one, and when that may start. */
static struct item *next_locked(struct queue *q, uint64_t *start_us)
{
    struct item *first = NULL;

    *start_us = 0;
    for (struct list *at = q->items.next; at != &q->items; at = at->next) {
        struct item *item = container_of(at, struct item, link);

        *start_us = max_u64(*start_us, item->slow_us);
        if (item->slow_us == 0 && (first == NULL || item->due_us < first->due_us))
            first = item;
    }
    if (first != NULL)
        *start_us = max_u64(*start_us, first->due_us);
    return first;
}

static void reschedule_locked(struct item *item, enum work_result result)
{
    item->slow_us = 0;
    if (result != WORK_WAITING)
        buf_fini(&item->memory);
    if (item->due_us != NOT_DUE)
        return;
    switch (result) {
    case WORK_DONE:
        item_free(item);
        break;
    case WORK_UNFINISHED:
        item->due_us = clock_now_us() + CONTINUE_US;
        break;
    case WORK_WAITING:
        item->due_us = clock_now_us() + QUEUE_WAIT_MS * UINT64_C(1000);
        break;
    case WORK_FAILED:
        item->due_us = clock_now_us() + item->retry_us;
        item->retry_us = min_u64(2 * item->retry_us, RETRY_MAX_US);
        break;
    }
}

void queue_run(struct queue *q, work_fn *work, void *arg)
{
    pthread_mutex_lock(&q->lock);
    while (!q->is_stopped) {
        uint64_t start_us, now_us = clock_now_us();
        struct item *item = next_locked(q, &start_us);

        if (item == NULL) {
            pthread_cond_wait(&q->changed, &q->lock);
        } else if (start_us > now_us) {
            struct timespec until = clock_after_us(start_us - now_us);

            (void)pthread_cond_clockwait(&q->changed, &q->lock, CLOCK_MONOTONIC, &until);
        } else {
            enum work_result result;

            item->due_us = NOT_DUE;
            item->slow_us = now_us + SLOW_US;
            pthread_mutex_unlock(&q->lock);
            result = work(arg, item->name, &item->memory);
            pthread_mutex_lock(&q->lock);
            reschedule_locked(item, result);
            pthread_cond_broadcast(&q->changed);
        }
    }
    pthread_mutex_unlock(&q->lock);
}

void queue_stop(struct queue *q)
{
    pthread_mutex_lock(&q->lock);
    q->is_stopped = true;
    pthread_cond_broadcast(&q->changed);
    pthread_mutex_unlock(&q->lock);
}
