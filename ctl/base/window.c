/* window.c - a sliding window of asynchronous calls. */
#include "ctl/base/window.h"

#include <assert.h>
#include <errno.h>

void window_init(struct window *w, unsigned size)
{
    assert(size <= WINDOW_SIZE_MAX);
    w->size = size;
    w->first = w->n = 0;
    for (unsigned i = 0; i < size; i++)
        sem_init(&w->done[i], 0, 0);
}

void window_fini(struct window *w)
{
    assert(w->n == 0);
    for (unsigned i = 0; i < w->size; i++)
        sem_destroy(&w->done[i]);
}

unsigned window_push(struct window *w)
{
    assert(!window_is_full(w));
    return (w->first + w->n++) % w->size;
}

unsigned window_pop(struct window *w)
{
    unsigned slot = w->first;

    assert(w->n > 0);
    while (sem_wait(&w->done[slot]) != 0)
        assert(errno == EINTR);
    w->first = (slot + 1) % w->size;
    w->n--;
    return slot;
}
