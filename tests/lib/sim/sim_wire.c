/*
 * sim_wire.c - links with a rate. The packets on a link share it equally, as TCP connections do,
 * and what one cannot use because of its other link goes to the rest.
 */
#include "common/base/minmax.h"
#include "tests/lib/sim/sim.h"

#define TICK_US 1000U
#define SHARING_PASSES 3U
#define HEADERS_LEN 200U /* of TCP and HTTP */

static struct sim_transit *transit_at(struct list *link)
{
    return container_of(link, struct sim_transit, link);
}

static bool can_move(const struct sim *s, const struct sim_transit *t)
{
    return t->n_left > 0 && *t->blocked_until_us[0] <= s->now_us &&
           *t->blocked_until_us[1] <= s->now_us;
}

static void share_once(struct sim *s)
{
    for (struct list *at = s->transits.next; at != &s->transits; at = at->next) {
        struct sim_transit *t = transit_at(at);

        t->is_sharing = can_move(s, t) && t->from->up.budget > 0 && t->to->down.budget > 0;
        t->from->up.n_sharing += t->is_sharing;
        t->to->down.n_sharing += t->is_sharing;
    }
    for (struct list *at = s->transits.next; at != &s->transits; at = at->next) {
        struct sim_transit *t = transit_at(at);
        struct sim_direction *up = &t->from->up, *down = &t->to->down;
        uint64_t n;

        if (!t->is_sharing)
            continue;
        n = min_u64(up->budget / up->n_sharing--, down->budget / down->n_sharing--);
        n = min_u64(n, t->n_left);
        t->n_left -= n;
        up->budget -= n;
        up->n_bytes += n;
        down->budget -= n;
        down->n_bytes += n;
    }
}

static uint64_t bytes_per_tick(const struct sim_link *l)
{
    return (uint64_t)l->mbit * TICK_US / 8;
}

static void on_tick(struct timer *timer)
{
    struct sim *s = container_of(timer, struct sim, wire_tick);

    for (struct list *at = s->transits.next; at != &s->transits; at = at->next) {
        struct sim_transit *t = transit_at(at);

        t->from->up.budget = bytes_per_tick(t->from);
        t->to->down.budget = bytes_per_tick(t->to);
    }
    for (unsigned i = 0; i < SHARING_PASSES; i++)
        share_once(s);
    for (struct list *at = s->transits.next, *next; at != &s->transits; at = next) {
        next = at->next;
        if (transit_at(at)->n_left == 0) {
            list_remove(at);
            transit_at(at)->crossed(transit_at(at));
        }
    }
    if (!list_empty(&s->transits))
        sim_timer_set(s, timer, s->now_us + TICK_US, NULL);
}

void sim_transit_begin(struct sim *s, struct sim_transit *t, uint64_t n_bytes)
{
    t->n_left = n_bytes + HEADERS_LEN;
    list_insert(&s->transits, &t->link);
    s->wire_tick.fire = on_tick;
    if (s->wire_tick.slot == 0)
        sim_timer_set(s, &s->wire_tick, s->now_us + TICK_US, NULL);
}
