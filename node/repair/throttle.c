/* throttle.c - a window, and a leaky bucket of bytes or of time. */
#include "node/repair/throttle.h"

#include "common/base/minmax.h"

#define WINDOW_KEYS 256U
#define WINDOW_BYTES (8U << 20) /* a tree in its turn counts as 1 MiB, and holds up to 4 MiB */
/* Under a rate, a window holds this fraction of a second: more than a busy node takes for a key. */
#define WINDOWS_PER_S 4U
#define RECORD_COST 256U
/* A client's request may wait behind a whole window, so a share uses only this fraction of it. */
#define SHARE_WINDOW_PARTS 4U

void throttle_init(struct throttle *t, const struct repair_part *part, const struct layout *layout)
{
    t->part = part;
    t->layout = layout;
    window_init(&t->window, t, WINDOW_KEYS, WINDOW_BYTES);
}

static bool any_is_busy(const struct throttle *t)
{
    for (unsigned i = 0; i < t->layout->n_nodes; i++)
        if (t->part->peers[i].busy && layout_is_member(t->layout, i))
            return true;
    return false;
}

void throttle_update(struct throttle *t)
{
    if (t->layout->copy_rate > 0)
        t->mode = THROTTLE_RATE;
    else
        t->mode = any_is_busy(t) ? THROTTLE_SHARE : THROTTLE_OFF;
}

bool throttle_is_ahead(const struct throttle *t)
{
    return t->next_us > repair_now_us(t->part);
}

static uint64_t bytes_max(const struct throttle *t)
{
    if (t->mode == THROTTLE_RATE)
        return min_u64(WINDOW_BYTES, t->layout->copy_rate / WINDOWS_PER_S);
    return t->mode == THROTTLE_SHARE ? WINDOW_BYTES / SHARE_WINDOW_PARTS : WINDOW_BYTES;
}

bool throttle_may_grow(const struct throttle *t, uint64_t size)
{
    return !throttle_is_ahead(t) && t->window.n_bytes + size <= bytes_max(t);
}

bool throttle_has_room(const struct throttle *t, uint64_t size)
{
    unsigned n = t->window.n;

    if (n >= (t->mode == THROTTLE_SHARE ? WINDOW_KEYS / SHARE_WINDOW_PARTS : WINDOW_KEYS))
        return false;
    return n == 0 || throttle_may_grow(t, size + (t->mode == THROTTLE_RATE ? n * RECORD_COST : 0));
}

static void charge_bytes(struct throttle *t, uint64_t n_bytes)
{
    uint64_t now = repair_now_us(t->part);

    if (t->mode != THROTTLE_RATE)
        return;
    if (t->next_us + PACE_SLACK_US < now)
        t->next_us = now - PACE_SLACK_US;
    t->next_us += n_bytes * 1000000 / t->layout->copy_rate;
}

/* Call when a piece of work has ended. One that ends during a rest was work all the same. */
static void charge_time(struct throttle *t)
{
    uint64_t now = repair_now_us(t->part);

    if (t->mode == THROTTLE_SHARE) {
        if (now > t->next_us) /* the last rest is over */
            t->resumed_us = max_u64(t->resumed_us, t->next_us);
        /* If a transfer's pause counted as work, two of them would triple each other's rests. */
        if (t->paused_until_us != 0 && now >= t->paused_until_us) {
            t->resumed_us = max_u64(t->resumed_us, t->paused_until_us);
            t->paused_until_us = 0;
        }
        t->next_us = max_u64(t->next_us, now + repair_rest_us(now - t->resumed_us));
    } else {
        t->resumed_us = now;
    }
}

static void prepay(struct throttle *t, uint64_t size)
{
    t->prepaid += min_u64(size, CHUNK_SIZE);
    charge_bytes(t, min_u64(size, CHUNK_SIZE));
}

void throttle_begin_key(struct throttle *t, uint64_t size)
{
    charge_bytes(t, RECORD_COST);
    prepay(t, size);
    if (t->window.n == 1)
        t->resumed_us = repair_now_us(t->part);
}

void throttle_grow(struct throttle *t, struct window_slot *slot, uint64_t size)
{
    window_grow(slot, size);
    prepay(t, size);
}

uint64_t throttle_charge(struct throttle *t, uint64_t n_bytes)
{
    uint64_t paid = min_u64(t->prepaid, n_bytes);

    t->prepaid -= paid;
    charge_bytes(t, n_bytes - paid);
    if (n_bytes > INLINE_VALUE_MAX) /* less is charged when its key ends */
        charge_time(t);
    if (t->mode == THROTTLE_SHARE && t->paused_until_us == 0 && throttle_is_ahead(t))
        t->paused_until_us = t->next_us;
    return t->next_us;
}

void throttle_end_key(struct throttle *t)
{
    uint64_t unused = t->prepaid - min_u64(t->prepaid, t->window.n_bytes);

    t->prepaid -= unused;
    charge_time(t);
    if (t->mode == THROTTLE_RATE)
        t->next_us -= min_u64(t->next_us, unused * 1000000 / t->layout->copy_rate);
}
