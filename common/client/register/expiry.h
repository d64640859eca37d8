/*
 * expiry.h - when a key expires (docs/internals/registers.md, Expiry). No I/O.
 *
 * An expiry is counted from a time that a majority of the nodes' clocks have not passed, and is due
 * once a majority has reached it. A minority of wrong clocks can thus only delay it. If the
 * clocks that are known disagree, it gets a *mark* of its ttl, and is dated anew once they tell
 * that it is too late.
 *
 * An expiry that is counted from a provisional time records its ttl too. If the clocks then jump
 * forward, it is postponed by that jump once it seems due.
 */
#ifndef KVFS_COMMON_CLIENT_REGISTER_EXPIRY_H
#define KVFS_COMMON_CLIENT_REGISTER_EXPIRY_H

#include "common/client/round/cluster_time.h"

#define TTL_S_MAX 2147483647u
#define EXPIRY_MARKS 1000 /* A mark is the nanoseconds within the microsecond; 0: none. */
/* In place of a mark, which then is the microseconds within the millisecond. No ttl is so long. */
#define EXPIRY_PROVISIONAL (EXPIRY_MARKS - 1)

/* Returns the expires_ns of a key that is to live this long; 0 if the clocks are not known yet. */
int64_t expiry_after(struct time_reading now, uint64_t ttl_ms);
bool expiry_is_due(int64_t expires_ns, struct time_reading now);
/* Returns how long a due key has yet to live, because clocks that were behind dated it; or 0. */
uint64_t expiry_postponement_ms(int64_t expires_ns, struct time_reading now);

static inline bool expiry_is_marked(int64_t expires_ns)
{
    return expires_ns % EXPIRY_MARKS != 0 && expires_ns % EXPIRY_MARKS != EXPIRY_PROVISIONAL;
}

/* Returns the longest ttl that a mark stands for. From 64 s on they are 3 % apart at most. */
uint64_t expiry_mark_ttl_ms(unsigned mark);

enum expiry_dating { DATED_WELL, DATED_IN_DOUBT, DATED_LATE };
enum expiry_dating expiry_dating(int64_t expires_ns, struct time_reading now);

#endif
