/*
 * behind.h - a write-behind mount in a simulated cluster that has sim_opts.has_feeds: a key cache
 * with its clients, and a change feed that is late but loses nothing.
 */
#ifndef KVFS_TESTS_LIB_SIM_BEHIND_H
#define KVFS_TESTS_LIB_SIM_BEHIND_H

#include "common/keycache/keycache.h"
#include "tests/lib/sim/sim.h"

#define BEHIND_FEED_DELAY_MAX_US 20000U
#define BEHIND_HOLDER 77U /* the id of every mount */

struct behind {
    struct sim_client *process; /* its client makes the calls */
    struct client *storer, *loader;
    struct keycache *cache; /* NULL once it is dead */
    struct timer wake, feed;
    uint64_t *positions;    /* of the feed, by node */
    struct span unreported; /* a lie: the feed leaves this key out */
};

/* Takes tree, delay_ms and clean_bytes_max from opts. */
void behind_start(struct behind *b, struct sim_client *process, struct keycache_opts opts);
/* Ends the process, whose calls must have ended. What it has sent still arrives. */
void behind_kill(struct behind *b);
/* Runs the cluster until the directory is delegated to the mount. False: the time is up. */
bool behind_hold(struct behind *b, struct span dir, uint64_t for_us);

#endif
