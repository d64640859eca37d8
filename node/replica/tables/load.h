/* load.h - whether clients keep this replica busy, so that repair can yield. Any thread. */
#ifndef KVFS_NODE_REPLICA_TABLES_LOAD_H
#define KVFS_NODE_REPLICA_TABLES_LOAD_H

#include "common/base/clock.h"
#include "common/proto/message.h"

#define LOAD_BUSY_REQUESTS 32U /* within the window */
#define LOAD_WINDOW_US 1000000U
#define LOAD_STRAGGLERS 8U /* requests that may arrive after a majority has answered them */

struct load {
    _Atomic unsigned n_requests;
    _Atomic uint64_t window_end_us, busy_until_us;
};

/* False for all that a bulk copy sends in the common case, or it would slow itself down. */
static inline bool load_counts(const struct message *m)
{
    if (m->flags & (MSG_RESTORE | MSG_RECORD_ONLY))
        return false;
    if (m->kind == MSG_READ)
        return ballot_is_none(m->pin);
    return m->kind == MSG_ACCEPT || m->kind == MSG_STAGE || m->kind == MSG_LIST;
}

/* A long listing asks for the largest pages, of which only a few fit in a window. */
static inline bool load_is_heavy(const struct message *m)
{
    return m->kind == MSG_LIST && m->limit >= LIST_LIMIT_MAX;
}

static inline void load_note(struct load *l, struct clock *clock, const struct message *m)
{
    uint64_t now;

    if (!load_counts(m) || (++l->n_requests % LOAD_BUSY_REQUESTS != 0 && !load_is_heavy(m)))
        return;
    now = clock->mono_us(clock);
    if (now < l->window_end_us)
        l->busy_until_us = now + LOAD_WINDOW_US;
    l->window_end_us = now + LOAD_WINDOW_US;
}

static inline bool load_is_busy(const struct load *l, struct clock *clock)
{
    return clock->mono_us(clock) < l->busy_until_us;
}

/* Work whose own requests count must judge the load by its pauses. This is the start of one. */
struct load_mark {
    unsigned n_requests;
    uint64_t at_us;
};

static inline struct load_mark load_mark(const struct load *l, struct clock *clock)
{
    return (struct load_mark){l->n_requests, clock->mono_us(clock)};
}

static inline bool load_was_busy(struct load_mark from, struct load_mark to)
{
    uint64_t n = to.n_requests - from.n_requests;

    return n > LOAD_STRAGGLERS &&
           n * LOAD_WINDOW_US >= LOAD_BUSY_REQUESTS * (to.at_us - from.at_us);
}

#endif
