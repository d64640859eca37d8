/* ancestry.c - a thread's process and its ancestors. */
#include "fs/base/ancestry.h"

#include "common/base/clock.h"
#include "fs/base/inspect.h"

#define CACHED_US 1000000u /* far less than pids take to be reused */

static struct parentage parentage_of(struct ancestry_cache *cache, pid_t thread, uint64_t now_us)
{
    struct parentage *p = &cache->slots[(size_t)thread % (sizeof(cache->slots) / sizeof(*p))];

    if (p->thread != thread || now_us >= p->until_us) {
        *p =
            (struct parentage){.thread = thread, .process = thread, .until_us = now_us + CACHED_US};
        inspect_parentage(thread, &p->process, &p->parent);
    }
    return *p;
}

struct ancestry ancestry_of(struct ancestry_cache *cache, pid_t thread)
{
    uint64_t now_us = clock_awake_us();
    struct ancestry l = {0};

    do {
        struct parentage p = parentage_of(cache, thread, now_us);

        l.pids[l.n++] = p.process;
        thread = p.parent;
    } while (thread != 0 && l.n < ANCESTRY_MAX);
    return l;
}

bool ancestry_has(const struct ancestry *l, pid_t process)
{
    for (unsigned i = 0; i < l->n; i++) {
        if (l->pids[i] == process)
            return true;
    }
    return false;
}
