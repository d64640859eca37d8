/*
 * traffic.h - counts requests and bytes by client and directory, in tables of a fixed size. A new
 * row displaces the one that has been unused for longest. Any thread; nothing here blocks.
 */
#ifndef KVFS_NODE_ACTIVITY_TRAFFIC_H
#define KVFS_NODE_ACTIVITY_TRAFFIC_H

#include "common/activity/actor.h"
#include "common/base/clock.h"

#define TRAFFIC_WATCH_S_MAX 3700U

struct traffic;

struct traffic *traffic_new(struct clock *clock); /* borrows it. NULL: out of memory */
void traffic_free(struct traffic *t);             /* accepts NULL */

struct traffic_counts {
    uint64_t n_requests, n_read, n_written;
};
/* key: a stored key or prefix; may be empty. Counts of {0} only show that the client is there. */
void traffic_count(struct traffic *t, const struct actor *actor, struct span key,
                   struct traffic_counts counts);

void traffic_count_recall(struct traffic *t, const struct actor *actor); /* of a delegation */

/* Has the directories below a prefix counted for this long. -EBUSY: too many are; -ENOMEM. */
int traffic_watch(struct traffic *t, struct span prefix, unsigned seconds);
bool traffic_is_watched(const struct traffic *t); /* false: traffic_count() ignores the key */
/* Adds the counters of GET /activity to an open object. prefix: one that is watched, or NULL. */
void traffic_json(struct traffic *t, const struct span *prefix, struct json *j);

#endif
