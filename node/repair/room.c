/* room.c - accounts for the room that copies take, and spaces the trials. */
#include "node/repair/room.h"

#include <assert.h>

#include "common/base/minmax.h"

#define TRIAL_PAUSE_MIN_US UINT64_C(100000)
#define TRIAL_PAUSE_MAX_US UINT64_C(600000000)
#define TRIALS_COUNTED 7U                     /* each makes the pause four times as long */
#define OVERSIZED_PAUSE_US UINT64_C(10000000) /* at least, if the report explains the refusal */

static bool fits(const struct room *r, uint64_t len)
{
    return len <= r->reported - min_u64(r->reported, r->granted);
}

static void note_waiting(struct room *r, uint64_t len)
{
    r->awaited_len = r->awaited_len == 0 ? len : min_u64(r->awaited_len, len);
}

static bool is_trial_due(const struct room *r, uint64_t now_us)
{
    return !r->has_trial && now_us >= r->trial_us;
}

void room_report(struct room *r, uint64_t n_bytes)
{
    r->reported = n_bytes;
    if (n_bytes < r->refused_len) /* the store does tell when it is full */
        r->refused_len = 0;
}

bool room_take(struct room *r, uint64_t len, uint64_t now_us, struct room_grant *out)
{
    bool is_trial = r->refused_len > 0 || !fits(r, len);

    assert(len > 0);
    if (is_trial && !is_trial_due(r, now_us)) {
        note_waiting(r, len);
        return false;
    }
    r->has_trial |= is_trial;
    r->granted += is_trial ? 0 : len;
    *out = (struct room_grant){len, is_trial};
    return true;
}

static void note_refusal(struct room *r, struct room_grant g, uint64_t now_us)
{
    bool seemed_to_fit = g.len <= r->reported;
    uint64_t pause_us;

    if (g.is_trial && r->n_trials < TRIALS_COUNTED)
        r->n_trials++;
    pause_us = min_u64(TRIAL_PAUSE_MIN_US << 2 * r->n_trials, TRIAL_PAUSE_MAX_US);
    r->trial_us = now_us + max_u64(pause_us, seemed_to_fit ? 0 : OVERSIZED_PAUSE_US);
    if (seemed_to_fit)
        r->refused_len = max_u64(r->refused_len, g.len);
    note_waiting(r, g.len);
}

void room_release(struct room *r, struct room_grant *g, enum room_outcome outcome, uint64_t now_us)
{
    if (g->len == 0)
        return;
    if (g->is_trial)
        r->has_trial = false;
    else
        r->granted -= g->len;
    if (outcome == ROOM_REFUSED) {
        note_refusal(r, *g, now_us);
    } else if (outcome == ROOM_USED && g->is_trial) {
        r->refused_len = 0;
        r->n_trials = 0;
    } else if (outcome == ROOM_USED) {
        r->reported -= min_u64(r->reported, g->len);
    }
    *g = (struct room_grant){0};
}

bool room_suffices(struct room *r, uint64_t len)
{
    if (!fits(r, len))
        note_waiting(r, len);
    return fits(r, len);
}

bool room_has_returned(struct room *r, uint64_t now_us)
{
    if (r->awaited_len == 0 || !fits(r, r->awaited_len) ||
        (r->refused_len > 0 && !is_trial_due(r, now_us)))
        return false;
    r->awaited_len = 0;
    return true;
}
