/*
 * plan.c - what a register should hold next.
 *
 * A plan replaces all of this mount's entries by its present state. It is thus idempotent, and a
 * write of unknown outcome needs only another write. The invariant: whichever writes take effect,
 * the register covers all locks in `held`, by entries or by a delegation.
 */
#include "common/lock/internal.h"

#include <limits.h>

#define FRONT_WAITERS 2u /* so many at the head of a queue watch the holders' leases */

struct plan {
    struct lock_register *r;
    struct lock_manager *m;
    struct lock_table *t;
    uint64_t self; /* this mount's lease */
    bool changed;
    bool is_sweep;    /* this mount has no part in the register, and only looks for dead mounts */
    unsigned n_ahead; /* the least of any request */
    bool begins_turn; /* it grants a first lock to a program that polls for byte ranges */
};

bool register_is_unused(const struct lock_register *r)
{
    const struct lock_manager *m = r->actor.m;

    return r->held.n == 0 && list_empty(&r->requests) &&
           (m->state != MANAGER_RUNNING ||
            manager_now_us(m) >= r->used_us + ticks_us(m, CACHE_TICKS));
}

/* True if another mount's entries can go: the file was settled after its lease was revoked. */
static bool is_fenced(struct plan *p, uint64_t lease)
{
    uint64_t revocation = peers_revocation(p->m, lease);

    if (revocation == 0) {
        p->r->contended_until_us = manager_now_us(p->m) + LOCK_CONTENDED_US;
        if (p->is_sweep)
            peers_watch(p->m, lease, p->r->file, false);
        return false;
    }
    if (revocation > p->r->settled) {
        p->r->unsettled = true;
        return false;
    }
    p->changed = true;
    return true;
}

static bool is_waiting(struct lock_register *r, uint64_t wait_id)
{
    for (struct list *l = r->requests.next; l != &r->requests; l = l->next) {
        if (request_at(l)->lock.wait_id == wait_id)
            return true;
    }
    return false;
}

/* Removes the entries of fenced mounts, and ours except for waiters, which keep their places. */
static void prune(struct plan *p)
{
    struct lock_table *t = p->t;

    if (t->recalled && t->delegate == p->self)
        p->r->contended_until_us = manager_now_us(p->m) + LOCK_CONTENDED_US;
    if (t->delegate != 0 && (t->delegate == p->self || is_fenced(p, t->delegate))) {
        p->changed |= t->recalled;
        t->delegate = 0;
        t->recalled = false;
    }
    for (size_t i = t->n; i-- > 0;) {
        const struct lock *l = &t->locks[i];

        if (l->lease == p->self ? !is_waiting(p->r, l->wait_id) : is_fenced(p, l->lease))
            lock_table_remove(t, i);
    }
}

static struct lock as_stored(const struct plan *p, const struct lock *l)
{
    struct lock stored = *l;

    stored.lease = p->self;
    return stored;
}

/* Returns the index of a waiter, or t->n. */
static size_t find_waiter(const struct lock_table *t, const struct lock *l)
{
    size_t i = 0;

    while (i < t->n && (t->locks[i].lease != l->lease || t->locks[i].wait_id != l->wait_id))
        i++;
    return i;
}

/* The waiters ahead of a request that ask for the very same exclusive lock, and so get it first. */
struct waiters_ahead {
    unsigned n;
    uint64_t last; /* its lease */
};

static struct waiters_ahead waiters_ahead_of(const struct plan *p, const struct lock_request *rq,
                                             const struct lock *wanted)
{
    struct waiters_ahead ahead = {0};
    size_t place = find_waiter(p->t, wanted);

    if (rq->op != LOCK_OP_WAIT || p->r->held.n > 0)
        return ahead;
    for (size_t i = 0; i < place; i++) {
        const struct lock *l = &p->t->locks[i];

        if (l->wait_id != 0 && lock_goes_first(l, wanted))
            ahead = (struct waiters_ahead){ahead.n + 1, l->lease};
    }
    return ahead;
}

