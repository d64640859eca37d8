/* program_names.c - keeps the last callers' files in /proc open, since rm calls very often. */
#include "fs/base/program_names.h"

#include <string.h>
#include <unistd.h>

#include "common/base/clock.h"
#include "fs/base/inspect.h"

#define CACHED_US 1000000U /* far less than pids take to be reused */

static void vacate(struct program_name *slot)
{
    if (slot->thread != 0 && slot->fd >= 0)
        (void)close(slot->fd);
    *slot = (struct program_name){0};
}

void program_names_init(struct program_names *n)
{
    *n = (struct program_names){0};
    pthread_mutex_init(&n->lock, NULL);
}

void program_names_fini(struct program_names *n)
{
    for (size_t i = 0; i < sizeof(n->slots) / sizeof(*n->slots); i++)
        vacate(&n->slots[i]);
    pthread_mutex_destroy(&n->lock);
}

static struct program_name *slot_of_locked(struct program_names *n, pid_t thread)
{
    uint64_t now_us = clock_awake_us();
    struct program_name *oldest = n->slots;
    pid_t parent;

    for (struct program_name *s = n->slots; s < n->slots + sizeof(n->slots) / sizeof(*s); s++) {
        if (s->thread == thread && now_us < s->until_us)
            return s;
        if (s->until_us < oldest->until_us)
            oldest = s;
    }
    vacate(oldest);
    *oldest = (struct program_name){thread, thread, .until_us = now_us + CACHED_US};
    inspect_parentage(thread, &oldest->process, &parent);
    oldest->fd = inspect_open_command(oldest->process);
    return oldest;
}

void program_names_find(struct program_names *n, pid_t thread, struct remover *out)
{
    const struct program_name *slot;
    char name[PROGRAM_NAME_MAX + 1];
    ssize_t len = 0;

    out->pid = 0;
    memset(out->program, 0, sizeof(out->program));
    if (thread == 0)
        return;
    pthread_mutex_lock(&n->lock);
    slot = slot_of_locked(n, thread);
    out->pid = (uint32_t)slot->process;
    if (slot->fd >= 0)
        len = pread(slot->fd, name, sizeof(name), 0);
    pthread_mutex_unlock(&n->lock);
    if (len > 0)
        memcpy(out->program, name, (size_t)len - 1); /* it ends in a newline */
}
