/*
 * turn_queues.h - the queues in which writers of contended keys wait for their turns
 * (docs/internals/registers.md, Contention). They only order writers: the acceptor never depends on
 * them, so they are in memory, and any place may be lost.
 *
 * Any thread may call, and nothing blocks. Callbacks run on the calling thread, without the lock.
 */
#ifndef KVFS_NODE_REPLICA_TABLES_TURN_QUEUES_H
#define KVFS_NODE_REPLICA_TABLES_TURN_QUEUES_H

#include "common/base/clock.h"
#include "common/base/list.h"
#include "common/proto/message.h"

/* Each waiting writer occupies one of the node's connections. */
#define TURN_PLACES_MAX 1024U
#define TURN_PLACES_PER_ACCOUNT 512U
#define TURN_ACCOUNT_UNLIMITED 0U

struct turn_queues;

/* One TURN. The caller fills in the first part, and keeps the struct until it has the response. */
struct turn_ask {
    struct span key;
    struct turn_request request;
    struct ballot used;
    uint64_t account;         /* stands for the token's rights */
    void (*ready)(void *arg); /* NULL: the request is not held */
    void *arg;

    struct turn_response response;
    struct ballot highest;
    struct list link; /* private */
};

struct turn_counts {
    uint64_t n_granted, n_expired, n_declined; /* since the start */
    unsigned n_places;
};

int turn_queues_new(struct clock *clock, struct turn_queues **out); /* 0 or -ENOMEM */
void turn_queues_free(struct turn_queues *t); /* no request may be held; accepts NULL */

/* Carries out a request. False: it has its response. True: it is held until its ready(). */
bool turn_queues_submit(struct turn_queues *t, struct turn_ask *ask);
enum queue_report turn_queues_report(struct turn_queues *t, struct span key);

/* Ends the turns and waits that are over. Returns when to call again; UINT64_MAX: never. */
uint64_t turn_queues_expire(struct turn_queues *t);
/* Sets what is called when that time comes closer. Call before the first request. */
void turn_queues_on_earlier(struct turn_queues *t, void (*wake)(void *arg), void *arg);
/* Answers the held requests, and declines all later ones. */
void turn_queues_stop(struct turn_queues *t);

struct turn_counts turn_queues_counts(struct turn_queues *t);

#endif
