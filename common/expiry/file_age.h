/*
 * file_age.h - tells whether a file is old enough for an expiry rule, although clocks may have been
 * wrong (docs/internals/expiry.md). Pure.
 */
#ifndef KVFS_COMMON_EXPIRY_FILE_AGE_H
#define KVFS_COMMON_EXPIRY_FILE_AGE_H

#include "common/base/buf.h"
#include "common/client/round/cluster_time.h"

#define DAY_S 86400
#define CORRECTIONS_MAX 16U

/* The times that NTP has set the cluster's clocks forward, oldest first. {0}: never. */
struct corrections {
    unsigned n;
    struct time_correction all[CORRECTIONS_MAX];
};

/* Returns false if the list has it already, or it is none. A full list joins its oldest two. */
bool corrections_add(struct corrections *past, struct time_correction c);
void corrections_encode(struct buf *out, const struct corrections *past);
void corrections_decode(struct cursor *c, struct corrections *out); /* may set c->err */

/* False while the clocks cannot tell any file's age. */
static inline bool age_is_known(struct time_reading now)
{
    return now.basis != TIME_OWN_CLOCK && !time_is_disputed(now);
}

/* False also while NTP may yet set the clocks back. Only then may a node delete by age. */
static inline bool age_is_certain(struct time_reading now)
{
    return age_is_known(now) && !now.is_provisional;
}

/* Returns the day that has surely begun. Days count from 1970, in UTC. */
static inline uint64_t day_reached(struct time_reading now)
{
    return time_surely_reached_us(now) / 1000000 / DAY_S;
}

/* Returns the first day that begins surely over `days` after a change with this date. */
uint64_t age_first_day(uint32_t days, int64_t changed_s, const struct corrections *past,
                       struct time_reading now);

#endif
