/*
 * peers.c - watches the leases of other mounts, and revokes those that are not renewed.
 *
 * Time counts on this mount's clock, from when it first read the lease's latest write. The holder
 * counts from before it sent that write, so it stops first.
 */
#include "common/lock/internal.h"

#include <stdlib.h>

#define PATIENCE 20u /* lease times until a lease that blocks nobody is revoked */

struct peer {
    struct actor actor;
    struct list link;
    uint64_t lease;
    uint64_t file;      /* in whose register it was last of interest; 0: none */
    uint64_t seq;       /* of its record; 0: not known */
    uint64_t since_us;  /* when that was first read */
    uint64_t lease_us;  /* as its holder has chosen */
    uint64_t read_us;   /* when the last operation ended */
    uint64_t asked_us;  /* when it was last of interest */
    uint64_t urgent_us; /* when it last blocked a request; 0: it has been renewed well after */
    uint64_t alive_us;  /* it was renewed after this */
    int err;            /* of the last operation */
    uint64_t revocation;
    bool renewed, overdue;
    struct buf chains;
};

static struct peer *find(struct lock_manager *m, uint64_t lease)
{
    for (struct list *l = m->peers.next; l != &m->peers; l = l->next) {
        if (container_of(l, struct peer, link)->lease == lease)
            return container_of(l, struct peer, link);
    }
    return NULL;
}

static void peer_free(struct peer *p)
{
    actor_fini(&p->actor);
    list_remove(&p->link);
    buf_fini(&p->chains);
    free(p);
}

static void note_revoked(struct peer *p)
{
    struct lock_manager *m = p->actor.m;

    p->revocation = ++m->serial;
    p->asked_us = manager_now_us(m);
    for (struct lock_register *r = NULL; (r = register_next(m, r)) != NULL;) {
        r->stale |= !r->delegated;
        actor_wake(&r->actor);
    }
}

/* The mounts that wait behind an overdue one begin to watch all that are ahead of them. */
static void note_overdue(struct peer *p)
{
    p->overdue = true;
    for (struct lock_register *r = NULL; (r = register_next(p->actor.m, r)) != NULL;) {
        r->stale |= !r->delegated && !list_empty(&r->requests);
        actor_wake(&r->actor);
    }
}

static void on_read(void *arg, struct read_result *res)
{
    struct peer *p = arg;
    struct lease_value value = lease_value_decode(value_span(res->value));

    actor_resume(&p->actor);
    if (res->err == 0 && p->seq != 0 && res->rec.rec.seq != p->seq)
        p->alive_us = p->read_us;
    p->err = res->err;
    p->read_us = manager_now_us(p->actor.m);
    buf_set(&p->chains, value.chains);
    if (res->err < 0) {
        p->seq = 0; /* the holder may have had no quorum either */
    } else if (!record_is_live(&res->rec.rec)) {
        note_revoked(p);
    } else if (res->rec.rec.seq != p->seq) {
        p->renewed = p->seq != 0;
        p->overdue = false;
        p->seq = res->rec.rec.seq;
        p->since_us = p->read_us;
        p->lease_us = value.lease_ms * UINT64_C(1000);
        if (p->renewed && p->since_us > p->urgent_us + ticks_us(p->actor.m, LEASE_TICKS))
            p->urgent_us = 0;
    } else if (!p->overdue && p->read_us > p->since_us + ticks_us(p->actor.m, RENEW_TICKS + 1)) {
        note_overdue(p);
    }
    actor_yield(&p->actor);
}

static int edit_revoke(void *ctx, const struct record *cur, struct value cur_value,
                       struct draft *next)
{
    const struct peer *p = ctx;

    (void)cur_value;
    next->rec.flags = RECORD_TOMBSTONE;
    return record_is_live(cur) && cur->seq != p->seq ? -ECANCELED : 0;
}

static void on_revoked(void *arg, struct write_result *res)
{
    struct peer *p = arg;

    actor_resume(&p->actor);
    p->seq = 0;
    p->err = res->err == -ECANCELED ? 0 : res->err;
    if (res->err == 0)
        note_revoked(p);
    actor_yield(&p->actor);
}

/* True if the lease has given up its entries, in the file that led to it and in all others. */
static bool has_left(const struct peer *p)
{
    struct lock_manager *m = p->actor.m;
    const struct lock_register *origin = p->file != 0 ? register_find(m, p->file) : NULL;

    if (origin == NULL || origin->seen_us == 0) /* an unread register only looks empty */
        return false;
    for (struct lock_register *r = NULL; (r = register_next(m, r)) != NULL;) {
        if (lock_table_names(&r->seen, p->lease))
            return false;
    }
    return true;
}

