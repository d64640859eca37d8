/* file_age.c - takes each date for as late as the corrections of the clocks allow. */
#include "common/expiry/file_age.h"

#include <errno.h>
#include <string.h>

#define US_PER_S UINT64_C(1000000)
#define TIME_MAX_US (UINT64_C(1) << 60) /* so that no sum overflows */

/* Each node sees a correction at a slightly different time. */
static bool is_near(uint64_t a_us, uint64_t b_us)
{
    return max_u64(a_us, b_us) - min_u64(a_us, b_us) <= CLOCK_SKEW_WARNING_US;
}

bool corrections_add(struct corrections *past, struct time_correction c)
{
    struct time_correction *all = past->all;

    if (c.len_us == 0)
        return false;
    for (unsigned i = 0; i < past->n; i++)
        if (is_near(all[i].middle_us, c.middle_us) && is_near(all[i].len_us, c.len_us))
            return false;
    if (past->n == CORRECTIONS_MAX) {
        all[1].len_us = min_u64(all[0].len_us + all[1].len_us, TIME_MAX_US);
        all[1].middle_us = max_u64(all[0].middle_us, all[1].middle_us);
        memmove(all, all + 1, --past->n * sizeof(*all));
    }
    all[past->n++] = (struct time_correction){.len_us = min_u64(c.len_us, TIME_MAX_US),
                                              .middle_us = min_u64(c.middle_us, TIME_MAX_US)};
    return true;
}

void corrections_encode(struct buf *out, const struct corrections *past)
{
    buf_u8(out, (uint8_t)past->n);
    for (unsigned i = 0; i < past->n; i++) {
        buf_u64(out, past->all[i].len_us);
        buf_u64(out, past->all[i].middle_us);
    }
}

void corrections_decode(struct cursor *c, struct corrections *out)
{
    unsigned n = cursor_u8(c);

    for (out->n = 0; out->n < n && out->n < CORRECTIONS_MAX; out->n++) {
        struct time_correction *at = &out->all[out->n];

        at->len_us = cursor_u64(c);
        at->middle_us = cursor_u64(c);
        if (at->len_us > TIME_MAX_US || at->middle_us > TIME_MAX_US)
            c->err = -EBADMSG;
    }
    if (n > CORRECTIONS_MAX)
        c->err = -EBADMSG;
}

/* Clocks that were behind may have given any earlier date. The change has come before the jump. */
static uint64_t corrected_s(uint64_t changed_s, struct time_correction c)
{
    uint64_t end_s = (c.middle_us + c.len_us / 2) / US_PER_S + 1;

    if (changed_s > c.middle_us / US_PER_S)
        return changed_s;
    return min_u64(changed_s + c.len_us / US_PER_S + 1, end_s);
}

uint64_t age_first_day(uint32_t days, int64_t changed_s, const struct corrections *past,
                       struct time_reading now)
{
    uint64_t latest_s = changed_s > 0 ? (uint64_t)changed_s : 0;
    struct corrections known = *past;

    (void)corrections_add(&known, now.correction);
    for (unsigned i = 0; i < known.n; i++)
        latest_s = corrected_s(latest_s, known.all[i]);
    return latest_s / DAY_S + days + 1;
}
