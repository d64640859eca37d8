/*
 * world.h - one client and real replicas in memory, with a stepped clock and no randomness. Each
 * call is served after its node's delay, and is counted.
 */
#ifndef KVFS_TESTS_LIB_SIM_WORLD_H
#define KVFS_TESTS_LIB_SIM_WORLD_H

#include "common/client/client.h"
#include "node/replica/replica.h"

#define WORLD_NODES_MAX 6u
#define WORLD_QUEUE_MAX 256u

struct world_node {
    struct store *store;
    struct replica *replica;
    bool dead;                      /* refuses connections */
    uint64_t delay_us;              /* of every call; one that would miss its deadline times out */
    uint64_t blocks_us;             /* further delay of a call with blocks */
    unsigned n_calls[MSG_TURN + 1]; /* by kind */
    uint64_t n_bytes;               /* of values and blocks sent to it */
};

struct world {
    struct transport transport;
    struct clock clock;
    uint64_t now_us;
    struct layout *layout;
    const struct ring *ring;
    struct membership *membership;
    struct health *health;
    struct client *client;
    struct world_node nodes[WORLD_NODES_MAX];
    struct world_call {
        struct timer timer;
        struct world *world;
        struct call *call; /* NULL: unused */
    } calls[WORLD_QUEUE_MAX];
    struct timer *timers[WORLD_QUEUE_MAX];
};

/* Each key has three replicas. */
void world_open(struct world *w, unsigned n_nodes, unsigned format);
void world_close(struct world *w);
void world_upgrade(struct world *w, unsigned format);
/* Goes to the next event. False: there is none. */
bool world_step(struct world *w);
void world_run(struct world *w, uint64_t for_us);
void world_reset_counts(struct world *w);

#endif
