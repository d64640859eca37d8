/*
 * cluster.h - a running client of the cluster: I/O threads, each with a transport and a client, one
 * health table and one prober for all; and calls that block. Any thread may call. No lock is held
 * while waiting for the network.
 */
#ifndef KVFS_COMMON_CLUSTER_CLUSTER_H
#define KVFS_COMMON_CLUSTER_CLUSTER_H

#include "common/client/client.h"
#include "common/client/keys/copy.h"
#include "common/client/keys/move_key.h"
#include "common/client/keys/propose.h"
#include "common/client/move/move.h"
#include "common/io/loop.h"
#include "common/io/workers.h"
#include "common/keycache/keycache.h"
#include "common/ring/config.h"
#include "common/transport/credentials.h"
#include "common/transport/local_replica.h"

struct cluster;

struct cluster_opts {
    const struct config *cfg; /* borrowed */
    struct membership *membership; /* borrowed; NULL: its own, which starts from cfg */
    uint64_t cluster_id;      /* for its own membership, in place of that of cfg; 0: none */
    unsigned n_threads;       /* 0: a few, depending on the number of processors */
    struct workers *workers;  /* borrowed; for large answers (transport_http.h); may be NULL */
    const struct credentials *credentials; /* borrowed; NULL: no TLS and no token */
    uint32_t timeout_ms, hard_ms; /* as in client_opts */
    uint64_t clock_wait_us;       /* see cluster_time_set_wait(); 0: the default */
    uint32_t self; /* node index of this process, or MESSAGE_NODE_NONE */
    bool may_sleep; /* a mount: nodes keep its snapshots while it is suspended or cut off */
    bool is_fenced; /* a mount that seals keys, and writes only while cluster_fence() is valid */
    bool is_unstamped; /* as in client_opts */
    bool is_salvaging; /* likewise */
    uint64_t holder;   /* likewise */
    bool has_passive_guest; /* its client has STANCE_PASSIVE */
    /* Where a node reaches itself, as behind NAT; NULL: at its address in the layout. */
    const char *self_addr;
    const char *self_name; /* the HOST:PORT that its certificate is for; NULL: the layout's */
    bool isolated;         /* it calls no other node than itself; needs self_addr */
    /* For nodes: what HELLO says about self; NULL for others. On an I/O thread; must not block. */
    void (*self_state)(void *arg, unsigned node, struct message *hello);
    /* called with every result of the prober, on the guest's thread; may be NULL */
    void (*on_hello)(void *arg, unsigned node, const struct hello_result *res);
    /*
     * The guest: whatever else lives on the prober's I/O thread and uses its client; NULL: none.
     * guest_start is called before the thread runs. guest_stop is called on the thread; it calls
     * idle(idle_arg) once, at once or later, when the guest has nothing under way any more.
     */
    int (*guest_start)(void *arg, struct client *client, struct transport *transport);
    void (*guest_stop)(void *arg, void (*idle)(void *idle_arg), void *idle_arg);
    void *arg; /* of all callbacks above */
    local_serve_fn *serve_self; /* a node's own replica; NULL: it is reached over HTTP */
    void *serve_self_arg;       /* borrowed until cluster_close() */
};

/*
 * Waits for the addresses of a quorum (lookups.h), and starts the threads. With self_addr it does
 * not wait, since a node has a replica to serve meanwhile; its first operations wait instead.
 * transport_http_setup() must have been called.
 */
int cluster_open(const struct cluster_opts *opts, struct cluster **out, struct err *err);
/*
 * Ends what is under way with -EHOSTDOWN, and joins the threads. Until cluster_close() other
 * threads may still call; they get -EHOSTDOWN.
 */
void cluster_stop(struct cluster *c);
void cluster_close(struct cluster *c); /* stops it first; no other thread may call any more */
struct health *cluster_health(struct cluster *c);
struct client_fence *cluster_fence(struct cluster *c); /* borrowed; NULL without is_fenced */
/*
 * Returns a client without fence and seals, for the work that passes a tree from one mount to the
 * next. Borrowed; for the guest's thread, on which cluster_run() starts its operation too.
 */
struct client *cluster_unfenced_client(struct cluster *c);
/*
 * Adds a client for that thread, which the cluster owns. For one thread at a time, and twice at
 * most; a key cache with write-behind uses both. 0, -ENOMEM or -EIO.
 */
