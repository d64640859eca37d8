/* delegations.c - which directories the mount wants and holds, and what their return takes. */
#include "common/keycache/impl.h"

#include <stdlib.h>

#include "common/base/hash.h"
#include "common/base/minmax.h"
#include "common/base/transition.h"

#define POINTS_WANTED 16U
#define POINTS_OF_CHANGE 4U /* a read has one */
#define HEAT_LASTS_US 1000000U
#define BAN_US 500000U /* after a denial or recall */

static const unsigned states[] = {
    [DELEGATION_WANTED] = TO(DELEGATION_ASKED),
    [DELEGATION_ASKED] = TO(DELEGATION_GRANTED) | TO(DELEGATION_RETURNING),
    [DELEGATION_GRANTED] = TO(DELEGATION_HELD) | TO(DELEGATION_RETURNING),
    [DELEGATION_HELD] = TO(DELEGATION_RETURNING),
    [DELEGATION_RETURNING] = 0,
};

void delegations_init(struct keycache *kc)
{
    list_init(&kc->delegations.all);
}

void delegation_free(struct keycache *kc, struct delegation *d)
{
    list_remove(&d->link);
    kc->delegations.n--;
    buf_fini(&d->prefix);
    free(d);
}

void delegations_fini(struct keycache *kc)
{
    FOR_EACH_DELEGATION (d, kc)
        delegation_free(kc, d);
    for (unsigned i = 0; i < RECALLERS_KEPT; i++)
        buf_fini(&kc->delegations.recallers[i].name);
    free(kc->delegations.guards);
}

/* --- using --- */

struct delegation *delegations_find(struct keycache *kc, struct span prefix)
{
    FOR_EACH_DELEGATION (d, kc)
        if (span_eq(buf_span(&d->prefix), prefix))
            return d;
    return NULL;
}

/* There are CLAIMS_MAX at most, and most calls need the one that was used last. */
uint64_t delegations_cover(struct keycache *kc, struct span key, enum purpose purpose)
{
    struct list *all = &kc->delegations.all;

    for (struct list *l = all->prev; l != all && kc->live; l = l->prev) {
        struct delegation *d = container_of(l, struct delegation, link);

        if (d->state != DELEGATION_HELD || !span_has_prefix(key, buf_span(&d->prefix)) ||
            (purpose == FOR_CHANGING && key.len == d->prefix.len))
            continue;
        d->used_us = batches_now_us(kc);
        list_move(all, l);
        return d->used_us < kc->delegations.usable_until_us ? d->held : 0;
    }
    return 0;
}

bool keycache_owns(struct keycache *kc, struct span key)
{
    bool owns;

    pthread_mutex_lock(&kc->lock);
    owns = delegations_cover(kc, key, FOR_READING) != 0 || keycache_has_changes(kc, key, true);
    pthread_mutex_unlock(&kc->lock);
    return owns;
}

/* --- wanting --- */

static void ban(struct keycache *kc, const struct delegation *d)
{
    uint64_t hash = hash_xxh3(buf_span(&d->prefix));

    kc->delegations.bans[hash % BANS_KEPT] = (struct ban){hash, batches_now_us(kc) + BAN_US};
}

bool delegations_ban_lasts(struct keycache *kc, struct span prefix)
{
    uint64_t hash = hash_xxh3(prefix);
    const struct ban *b = &kc->delegations.bans[hash % BANS_KEPT];

    return b->hash == hash && batches_now_us(kc) < b->until_us;
}

static void want(struct keycache *kc, struct span prefix)
{
    struct delegations *t = &kc->delegations;
    struct delegation *wanted;

    FOR_EACH_DELEGATION (d, kc)
        if (span_has_prefix(prefix, buf_span(&d->prefix)) &&
            (d->state != DELEGATION_RETURNING || prefix.len == d->prefix.len))
            return;
    batches_wake(kc);
    if (t->n == CLAIMS_MAX) { /* there is room when the directory is hot again */
        delegation_begin_return(kc, container_of(t->all.next, struct delegation, link));
        return;
    }
    wanted = malloc(sizeof(*wanted));
    if (wanted == NULL)
        return;
    *wanted = (struct delegation){.state = DELEGATION_WANTED};
    list_insert(&t->all, &wanted->link);
    t->n++;
    if (buf_set(&wanted->prefix, prefix) < 0)
        delegation_free(kc, wanted);
}

static struct heat *heat_of(struct keycache *kc, struct span prefix, uint64_t now_us)
{
    uint64_t hash = hash_xxh3(prefix);
    struct heat *h = &kc->delegations.heat[hash % HEAT_KEPT];

    if (h->hash != hash || now_us > h->since_us + HEAT_LASTS_US)
        *h = (struct heat){.hash = hash, .since_us = now_us};
    return h;
}

