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

void ancestry_of(struct ancestry_cache *cache, pid_t thread, struct buf *out)
{
    uint64_t now_us = clock_awake_us();
    pid_t landmark = 0; /* reused ids could close a cycle, which leads back to this one */

    for (size_t depth = 1;; depth++) {
        struct parentage p = parentage_of(cache, thread, now_us);

        buf_u32(out, (uint32_t)p.process);
        if (p.parent == 0 || p.parent == landmark)
            return;
        thread = p.parent;
        if ((depth & (depth - 1)) == 0)
            landmark = thread;
    }
}

pid_t ancestry_process_of(struct ancestry_cache *cache, pid_t thread)
{
    return parentage_of(cache, thread, clock_awake_us()).process;
}

bool ancestry_begins_with(struct span ancestry, pid_t process)
{
    struct cursor c = cursor_of(ancestry);

    return cursor_left(&c) > 0 && cursor_u32(&c) == (uint32_t)process;
}

bool ancestry_has(struct span ancestry, pid_t process)
{
    for (struct cursor c = cursor_of(ancestry); cursor_left(&c) >= sizeof(uint32_t);) {
        if (cursor_u32(&c) == (uint32_t)process)
            return true;
    }
    return false;
}
