/* window.c - two lists of slots. */
#include "common/base/window.h"

#include <assert.h>
#include <errno.h>

void window_init(struct window *w, void *owner, unsigned size, uint64_t bytes_max)
{
    assert(size <= WINDOW_SIZE_MAX);
    w->owner = owner;
    w->n = 0;
    w->n_bytes = 0;
    w->bytes_max = bytes_max;
    list_init(&w->taken);
    list_init(&w->vacant);
    for (unsigned i = 0; i < size; i++)
        list_insert(&w->vacant, &w->slots[i].link);
}

bool window_has_room(const struct window *w, uint64_t n_bytes)
{
    return w->n == 0 || (!list_empty(&w->vacant) && w->n_bytes + n_bytes <= w->bytes_max);
}

struct window_slot *window_enter(struct window *w, void *item, uint64_t n_bytes)
{
    struct window_slot *slot = container_of(w->vacant.next, struct window_slot, link);

    assert(!list_empty(&w->vacant));
    list_remove(&slot->link);
    *slot = (struct window_slot){w, (unsigned)(slot - w->slots), item, .n_bytes = n_bytes};
    sem_init(&slot->ended, 0, 0);
    list_insert(&w->taken, &slot->link);
    w->n++;
    w->n_bytes += n_bytes;
    return slot;
}

void window_grow(struct window_slot *slot, uint64_t n_bytes)
{
    slot->n_bytes += n_bytes;
    slot->window->n_bytes += n_bytes;
}

void *window_leave(struct window_slot *slot)
{
    struct window *w = slot->window;

    sem_destroy(&slot->ended);
    list_move(&w->vacant, &slot->link);
    w->n--;
    w->n_bytes -= slot->n_bytes;
    return w->owner;
}

int window_begun(struct window_slot *slot, void *op)
{
    slot->op = op;
    if (op != NULL)
        return 0;
    window_leave(slot);
    return -ENOMEM;
}

struct window_slot *window_next(const struct window *w, const struct window_slot *after)
{
    struct list *at = after != NULL ? after->link.next : w->taken.next;

    return at != &w->taken ? container_of(at, struct window_slot, link) : NULL;
}

void window_post(struct window_slot *slot)
{
    sem_post(&slot->ended);
}

unsigned window_await(struct window *w)
{
    struct window_slot *slot = window_next(w, NULL);

    assert(slot != NULL);
    while (sem_wait(&slot->ended) != 0)
        assert(errno == EINTR);
    window_leave(slot);
    return slot->index;
}
