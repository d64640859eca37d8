/*
 * reuse.h - which idle connections a call may use: one rule for the channels and libcurl's pool,
 * on every loop. Private to common/transport. Pure.
 *
 * A connection can die in silence, as when this machine gets another address, and a request on it
 * then waits for its whole timeout. A loop that was idle meanwhile cannot know that. So the limits
 * come with each call, from the health table that all loops share.
 */
#ifndef KVFS_COMMON_TRANSPORT_REUSE_H
#define KVFS_COMMON_TRANSPORT_REUSE_H

#include "common/base/minmax.h"
#include "common/transport/transport.h"

#define REUSE_IDLE_MAX_US 118000000U /* a firewall may drop a connection that idles longer */

/* The earliest times that a connection may have, by clock->mono_us. */
struct reuse_limits {
    uint64_t opened_us;
    uint64_t rested_us; /* the end of its last exchange */
};

static inline struct reuse_limits reuse_limits_of(const struct call *c, uint64_t now_us)
{
    uint64_t idle_limit_us = now_us - min_u64(now_us, REUSE_IDLE_MAX_US);

    return (struct reuse_limits){c->fresh_us, max_u64(c->suspect_us, idle_limit_us)};
}

static inline bool reuse_allows(struct reuse_limits limits, uint64_t opened_us, uint64_t rested_us)
{
    return opened_us >= limits.opened_us && rested_us >= limits.rested_us;
}

/*
 * Converts a limit to an age for libcurl, which rounds ages down to whole seconds and takes 0 for
 * no limit. So libcurl observes a limit only from two seconds after it.
 */
static inline long reuse_curl_age_s(uint64_t limit_us, uint64_t now_us)
{
    return now_us < limit_us + 2000000 ? 1 : (long)((now_us - limit_us) / 1000000) - 1;
}

#endif
