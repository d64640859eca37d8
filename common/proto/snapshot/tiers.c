/* tiers.c - the periods of the schedule. */
#include "common/proto/snapshot/tiers.h"

#include <time.h>

#include "common/base/minmax.h"

#define HOUR_US UINT64_C(3600000000)
#define DAY_US (24 * HOUR_US)

static const struct {
    const char *word;
    uint64_t period_us, lead_us; /* how far a period had come at the start of 1970 */
} tiers[N_TIERS] = {
    [TIER_MANUAL] = {"manual", 0, 0},
    [TIER_HOURLY] = {"hourly", HOUR_US, 0},
    [TIER_DAILY] = {"daily", DAY_US, 0},
    [TIER_WEEKLY] = {"weekly", 7 * DAY_US, 3 * DAY_US},
};

const char *tier_word(enum tier t)
{
    return tiers[t].word;
}

struct tier_name tier_name_at(enum tier t, uint64_t now_us)
{
    time_t seconds = (time_t)(now_us / 1000000);
    struct tier_name name = {""};
    struct tm tm;

    if (gmtime_r(&seconds, &tm) == NULL)
        return name;
    if (t == TIER_HOURLY)
        (void)strftime(name.text, sizeof(name.text), "hourly-%Y-%m-%dT%H", &tm);
    else if (t == TIER_DAILY)
        (void)strftime(name.text, sizeof(name.text), "daily-%Y-%m-%d", &tm);
    else
        (void)strftime(name.text, sizeof(name.text), "weekly-%G-W%V", &tm);
    return name;
}

enum tier tier_of_name(struct span name)
{
    for (enum tier t = TIER_HOURLY; t < N_TIERS; t++) {
        struct span word = span_str(tiers[t].word);

        if (name.len > word.len && span_has_prefix(name, word) && name.data[word.len] == '-')
            return t;
    }
    return TIER_MANUAL;
}

enum tier tiers_due(const struct catalog *c, uint64_t now_us)
{
    for (enum tier t = TIER_HOURLY; t < N_TIERS; t++)
        if (c->keep[t] > 0 && catalog_find(c, span_str(tier_name_at(t, now_us).text)) == NULL)
            return t;
    return TIER_MANUAL;
}

bool tier_has_later(const struct catalog *c, enum tier t, uint64_t now_us)
{
    for (unsigned i = 0; i < c->n; i++)
        if (c->snaps[i].tier == t && c->snaps[i].time_us > now_us)
            return true;
    return false;
}

/* Returns when the tier's next snapshot is due, or was. A wrong clock may have dated some ahead. */
static uint64_t due_us(const struct catalog *c, enum tier t, uint64_t now_us)
{
    uint64_t at_us = c->scheduled_us;

    for (unsigned i = 0; i < c->n; i++) {
        const struct snap *s = &c->snaps[i];
        uint64_t end_us =
            s->time_us + tiers[t].period_us - (s->time_us + tiers[t].lead_us) % tiers[t].period_us;

        if (s->tier == t && s->state == SNAP_COMPLETE && end_us > at_us &&
            s->time_us <= now_us + SNAP_ABANDONED_US)
            at_us = end_us;
    }
    return at_us;
}

uint64_t tiers_overdue_us(const struct catalog *c, uint64_t now_us)
{
    uint64_t earliest_us = now_us;

    for (enum tier t = TIER_HOURLY; t < N_TIERS; t++)
        if (c->keep[t] > 0 && due_us(c, t, now_us) < earliest_us)
            earliest_us = due_us(c, t, now_us);
    return now_us - earliest_us;
}

struct snap *tiers_expired(const struct catalog *c, uint64_t earliest_us, uint64_t latest_us)
{
    uint32_t n_newer[N_TIERS] = {0};
    struct snap *oldest = NULL;

    for (unsigned i = c->n; i-- > 0;) {
        struct snap *s = &c->snaps[i];
        uint64_t now_us = min_u64(max_u64(s->time_us, earliest_us), latest_us);
        uint64_t apart_us = now_us > s->time_us ? now_us - s->time_us : s->time_us - now_us;

        if (s->state == SNAP_CREATING
                ? apart_us > SNAP_ABANDONED_US
                : c->keep[s->tier] > 0 && n_newer[s->tier]++ >= c->keep[s->tier])
            oldest = s;
    }
    return oldest;
}