static bool is_forgotten(const struct peer *p, uint64_t forget_us)
{
    if (p->revocation != 0)
        return manager_now_us(p->actor.m) >= forget_us;
    return (p->renewed && p->since_us >= forget_us) || has_left(p);
}

static void peer_step(struct actor *a)
{
    struct peer *p = container_of(a, struct peer, actor);
    struct client *client = a->m->opts.client;
    struct lock_key room;
    struct span key = lock_key_make(LOCK_LEASE_PREFIX, p->lease, &room);
    uint64_t now_us = manager_now_us(a->m), patience = p->urgent_us != 0 ? 1 : PATIENCE;
    uint64_t forget_us = p->asked_us + ticks_us(a->m, LEASE_TICKS);
    uint64_t read_us = p->read_us == 0 ? 0 : p->read_us + patience * ticks_us(a->m, 1) / 2;
    uint64_t revoke_us =
        p->seq == 0 ? NEVER : p->since_us + patience * p->lease_us * REVOKE_TICKS / LEASE_TICKS;

    if (is_forgotten(p, forget_us)) {
        peer_free(p);
    } else if (p->revocation != 0) {
        actor_sleep(a, forget_us);
    } else if (now_us >= revoke_us) {
        struct write_args args = {
            .key = key, .edit = edit_revoke, .ctx = p, .timeout_ms = manager_timeout_ms(a->m)};

        actor_await(a, client_write(client, &args, on_revoked, p));
    } else if (now_us >= read_us) {
        struct read_args args = {.key = key,
                                 .want_value = true,
                                 .length = READ_ALL,
                                 .timeout_ms = manager_timeout_ms(a->m)};

        actor_await(a, client_read(client, &args, on_read, p));
    } else {
        actor_sleep(a, min_u64(read_us, revoke_us));
    }
}

void peers_watch(struct lock_manager *m, uint64_t lease, uint64_t file, bool urgent)
{
    struct peer *p = find(m, lease);

    if (p == NULL) {
        p = calloc(1, sizeof(*p));
        if (p == NULL)
            return; /* the next plan asks again */
        p->lease = lease;
        list_insert(&m->peers, &p->link);
        actor_init(&p->actor, m, peer_step);
        actor_wake(&p->actor);
    }
    p->asked_us = manager_now_us(m);
    p->file = file != 0 ? file : p->file;
    if (urgent && p->urgent_us == 0)
        actor_wake(&p->actor);
    if (urgent)
        p->urgent_us = p->asked_us;
}

bool peers_is_overdue(struct lock_manager *m, uint64_t lease)
{
    const struct peer *p = find(m, lease);

    return p != NULL && (p->overdue || p->revocation != 0);
}

uint64_t peers_revocation(struct lock_manager *m, uint64_t lease)
{
    const struct peer *p = find(m, lease);

    return p != NULL ? p->revocation : 0;
}

bool lock_manager_saw_renewal(struct lock_manager *m, uint64_t lease)
{
    const struct peer *p;
    bool saw;

    pthread_mutex_lock(&m->mutex);
    p = find(m, lease);
    saw = p != NULL && p->renewed && p->revocation == 0;
    pthread_mutex_unlock(&m->mutex);
    return saw;
}

bool peers_is_predecessor(struct lock_manager *m, uint64_t lease)
{
    uint64_t tag = (uint64_t)m->opts.lease_tag << LEASE_TAG_SHIFT;
    const struct peer *p = find(m, lease);

    return tag != 0 && (lease ^ tag) >> LEASE_TAG_SHIFT == 0 && (p == NULL || !p->renewed);
}

bool peers_is_alive(struct lock_manager *m, uint64_t lease, uint64_t since_us)
{
    const struct peer *p = find(m, lease);

    return p != NULL && p->revocation == 0 && p->seq != 0 && p->alive_us >= since_us;
}

int peers_last_error(struct lock_manager *m, uint64_t lease)
{
    const struct peer *p = find(m, lease);

    return p != NULL ? p->err : 0;
}

struct span peers_chains(struct lock_manager *m, uint64_t lease)
{
    const struct peer *p = find(m, lease);

    return p != NULL ? buf_span(&p->chains) : (struct span){0};
}

void peers_free(struct lock_manager *m)
{
    for (struct list *l = m->peers.next, *next; l != &m->peers; l = next) {
        next = l->next;
        peer_free(container_of(l, struct peer, link));
    }
}
