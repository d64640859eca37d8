/* cleanup.c - erases half of the time, and keeps a leaving node until its readers have moved on. */
#include "node/upkeep/cleanup.h"

#include <string.h>

#include "common/base/log.h"
#include "common/base/minmax.h"
#include "common/client/round/prober.h"
#include "node/store/feature.h"

#define IDLE_US 3600000000U
#define RETRY_US 1000000U
#define DRAIN_POLL_US 250000U
#define DRAIN_MIN_US 1000000U    /* two probes of an idle client, which may know no other node */
#define DRAIN_QUIET_US 16000000U /* a client that still needs a tree renews it every 12 s */
#define DRAIN_MAX_US 300000000U

/* True while clients may still need this node, for the layout or to copy leased trees from. */
static bool is_draining(const struct cleanup *c, const struct layout *l, uint64_t now)
{
    uint64_t used_us = max_u64(c->begun_us, replica_foreign_use_us(c->replica));
    uint64_t until_us = c->begun_us + prober_idle_interval_us(l, DRAIN_MIN_US);

    if (replica_n_leases(c->replica) > 0)
        until_us = max_u64(until_us, used_us + DRAIN_QUIET_US);
    return !ring_has(l->ring, c->self) && now < min_u64(until_us, c->begun_us + DRAIN_MAX_US);
}

/* A node that leaves must stay until no shard of the others depends on its blocks. */
static bool awaits_check(const struct cleanup *c, const struct layout *l)
{
    const struct parity *p = replica_parity(c->replica);

    return ring_has(l->ring, c->self) && ring_n_members(l->ring) < layout_n_members(l) &&
           p->store->pledges != NULL && feature_is_used(p->store, FEATURE_SHARDS) &&
           p->checked != replica_parity_digest(c->replica);
}

static int erase_some(struct cleanup *c)
{
    int err = replica_erase(c->replica, &c->erasure);

    if (err < 0 && err != c->err)
        log_event(EVENT_CLEANUP_FAILED, "error=%s", log_text(strerror(-err)));
    c->err = err;
    return err;
}

int cleanup_step(struct cleanup *c, struct bg_step *step)
{
    const struct layout *l = replica_layout(c->replica);
    uint64_t now = c->clock->mono_us(c->clock);
    bool done;

    /* A reverted store may hold keys that it had erased since. */
    if (l->phase != LAYOUT_CLEANUP && !replica_was_reverted(c->replica)) {
        c->err = 0;
        c->awaits_check = false;
        step->pause_us = IDLE_US;
        return BG_IDLE;
    }
    if (c->erasure.epoch != l->epoch)
        c->begun_us = now;
    if (erase_some(c) < 0) {
        step->pause_us = RETRY_US;
        return c->err;
    }
    step->n_done = c->erasure.progress.keys_done;
    if (c->erasure.epoch != l->epoch)
        return BG_WORKING; /* another layout was installed meanwhile */
    done = c->erasure.done && !is_draining(c, l, now);
    c->awaits_check = done && l->phase == LAYOUT_CLEANUP && awaits_check(c, l);
    done = done && !c->awaits_check;
    if (l->phase == LAYOUT_CLEANUP)
        replica_report(c->replica, l->epoch, done, &c->erasure.progress);
    if (!c->erasure.done)
        step->pause_us = c->clock->mono_us(c->clock) - now;
    else
        step->pause_us = done ? IDLE_US : DRAIN_POLL_US;
    return done ? BG_IDLE : BG_WORKING;
}

void cleanup_fini(struct cleanup *c)
{
    buf_fini(&c->erasure.pos);
}
