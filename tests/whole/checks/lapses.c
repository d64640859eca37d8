/* lapses.c - looks into the mounts' caches, so that faults excuse only what was deferred. */
#include "tests/whole/checks/lapses.h"

#include "common/base/minmax.h"
#include "common/keycache/impl.h"
#include "fs/file/file.h"
#include "tests/whole/checks/reach.h"
#include "tests/whole/machines/mounts.h"
#include "tests/whole/report/tally.h"
#include "tests/whole/report/trace.h"
#include "tests/whole/sched/replaces.h"
#include "tests/whole/trees/trees.h"

static uint64_t lapsed_us;  /* of any mount, most recently */
static uint64_t stalled_us; /* until when a recall may have to wait */
static struct timeline stalled_recalls;

static bool is_hindered(const struct session *s)
{
    return s->process->state == VT_ENDED || s->has_lost_tree ||
           may_have_lacked_quorum(s->seat, vt_now()) || episode_touches(&world.full, vt_now()) ||
           timeline_overlap(&world.slow_transfers, earlier_by(vt_now(), VT_S)).total_us > 0;
}

static void review(struct session *s)
{
    struct deferring *d = &s->deferring;
    bool was_lapsing = d->is_lapsing;

    if (d->cache == NULL)
        return;
    if (d->cache->delegations.n > 0)
        d->held_us = vt_now();
    if (d->held_us + DELEGATION_EXPIRY_US > vt_now() && is_hindered(s))
        stalled_us = vt_now() + DELEGATION_EXPIRY_US;
    d->is_lapsing = !list_empty(&d->cache->batches) && (was_lapsing || is_hindered(s));
    if (list_empty(&d->cache->batches))
        d->flushed_us = vt_now();
    if (d->is_lapsing)
        lapsed_us = d->lapsed_us = vt_now();
    if (d->is_lapsing && !was_lapsing) {
        trace(TRACE_CALLS, "%s may fail to flush in time", s->seat->machine->name);
        tally_add(TOPIC_EXCUSE, "times that a mount may have failed to flush in time", 1);
        trees_note_lapse(s);
    }
    if (s->process->state == VT_ENDED)
        d->cache = NULL;
}

void lapses_note_end(struct session *s)
{
    review(s);
}

void lapses_sample(uint64_t previous_us)
{
    for (struct seat *s = world.seats; s <= world.seats + world.n_seats; s++)
        if (s->session != NULL)
            review(s->session);
    if (stalled_us != 0 && world.node_started_us + DELEGATION_USABLE_US > vt_now())
        stalled_us = max_u64(stalled_us, vt_now());
    if (stalled_us >= vt_now())
        timeline_add(&stalled_recalls, previous_us);
}

REPLACES(delegation_ask);
void __wrap_delegation_ask(struct keycache *kc, struct delegation *d)
{
    struct session *s = session_of_thread();

    s->deferring.cache = kc;
    stalled_us = max_u64(stalled_us, 1);
    __real_delegation_ask(kc, d);
}

REPLACES(delegation_hold);
void __wrap_delegation_hold(struct keycache *kc, struct delegation *d)
{
    trace(TRACE_CALLS, "holds %.*s", (int)d->prefix.len, (const char *)d->prefix.data);
    tally_add(TOPIC_WORLD, "a delegation", 1);
    session_of_thread()->deferring.held_us = vt_now();
    __real_delegation_hold(kc, d);
}

REPLACES(delegation_recall);
void __wrap_delegation_recall(struct keycache *kc, struct delegation *d)
{
    if (d->state == DELEGATION_HELD)
        trace(TRACE_CALLS, "returns %.*s", (int)d->prefix.len, (const char *)d->prefix.data);
    tally_add(TOPIC_WORLD, "a recall of deferred changes",
              d->state == DELEGATION_HELD && keycache_has_changes(kc, buf_span(&d->prefix), true));
    __real_delegation_recall(kc, d);
}

/* With write-behind, any barrier publishes overwrites as `kvfs --sync` does. */
REPLACES(fs_barrier);
int __wrap_fs_barrier(struct fs *fs, struct caller *who, enum barrier_kind kind)
{
    struct session *s = session_of_thread();
    int err;

    if (!mode_is_write_behind(s->seat->mode))
        return __real_fs_barrier(fs, who, kind);
    episode_begin(&s->sync);
    err = __real_fs_barrier(fs, who, kind);
    episode_end(&s->sync);
    return err;
}

/* A mount that stops with deferred changes discards them. */
REPLACES(keycache_free);
void __wrap_keycache_free(struct keycache *kc)
{
    struct session *s = session_of_thread();

    if (s != NULL) {
        review(s);
        s->deferring.cache = NULL;
    }
    __real_keycache_free(kc);
}

bool may_have_lapsed(const struct session *s, uint64_t changed_us)
{
    return s != NULL && (s->deferring.is_lapsing ||
                         (s->deferring.lapsed_us != 0 && s->deferring.lapsed_us >= changed_us));
}

bool may_any_have_lapsed(uint64_t changed_us)
{
    return lapsed_us != 0 && lapsed_us + 10 * VT_MS >= changed_us;
}

bool has_held_delegation(const struct session *s, uint64_t since_us)
{
    const struct deferring *d = &s->deferring;

    return (d->cache != NULL && (d->cache->delegations.n > 0 || !list_empty(&d->cache->batches))) ||
           (d->held_us != 0 && d->held_us >= since_us);
}

bool is_delegated_to(const struct session *s, const char *key)
{
    if (s->deferring.cache == NULL)
        return false;
    FOR_EACH_DELEGATION (d, s->deferring.cache)
        if (d->state == DELEGATION_HELD && span_has_prefix(span_str(key), buf_span(&d->prefix)))
            return true;
    return false;
}

const struct timeline *lapses_stalled_recalls(void)
{
    return &stalled_recalls;
}