int cluster_add_client(struct cluster *c, enum stance stance, struct client **out);
/* True if no late creation by an earlier holder of the tree can take or hide this file's name. */
bool cluster_is_name_sealed(struct cluster *c, struct span key);
/* Returns the HTTP requests sent to nodes, without probes and streams. */
uint64_t cluster_n_http_requests(struct cluster *c);
/* True if the nodes allow this process's token only to read. Known after cluster_wait_ready(). */
bool cluster_is_read_only(struct cluster *c);
/* True if a write of the key that began now would be likely to take one round. */
bool cluster_is_reserved(struct cluster *c, struct span key);
/* Returns the proposer that an I/O thread has begun with; 0: there is no such thread. */
uint64_t cluster_first_proposer(const struct cluster *c, unsigned thread);
const struct config *cluster_config(const struct cluster *c);
/* Returns the newest layout. It stays valid until cluster_close(). */
const struct layout *cluster_layout(const struct cluster *c);
struct time_reading cluster_now(struct cluster *c);
/* Probes all nodes now, because one of them has a newer layout. Any thread; does not block. */
void cluster_wake(struct cluster *c);
void cluster_seek_layout(struct cluster *c); /* the same for prober_follow() */
uint64_t cluster_value_size_max(const struct cluster *c); /* max_value_size of its cluster.json */
/*
 * True if the node holds another ring, by the last probe that could tell; *why then names the
 * difference, as config_ring_compare() does. Any thread.
 */
bool cluster_ring_differs(struct cluster *c, unsigned node, struct err *why);

/*
 * From now on, reads, listings, writes, renames, links and moves go through a cache of keys, which
 * the cluster owns. The caller passes the feed's reports on to it. Call it once, while no other
 * call is under way. 0, -ENOMEM or -EIO.
 */
int cluster_start_keycache(struct cluster *c, struct keycache_opts opts);
struct keycache *cluster_keycache(struct cluster *c); /* NULL: there is none */
/* As keycache_try_write() and keycache_has_value(); false without a cache. */
bool cluster_try_write(struct cluster *c, const struct write_args *args, struct write_result *out);
bool cluster_has_value(struct cluster *c, struct span key);
/* As keycache_status(); all zero without a cache. */
struct keycache_status cluster_cache_status(struct cluster *c, conflict_fn *visit, void *arg);
/* As keycache_owns(); false without write-behind. */
bool cluster_owns(struct cluster *c, struct span key);
/* As keycache_return_all(), but blocks. Does nothing without write-behind. */
void cluster_return_delegations(struct cluster *c);
/* As keycache_each_unstored(); it needs a cache. */
void cluster_each_unstored(struct cluster *c, void (*visit)(void *arg, struct span key), void *arg);

/* Runs job->fn on the guest's thread. Any thread. False: the cluster stops, and it will not run. */
bool cluster_post(struct cluster *c, struct loop_job *job);
/*
 * The same, after this many ms. The job's memory must stay valid until fn begins. If the cluster
 * stops before that, fn is never called, and the memory must stay valid until cluster_close().
 */
struct delayed_job {
    void (*fn)(struct delayed_job *job);
    struct loop_job arm; /* the cluster's, as are the next three */
    struct timer timer;
    uint64_t due_us;
    struct transport *transport;
};
bool cluster_post_after(struct cluster *c, struct delayed_job *job, uint32_t ms);

/*
 * Asynchronous calls, from any thread. done() is called on an I/O thread and must not block. args
 * and all it points to must stay valid until then. After an error return, done() is not called.
 */
int cluster_read_async(struct cluster *c, const struct read_args *args, read_done_fn *done,
                       void *arg);
/*
 * The same for a READ that nobody waits for, just before another call of a read function. It leaves
 * with that one, in the same requests. Sent first, it would hold that back for a round (batcher.h).
 */
int cluster_read_along(struct cluster *c, const struct read_args *args, read_done_fn *done,
                       void *arg);
int cluster_write_async(struct cluster *c, const struct write_args *args, write_done_fn *done,
                        void *arg);
int cluster_move_key_async(struct cluster *c, const struct move_key_args *args, write_done_fn *done,
                           void *arg);
int cluster_copy_async(struct cluster *c, const struct key_copy_args *args, write_done_fn *done,
                       void *arg);
int cluster_link_async(struct cluster *c, const struct link_args *args, write_done_fn *done,
                       void *arg);
