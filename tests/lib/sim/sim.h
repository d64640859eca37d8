/*
 * sim.h - a simulated cluster in one process: the real client, the real replica and the real
 * repair, over a network, clocks and disks that are controlled by a seed.
 *
 * There is one queue of events, each with a time in microseconds. sim_step() goes to the next one,
 * and nothing else moves time. Every process (node or client) has its own clocks, which may be
 * hours apart. A message is bytes. It may be lost, delivered twice, or late by more than any
 * timeout. A *steady* cluster has none of this chance, for tests that count messages or time them.
 *
 *   sim.c        events and time; making and freeing a cluster
 *   sim_net.c    client processes, and the packets between them and the nodes
 *   sim_wire.c   the bandwidth of each machine's link
 *   sim_disk.c   what a node stores, and how it is lost
 *   sim_node.c   nodes: a replica with its repair, which come and go over a disk that stays
 *   sim_layout.c the layouts that were chosen, and what each process knows of them
 *   sim_trace.c  prints the messages of a schedule
 *   sim_lies.c   what a test may have them do wrong
 *   sim_check.c  whether all replicas are equal
 *   sim_trees.c  the block trees on a disk
 *   chaos.c      faults at random times
 *   admin.c      membership changes at random times
 *   script.c     fixed schedules
 *   cold.c       keys that are written once
 *   workload.c   random operations on a few keys, their histories, and the verdict on them
 *
 * If memory runs out, the test program ends: nothing here returns -ENOMEM.
 */
#ifndef KVFS_TESTS_LIB_SIM_SIM_H
#define KVFS_TESTS_LIB_SIM_SIM_H

#include <limits.h>

#include "common/client/client.h"
#include "common/client/register/reservations.h"
#include "common/client/round/prober.h"
#include "common/ring/layout_change.h"
#include "node/repair/repair.h"
#include "node/replica/replica.h"
#include "node/upkeep/cleanup.h"
#include "node/upkeep/expirer.h"
#include "tests/lib/rng.h"

#define SIM_CLUSTER_ID 0x51u
#define SIM_ADDED_NODES_MAX 24u
#define SIM_EPOCHS_MAX 256u

struct sim;

/* What the network does to packets. The chances are per mille. */
struct sim_net {
    uint64_t delay_us; /* of most packets: 20 us up to this */
    unsigned lose, duplicate, linger;
    uint64_t linger_us; /* packets that linger, and second copies, are late by up to this */
    /*
     * Per mille. straggle: how many ACCEPTs of clients linger on their way to all nodes but one,
     * which the write thus reaches first; and how many PREPAREs linger on their way to one node.
     * lose_drop: how many DROPs to one node are lost.
     */
    unsigned straggle, lose_drop;
};

struct sim_direction {
    uint64_t n_bytes; /* that have crossed it */
    uint64_t budget;  /* these two are for one tick */
    unsigned n_sharing;
};

/* A machine's link to the switch. A test may change its rate at any time. */
struct sim_link {
    unsigned mbit; /* per second, in each direction */
    struct sim_direction up, down;
};

/* A packet on its way from one link to another. */
struct sim_transit {
    struct sim_link *from, *to;
    const uint64_t *blocked_until_us[2];     /* it stands still before either time */
    void (*crossed)(struct sim_transit *t); /* must not end other transits */
    struct list link;                        /* in sim.transits; removing it ends the transit */
    uint64_t n_left;
    bool is_sharing;
};

void sim_transit_begin(struct sim *s, struct sim_transit *t, uint64_t n_bytes);

/* Rules that are broken on purpose, to show that the tests notice. */
struct sim_lies {
    bool forget_floor; /* a node's floor does not survive a restart */
    bool forget_disk;  /* a crash empties the disk, and the node goes on regardless */
    bool vote_while_recovering;
    unsigned skip_put;    /* per mille of puts that are acknowledged but not done */
    bool ignore_settling; /* an ACCEPT of another client's write is acknowledged, but not stored */
    bool settle_lazily;   /* the same, but only if a majority has the write */
    bool hide_own_writes; /* promises hide from a client its own writes in the record */
    bool accept_superseded; /* an ACCEPT older than what is there is acknowledged, but not stored */
    bool hide_incarnations; /* answers do not name the incarnations known of other nodes */
    bool copy_blindly;      /* what a node repairs is stored, whatever was promised */
    bool hide_damage;       /* a damaged record counts as absent */
    bool drop_some;         /* a tombstone is dropped if a majority holds it */
    bool drop_promises;     /* a node that drops a tombstone forgets its promises */
    bool claim_blocks;      /* a store says that it has every block */
    bool keep_blocks;       /* a store neither replaces nor drops blocks */
    bool deny_blocks;       /* HOLD is answered as if the node had no blocks */
};