/* Wants the deepest directory that is hot. The ones above stay warm, and may follow. */
void delegations_warm(struct keycache *kc, struct span dir, enum purpose purpose)
{
    uint64_t now_us = batches_now_us(kc);
    bool has_chosen = false;

    if (!kc->live || kc->refusal < 0 || delegations_cover(kc, dir, FOR_READING) != 0)
        return;
    while (dir.len > CLAIM_PREFIX_LEN_MAX)
        dir = key_parent(dir);
    for (; dir.len > 0 && keycache_covers(kc, dir); dir = key_parent(dir)) {
        struct heat *h = heat_of(kc, dir, now_us);

        h->points += purpose == FOR_CHANGING ? POINTS_OF_CHANGE : 1;
        if (has_chosen) {
            h->points = (unsigned)min_u64(h->points, POINTS_WANTED / 2);
        } else if (h->points >= POINTS_WANTED && !delegations_ban_lasts(kc, dir)) {
            want(kc, dir);
            h->points = 0;
            has_chosen = true;
        }
    }
}

void delegation_ask(struct keycache *kc, struct delegation *d)
{
    TRANSITION(states, d->state, DELEGATION_ASKED);
    d->serial = ++kc->delegations.last_serial;
}

void delegation_grant(struct delegation *d)
{
    TRANSITION(states, d->state, DELEGATION_GRANTED);
}

void delegation_deny(struct keycache *kc, struct delegation *d)
{
    kc->status.n_denials++;
    ban(kc, d);
    delegation_begin_return(kc, d); /* some nodes may have granted it */
}

/* It guards the changes below too, so the delegations there go back without a flush. */
void delegation_hold(struct keycache *kc, struct delegation *d)
{
    TRANSITION(states, d->state, DELEGATION_HELD);
    d->held = ++kc->clock;
    d->used_us = batches_now_us(kc);
    kc->status.n_grants++;
    FOR_EACH_DELEGATION (below, kc) {
        if (below == d || !span_has_prefix(buf_span(&below->prefix), buf_span(&d->prefix)))
            continue;
        if (below->state == DELEGATION_HELD)
            TRANSITION(states, below->state, DELEGATION_RETURNING);
        else if (below->state == DELEGATION_WANTED)
            delegation_free(kc, below);
    }
}

/* --- returning --- */

/* A batch that is applied must still be cleared, or a replay would take others' work for a race. */
void delegation_begin_return(struct keycache *kc, struct delegation *d)
{
    struct span prefix = buf_span(&d->prefix);

    if (d->state == DELEGATION_WANTED) {
        delegation_free(kc, d);
        return;
    }
    if (d->state == DELEGATION_RETURNING)
        return;
    d->batch = d->state == DELEGATION_HELD ? kc->stored_serial : 0;
    if (d->state == DELEGATION_HELD &&
        (keycache_has_changes(kc, prefix, true) || moves_in_the_way(kc, prefix) != 0)) {
        d->batch = kc->last_serial;
        kc->open = NULL; /* so that changes elsewhere do not prolong the wait */
        batches_hurry(kc, d->batch);
    }
    TRANSITION(states, d->state, DELEGATION_RETURNING);
}

void delegation_recall(struct keycache *kc, struct delegation *d)
{
    kc->status.n_recalls += !d->is_recalled;
    d->is_recalled = true;
    ban(kc, d);
    delegation_begin_return(kc, d);
}

/* --- status --- */

/* A new name takes the place of the rarest. */
void delegations_note_recaller(struct keycache *kc, struct span name)
{
    struct recaller *all = kc->delegations.recallers, *r = all;

    while (r < all + RECALLERS_KEPT - 1 && r->n_recalls > 0 && !span_eq(buf_span(&r->name), name))
        r++;
    if (!span_eq(buf_span(&r->name), name)) {
        buf_fini(&r->name);
        r->n_recalls = 0;
        if (buf_set(&r->name, name) < 0)
            return;
    }
    for (r->n_recalls++; r > all && r[-1].n_recalls <= r->n_recalls; r--) {
        struct recaller rarer = r[-1];

        r[-1] = *r;
        *r = rarer;
    }
}

void keycache_each_delegation(struct keycache *kc, delegation_fn *visit, void *arg)
{
    pthread_mutex_lock(&kc->lock);
    FOR_EACH_DELEGATION (d, kc)
        if (d->state == DELEGATION_HELD || (d->state == DELEGATION_RETURNING && d->batch != 0))
            visit(arg, buf_span(&d->prefix), d->state == DELEGATION_RETURNING);
    pthread_mutex_unlock(&kc->lock);
}

void keycache_each_recaller(struct keycache *kc, recaller_fn *visit, void *arg)
{
    const struct recaller *r = kc->delegations.recallers;

    pthread_mutex_lock(&kc->lock);
    for (unsigned i = 0; i < RECALLERS_KEPT && r[i].n_recalls > 0; i++)
        visit(arg, buf_span(&r[i].name), r[i].n_recalls);
    pthread_mutex_unlock(&kc->lock);
}