int cluster_fetch_async(struct cluster *c, const struct fetch_args *args, fetch_done_fn *done,
                        void *arg);
/*
 * The same for a caller that will wait for the result anyway. A short fetch runs on the calling
 * thread, so this may block for 50 ms, and may call done() itself.
 */
int cluster_fetch_here(struct cluster *c, const struct fetch_args *args, fetch_done_fn *done,
                       void *arg);
/* True if a short read of this value should use FETCH_EXCERPT (encoding.h). Never blocks. */
bool cluster_prefers_excerpt(struct cluster *c, const struct pinned *from);
int cluster_stage_async(struct cluster *c, const struct stage_args *args, stage_done_fn *done,
                        void *arg);
int cluster_ask_async(struct cluster *c, const struct ask_args *args, ask_done_fn *done, void *arg);
int cluster_get_async(struct cluster *c, const struct get_args *args, get_done_fn *done, void *arg);
int cluster_list_async(struct cluster *c, const struct list_args *args, list_done_fn *done,
                       void *arg);
/* parents_store() for args->key. */
int cluster_store_parents_async(struct cluster *c, const struct read_args *args, op_done_fn *done,
                                void *arg);
/* Runs the operation that start() makes. All of these share one I/O thread and client. */
typedef struct op *cluster_start_fn(struct client *c, void *ctx, op_done_fn *done, void *arg);
struct run_args {
    cluster_start_fn *start;
    void *ctx;
};
int cluster_run_async(struct cluster *c, const struct run_args *args, op_done_fn *done, void *arg);

/*
 * Blocking calls: like the client's, with the result moved to *out, which the caller finishes (the
 * reports of a write are not kept). Return out->err. Not for I/O threads. waiter_interrupt(w) ends
 * a waiting call with -EINTR; w may be NULL.
 */
struct waiter;
int cluster_read(struct cluster *c, const struct read_args *args, struct waiter *w,
                 struct read_result *out);
int cluster_write(struct cluster *c, const struct write_args *args, struct waiter *w,
                  struct write_result *out);
int cluster_settle(struct cluster *c, const struct settle_args *args, struct waiter *w,
                   struct write_result *out);
int cluster_rename(struct cluster *c, const struct rename_args *args, struct waiter *w,
                   struct write_result *out);
int cluster_link(struct cluster *c, const struct link_args *args, struct waiter *w,
                 struct write_result *out);
int cluster_fetch(struct cluster *c, const struct fetch_args *args, struct waiter *w,
                  struct fetch_result *out);
int cluster_stage(struct cluster *c, const struct stage_args *args, struct waiter *w,
                  struct stage_result *out);
int cluster_list(struct cluster *c, const struct list_args *args, struct waiter *w,
                 struct list_result *out);
int cluster_run(struct cluster *c, cluster_start_fn *start, void *ctx, struct waiter *w,
                struct err *why);
/* As keycache_barrier() or keycache_drain(); 0 without write-behind. */
enum barrier_kind { BARRIER_REPORTS, BARRIER_DRAINS };
int cluster_barrier(struct cluster *c, enum barrier_kind kind, struct waiter *w, struct err *why);
/* As in move.h. */
int cluster_move(struct cluster *c, const struct move_args *args, struct waiter *w,
                 struct err *why);
int cluster_await_move(struct cluster *c, const struct await_args *args, struct waiter *w,
                       struct err *why);
/* As in propose.h. */
int cluster_propose(struct cluster *c, const struct layout *next, struct err *why);
int cluster_refresh_layout(struct cluster *c, struct err *why);

/* Identifies one caller's wait, so that another thread can interrupt it, even before the call. */
int waiter_new(struct waiter **out);
void waiter_free(struct waiter *w);
/* any thread; permanent: every later call with w ends with -EINTR at once */
void waiter_interrupt(struct waiter *w);

/*
 * Waits at most timeout_ms until a majority of every replica set answers. Returns 0; -EHOSTDOWN,
 * with the missing nodes and the reasons in err; -EBADE at once if that cannot succeed because of
 * nodes that hold another ring, with the fields that differ in err. -EACCES at once if a majority
 * of the nodes refuse the token. Name lookups that a quorum needs extend any timeout but 0.
 */
int cluster_wait_ready(struct cluster *c, uint32_t timeout_ms, struct err *err);
bool cluster_is_partly_ready(struct cluster *c); /* the same for some keys; does not wait */

#endif
