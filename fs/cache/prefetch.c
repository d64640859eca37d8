/* prefetch.c - a table of slots by thread id. A thread that loses its slot reads again. */
#include "fs/cache/prefetch.h"

#include <pthread.h>
#include <stdlib.h>

#include "common/base/clock.h"
#include "fs/base/inspect.h"

#define N_SLOTS 64U
#define KEPT_US 20000U /* the kernel may have refused the open */

struct slot {
    pid_t thread;
    uint64_t call;         /* inspect_open_call() */
    struct ballot version; /* no other write of any key has it */
    uint64_t until_us;
    struct value contents;
};

struct prefetch {
    pthread_mutex_t lock; /* innermost */
    struct slot slots[N_SLOTS];
};

struct prefetch *prefetch_new(void)
{
    struct prefetch *p = calloc(1, sizeof(*p));

    if (p != NULL)
        pthread_mutex_init(&p->lock, NULL);
    return p;
}

void prefetch_free(struct prefetch *p)
{
    if (p == NULL)
        return;
    for (unsigned i = 0; i < N_SLOTS; i++)
        value_fini(&p->slots[i].contents);
    pthread_mutex_destroy(&p->lock);
    free(p);
}

static uint64_t now_us(void)
{
    return clock_real()->mono_us(clock_real());
}

static struct slot exchange(struct prefetch *p, pid_t thread, struct slot next)
{
    struct slot *slot = &p->slots[(unsigned)thread % N_SLOTS];
    struct slot old;

    pthread_mutex_lock(&p->lock);
    old = *slot;
    *slot = next;
    pthread_mutex_unlock(&p->lock);
    return old;
}

void prefetch_put(struct prefetch *p, pid_t thread, const struct found *found,
                  struct value contents)
{
    struct slot s = {.thread = thread, .version = found->version};

    if (contents.len == 0 || !S_ISREG(found->meta.mode))
        return;
    s.call = inspect_open_call(thread);
    if (s.call == 0)
        return;
    s.until_us = now_us() + KEPT_US;
    s.contents = value_ref(contents);
    s = exchange(p, thread, s);
    value_fini(&s.contents);
}

struct snapshot *prefetch_take(struct prefetch *p, pid_t thread, const struct found *found)
{
    struct slot s = exchange(p, thread, (struct slot){0});
    struct snapshot *snapshot = NULL;

    if (s.thread == thread && ballot_cmp(s.version, found->version) == 0 && now_us() < s.until_us &&
        s.call == inspect_open_call(thread))
        snapshot = snapshot_of_value(s.contents);
    value_fini(&s.contents);
    return snapshot;
}
