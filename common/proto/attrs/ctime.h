/*
 * ctime.h - the ctime that a change gives to a file. Pure.
 *
 * Backup programs skip a file whose ctime is the same, so each change must yield a new one,
 * whatever its writer's clock shows. Only the author of a change applies this rule: settling,
 * intents, snapshots and archives carry a ctime along unchanged.
 */
#ifndef KVFS_COMMON_PROTO_ATTRS_CTIME_H
#define KVFS_COMMON_PROTO_ATTRS_CTIME_H

#include "common/proto/record.h"

/* With more, HTTP's date conditions would miss a lagging writer, which they detect by its ctime. */
#define CTIME_LEAD_MAX_NS INT64_C(1000000000)

/* When a change is made. */
struct change_time {
    int64_t own_ns;     /* by the clock that dates it */
    int64_t cluster_ns; /* by the majority of the nodes' clocks */
};

/* Returns now_ns, or 1 ns for each change after the previous ctime if that is later. */
static inline int64_t ctime_after(int64_t previous_ns, int64_t n_changes, int64_t now_ns)
{
    if (previous_ns > INT64_MAX - n_changes)
        return now_ns;
    return previous_ns + n_changes > now_ns ? previous_ns + n_changes : now_ns;
}

/* True if a clock that was ahead has set the ctime. Counting on would keep it in the future. */
static inline bool ctime_is_postdated(int64_t ctime_ns, struct change_time at)
{
    return ctime_ns > at.own_ns + CTIME_LEAD_MAX_NS && ctime_ns > at.cluster_ns + CTIME_LEAD_MAX_NS;
}

/* Returns the ctime after one change: a later one, unless the previous one is postdated. */
static inline int64_t ctime_next(int64_t previous_ns, struct change_time at)
{
    return ctime_is_postdated(previous_ns, at) ? at.own_ns : ctime_after(previous_ns, 1, at.own_ns);
}

/* The same for a writer that dates its changes by the cluster's time, as nodes do. */
static inline int64_t ctime_next_in_cluster(int64_t previous_ns, int64_t cluster_ns)
{
    return ctime_next(previous_ns, (struct change_time){cluster_ns, cluster_ns});
}

/*
 * Returns the Unix time of a key's last change of any kind. mv and cp -p bring an old mtime along,
 * and the move of a directory even an old ctime, so the version counts too.
 */
static inline int64_t last_change_s(int64_t mtime_ns, int64_t ctime_ns, struct ballot version)
{
    int64_t time_s = (mtime_ns > ctime_ns ? mtime_ns : ctime_ns) / 1000000000;
    int64_t version_s = (int64_t)(ballot_time_us(version.counter) / 1000000);

    return time_s > version_s ? time_s : version_s;
}

static inline int64_t record_last_change_s(const struct record *rec)
{
    return last_change_s(rec->mtime_ns, rec->ctime_ns, rec->version);
}

#endif
