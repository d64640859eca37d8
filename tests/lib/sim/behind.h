/*
 * behind.h - a write-behind mount in a simulated cluster: a key cache with its two clients, and a
 * change feed that is late but loses nothing.
 */
#ifndef KVFS_TESTS_LIB_SIM_BEHIND_H
#define KVFS_TESTS_LIB_SIM_BEHIND_H

#include "common/keycache/keycache.h"
#include "tests/lib/sim/sim.h"

#define BEHIND_FEED_DELAY_MAX_US 20000U

struct behind {
    struct sim_client *process; /* its client makes the calls */
    struct client *storer;
    struct keycache *cache; /* NULL once it is dead */
    struct timer wake;
    struct list reports;    /* of the feed, on their way */
    bool ignores_new_names; /* a lie: a name that is known to be absent stays so */
};

/* Takes tree, delay_ms and clean_bytes_max from opts. */
void behind_start(struct behind *b, struct sim *s, struct keycache_opts opts, uint32_t timeout_ms);
/* The same in a process that exists, such as one of sim_client_start_exclusive(). */
void behind_start_in(struct behind *b, struct sim_client *process, struct keycache_opts opts);
/* Ends the process, whose calls must have ended. What it has sent still arrives. */
void behind_kill(struct behind *b);
/* Call for each record that a node stores. */
void behind_report(struct behind *b, struct span key, struct ballot version);
/* Lets the feed follow the nodes that were added since the last call. */
void behind_follow(struct behind *b);

#endif