struct sim_opts {
    uint64_t seed;
    unsigned n_nodes, replication_factor; /* n_nodes grows with each node that is added */
    unsigned virtual_nodes;               /* 0: 20 */
    unsigned least_factor; /* no change leaves fewer replicas; 0: the layout is fixed */
    uint64_t lease_us; /* of blocks; 0: what clients expect */
    struct sim_net net;
    unsigned link_mbit; /* of each machine, with repair; 0: all processes are on one machine */
    struct sim_lies lies;
    uint64_t clocks_apart_us; /* of wall clocks; 0: up to a day */
    bool clients_probe_all;   /* not only nodes that are down: idle clients learn layouts */
    bool nodes_ahead;         /* their wall clocks are ahead of clients' */
    bool slow_nodes;   /* their clocks nearly stand still: no deadline of a message ever passes */
    unsigned fail_put; /* per mille of puts that fail, stored or not; this is no lie */
    uint64_t sync_us;  /* how often stores sync; 0: before each write is acknowledged */
    bool repair;       /* nodes run node/repair/repair.h */
    bool expiry;       /* with repair: they also expire keys */
    bool has_feeds;    /* nodes note their changes, without which nothing is delegated */
    bool may_batch;    /* a third of the seeds then batch messages, unless lies need them singly */
    bool new_cluster;  /* with repair: starts with new nodes that have yet to find each other */
    bool as_shipped;   /* clients are thrifty and reserve as real ones do, whatever the seed */
    bool steady;       /* see sim_new_steady() */
    uint64_t scrub_us; /* how often a node scrubs */
    uint64_t tombstone_age_us;
    uint32_t repair_timeout_ms; /* of the client in a node */
    uint32_t message_timeout_ms; /* if not 0, client processes are hard, up to their own timeout */
};

struct sim_clock {
    struct clock clock;
    struct sim *sim;
    uint64_t mono_base, wall_base;
    unsigned slow; /* mono runs at the speed 1 / 2^slow */
};

struct sim_client;
struct sim_node;
struct sim_armed;

/* SIM_HOLD: until sim_client_release(). SIM_RESET: the sender of the request gets an error. */
enum sim_fate { SIM_DELIVER, SIM_HOLD, SIM_RESET };

/* Lets a test watch and steer the network. */
struct sim_tap {
    /* If set, decides on a request, or the answer to it, as it is sent. */
    enum sim_fate (*route)(struct sim_tap *tap, const struct sim_client *from, unsigned node,
                           const struct message *m, bool is_answer);
    /* If set, replaces sim_node_serve(). */
    int (*serve)(struct sim_tap *tap, struct sim_node *n, const struct sim_client *from,
                 struct span request, struct blob **out);
};

/* Counts of layout changes. Overlapped: begun in CLEANUP. Skips: of epochs, by a process. */
struct sim_steps {
    unsigned n_epochs, n_finished, n_aborted, n_overlapped, n_skips;
};

struct sim {
    struct sim_opts opts;
    struct sim_net net; /* as it is now */
    struct sim_tap *tap; /* or NULL */
    struct list transits;
    struct timer wire_tick;
    struct rng rng;
    uint64_t now_us;
    uint64_t trace;         /* hash of all events */
    uint64_t n_timers_set;
    struct sim_armed *heap; /* the timer of heap[i] has slot i + 1 */
    size_t n_armed, heap_cap;
    struct layout *first;
    struct membership *newest;
    const struct layout *layout;       /* the newest that any process has adopted */
    const struct ring *ring;           /* of that layout */
    struct buf chosen[SIM_EPOCHS_MAX]; /* encoded layouts, from epoch 1 on */
    struct sim_steps steps;
    struct err unsound;     /* see sim_layouts_sound() */
    struct sim_node *nodes; /* opts.n_nodes, by number */
    unsigned n_nodes_max;
    unsigned n_clients;
    struct sim_client **clients;
    struct list buried; /* clients of nodes that have ended; their messages may be under way */
    struct span *keys;  /* keys that are checked and may be damaged */
    unsigned n_keys;
    struct buf torn_keys; /* each as u16 bytes; they need not be among those */
    struct sim_rumours *rumours;     /* what the lies must remember */
    struct repair_progress repaired; /* by node processes that have ended */
    unsigned n_superseded;           /* superseded ones among these */
    unsigned n_blocks_dropped;       /* on all disks */
    uint64_t turn_completed_us;      /* when a node last heard of a completed turn */
    struct timer flat_end;
    uint64_t full_until_us;          /* until then a node may revoke leases for lack of space */
};

