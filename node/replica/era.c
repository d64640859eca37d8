/*
 * era.c - a node begins an era on its own. Its peers see that in its floor, and follow. Clients
 * learn of it when their next ballot is refused.
 *
 * A node waits while a peer reports no clock, because that peer would take the era for a date. It
 * also waits while the time is provisional: the counters may be right, and the clocks behind.
 */
#include "node/replica/era.h"

#include <inttypes.h>

#include "common/base/log.h"
#include "common/base/minmax.h"
#include "node/replica/replica_impl.h"

/* There are only 1,024 eras, so the pause doubles each time: a lasting fault uses up few. */
#define FIRST_PAUSE_US UINT64_C(5000000)
#define DOUBLINGS_MAX 20U

uint64_t era_now_us(const struct replica *r)
{
    int64_t offset_us = atomic_load(&r->era.offset_us);

    return offset_us != 0 ? replica_now_us(r) + (uint64_t)offset_us
                          : r->opts.clock->wall_us(r->opts.clock);
}

uint64_t era_current(const struct replica *r)
{
    return ballot_era_start(promises_floor(r->promises));
}

static int enter(struct replica *r, uint64_t era, uint64_t now_us)
{
    int err;

    promises_lock_all(r->promises);
    err = promises_raise_all(r->promises, era + ballot_time_us(now_us));
    promises_unlock_all(r->promises);
    if (err == 0)
        r->era.entered = era;
    return err;
}

static void begin_next(struct replica *r, uint64_t floor, uint64_t now_us)
{
    uint64_t era = ballot_era_start(floor) + BALLOT_ERA_LEN;

    r->era.next_us = replica_now_us(r) + (FIRST_PAUSE_US << min_u64(r->era.n_begun, DOUBLINGS_MAX));
    if (enter(r, era, now_us) < 0)
        return; /* the store's watch reports a failing disk */
    r->era.n_begun++;
    log_event(EVENT_VERSIONS_AHEAD,
              "seconds=%" PRIu64 " era=%" PRIu64 " reason=\"a clock was wrong\" "
              "effect=\"dates return to the present\"",
              (ballot_time_us(floor) - now_us) / 1000000, era / BALLOT_ERA_LEN);
}

void era_follow_time(struct replica *r, struct time_reading time)
{
    uint64_t floor = promises_floor(r->promises);
    uint64_t highest = max_u64(atomic_load(&r->era.highest), ballot_era_start(floor));
    int64_t offset_us = (int64_t)(time.now_us - replica_now_us(r)), old_offset_us;

    if (time.basis == TIME_OWN_CLOCK)
        return;
    old_offset_us = atomic_exchange(&r->era.offset_us, offset_us);
    if (old_offset_us == 0 || imaxabs(offset_us - old_offset_us) > (int64_t)BALLOT_LEAD_MAX_US)
        guard_note_jump(r);
    if (!replica_votes(r))
        return;
    if (r->era.entered < highest && highest < BALLOT_COUNTER_MAX)
        (void)enter(r, highest, time.now_us); /* the next probe tries again */
    else if (time.basis == TIME_MAJORITY && !time.is_provisional &&
             replica_now_us(r) >= r->era.next_us &&
             ballot_time_us(floor) > time.latest_us + BALLOT_LEAD_MAX_US &&
             floor < BALLOT_COUNTER_MAX - BALLOT_ERA_LEN)
        begin_next(r, floor, time.now_us);
}
