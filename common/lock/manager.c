/* manager.c - the lock manager's lifetime, its index of registers, and the change feed. */
#include "common/lock/internal.h"

#include <stdlib.h>

#define N_BUCKETS (1u << BUCKET_BITS)

/* --- registers --- */

static struct list *bucket_of(struct lock_manager *m, uint64_t file)
{
    return &m->buckets[file >> (64 - BUCKET_BITS)];
}

static struct lock_register *register_at(struct list *link)
{
    return container_of(link, struct lock_register, bucket_link);
}

struct lock_register *register_find(struct lock_manager *m, uint64_t file)
{
    struct list *bucket = bucket_of(m, file);

    for (struct list *l = bucket->next; l != bucket; l = l->next) {
        if (register_at(l)->file == file)
            return register_at(l);
    }
    return NULL;
}

struct lock_register *register_get(struct lock_manager *m, uint64_t file)
{
    struct lock_register *r = register_find(m, file);

    if (r != NULL)
        return r;
    r = malloc(sizeof(*r));
    if (r == NULL)
        return NULL;
    *r = (struct lock_register){.file = file, .epoch = ++m->serial, .used_us = manager_now_us(m)};
    list_init(&r->requests);
    list_insert(bucket_of(m, file), &r->bucket_link);
    actor_init(&r->actor, m, register_step);
    actor_wake(&r->actor);
    if (m->n_registers++ == 0)
        actor_wake(&m->sweep.actor);
    return r;
}

void register_free(struct lock_register *r)
{
    struct lock_manager *m = r->actor.m;

    actor_fini(&r->actor);
    list_remove(&r->bucket_link);
    lock_table_fini(&r->held);
    lock_table_fini(&r->seen);
    buf_fini(&r->key);
    free(r);
    if (--m->n_registers == 0)
        actor_wake(&m->lease.actor);
}

struct lock_register *register_next(struct lock_manager *m, struct lock_register *r)
{
    struct list *bucket = r != NULL ? bucket_of(m, r->file) : m->buckets;
    struct list *next = r != NULL ? r->bucket_link.next : bucket->next;

    while (next == bucket) {
        if (++bucket == m->buckets + N_BUCKETS)
            return NULL;
        next = bucket->next;
    }
    return register_at(next);
}

void manager_end_term(struct lock_manager *m)
{
    m->opts.fence->term++;
    for (struct lock_register *r = NULL; (r = register_next(m, r)) != NULL;) {
        r->unsettled |= r->held.n > 0;
        r->dirty |= r->delegated || r->held.n > 0 || !list_empty(&r->requests);
        r->delegated = false;
        lock_table_fini(&r->held);
        actor_wake(&r->actor);
    }
}

void lock_manager_visit(struct lock_manager *m, lock_visit_fn *visit, void *arg)
{
    pthread_mutex_lock(&m->mutex);
    for (struct lock_register *r = NULL; (r = register_next(m, r)) != NULL;) {
        if (register_is_idle(r) && register_has_changed(r))
            continue;
        for (size_t i = 0; i < r->held.n; i++)
            visit(arg, buf_span(&r->key), &r->held.locks[i]);
        for (size_t i = 0; i < r->seen.n; i++) {
            if (r->seen.locks[i].lease != m->lease.id)
                visit(arg, buf_span(&r->seen.key), &r->seen.locks[i]);
        }
        for (struct list *l = r->requests.next; l != &r->requests; l = l->next) {
            if (request_at(l)->op == LOCK_OP_WAIT && request_at(l)->state == REQUEST_BLOCKED)
                visit(arg, buf_span(&r->key), &request_at(l)->lock);
        }
    }
    pthread_mutex_unlock(&m->mutex);
}

/* --- the change feed --- */