/* --- events (sim.c) -------------------------------------------------------------------------- */

/*
 * Arms or moves a timer; due_us is in the sim's time. A timer with an owner waits while that is
 * frozen.
 */
void sim_timer_set(struct sim *s, struct timer *t, uint64_t due_us, struct sim_client *owner);
void sim_timer_clear(struct sim *s, struct timer *t);

int sim_new(const struct sim_opts *opts, struct sim **out);
/*
 * Returns a cluster with three replicas of each key and one client, clients[0]. All clocks show
 * now_us, and events of one time run in order. A request takes its node's delay_us, and the
 * response no time. Nothing happens unless the test begins it: no probes, and no collection.
 */
struct sim *sim_new_steady(unsigned n_nodes);
/* All operations of its clients must have called done(). */
void sim_free(struct sim *s);
/* Goes to the next event, which must exist. */
void sim_step(struct sim *s);
void sim_run(struct sim *s, uint64_t for_us);
/* Until a random time within this, clients store large values in one piece (flat_writer.h). */
void sim_write_flat_within(struct sim *s, uint64_t within_us);
void sim_drain(struct sim *s); /* runs all events of a steady cluster */
void sim_reset_counts(struct sim *s); /* n_calls and n_value_bytes of all nodes */
void sim_clock_init(struct sim_clock *c, struct sim *s);
/* Sets the wall clock, but not mono, to another time. */
void sim_clock_jump(struct sim_clock *c);
void sim_clock_mend(struct sim_clock *c);         /* mono runs at its usual speed again */
void *sim_alloc(size_t size);                     /* zeroed, never NULL */
struct blob *sim_blob_new(size_t len);            /* never NULL */
void sim_use_key(struct sim *s, struct span key); /* copies it */

/* --- layouts (sim_layout.c) ------------------------------------------------------------------ */

/* The membership of one process. */
struct sim_view {
    struct sim *sim;
    struct membership *membership;
    struct membership_watcher watcher;
    uint32_t epoch;
    struct prober *prober; /* woken by each new layout; or NULL */
};

void sim_view_init(struct sim_view *v, struct sim *s, uint32_t epoch);
void sim_view_fini(struct sim_view *v); /* {0} is allowed */

#define SIM_CHANGE_NODES_MAX 16u

/* Starts as {0}. Nodes must be added in the order of their numbers. */
struct sim_change {
    struct layout_change change;
    struct node_change nodes[SIM_CHANGE_NODES_MAX];
    char ids[SIM_CHANGE_NODES_MAX][16], addrs[SIM_CHANGE_NODES_MAX][24];
};

struct node_change *sim_change_node(struct sim_change *c, enum node_action action, unsigned node);
/* Returns the successor of the newest layout, which the caller owns; NULL if it is refused. */
struct layout *sim_change_apply(const struct sim *s, struct sim_change *c);
bool sim_was_chosen(const struct sim *s, const struct layout *l);
/* True if the layout is stable, and every member knows it and stores no proposal. */
bool sim_layout_settled(struct sim *s);
/* False if an epoch had two layouts, or a member kept a key of others in a stable one. */
bool sim_layouts_sound(struct sim *s, struct err *why);
bool sim_node_has_foreign_keys(struct sim_node *n);

/* --- clients (sim_net.c) --------------------------------------------------------------------- */

#define SIM_NO_NODE UINT_MAX

/* A client process, which probes nodes that are down like a real one; or the client in a node. */
struct sim_client {
    struct transport transport;
    struct transport *batcher; /* between the client and transport, or NULL */
    struct sim *sim;
    unsigned index;
    unsigned node; /* the node that it is in, or SIM_NO_NODE */
    uint64_t proposer;
    struct sim_clock clock;
    struct sim_view view; /* in a client process only; a node has its own */
    struct sim_link wire; /* likewise */
    struct health *health;
    struct reservations *reservations; /* NULL on half of the seeds: it writes in two rounds */
    struct client *client;
    uint64_t distance_us;        /* added to the delay of each of its packets */
    uint64_t queued_us;          /* when a node last answered it that it has a place in a queue */
    uint64_t outbid_us;          /* when a node last refused it for another client's ballot */
    uint64_t wrote_us;           /* when one of its writes was last decided */
    uint64_t thaw_us;            /* frozen until then, in the sim's time */
    bool was_frozen, killed;     /* killed: it sends and receives nothing more */
    uint64_t *cut_to, *cut_from; /* by node: nothing gets through until then */
    struct list flights;         /* calls that have not ended */
    struct list packets;         /* under way, from it or to it */
    unsigned n_held;             /* packets that the tap has ever held */
    struct timer probe;          /* in a client process only; nodes have a prober */
    struct list link;            /* in sim.buried */
};

