/*
 * timer_heap.h - armed timers, ordered by due time in a binary heap. Each timer knows its slot, so
 * that moving one costs O(log n).
 */
#ifndef KVFS_COMMON_IO_TIMER_HEAP_H
#define KVFS_COMMON_IO_TIMER_HEAP_H

#include <stddef.h>
#include <stdint.h>

struct timer {
    void (*fire)(struct timer *t);
    uint64_t due_us; /* while armed */
    size_t slot;     /* the transport's; 0: not armed */
};

/* {0} is empty. slots[1] is due first. slots[0] is unused, because slot 0 means "not armed". */
struct timer_heap {
    struct timer **slots;
    size_t len, cap; /* armed timers; room for them */
};

/* Forgets the timers that are still armed; they must not be cleared afterwards. */
void timer_heap_fini(struct timer_heap *h);
/* Arms or moves a timer. 0 or -ENOMEM (only for a timer that was not armed). */
int timer_heap_set(struct timer_heap *h, struct timer *t, uint64_t due_us);
void timer_heap_clear(struct timer_heap *h, struct timer *t); /* harmless when not armed */
/* Returns the timer that is due first, still armed, or NULL. */
struct timer *timer_heap_first(const struct timer_heap *h);

#endif
