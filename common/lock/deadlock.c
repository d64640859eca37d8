/*
 * deadlock.c - finds cycles of owners that wait for each other's byte-range locks.
 *
 * A mount sees who waits for its own locks, and nothing further. So for each of its waiters it
 * publishes, in its lease, the wait ids of the other mounts' requests that wait for that waiter's
 * owner, directly or not. A request that finds its own wait id behind itself is in a cycle. A wait
 * id is passed on only by waiters with a lower one, so just one request of a cycle fails.
 *
 * This is path pushing (Obermarck, 1982). It costs nothing until an owner waits and is waited for.
 */
#include "common/lock/internal.h"

#define SEARCHES_PER_TICK 4U

/* Visits the requests that wait for one request's owner, directly or through this mount. */
struct search {
    struct lock_manager *m;
    struct lock_request *origin;
    uint64_t number;
    struct lock_request *unexplored; /* a stack */
    struct buf *chains;              /* gets what is to be published; NULL: ignore other mounts */
    bool is_cycle;
};

static bool can_deadlock(const struct lock_request *rq)
{
    return rq->op == LOCK_OP_WAIT && rq->state != REQUEST_APPLIED && !(rq->lock.flags & LOCK_FLOCK);
}

static void meet_local(struct search *s, struct lock_request *rq)
{
    if (rq->search == s->number)
        return;
    rq->search = s->number;
    rq->next_unexplored = s->unexplored;
    s->unexplored = rq;
}

static void meet_wait_id(struct search *s, uint64_t wait_id)
{
    s->is_cycle |= wait_id == s->origin->lock.wait_id;
    if (wait_id > s->origin->lock.wait_id)
        lease_chains_add(s->chains, (struct wait_chain){s->origin->lock.wait_id, wait_id});
}

static void meet_remote(struct search *s, uint64_t file, const struct lock *waiter)
{
    struct cursor chains;
    struct wait_chain chain;

    peers_watch(s->m, waiter->lease, file, true);
    chains = cursor_of(peers_chains(s->m, waiter->lease));
    if (waiter->wait_id != s->origin->lock.wait_id) /* another mount may have the same number */
        meet_wait_id(s, waiter->wait_id);
    while (lease_chains_next(&chains, &chain)) {
        if (chain.waiter == waiter->wait_id)
            meet_wait_id(s, chain.behind);
    }
}

static void meet_waiters_of(struct search *s, struct lock_register *r, const struct lock *held)
{
    for (struct list *l = r->requests.next; l != &r->requests; l = l->next) {
        if (can_deadlock(request_at(l)) && lock_conflicts(held, &request_at(l)->lock))
            meet_local(s, request_at(l));
    }
    if (s->chains == NULL) {
        s->is_cycle |= r->file == s->origin->file && lock_conflicts(held, &s->origin->lock);
        return;
    }
    for (size_t i = 0; i < r->seen.n; i++) {
        const struct lock *l = &r->seen.locks[i];

        if (l->wait_id != 0 && l->lease != s->m->lease.id && lock_conflicts(held, l))
            meet_remote(s, r->file, l);
    }
    if (!s->m->feed_live) { /* nothing else would show new waiters */
        r->stale = true;
        actor_wake(&r->actor);
    }
}

static bool finds_cycle(struct lock_manager *m, struct lock_request *origin, struct buf *chains)
{
    struct search s = {.m = m, .origin = origin, .number = ++m->serial, .chains = chains};

    meet_local(&s, origin);
    while (s.unexplored != NULL && !s.is_cycle) {
        const struct lock *owner = &s.unexplored->lock;

        s.unexplored = s.unexplored->next_unexplored;
        for (struct lock_register *r = NULL; (r = register_next(m, r)) != NULL;) {
            for (size_t i = 0; i < r->held.n; i++) {
                if (lock_same_owner(&r->held.locks[i], owner))
                    meet_waiters_of(&s, r, &r->held.locks[i]);
            }
        }
    }
    return s.is_cycle;
}

bool deadlock_is_local(struct lock_register *r, struct lock_request *rq)
{
    return can_deadlock(rq) && lock_table_blocker(&r->held, &rq->lock) != NULL &&
           finds_cycle(r->actor.m, rq, NULL);
}

void deadlock_watch(struct lock_manager *m, const struct lock_request *rq)
{
    if (can_deadlock(rq) && m->deadlocks.due_us == NEVER) {
        m->deadlocks.due_us = manager_now_us(m) + ticks_us(m, 1) / SEARCHES_PER_TICK;
        actor_wake(&m->deadlocks.actor);
    }
}

/* Searches from each request that may be waiting for another mount. */
static void search_register(struct lock_register *r, struct buf *chains)
{
    for (struct list *l = r->requests.next, *next; l != &r->requests; l = next) {
        struct lock_request *rq = request_at(l);

        next = l->next;
        if (rq->state != REQUEST_BLOCKED || !can_deadlock(rq))
            continue;
        deadlock_watch(r->actor.m, rq);
        if (!r->delegated && finds_cycle(r->actor.m, rq, chains))
            request_withdraw(r, rq, -EDEADLK);
    }
}

void deadlock_step(struct actor *a)
{
    struct lock_manager *m = a->m;
    struct buf chains = {0};

    if (manager_now_us(m) >= m->deadlocks.due_us) {
        m->deadlocks.due_us = NEVER;
        for (struct lock_register *r = NULL; (r = register_next(m, r)) != NULL;)
            search_register(r, &chains);
        own_lease_publish(m, &chains);
    }
    actor_sleep(a, m->deadlocks.due_us);
}