struct sim_client *sim_client_start(struct sim *s, uint32_t timeout_ms);
/* The same with client_opts.fence and seals, which must outlive the sim. */
struct sim_client *sim_client_start_exclusive(struct sim *s, uint32_t timeout_ms,
                                              struct client_fence *fence, struct seals *seals);
/* Sends each node a HELLO, as a real process does at its start, so that it learns their release. */
void sim_client_greet(struct sim_client *cl);
/* The client in a node; not among s->clients. */
struct sim_client *sim_client_of_node(struct sim *s, unsigned node, uint32_t timeout_ms);
#define SIM_STEPS_TO_END 100000u /* steps in which a stopped process must end */
/*
 * Fails all calls under way, and those made because of that. The client was killed. Requests that
 * it sent still arrive.
 */
void sim_client_hang_up(struct sim_client *cl);
/* Decides again on the packets that are held between the client and a node. */
void sim_client_release(const struct sim_client *cl, unsigned node, enum sim_fate fate);
/* Ends its process. The sim frees it later. */
void sim_client_bury(struct sim_client *cl);
void sim_client_free_buried(struct sim *s);
void sim_client_free(struct sim_client *cl); /* sim_free() does this */

/* --- disks (sim_disk.c) ---------------------------------------------------------------------- */

struct sim_disk;

struct sim_disk *sim_disk_new(struct sim *s);
void sim_disk_free(struct sim_disk *d);
/* For a process that starts. Borrowed. */
struct store *sim_disk_open(struct sim_disk *d);
void sim_disk_leave(struct sim_disk *d); /* the process has ended: it writes nothing more */
void sim_disk_set_full(struct sim_disk *d, bool full);
bool sim_disk_full(const struct sim_disk *d);
bool sim_disk_dead(const struct sim_disk *d);
/* True if a put failed, and the store must be reopened before the next one. */
bool sim_disk_broken(const struct sim_disk *d);
/* The next write ends the process and arms t; tears: it may be torn. t NULL: no trap. */
void sim_disk_trap(struct sim_disk *d, struct timer *t, bool tears);
bool sim_disk_trap_tears(const struct sim_disk *d);
/* These three need a disk that no process uses. */
void sim_disk_wipe(struct sim_disk *d);
void sim_disk_lose_power(struct sim_disk *d);
void sim_disk_forget_floor(struct sim_disk *d);
/* Flips a bit in the record or the value of the key, if there is one, or removes a block. */
void sim_disk_damage(struct sim_disk *d, struct span key);
bool sim_disk_shares_blocks(struct sim_disk *d, struct span a, struct span b);
bool sim_disk_intact(struct sim_disk *d, struct span key);
/* As sim_trees_closed(). Cheap if nothing has changed since the last call. */
bool sim_disk_closed(struct sim_disk *d, struct err *why);
/* Reads what is there. False: damaged. value may be NULL. The caller finishes both. */
bool sim_disk_get(struct sim_disk *d, struct span key, struct record_copy *rec, struct buf *value);
struct ballot sim_disk_version(struct sim_disk *d, struct span key); /* none: absent, or damaged */
/* Returns a new disk with what this one holds now. */
struct sim_disk *sim_disk_copy(struct sim_disk *d);
struct store *sim_disk_inside(struct sim_disk *d); /* the store below, which has no faults */

/* --- nodes (sim_node.c) ---------------------------------------------------------------------- */

struct sim_node {
    struct sim *sim;
    unsigned index, n_starts, n_reverts;
    struct sim_clock clock;
    struct sim_disk *disk;   /* survives crashes */
    struct changes *changes; /* likewise; with sim_opts.has_feeds */
    struct replica *replica; /* NULL: down */
    struct sim_view view;    /* while it is up */
    uint32_t first_epoch;    /* of the layout that it starts with: the one that added it */
    uint32_t rejoin_epoch;   /* if not 0, it starts with this one next, as the replica asked */
    bool dead;               /* it never starts again */
    uint64_t thaw_us;        /* frozen until then */
    bool power_lost;         /* since it ran last */
    bool accept_data_loss;   /* from its next start on */
    bool outdated;           /* while down: its disk may lack what it acknowledged */
    bool forgets_once;       /* a lie: it forgets its promises at its next start */
    struct sim_disk *snapshot; /* of its disk, or NULL */
    uint64_t snapshot_incarnation;
    bool reverted;            /* and it has not been reopened as such yet */
    enum store_origin origin; /* for its next start */
    uint64_t n_bytes_received;
    bool refuses; /* connections, although it is up */
    /* in a steady cluster: */
    uint64_t delay_us, blocks_us;   /* of each request; further, of one with blocks */
    unsigned n_calls[MSG_SHARDS + 1]; /* requests sent to it, by kind */
    uint64_t n_value_bytes;         /* of the values and blocks in those */
    struct sim_link wire;
    struct timer restart, trapped, collect, turns_timer;
    /* with sim_opts.repair, while it is up: */
    struct sim_client *agent;
    struct prober *prober;
    struct repair *repair;
    struct timer index_timer, scrub_timer, damage_timer;
    struct timer cleanup_timer, proposed_timer, marks_timer;
    struct cleanup cleanup;
    struct expirer expirer;
    struct timer expiry_timer;
    struct op *expiring; /* its batch, or NULL */
    uint64_t expiry_pause_us;
    struct scrub_pass scrubbed;
    struct buf *damaged; /* keys found damaged, which repair must be told */
    unsigned n_damaged;
};

