/* detachment.c - looks for the mount's device in the mount table whenever the table changes. */
#include "fs/process/detachment.h"

#include <poll.h>
#include <stdlib.h>

#include "common/base/log.h"
#include "common/host/mountinfo.h"

bool detachment_init(struct detachment *d, const struct mount *m)
{
    *d = (struct detachment){.mount = m};
    if (m->device != 0)
        d->table = fopen("/proc/self/mountinfo", "re");
    return d->table != NULL;
}

void detachment_fini(struct detachment *d)
{
    (void)fclose(d->table);
}

static bool has_changed(FILE *table)
{
    return poll(&(struct pollfd){.fd = fileno(table), .events = POLLPRI}, 1, 0) != 0;
}

/* Compares devices, so that a bind mount or a moved mount counts too. False after a read error. */
static bool is_absent(FILE *table, dev_t device)
{
    struct mountinfo m;
    char *line = NULL;
    bool is_found = false;
    size_t cap = 0;

    if (fseek(table, 0, SEEK_SET) < 0)
        return false;
    while (getline(&line, &cap, table) > 0) /* read to the end, so stdio keeps no stale lines */
        is_found |= mountinfo_parse(line, &m) < 0 || m.device == device;
    free(line);
    return !is_found && feof(table);
}

bool detachment_is_final(struct detachment *d)
{
    uint64_t previous_mark = d->idle_mark;

    if (d->state == DETACHMENT_MOUNTED && !has_changed(d->table))
        return false;
    if (!is_absent(d->table, d->mount->device)) {
        d->state = DETACHMENT_MOUNTED;
        return false;
    }
    d->idle_mark = open_table_idle_mark(d->mount->opened);
    if (d->state < DETACHMENT_DETACHED) {
        d->state = DETACHMENT_DETACHED;
        return false;
    }
    if (d->idle_mark != 0 && d->idle_mark == previous_mark) {
        log_event(EVENT_STOPPING, "reason=\"the mount was detached\"");
        return true;
    }
    if (d->state == DETACHMENT_DETACHED)
        log_event(EVENT_DETACHED_IN_USE,
                  "mountpoint=%s effect=\"it keeps its tree until all files are closed\"",
                  log_text(d->mount->path));
    d->state = DETACHMENT_IN_USE;
    return false;
}
