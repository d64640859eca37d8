/* throttle.c - a window and a leaky bucket. */
#include "node/repair/throttle.h"

#include "common/base/minmax.h"

#define WINDOW_KEYS 256U
#define WINDOW_BYTES (8U << 20) /* a tree counts as 1 MiB, and holds up to 4 MiB at a time */
/* Under a rate, a window holds this fraction of a second: more than a busy node takes for a key. */
#define WINDOWS_PER_S 4U
#define RECORD_COST 256U
#define YIELD_BYTES_PER_S (16U << 20)
#define YIELD_KEYS_PER_S 2000U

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
    bool yields = t->layout->copy_rate == 0 && any_is_busy(t);

    t->rate = yields ? YIELD_BYTES_PER_S : t->layout->copy_rate;
    t->key_cost = yields ? YIELD_BYTES_PER_S / YIELD_KEYS_PER_S : RECORD_COST;
}

bool throttle_is_ahead(const struct throttle *t)
{
    return t->next_us > repair_now_us(t->part);
}

bool throttle_has_room(const struct throttle *t, uint64_t size)
{
    const struct window *w = &t->window;
    bool exceeds_rate =
        t->rate > 0 && w->n_bytes + size + w->n * t->key_cost > t->rate / WINDOWS_PER_S;

    return w->n == 0 || (!throttle_is_ahead(t) && !exceeds_rate && window_has_room(w, size));
}

static uint64_t charge(struct throttle *t, uint64_t n_bytes)
{
    uint64_t now = repair_now_us(t->part);

    if (t->rate == 0)
        return t->next_us;
    if (t->next_us + PACE_SLACK_US < now)
        t->next_us = now - PACE_SLACK_US;
    t->next_us += n_bytes * 1000000 / t->rate;
    return t->next_us;
}

void throttle_begin_key(struct throttle *t, uint64_t size)
{
    uint64_t first = min_u64(size, CHUNK_SIZE);

    t->prepaid += first;
    (void)charge(t, t->key_cost + first);
}

uint64_t throttle_charge(struct throttle *t, uint64_t n_bytes)
{
    uint64_t paid = min_u64(t->prepaid, n_bytes);

    t->prepaid -= paid;
    return charge(t, n_bytes - paid);
}

void throttle_end_key(struct throttle *t)
{
    uint64_t unused = t->prepaid - min_u64(t->prepaid, t->window.n_bytes);

    t->prepaid -= unused;
    if (t->rate > 0)
        t->next_us -= min_u64(t->next_us, unused * 1000000 / t->rate);
}