void sim_node_init(struct sim_node *n, struct sim *s, unsigned index); /* leaves it down */
void sim_node_fini(struct sim_node *n);
/* Stops the node for down_us. Does nothing if it is down. */
void sim_node_crash(struct sim_node *n, uint64_t down_us);
void sim_node_start(struct sim_node *n); /* does nothing if it is up, or dead */
void sim_node_kill(struct sim_node *n);
/* Freezes the client in it, too. */
void sim_node_freeze(struct sim_node *n, uint64_t until_us);
/* These two need the node to be down. */
void sim_node_wipe(struct sim_node *n);
void sim_node_lose_power(struct sim_node *n);
void sim_node_take_snapshot(struct sim_node *n); /* it must be up */
/* Returns how many peers have stored a mark of the node that is later than its snapshot. */
unsigned sim_node_count_witnesses(struct sim_node *n);
/*
 * Replaces the disk of a node that is down by its snapshot. The node then does not give up on
 * probes, as on a network where they are answered in time.
 */
void sim_node_revert(struct sim_node *n);
bool sim_node_recovering(const struct sim_node *n); /* or has yet to begin that, or is superseded */
/*
 * Handles one request of a client. Returns 0 and the bytes of the answer, or -ECONNRESET. The node
 * must be up and not frozen.
 */
int sim_node_serve(struct sim_node *n, const struct sim_client *from, struct span request,
                   struct blob **out);
/* Begins to serve a STAGE with MSG_FROM; done() gets the outcome, and the answer. False: other. */
typedef void sim_served_fn(void *arg, int err, struct blob *answer);
bool sim_node_pull(struct sim_node *n, struct span request, sim_served_fn *done, void *arg);
/* The same for a TURN, which the node may hold. done() may come from inside. */
bool sim_node_turn(struct sim_node *n, struct span request, sim_served_fn *done, void *arg);
/* For a tap, in place of sim_node_serve(): the answer of a node whose disk is full. */
int sim_answer_disk_full(struct blob **out);

/* --- lies (sim_lies.c) ----------------------------------------------------------------------- */

/* Before a node sees a request. True: it must not, and *out is its answer. */
bool sim_lies_before(struct sim_node *n, const struct sim_client *from, struct span request,
                     struct blob **out);
bool sim_lies_need_messages(const struct sim_lies *l);
/* Returns what to say instead of `answer`, which it takes. */
struct blob *sim_lies_after(struct sim_node *n, const struct sim_client *from, struct span request,
                            struct blob *answer);
/* A node found an old tombstone. True: the lie has dealt with it. */
bool sim_lies_tombstone(struct sim_node *n, struct span key, struct ballot version);
void sim_lies_free(struct sim *s);

/* --- tracing (sim_trace.c) ------------------------------------------------------------------- */

void sim_trace(const struct sim_node *n, const char *event);
void sim_trace_layout(const struct sim *s);
/* answer is NULL if the node gave none. */
void sim_trace_exchange(const struct sim_node *n, const struct sim_client *from,
                        struct span request, const struct blob *answer);

/* --- all replicas (sim_check.c) -------------------------------------------------------------- */

/*
 * True if all nodes are up and whole, and all replicas of each key hold the same version and bytes.
 * Otherwise why says what is missing.
 */
bool sim_converged(struct sim *s, struct err *why);
/* Sums of what all nodes have repaired since the beginning. */
void sim_note_repaired(struct sim_node *n); /* before its process ends */
void sim_repaired(const struct sim *s, struct repair_progress *out);
/* True if all digests match what is on the disks. */
bool sim_digests_right(struct sim *s, struct err *why);

#endif
