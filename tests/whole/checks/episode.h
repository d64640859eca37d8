/* episode.h - records when a condition held, so that a check can tell what a call has met. */
#ifndef KVFS_TESTS_WHOLE_CHECKS_EPISODE_H
#define KVFS_TESTS_WHOLE_CHECKS_EPISODE_H

#include <assert.h>

#include "tests/whole/sched/vt.h"

/* limits.md: how long clients may take to notice that a fault has ended. */
#define EPISODE_AFTERMATH_US (3 * VT_S)

static inline uint64_t earlier_by(uint64_t us, uint64_t span_us)
{
    return us > span_us ? us - span_us : 0;
}

/* {0} has never held. Beginnings and ends nest. */
struct episode {
    unsigned depth;
    uint64_t begun_us, ended_us;
};

static inline void episode_begin(struct episode *e)
{
    if (e->depth++ == 0)
        e->begun_us = vt_now();
}

static inline void episode_end(struct episode *e)
{
    assert(e->depth > 0);
    e->depth--;
    e->ended_us = vt_now();
}

/* True if it held at any time since then, or shortly before. */
static inline bool episode_touches(const struct episode *e, uint64_t since_us)
{
    return e->depth > 0 || (e->ended_us != 0 && e->ended_us + EPISODE_AFTERMATH_US >= since_us);
}

#endif