static void note_reported(struct lock_register *r, struct ballot version, uint64_t audience)
{
    uint64_t now_us = manager_now_us(r->actor.m);

    if (ballot_cmp(version, ballot_max(r->version, r->reported)) <= 0)
        return;
    r->reported = version;
    if (audience == AUDIENCE_UNKNOWN)
        r->unaddressed = version;
    else if (audience & audience_of_slot(r->actor.m->lease.slot))
        r->addressed = version;
    else /* this mount is still behind another, whatever earlier versions did */
        r->unaddressed = BALLOT_NONE;
    if (r->n_reported++ == 0)
        r->reported_us = now_us;
    if (register_is_idle(r) && r->actor.op == NULL)
        r->contended_until_us = now_us + LOCK_CONTENDED_US;
    actor_wake(&r->actor);
}

void lock_manager_changed(void *arg, struct span key, struct ballot version, uint64_t audience)
{
    struct lock_manager *m = arg;
    uint64_t file;
    unsigned n_bits = lock_key_parse(LOCK_TABLE_PREFIX, key, &file);
    struct list *bucket = bucket_of(m, file);

    if (n_bits < BUCKET_BITS)
        return;
    pthread_mutex_lock(&m->mutex);
    for (struct list *l = bucket->next; l != bucket; l = l->next) {
        struct lock_register *r = register_at(l);

        if ((r->file ^ file) >> (64 - n_bits) == 0)
            note_reported(r, version, audience);
    }
    pthread_mutex_unlock(&m->mutex);
}

unsigned lock_manager_slot(struct lock_manager *m)
{
    unsigned slot;

    pthread_mutex_lock(&m->mutex);
    slot = m->lease.slot;
    pthread_mutex_unlock(&m->mutex);
    return slot;
}

void lock_manager_live(void *arg, bool live)
{
    struct lock_manager *m = arg;

    pthread_mutex_lock(&m->mutex);
    m->feed_live = live;
    for (struct lock_register *r = NULL; (r = register_next(m, r)) != NULL;) {
        r->stale = true;
        actor_wake(&r->actor);
    }
    pthread_mutex_unlock(&m->mutex);
}

/* --- lifetime --- */

int lock_manager_new(const struct lock_manager_opts *opts, struct lock_manager **out)
{
    struct lock_manager *m = calloc(1, sizeof(*m));

    if (m == NULL)
        return -ENOMEM;
    m->opts = *opts;
    m->transport = client_options(opts->client)->transport;
    pthread_mutex_init(&m->mutex, NULL);
    list_init(&m->actors);
    list_init(&m->ready);
    list_init(&m->peers);
    for (unsigned i = 0; i < N_BUCKETS; i++)
        list_init(&m->buckets[i]);
    actor_init(&m->lease.actor, m, own_lease_step);
    m->lease.slot = audience_slot_of(client_options(opts->client)->proposer);
    actor_init(&m->deadlocks.actor, m, deadlock_step);
    m->deadlocks.due_us = NEVER;
    actor_init(&m->sweep.actor, m, sweep_step);
    opts->fence->term = 1;
    opts->fence->until_us = NEVER;
    *out = m;
    return 0;
}

void lock_manager_drain(struct lock_manager *m)
{
    pthread_mutex_lock(&m->mutex);
    m->state = MANAGER_DRAINING;
    if (m->lease.is_kept)
        actor_wake(&m->lease.actor);
    manager_end_term(m);
    for (struct lock_register *r = NULL; (r = register_next(m, r)) != NULL;) {
        while (!list_empty(&r->requests))
            request_finish(request_at(r->requests.next), -EINTR);
    }
    pthread_mutex_unlock(&m->mutex);
}

bool lock_manager_is_drained(struct lock_manager *m)
{
    bool drained;

    pthread_mutex_lock(&m->mutex);
    drained = m->n_registers == 0 && m->lease.state == LEASE_ABSENT;
    pthread_mutex_unlock(&m->mutex);
    return drained;
}

void lock_manager_free(struct lock_manager *m)
{
    if (m == NULL)
        return;
    for (struct lock_register *r = register_next(m, NULL), *next; r != NULL; r = next) {
        next = register_next(m, r);
        register_free(r);
    }
    peers_free(m);
    buf_fini(&m->lease.chains);
    for (unsigned i = 0; i < N_SWEEPS; i++)
        buf_fini(&m->sweep.after[i]);
    pthread_mutex_destroy(&m->mutex);
    free(m);
}