/*
 * Watches the leases that a request waits for. In a long queue each waiter watches only the one
 * ahead, which does the same. Once one is overdue, all are watched: they may have died together.
 */
static void watch_blockers(struct plan *p, const struct lock_request *rq, const struct lock *wanted,
                           struct waiters_ahead ahead)
{
    uint64_t file = p->r->file;
    bool urgent = rq->key.len > 0, is_at_front = ahead.n < FRONT_WAITERS;
    bool watches_all =
        peers_is_overdue(p->m, ahead.last) || peers_is_overdue(p->m, rq->conflict.lease);

    if (ahead.n > 0)
        peers_watch(p->m, ahead.last, file, urgent);
    if (!is_at_front && !watches_all)
        return;
    if (rq->conflict.lease != 0)
        peers_watch(p->m, rq->conflict.lease, file, urgent);
    for (size_t i = 0; i < p->t->n; i++) {
        const struct lock *l = &p->t->locks[i];

        if (l->lease != p->self && lock_conflicts(l, wanted) && (l->wait_id == 0 || watches_all))
            peers_watch(p->m, l->lease, file, urgent);
    }
}

static enum verdict evaluate(struct plan *p, struct lock_request *rq, const struct lock *wanted)
{
    const struct lock *blocker = lock_table_blocker(p->t, wanted);
    struct waiters_ahead ahead = waiters_ahead_of(p, rq, wanted);

    p->n_ahead = (unsigned)min_u64(p->n_ahead, ahead.n);
    if (p->t->delegate != 0) {
        p->changed |= !p->t->recalled;
        p->t->recalled = true;
        rq->conflict =
            (struct lock){.lease = p->t->delegate, .type = LOCK_EXCLUSIVE, .end = LOCK_EOF};
    } else if (blocker != NULL) {
        rq->conflict = *blocker;
    } else {
        return VERDICT_GRANT;
    }
    if (rq->conflict.lease == p->self)
        rq->conflict.lease = 0;
    watch_blockers(p, rq, wanted, ahead);
    return p->t->delegate != 0 || p->r->unsettled ? VERDICT_RECALL : VERDICT_CONFLICT;
}

static bool joins_queue(const struct lock_request *rq)
{
    return rq->op == LOCK_OP_WAIT || rq->n_recalls >= RECALLS_MAX;
}

static int plan_request(struct plan *p, struct lock_request *rq)
{
    struct lock wanted = as_stored(p, &rq->lock);
    size_t place = find_waiter(p->t, &wanted);

    rq->verdict = evaluate(p, rq, &wanted);
    if (rq->op == LOCK_OP_TEST)
        return 0;
    if (rq->verdict != VERDICT_GRANT) {
        /* If the queue is full, a request waits without a place in it. */
        if (!joins_queue(rq) || place < p->t->n || lock_table_n_waiters(p->t) >= WAITERS_STORED_MAX)
            return 0;
        p->changed = true;
        return lock_table_append(p->t, &wanted);
    }
    if (place < p->t->n)
        lock_table_remove(p->t, place);
    p->changed = true;
    p->begins_turn |= rq->op == LOCK_OP_TRY && !(wanted.flags & LOCK_FLOCK) && p->r->held.n == 0;
    wanted.wait_id = 0;
    /* The request may still fail, so it must not weaken what its owner holds. */
    if (lock_table_strongest(p->t, &wanted) > wanted.type)
        return lock_table_append(p->t, &wanted);
    return lock_table_set(p->t, &wanted);
}

static bool takes_part(const struct plan *p, const struct lock_request *rq)
{
    return (rq->state == REQUEST_ASKED || rq->state == REQUEST_BLOCKED) &&
           (rq->op == LOCK_OP_TEST || p->self != 0);
}

bool request_is_granted_in(const struct lock_request *rq, const struct lock_table *t,
                           uint64_t lease)
{
    struct lock wanted = rq->lock;

    wanted.lease = lease;
    return rq->op != LOCK_OP_TEST && joins_queue(rq) && lock_table_covers(t, &wanted) &&
           find_waiter(t, &wanted) == t->n;
}

