/*
 * window.h - calls that are under way together, bounded in number and bytes.
 *
 * Each call has a slot, which can be the argument of its callback. A window takes no lock, and must
 * stay in place. Only window_post() is for other threads, and only window_await() blocks.
 */
#ifndef KVFS_COMMON_BASE_WINDOW_H
#define KVFS_COMMON_BASE_WINDOW_H

#include <semaphore.h>
#include <stdint.h>

#include "common/base/list.h"

#define WINDOW_SIZE_MAX 256U

struct window_slot {
    struct window *window;
    unsigned index;  /* below the window's size, for the owner's arrays */
    void *item, *op; /* for the owner: what the call is about, and its handle */
    uint64_t n_bytes;
    struct list link;
    sem_t ended;
};

struct window {
    void *owner;
    unsigned n;
    uint64_t n_bytes, bytes_max;
    struct list taken, vacant; /* oldest first */
    struct window_slot slots[WINDOW_SIZE_MAX];
};

/* There is nothing to release. */
void window_init(struct window *w, void *owner, unsigned size, uint64_t bytes_max);
/* True if a call of so many bytes may begin. The first always may. */
bool window_has_room(const struct window *w, uint64_t n_bytes);
/* Takes a slot, of which one must be vacant. */
struct window_slot *window_enter(struct window *w, void *item, uint64_t n_bytes);
void window_grow(struct window_slot *slot, uint64_t n_bytes); /* by so many */
/* Notes the handle of its call. NULL, for lack of memory, vacates it and returns -ENOMEM. */
int window_begun(struct window_slot *slot, void *op);
/* Vacates it, and returns the window's owner. Its fields stay until the next window_enter(). */
void *window_leave(struct window_slot *slot);
/* Returns the next younger slot that is taken, or NULL. after NULL: the oldest. */
struct window_slot *window_next(const struct window *w, const struct window_slot *after);

/* For an owner that collects its calls in order. Each ends with window_post(). */
void window_post(struct window_slot *slot);
/* Waits for the oldest call, vacates its slot, and returns the index of that. */
unsigned window_await(struct window *w);

#endif
