/*
 * repair.h - what a node does of its own accord so that all replicas come to hold the same: it
 * recovers from a lost disk, compares itself with its peers and copies what is behind, heals what
 * is damaged, drops old tombstones (docs/internals/repair.md), and carries out changes of the ring.
 *
 * Asynchronous, on one event loop, over a client. It changes stores, even its own, only by sending
 * messages, so the simulation runs the same code. Call on the loop's thread, unless a comment
 * allows any.
 */
#ifndef KVFS_NODE_REPAIR_REPAIR_H
#define KVFS_NODE_REPAIR_REPAIR_H

#include "common/client/client.h"
#include "node/repair/copies.h"
#include "node/replica/replica.h"
#include "node/replica/tables/pass_request.h"

struct repair;

struct repair_opts {
    unsigned self;
    struct client *client;       /* borrowed, like every pointer below */
    struct transport *transport; /* the client's */
    struct clock *clock;
    struct replica *replica; /* for its in-memory state, and to begin and end a recovery */
    /*
     * Called when the digests are no longer exact (a damaged record was healed) and replica_index()
     * must run again. On the loop; must not block. NULL: nobody does it.
     */
    void (*reindex)(void *arg);
    void *reindex_arg;
    uint64_t tombstone_age_us; /* 0: a day */
    /* More than a minority lost their disks: go on without the records that only they had. */
    bool accept_data_loss;
    bool has_quarantined; /* an earlier store of this node may still be salvaged */
    bool reinstate; /* recover on this store although a newer one has superseded it */
    bool joins;     /* the cluster is known to exist: never found a new one */
};

int repair_new(const struct repair_opts *opts, struct repair **out);
/*
 * Starts nothing more and cancels what is under way, which ends soon: then repair_idle() is true,
 * and on_idle(arg) is called. It is not called if repair is idle already.
 */
void repair_stop(struct repair *rp, void (*on_idle)(void *arg), void *arg);
bool repair_idle(const struct repair *rp);
void repair_free(struct repair *rp); /* idle after repair_stop(), or its loop never ran */

/*
 * Takes a result of the prober: it shows whether a peer is back, and drives a recovery. This is
 * also when repair notices a new client_layout(), which makes the prober greet all nodes.
 */
void repair_on_hello(struct repair *rp, unsigned node, const struct hello_result *res);
/* replica_index() has succeeded: compares with all peers at once. */
void repair_indexed(struct repair *rp);
/* A pass is a comparison with each peer. Any thread; call repair_asked() after a request. */
struct pass_request *repair_request(struct repair *rp);
void repair_asked(struct repair *rp);
/* The replica has reported LAYOUT_PROPOSED. */
void repair_layout_proposed(struct repair *rp);
/* Has this key healed: its record or value is damaged on this node. Copies the key. */
void repair_damaged(struct repair *rp, struct span key);
/* An old tombstone, of whose key this node is the first replica, may be dropped. Copies the key. */
void repair_tombstone(struct repair *rp, struct span key, struct ballot version);
/* True if more tombstones would be taken now. Any thread. */
bool repair_has_room(const struct repair *rp);
/* Tombstones dated before this are old (see mend_args); for replica_scrub(). Any thread. */
uint64_t repair_old_counter(const struct repair *rp);

#define WAITS_FOR_LEN 400

/* For /status. Any thread. */
struct repair_progress {
    bool recovering;          /* or superseded: it does not vote */
    uint64_t n_found, n_done; /* keys of the recovery under way, or of the last one */
    /* recovering: for whom, and why; superseded: what to do; or empty */
    char waits_for[WAITS_FOR_LEN];
    char move_waits_for[WAITS_FOR_LEN]; /* what holds up this node's migration, or empty */
    char key_failure[WAITS_FOR_LEN];    /* if one of those names a key: the same without it */
    uint64_t keys_copied, bytes_copied; /* to this node in bulk, since the start */
    uint64_t n_compared;      /* completed comparisons with peers */
    uint64_t n_behind;        /* keys that differ, waiting to be mended or being mended */
    uint64_t n_missing;       /* keys that this node lacks and could not copy; an estimate */
    uint64_t n_unreadable;    /* keys with a block that no replica can read */
    char unreadable[WAITS_FOR_LEN]; /* the names of some */
    unsigned n_failing;       /* peers in the state COPIES_FAILING */
    bool is_catching_up;      /* it is copying keys that a comparison has found */
    uint64_t n_mended, n_healed, n_dropped; /* since the start */
    uint64_t n_failed;                      /* attempts that failed; they will be repeated */
    uint64_t last_same_us; /* wall clock: each peer was found the same since; 0: not yet */
    /* Monotonic: each peer that votes has been compared since. UINT64_MAX: there is none. */
    uint64_t all_compared_us;
};
void repair_get_progress(struct repair *rp, struct repair_progress *out);
/* Unknown for a peer that does not vote, or shares no keys with this node. Any thread. */
struct peer_copies repair_get_copies(struct repair *rp, unsigned peer);
/*
 * If this node lacks copies, or cannot compare them, returns by node number of l which peers must
 * keep running for that reason; otherwise, or without memory, NULL. Caller frees. Any thread.
 */
bool *repair_find_needed(struct repair *rp, const struct layout *l);
/* Leaves no name of a key in the texts, for a caller that may not list all keys. */
void repair_hide_keys(struct repair_progress *p);

#endif
