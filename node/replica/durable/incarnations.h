/*
 * incarnations.h - which life each node of the ring is in, as far as this node knows. A life has a
 * number, its incarnation, which is made with the node's store. This node knows its own, and
 * whether its store is whole yet; and of every other node, durably, the newest it ever heard of,
 * and the newest that is *whole*: that votes, or has announced that it is about to. Answers name
 * them, so that a client can throw away what a node said before it lost its disk.
 */
#ifndef KVFS_NODE_REPLICA_DURABLE_INCARNATIONS_H
#define KVFS_NODE_REPLICA_DURABLE_INCARNATIONS_H

#include "common/proto/message.h"
#include "common/ring/layout.h"
#include "node/store/store.h"

struct incarnations;

struct incarnations_opts {
    struct store *store;
    const struct layout *layout;
    unsigned self;
    uint64_t born_us, seed; /* for a new incarnation: wall clock, and randomness */
    bool distrusted;        /* see replica_opts */
    bool blank;             /* it has no keys, so its earlier incarnation is no basis */
};

/*
 * Reads them from the store. A store without an incarnation of its own is new, and gets one; so
 * does one that is not trusted. Both are recovering then, and that is durable before the
 * incarnation is.
 */
int incarnations_open(const struct incarnations_opts *opts, struct incarnations **out,
                      struct err *err);
void incarnations_close(struct incarnations *in);
/* Makes room for the nodes of a later layout, which is durable and borrowed. 0 or -ENOMEM. */
int incarnations_follow(struct incarnations *in, const struct layout *l);

/* These three return 0 when nothing is known of the node. Any thread, never block. */
/* What answers name: the newest, unless that one was given up. */
uint64_t incarnations_get(const struct incarnations *in, unsigned node);
uint64_t incarnations_whole(const struct incarnations *in, unsigned node);
/* What a recovering life of that node must not be below. */
uint64_t incarnations_highest(const struct incarnations *in, unsigned node);
/*
 * Stores an incarnation that is newer (numerically greater) than the one known; is_whole: also as
 * the newest that is whole. Durable when this returns 0.
 */
int incarnations_learn(struct incarnations *in, unsigned node, uint64_t incarnation, bool is_whole);
/* See replica_has_replacement() and replica_clear_replacement(). */
bool incarnations_has_replacement(const struct incarnations *in, unsigned node);
int incarnations_clear_replacement(struct incarnations *in, unsigned node, uint64_t incarnation);

#define INCARNATION_SILENT_US 10000000u /* a recovering node says HELLO ten times a second */
/*
 * Takes a HELLO of that node: learns its incarnation, but ignores an announcement by a life that is
 * not the newest. If a whole life says HELLO, gives up a newer one that has announced nothing and
 * has been silent for that long, by the clock of now_us. What was learned is durable when this
 * returns 0.
 */
int incarnations_on_hello(struct incarnations *in, unsigned node, uint64_t incarnation,
                          enum node_state state, uint64_t now_us);

/* --- this node's own ----------------------------------------------------------------- */

/* A node that was new and empty when this one was. */
struct founder {
    unsigned node;
    uint64_t incarnation;
};

/* True while this store is not whole. Any thread, never blocks. */
bool incarnations_recovering(const struct incarnations *in);
/*
 * Takes another incarnation for this store, above `than`, which others know of this node. -ERANGE:
 * no number is left. -EINVAL: the store is whole.
 */
int incarnations_renew(struct incarnations *in, uint64_t than);
/*
 * Recovering only. Call it before this life announces that it will vote, when enough others have
 * named none that is newer: from now on this store counts as one of this life.
 */
int incarnations_announce(struct incarnations *in);
/*
 * Recovering only. True if this store holds what an earlier life of the node had, and `whole`,
 * which others know of this node, is newer than that life. What the others lack may then have been
 * deleted since, and must not be kept.
 */
bool incarnations_outdated(const struct incarnations *in, uint64_t whole);
/* Returns the incarnation whose data the store holds; 0: it is new. Any thread, never blocks. */
uint64_t incarnations_of_data(const struct incarnations *in);
/*
 * A later life of this node is whole: marks this one as superseded until the process ends. If it
 * recovers, it goes back to the number of the life that its data is from, below the later one.
 */
void incarnations_supersede(struct incarnations *in);
/* Any thread, never blocks. */
bool incarnations_superseded(const struct incarnations *in);
/* Marks the store as whole, durably. */
int incarnations_recovered(struct incarnations *in);
/* The same for a new cluster; also stores with whom this node began. */
int incarnations_found(struct incarnations *in, const struct founder *others, unsigned n);
/*
 * True if this node began together with that one, in this incarnation, and knows no newer one of
 * it.
 */
bool incarnations_cofounder(const struct incarnations *in, unsigned node, uint64_t incarnation);

#endif
