/*
 * handover.c - passes a manager's lease and locks to its successor in another process.
 *
 * To the cluster the two are one mount. The successor renews the lease before it relies on it, and
 * rewrites each register, which supersedes the writes that its predecessor had under way.
 */
#include "common/lock/internal.h"

uint64_t lock_manager_lease(struct lock_manager *m)
{
    uint64_t id;

    pthread_mutex_lock(&m->mutex);
    id = own_lease_id(m);
    pthread_mutex_unlock(&m->mutex);
    return id;
}

void lock_manager_adopt_lease(struct lock_manager *m, uint64_t id)
{
    if (id == 0)
        return;
    pthread_mutex_lock(&m->mutex);
    m->lease.state = LEASE_HELD;
    m->lease.id = id;
    m->lease.slot = audience_slot_of(id);
    m->opts.fence->until_us = 0;
    pthread_mutex_unlock(&m->mutex);
}

void lock_manager_export(struct lock_manager *m, struct buf *out)
{
    pthread_mutex_lock(&m->mutex);
    buf_u64(out, own_lease_id(m));
    buf_u64(out, m->opts.fence->term);
    for (struct lock_register *r = NULL; (r = register_next(m, r)) != NULL;) {
        buf_u64(out, r->file);
        buf_u8(out, r->unsettled || r->actor.op != NULL); /* that may be its settling */
        buf_bytes16(out, buf_span(&r->key));
        lock_list_encode(out, &r->held);
    }
    pthread_mutex_unlock(&m->mutex);
}

static int import_register(struct lock_manager *m, struct cursor *c)
{
    struct lock_register *r = register_get(m, cursor_u64(c));
    int err;

    if (r == NULL)
        return -ENOMEM;
    r->unsettled = cursor_u8(c) != 0;
    r->dirty = true;
    err = buf_set(&r->key, cursor_bytes16(c));
    return err < 0 ? err : lock_list_decode(c, &r->held);
}

int lock_manager_import(struct lock_manager *m, struct span exported)
{
    struct cursor c = cursor_of(exported);
    int err = 0;

    lock_manager_adopt_lease(m, cursor_u64(&c));
    pthread_mutex_lock(&m->mutex);
    m->opts.fence->term = cursor_u64(&c);
    while (err == 0 && c.err == 0 && cursor_left(&c) > 0)
        err = import_register(m, &c);
    actor_wake(&m->lease.actor);
    pthread_mutex_unlock(&m->mutex);
    return err < 0 ? err : c.err;
}
