/*
 * tiers.h - what the schedule in a catalog asks for at a given time. Pure.
 *
 * A tier has one snapshot in each of its periods: an hour, a day or a week from Monday, in UTC. The
 * name tells the period, so of all nodes that find it due, one adds it to the catalog.
 */
#ifndef KVFS_COMMON_PROTO_SNAPSHOT_TIERS_H
#define KVFS_COMMON_PROTO_SNAPSHOT_TIERS_H

#include "common/proto/snapshot/catalog.h"

/* A snapshot that is being created is given up after so long without a heartbeat. */
#define SNAP_ABANDONED_US 60000000u
/* Of all tiers together, which leaves room for other snapshots. */
#define TIERS_KEEP_MAX 900u

struct tier_name {
    char text[32];
};

const char *tier_word(enum tier t); /* "manual", "hourly", ... */
/* Returns "hourly-2026-03-01T14", "daily-2026-03-01" or "weekly-2026-W09". */
struct tier_name tier_name_at(enum tier t, uint64_t now_us);
/* Returns the tier whose names begin like this one. */
enum tier tier_of_name(struct span name);

/* Returns a tier that lacks the snapshot of its present period; TIER_MANUAL: none does. */
enum tier tiers_due(const struct catalog *c, uint64_t now_us);
/* True if the tier has a snapshot that is dated later, so that one of the two dates is wrong. */
bool tier_has_later(const struct catalog *c, enum tier t, uint64_t now_us);
/* Returns for how long the schedule has waited for a complete snapshot; 0: it does not. */
uint64_t tiers_overdue_us(const struct catalog *c, uint64_t now_us);
/*
 * Returns a snapshot that was abandoned, or is the oldest of too many in its tier; or NULL. The
 * present time lies between the two bounds.
 */
struct snap *tiers_expired(const struct catalog *c, uint64_t earliest_us, uint64_t latest_us);

#endif
