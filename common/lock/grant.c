/*
 * grant.c - passes a released lock to the next waiter (docs/internals/lock-protocol.md).
 *
 * The releasing mount writes the table that the waiter would have written, so the waiter needs only
 * a read. Withdrawals and revocations are writes of the same register: they precede the grant, or
 * remove its entry.
 */
#include "common/lock/internal.h"

void grant_to_next(const struct lock_register *r, struct lock_table *t)
{
    size_t i = 0;
    struct lock *first;

    while (i < t->n && t->locks[i].wait_id == 0)
        i++;
    if (i == t->n || t->delegate != 0 || r->unsettled)
        return;
    first = &t->locks[i];
    if (first->type == LOCK_EXCLUSIVE && first->lease != own_lease_id(r->actor.m) &&
        lock_table_blocker(t, first) == NULL && lock_table_strongest(t, first) == LOCK_NONE)
        first->wait_id = 0;
}

/*
 * Unless the register is dirty, no write of this mount is in doubt or due. So an entry that `held`
 * lacks is not left from an earlier request, and only this mount or a revocation can remove it.
 */
void grant_take(struct lock_register *r)
{
    struct lock_manager *m = r->actor.m;

    if (r->dirty || r->unsettled || r->delegated || r->seen.delegate != 0 ||
        !own_lease_is_usable(m))
        return;
    for (struct list *l = r->requests.next, *next; l != &r->requests; l = next) {
        struct lock_request *rq = request_at(l);

        next = l->next;
        if (rq->state == REQUEST_BLOCKED && rq->lock.type == LOCK_EXCLUSIVE &&
            request_is_granted_in(rq, &r->seen, own_lease_id(m)) &&
            lock_table_strongest(&r->held, &rq->lock) == LOCK_NONE) {
            r->epoch = ++m->serial; /* the new holder must revalidate the file */
            request_grant(r, rq);
        }
    }
}

static bool has_predecessor(const struct lock_table *t, size_t place)
{
    for (size_t i = 0; i < t->n; i++)
        if ((i < place || t->locks[i].wait_id == 0) &&
            lock_goes_first(&t->locks[i], &t->locks[place]))
            return true;
    return false;
}

/* Holders look for deadlocks, and mounts without an entry may be testing or polling. */
uint64_t grant_audience(const struct lock_register *r)
{
    const struct lock_table *t = &r->seen;
    uint64_t behind = 0, concerned = t->delegate != 0 ? UINT64_MAX : 0;

    for (size_t i = 0; i < t->n; i++) {
        uint64_t mount = audience_of_slot(audience_slot_of(t->locks[i].lease));

        if (t->locks[i].wait_id != 0 && has_predecessor(t, i))
            behind |= mount;
        else
            concerned |= mount;
    }
    return ~behind | concerned;
}
