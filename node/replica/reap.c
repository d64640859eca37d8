/* reap.c - REAP: tells which of many tombstones are here, and drops those with one sync. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "node/replica/present.h"
#include "node/replica/replica_impl.h"

static_assert(REAP_TOMBSTONES_MAX <= STORE_DROP_MAX, "a REAP takes one write");

#define REAPING_US 3000000u /* after a drop; the other replicas may still be at it */

struct reaping {
    unsigned n;
    struct span keys[REAP_TOMBSTONES_MAX];
    struct ballot versions[REAP_TOMBSTONES_MAX];
    struct present found[REAP_TOMBSTONES_MAX];
    uint8_t states[REAP_TOMBSTONES_MAX];
};

bool replica_is_reaping(const struct replica *r)
{
    return replica_now_us(r) < r->reaping_until_us;
}

static int take_list(struct replica_request *rq, struct reaping *g)
{
    struct cursor c = cursor_of(rq->m.tombstones);

    for (; tombstone_list_next(&c, &g->keys[g->n], &g->versions[g->n]); g->n++) {
        g->found[g->n] = PRESENT_NONE;
        if (request_check_drop(rq, g->keys[g->n], g->versions[g->n]) < 0)
            return rq->err;
        if (!replica_owns(rq->r, g->keys[g->n]))
            return request_fail(rq, -EINVAL, "this node is no replica of one of the keys");
    }
    return 0;
}

static enum tombstone_state state_of(const struct present *p, struct ballot version)
{
    if (p->state == PRESENT_WHOLE && ballot_is_none(p->rec.version))
        return TOMBSTONE_ABSENT;
    return p->state == PRESENT_WHOLE && !record_is_live(&p->rec) &&
                   ballot_cmp(p->rec.version, version) == 0
               ? TOMBSTONE_HELD
               : TOMBSTONE_OTHER;
}

static int look(struct replica_request *rq, struct reaping *g)
{
    int err;

    if (replica_check_certain(rq) < 0)
        return rq->err;
    err = present_load_many(rq->r, g->keys, g->n, g->found);
    if (err < 0)
        return replica_fail_load(rq, err);
    for (unsigned i = 0; i < g->n; i++)
        g->states[i] = state_of(&g->found[i], g->versions[i]);
    return request_check_current(rq);
}

/* As for DROP, the promise keeps a write with a slow clock from landing below another's copy. */
static int drop_locked(struct replica_request *rq, struct reaping *g)
{
    struct replica *r = rq->r;
    struct span held[REAP_TOMBSTONES_MAX];
    unsigned n_held = 0;
    int err = 0;

    if (cuts_check_unpaused(rq) < 0 || look(rq, g) < 0)
        return rq->err;
    for (unsigned i = 0; err == 0 && i < g->n; i++) {
        struct ballot promise = g->versions[i];

        promise.proposer = BALLOT_PROPOSER_MAX;
        if (g->states[i] != TOMBSTONE_OTHER)
            err = promises_raise(r->promises, promises_slot(g->keys[i]), promise);
        if (g->states[i] == TOMBSTONE_HELD)
            held[n_held++] = g->keys[i];
    }
    if (err == 0 && n_held > 0) {
        err = store_drop_many(r->opts.store, held, n_held);
        for (unsigned i = 0; i < g->n; i++)
            if (g->states[i] == TOMBSTONE_HELD)
                present_dropped_locked(r, g->keys[i], &g->found[i], err);
    }
    return err < 0 ? request_fail(rq, err, "cannot drop the tombstones: %s", strerror(-err)) : 0;
}

static int drop(struct replica_request *rq, struct reaping *g)
{
    unsigned slots[REAP_TOMBSTONES_MAX];
    int err;

    rq->r->reaping_until_us = replica_now_us(rq->r) + REAPING_US;
    for (unsigned i = 0; i < g->n; i++)
        slots[i] = promises_slot(g->keys[i]);
    promises_lock_many(rq->r->promises, slots, g->n);
    err = drop_locked(rq, g);
    promises_unlock_many(rq->r->promises, slots, g->n);
    return err;
}

int replica_reap(struct replica_request *rq, struct reply *out)
{
    struct reaping *g = malloc(sizeof(*g));
    struct answer a = {.kind = ANS_BLOCKS};
    int err;

    if (g == NULL)
        return request_fail(rq, -ENOMEM, "no memory for the tombstones");
    g->n = 0;
    err = take_list(rq, g);
    if (err == 0)
        err = rq->m.flags & MSG_DROPS ? drop(rq, g) : look(rq, g);
    a.states = span_of(g->states, g->n);
    if (err == 0)
        err = replica_answer(rq, (struct span){0}, &a, out);
    for (unsigned i = 0; i < g->n; i++)
        present_fini(&g->found[i]);
    free(g);
    return err;
}
