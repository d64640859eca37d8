/*
 * prober.h - keeps health current. Sends HELLO to each node that is down, ailing, recovering (or
 * seems to be), or was not heard from for HEALTH_PROBE_US, and every two seconds to nodes that
 * answer other traffic; one at a time per node. Lives on one loop: call it on that thread, or
 * before it runs.
 *
 * A recovering node gets a HELLO every HEALTH_PROBE_RECOVERING_US. While this process is a
 * recovering node itself, every node does: the recovery waits for their answers.
 *
 * Above PROBER_SMALL_CLUSTER members, nodes that answer are probed less often: the total rate
 * stays that of three nodes. The prober follows the layout of its health table; that of a node also
 * sends the layout to peers that are behind.
 */
#ifndef KVFS_COMMON_CLIENT_ROUND_PROBER_H
#define KVFS_COMMON_CLIENT_ROUND_PROBER_H

#include "common/client/round/ask.h"

#define PROBER_SMALL_CLUSTER 5u

struct prober;

/* Returns an idle polling interval, stretched so that its cost does not grow with the cluster. */
uint64_t prober_idle_interval_us(const struct layout *l, uint64_t small_us);

struct prober_opts {
    struct client *client;       /* borrowed, as are the next two */
    struct transport *transport; /* the client's */
    struct health *health;
    uint32_t self; /* as in hello_args */
    /* A random id that makes nodes extend leases while this client sleeps; 0: they do not. */
    uint64_t lease_session;
    /* Fills in what a HELLO to that node says about self; NULL if self is no node. */
    void (*self_state)(void *arg, unsigned node, struct message *hello);
    /* Called after every probe, however it ended, until prober_stop(). */
    void (*on_result)(void *arg, unsigned node, const struct hello_result *res);
    void *arg; /* of both */
};

/* Creates a prober. It probes every node as soon as the loop runs. Returns 0 or -ENOMEM. */
int prober_new(const struct prober_opts *opts, struct prober **out);
/*
 * Probes every member now. Only sets a timer, and calls in quick succession share their probes.
 */
void prober_wake(struct prober *p);
/*
 * The same for a new layout, here or at some peer. In a large cluster it probes only new members,
 * and from a voting node three neighbours.
 */
void prober_follow(struct prober *p);
/*
 * Sends no more but the end of its session, and cancels what is under way. on_idle(arg) is called
 * when that has ended; not if prober_idle() is true already.
 */
void prober_stop(struct prober *p, void (*on_idle)(void *arg), void *arg);
bool prober_idle(const struct prober *p);
/* Only when idle, or when its loop does not run and its client has no operation. Accepts NULL. */
void prober_free(struct prober *p);

#endif
