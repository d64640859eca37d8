/*
 * net.h - three real replicas, one real client, and a network between them that does what the input
 * says: it loses, delays and refuses messages, and replaces the answers of hostile nodes.
 *
 * The net has its own time, which moves from event to event. All clocks show the same.
 */
#ifndef KVFS_TESTS_FUZZ_NET_H
#define KVFS_TESTS_FUZZ_NET_H

#include "common/client/client.h"
#include "node/replica/replica.h"
#include "tests/fuzz/grammar.h"

#define NET_NODES 3u
#define NET_TIMEOUT_MS 300u
#define NET_TIMERS_MAX 1024u

struct net {
    struct transport transport;
    struct clock clock;
    uint64_t now_us;
    uint64_t begun_us, queued_us; /* see net_begin() */
    struct input *in;
    struct config *cfg;
    struct membership *membership;
    struct health *health;
    struct client *client;
    struct store *stores[NET_NODES];
    struct replica *replicas[NET_NODES];
    struct list flights;
    struct timer *timers[NET_TIMERS_MAX]; /* armed; timer i has slot i + 1 */
    size_t n_timers;                      /* all later slots are free */

    /*
     * Bit i: node i is hostile. It handles requests correctly, but its answer may be replaced: by
     * one that cannot be taken for an answer to this request, and is thus as good as lost; or, with
     * `lies`, by any.
     */
    unsigned hostile;
    bool lies;
};

void net_init(struct net *n, struct input *in);
void net_give_id(struct net *n); /* gives all nodes and the client GRAMMAR_CLUSTER */
/* Waits for the calls that are still under way. All operations must have called done(). */
void net_fini(struct net *n);
/* An operation begins. Its timeout does not run while it may queue behind earlier messages. */
void net_begin(struct net *n);
/* Goes from event to event until *done. Fails after until_us, or after too many steps. */
void net_run(struct net *n, const bool *done, uint64_t until_us);
void net_drain(struct net *n); /* runs until every call has ended */
/* Has one node handle a request at once, and appends its answer. */
void net_serve(struct net *n, unsigned node, struct span head, struct span body, struct buf *out);
/* Stores a record on one node directly. */
void net_put(struct net *n, unsigned node, struct span key, const struct record *rec,
             struct span value);

#endif
