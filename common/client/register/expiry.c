/* expiry.c - dates expiries. */
#include "common/client/register/expiry.h"

#include "common/base/minmax.h"

uint64_t expiry_mark_ttl_ms(unsigned mark)
{
    return UINT64_C(1000) * (mark < 64 ? mark : (uint64_t)(32 + mark % 32) << (mark / 32 - 1));
}

int64_t expiry_after(struct time_reading now, uint64_t ttl_ms)
{
    const uint64_t last_us = INT64_MAX / 1000 - 1;
    uint64_t at_us = min_u64(now.latest_us + min_u64(ttl_ms, last_us / 1000) * 1000, last_us);
    unsigned mark = now.latest_us - now.reached_us > CLOCK_SKEW_WARNING_US;

    if (now.basis == TIME_OWN_CLOCK)
        return 0;
    while (mark > 0 && expiry_mark_ttl_ms(mark) < ttl_ms)
        mark = (mark + 1) % EXPIRY_MARKS;
    return (int64_t)(at_us * 1000 + mark);
}

enum expiry_dating expiry_dating(int64_t expires_ns, struct time_reading now)
{
    uint64_t at_us = (uint64_t)expires_ns / 1000;
    uint64_t longest_us =
        expiry_mark_ttl_ms(expires_ns % EXPIRY_MARKS) * 1000 + CLOCK_SKEW_WARNING_US;

    if (!expiry_is_marked(expires_ns) || at_us <= now.reached_us + longest_us)
        return DATED_WELL;
    return now.basis != TIME_OWN_CLOCK && at_us > now.latest_us + longest_us ? DATED_LATE
                                                                             : DATED_IN_DOUBT;
}

bool expiry_is_due(int64_t expires_ns, struct time_reading now)
{
    return expires_ns > 0 && (uint64_t)expires_ns / 1000 <= now.reached_us;
}
