/*
 * lease.c - this mount's lease: a key that exists while the mount uses locks.
 *
 * Any write renews it. It is revoked by deleting it, so a renewal
 * that succeeds proves that no lock was lost, however late it comes. Ids are never reused.
 */
#include "common/lock/internal.h"

#include "common/base/hash.h"

uint64_t own_lease_id(const struct lock_manager *m)
{
    return m->lease.state == LEASE_HELD ? m->lease.id : 0;
}

bool own_lease_is_usable(const struct lock_manager *m)
{
    return m->lease.state == LEASE_HELD && manager_now_us(m) < m->opts.fence->until_us;
}

/* Needs no mutex: only this thread changes what it reads. */
static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    const struct lock_manager *m = ctx;
    struct buf value = {0};
    int err;

    (void)cur_value;
    if (m->lease.state != LEASE_CREATING && !record_is_live(cur))
        return -ENOLCK;
    if (m->lease.state == LEASE_DELETING) {
        next->rec.flags = RECORD_TOMBSTONE;
        return 0;
    }
    /* A retry must not revive a lease whose first write a sweep has revoked. */
    if (m->lease.state == LEASE_CREATING && cur->seq > 0)
        return -EHOSTDOWN;
    lease_value_encode(&value, (struct lease_value){m->opts.lease_ms, buf_span(&m->lease.chains)});
    err = value.err < 0 ? value.err : value_copy(buf_span(&value), &next->value);
    buf_fini(&value);
    return err;
}

void own_lease_publish(struct lock_manager *m, struct buf *chains)
{
    if (chains->err == 0 && !span_eq(buf_span(chains), buf_span(&m->lease.chains))) {
        buf_fini(&m->lease.chains);
        m->lease.chains = *chains;
        *chains = (struct buf){0};
        m->lease.outdated = true;
        actor_wake(&m->lease.actor);
    }
    buf_fini(chains);
}

static void renewed(struct lock_manager *m)
{
    bool resumes = !own_lease_is_usable(m);

    m->lease.state = LEASE_HELD;
    m->lease.due_us = m->lease.sent_us + ticks_us(m, RENEW_TICKS);
    m->opts.fence->until_us = m->lease.sent_us + ticks_us(m, USABLE_TICKS);
    for (struct lock_register *r = NULL; resumes && (r = register_next(m, r)) != NULL;) {
        r->stale = true;
        actor_wake(&r->actor);
    }
}

static void on_written(void *arg, struct write_result *res)
{
    struct lock_manager *m = arg;
    struct own_lease *lease = &m->lease;

    actor_resume(&lease->actor);
    lease->err = res->err == -ENOLCK ? 0 : res->err;
    m->opts.fence->lacks_space = res->err == -ENOSPC;
    lease->due_us = lease->err < 0 ? manager_now_us(m) + RETRY_US : 0;
    if (res->err == 0 && lease->state != LEASE_DELETING) {
        renewed(m);
    } else if (lease->state != LEASE_HELD) {
        lease->state = LEASE_ABSENT; /* what a failed write leaves is swept */
    } else if (res->err == -ENOLCK) {
        lease->state = LEASE_ABSENT;
        manager_end_term(m);
        m->opts.fence->until_us = NEVER;
    }
    actor_yield(&lease->actor);
}

static uint64_t new_id(struct lock_manager *m)
{
    const struct client_opts *c = client_options(m->opts.client);
    uint64_t random, id;

    if (c->secure_random == NULL || c->secure_random(&random) < 0)
        random = hash_fmix64(hash_fmix64(c->seed ^ c->proposer) + ++m->serial);
    do {
        id = hash_fmix64(random++);
        if (m->opts.lease_tag != 0)
            id = (uint64_t)m->opts.lease_tag << LEASE_TAG_SHIFT | id >> (64 - LEASE_TAG_SHIFT);
        id |= 1;
    } while (audience_slot_of(id) != m->lease.slot);
    return id;
}

void lock_manager_keep_lease(struct lock_manager *m)
{
    pthread_mutex_lock(&m->mutex);
    m->lease.is_kept = true;
    actor_wake(&m->lease.actor);
    pthread_mutex_unlock(&m->mutex);
}

void own_lease_step(struct actor *a)
{
    struct lock_manager *m = a->m;
    struct own_lease *lease = &m->lease;
    struct write_args args = {.edit = edit, .ctx = m, .timeout_ms = manager_timeout_ms(m)};
    bool is_kept = lease->is_kept && m->state == MANAGER_RUNNING;
    struct lock_key key;

    if (is_kept || m->n_registers == 0)
        lease->wanted = is_kept;
    if (lease->state == LEASE_ABSENT && !lease->wanted)
        return;
    if (lease->state == LEASE_HELD && m->n_registers == 0 && !is_kept) {
        lease->state = LEASE_DELETING;
        m->opts.fence->until_us = NEVER;
    } else if (manager_now_us(m) < lease->due_us && !lease->outdated) {
        actor_sleep(a, lease->due_us);
        return;
    } else if (lease->state == LEASE_ABSENT) {
        lease->state = LEASE_CREATING;
        lease->id = new_id(m);
    }
    args.key = lock_key_make(LOCK_LEASE_PREFIX, lease->id, &key);
    lease->sent_us = manager_now_us(m);
    lease->outdated = false;
    actor_await(a, client_write(m->opts.client, &args, on_written, m));
}