static int insert_waiter(struct lock_table *t, size_t place, const struct lock *l)
{
    if (lock_table_reserve(t, 1) < 0)
        return -ENOMEM;
    memmove(t->locks + place + 1, t->locks + place, (t->n++ - place) * sizeof(*t->locks));
    t->locks[place] = *l;
    return 0;
}

/*
 * A lock that another mount or a write of unknown outcome has granted must not lose its turn to the
 * waiters behind it. Puts such requests at the head of the queue.
 */
static int requeue_granted(struct plan *p)
{
    struct lock_table *t = p->t;

    for (struct list *l = p->r->requests.next; l != &p->r->requests; l = l->next) {
        struct lock_request *rq = request_at(l);
        struct lock wanted = as_stored(p, &rq->lock);

        if (!takes_part(p, rq) || !request_is_granted_in(rq, t, p->self))
            continue;
        if (insert_waiter(t, 0, &wanted) < 0)
            return -ENOMEM;
    }
    return 0;
}

/* A delegate has not published its waiters. Puts them ahead of those who have asked later. */
static int queue_unpublished(struct plan *p)
{
    struct lock_table *t = p->t;

    for (struct list *l = p->r->requests.next; l != &p->r->requests; l = l->next) {
        struct lock_request *rq = request_at(l);
        struct lock wanted = as_stored(p, &rq->lock);
        size_t place = 0;

        if (rq->op != LOCK_OP_WAIT || rq->state != REQUEST_BLOCKED ||
            find_waiter(t, &wanted) < t->n || lock_table_n_waiters(t) >= WAITERS_STORED_MAX)
            continue;
        while (place < t->n &&
               (t->locks[place].lease == p->self || t->locks[place].wait_id < wanted.wait_id))
            place++;
        if (place < t->n && insert_waiter(t, place, &wanted) < 0)
            return -ENOMEM;
    }
    return 0;
}

static bool may_delegate(const struct plan *p)
{
    for (size_t i = 0; i < p->t->n; i++) {
        if (p->t->locks[i].lease != p->self)
            return false;
    }
    return !p->m->opts.never_delegates && p->t->n > 0 && p->t->delegate == 0 &&
           (p->begins_turn || manager_now_us(p->m) >= p->r->contended_until_us);
}

int plan_table(struct lock_register *r, struct lock_table *t)
{
    struct plan p = {.r = r,
                     .m = r->actor.m,
                     .t = t,
                     .self = own_lease_id(r->actor.m),
                     .is_sweep = register_is_idle(r),
                     .n_ahead = UINT_MAX};
    int err = requeue_granted(&p);

    if (err == 0 && t->recalled && p.self != 0 && t->delegate == p.self)
        err = queue_unpublished(&p);
    prune(&p);
    for (size_t i = 0; err == 0 && p.self != 0 && i < r->held.n; i++) {
        struct lock held = as_stored(&p, &r->held.locks[i]);

        err = lock_table_append(t, &held);
    }
    /* Only locks from before the cluster's upgrade can meet another mount's delegation. */
    t->recalled |= t->delegate != 0 && r->held.n > 0;
    for (struct list *l = r->requests.next; err == 0 && l != &r->requests; l = l->next) {
        struct lock_request *rq = request_at(l);

        rq->verdict = rq->state == REQUEST_APPLIED ? VERDICT_GRANT : VERDICT_NONE;
        if (takes_part(&p, rq))
            err = plan_request(&p, rq);
    }
    r->n_ahead = p.n_ahead != UINT_MAX ? p.n_ahead : 0;
    if (may_delegate(&p)) {
        t->delegate = p.self;
        t->delegation = p.self + ++p.m->serial;
    }
    if (err == 0 && r->key.len > 0)
        err = buf_set(&t->key, buf_span(&r->key));
    return err < 0 ? err : p.changed;
}
