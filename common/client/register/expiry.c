/* expiry.c - dates expiries. */
#include "common/client/register/expiry.h"

#include "common/base/minmax.h"

uint64_t expiry_mark_ttl_ms(unsigned mark)
{
    return UINT64_C(1000) * (mark < 64 ? mark : (uint64_t)(32 + mark % 32) << (mark / 32 - 1));
}

/* Returns 0 if the ttl is too long for a mark. */
static unsigned mark_for(uint64_t ttl_ms)
{
    unsigned mark = 1;

    while (mark > 0 && expiry_mark_ttl_ms(mark) < ttl_ms)
        mark = (mark + 1) % EXPIRY_PROVISIONAL;
    return mark;
}

static uint64_t recorded_ttl_ms(int64_t expires_ns)
{
    bool is_provisional = expires_ns % EXPIRY_MARKS == EXPIRY_PROVISIONAL;

    return expiry_mark_ttl_ms((is_provisional ? expires_ns / 1000 : expires_ns) % EXPIRY_MARKS);
}

int64_t expiry_after(struct time_reading now, uint64_t ttl_ms)
{
    const uint64_t last_us = INT64_MAX / 1000 - EXPIRY_MARKS;
    uint64_t from_us = now.latest_us + now.latest_error_us;
    uint64_t at_us = min_u64(from_us + min_u64(ttl_ms, last_us / 1000) * 1000, last_us);

    if (now.basis == TIME_OWN_CLOCK)
        return 0;
    if (time_is_disputed(now))
        return (int64_t)(at_us * 1000 + mark_for(ttl_ms));
    if (!now.is_provisional)
        return (int64_t)(at_us * 1000);
    at_us += (mark_for(ttl_ms) + EXPIRY_MARKS - at_us % EXPIRY_MARKS) % EXPIRY_MARKS;
    return (int64_t)(at_us * 1000 + EXPIRY_PROVISIONAL);
}

uint64_t expiry_postponement_ms(int64_t expires_ns, struct time_reading now)
{
    uint64_t at_us = (uint64_t)expires_ns / 1000, ttl_ms = recorded_ttl_ms(expires_ns);
    uint64_t corrected_us = at_us + now.correction.len_us;
    uint64_t reached_us = time_surely_reached_us(now);

    if (at_us > now.correction.middle_us + ttl_ms * 1000 || corrected_us <= reached_us)
        return 0;
    return min_u64((corrected_us - reached_us) / 1000 + 1, ttl_ms);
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
    return expires_ns > 0 && (uint64_t)expires_ns / 1000 <= time_surely_reached_us(now);
}
