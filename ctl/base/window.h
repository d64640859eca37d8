/*
 * window.h - a sliding window of asynchronous calls, which one thread starts and then collects in
 * the same order. The caller keeps the calls in an array, indexed by slot.
 */
#ifndef KVFS_CTL_BASE_WINDOW_H
#define KVFS_CTL_BASE_WINDOW_H

#include <semaphore.h>
#include <stdbool.h>

#define WINDOW_SIZE_MAX 64u

struct window {
    unsigned size, first, n;
    sem_t done[WINDOW_SIZE_MAX];
};

void window_init(struct window *w, unsigned size);
void window_fini(struct window *w); /* it must be empty */
/* Returns the slot of a new call, which must end by posting done[slot], from any thread. */
unsigned window_push(struct window *w);
/* Waits for the oldest call and returns its slot, which the next push may reuse. */
unsigned window_pop(struct window *w);

static inline bool window_is_full(const struct window *w)
{
    return w->n == w->size;
}

#endif
