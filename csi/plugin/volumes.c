/* volumes.c - a volume has a slot in memory while it is locked or has a record. */
#include "csi/plugin/volumes.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/base/minmax.h"

#define REQUEST_TIMEOUT_MIN_MS 1000u
#define REQUEST_TIMEOUT_MAX_MS 10000u

struct slot {
    struct list link;
    struct mount_name name;
    bool is_locked;
    struct volume_memory memory;
};

static void slot_free(struct slot *s)
{
    list_remove(&s->link);
    child_free(s->memory.walk);
    free(s);
}

void volumes_init(struct plugin *p)
{
    pthread_mutex_init(&p->lock, NULL);
    list_init(&p->slots);
}

void volumes_fini(struct plugin *p)
{
    for (struct list *at = p->slots.next, *next; at != &p->slots; at = next) {
        next = at->next;
        slot_free(container_of(at, struct slot, link));
    }
    pthread_mutex_destroy(&p->lock);
}

void volume_init(struct volume *v, struct plugin *p, struct mount_name name)
{
    *v = (struct volume){.plugin = p, .name = name};
    v->deadline_us = clock_now_us() + p->opts.timeout_s * 1000000;
    record_locate(&v->record, p->paths.run_dir, name.text);
}

void volume_fini(struct volume *v)
{
    if (v->memory != NULL) {
        struct slot *s = container_of(v->memory, struct slot, memory);
        bool has_record = access(v->record.dir, F_OK) == 0;

        pthread_mutex_lock(&v->plugin->lock);
        s->is_locked = false;
        if (!has_record)
            slot_free(s);
        pthread_mutex_unlock(&v->plugin->lock);
    }
    mount_table_fini(&v->mounts);
}

static uint64_t idle_deadline_us(const struct plugin *p)
{
    return clock_now_us() + p->opts.idle_timeout_s * 1000000;
}

static struct slot *find_or_add_locked(struct plugin *p, const struct mount_name *name)
{
    struct slot *s;

    for (struct list *at = p->slots.next; at != &p->slots; at = at->next) {
        s = container_of(at, struct slot, link);
        if (strcmp(s->name.text, name->text) == 0)
            return s;
    }
    s = calloc(1, sizeof(*s));
    if (s != NULL) {
        s->name = *name;
        s->memory.idle_us = idle_deadline_us(p);
        list_insert(&p->slots, &s->link);
    }
    return s;
}

int volume_lock(struct volume *v, uint64_t until_us, struct err *why)
{
    do {
        struct slot *s;

        pthread_mutex_lock(&v->plugin->lock);
        s = find_or_add_locked(v->plugin, &v->name);
        if (s != NULL && !s->is_locked) {
            s->is_locked = true;
            v->memory = &s->memory;
        }
        pthread_mutex_unlock(&v->plugin->lock);
        if (s == NULL)
            return err_set(why, -ENOMEM, "out of memory");
    } while (v->memory == NULL && pause_before(until_us));
    return v->memory != NULL ? 0 : err_set(why, -EALREADY, "another operation is in progress");
}

void volume_postpone_end(struct volume *v)
{
    v->memory->idle_us = idle_deadline_us(v->plugin);
}

bool volumes_lack_ledger(struct plugin *p, int err, const struct err *why)
{
    if (err == -EPERM && !atomic_exchange(&p->has_warned, true))
        log_event(EVENT_RECORDS_DENIED,
                  "reason=%s effect=\"an old pod can return after a failover, a volume in use can "
                  "be deleted, and lost changes cause no event\"",
                  log_text(why->msg));
    return err == -EPERM;
}

uint32_t volume_timeout_ms(const struct volume *v)
{
    uint64_t left_ms = (v->deadline_us - min_u64(clock_now_us(), v->deadline_us)) / 1000;

    return (uint32_t)min_u64(max_u64(left_ms, REQUEST_TIMEOUT_MIN_MS), REQUEST_TIMEOUT_MAX_MS);
}

struct ledger volume_ledger(const struct volume *v)
{
    return (struct ledger){v->plugin->client.cluster, v->plugin->opts.prefix, volume_timeout_ms(v)};
}

bool volume_owns(const struct volume *v, const struct mount_entry *m)
{
    return m != NULL && strcmp(m->name, v->name.text) == 0;
}

static void classify(struct volume *v)
{
    const struct mount_entry *m = mount_table_find(&v->mounts, v->spec.staging);

    if (v->keeper.pid == 0) {
        v->state = VOLUME_DOWN;
    } else if (v->keeper.phase < KEEPER_MOUNTED) {
        v->state = VOLUME_STARTING;
    } else if (v->keeper.phase == KEEPER_MOUNTED && volume_owns(v, m)) {
        v->state = VOLUME_MOUNTED;
        v->device = m->device;
    } else {
        v->state = VOLUME_ENDING;
    }
}

/* The status is read before the table, so the table has any mount that the status announces. */
int volume_refresh(struct volume *v, struct err *why)
{
    int err = record_load_spec(&v->record, &v->spec);
    bool is_staged = err == 0;

    if (err == 0 || err == -ENOENT)
        err = record_load_status(&v->record, &v->keeper);
    if (err < 0)
        return err_set(why, -EIO, "cannot read %s: %s", v->record.dir, strerror(-err));
    err = mount_table_load(&v->mounts, "self");
    if (err < 0)
        return err_set(why, -EIO, "cannot read the mount table: %s", strerror(-err));
    v->state = VOLUME_UNSTAGED;
    v->device = 0;
    if (is_staged)
        classify(v);
    return 0;
}

int volume_explain(const struct volume *v, int code, struct err *why)
{
    static const char *const texts[] = {
        [VOLUME_UNSTAGED] = "it is not staged on this worker",
        [VOLUME_DOWN] = "it is not mounted",
        [VOLUME_STARTING] = "the mount is still starting",
        [VOLUME_MOUNTED] = "it is mounted",
        [VOLUME_ENDING] =
            "it was unmounted, but kvfs is still flushing, or a process still uses it",
    };
    const char *diagnostic = v->keeper.diagnostic.msg;

    return err_set(why, code, "%s%s%s", texts[v->state], diagnostic[0] != '\0' ? ": " : "",
                   diagnostic);
}

const struct mount_entry *volume_next_target(const struct volume *v,
                                             const struct mount_entry *after)
{
    for (size_t i = after != NULL ? (size_t)(after - v->mounts.entries) + 1 : 0; i < v->mounts.n;
         i++) {
        const struct mount_entry *m = &v->mounts.entries[i];

        if (volume_owns(v, m) && m->role != ROLE_VOLUME &&
            path_is(&v->plugin->paths, PATH_TARGET, m->path))
            return m;
    }
    return NULL;
}

bool volume_serves(const struct volume *v, const struct mount_entry *target)
{
    const struct mount_entry *top = mount_table_find(&v->mounts, target->path);

    return v->state == VOLUME_MOUNTED && top != NULL && top->device == v->device;
}
