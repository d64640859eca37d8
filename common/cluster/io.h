/*
 * io.h - the inside of cluster.c and cluster_call.c: I/O threads and the tasks posted to them.
 *
 * A call to the cluster is a task. It is posted to one of the I/O threads, which starts the
 * client's operation and delivers its result. The operation belongs to that thread alone; other
 * threads only post to it. Shutdown takes these steps, so that no call is left hanging:
 *
 *   1. No I/O thread accepts another task. All tasks posted so far run before step 2.
 *   2. Each thread ends the background work of its client, and cancels its operations, the prober's
 *      and the guest's. Its loop stops when the last of them has ended.
 *   3. The threads are joined.
 *   4. The transports end requests that outlived their operations; then everything is freed.
 *
 * Lock order: waiter or membership, io, the loop's own; ready, health. None is held while a thread
 * waits for the network.
 */
#ifndef KVFS_COMMON_CLUSTER_IO_H
#define KVFS_COMMON_CLUSTER_IO_H

#include <pthread.h>
#include <stdatomic.h>

#include "common/client/keys/propose.h"
#include "common/client/register/reservations.h"
#include "common/client/register/seals.h"
#include "common/client/round/client_fence.h"
#include "common/client/names/known_dirs.h"
#include "common/client/rename/outcomes.h"
#include "common/client/round/prober.h"
#include "common/cluster/cluster.h"
#include "common/cluster/lent_loops.h"
#include "common/io/loop.h"

#define ADDED_CLIENTS_MAX 4U

struct io {
    struct cluster *c;
    struct transport *transport;
    struct transport *batcher;   /* over transport; the client uses it */
    struct local_replica *local; /* NULL unless this is a node */
    struct client *client;
    struct client_opts first_opts; /* with which it has begun */
    pthread_t thread;
    bool started;
    struct loop_job drain;

    /* tasks that are under way or deferred; only this thread uses it, and the next two */
    struct list active;
    bool draining;
    bool guest_idle; /* also true without a guest */

    pthread_mutex_t lock;
    bool accepting; /* under lock, which is held while posting a task */
};

/* The outcome of the last probe of a node. */
struct sign {
    struct err why; /* why it cannot be counted on; empty: it can, or was not heard from yet */
    int denial;     /* -EACCES: it refused our token; -EREMOTE: our user; else 0 */
    bool read_only; /* it allows our token only to read */
    bool answers;
    bool ring_differs;
    bool logged_down;
    int logged_err;        /* as the reason for that */
    uint64_t went_down_us; /* monotonic */
};

struct cluster {
    atomic_bool hides_tokens; /* our token may not read their table */
    struct cluster_opts opts;
    struct membership *own_membership; /* unless the caller gave one */
    struct health *health;
    struct tree_cache *cache;
    struct outcomes *outcomes;
    struct known_dirs *known_dirs;
    struct reservations *reservations;
    struct client_fence *fence; /* NULL without is_fenced, as is seals */
    struct seals *seals;
    struct client *unfenced; /* likewise; see cluster_unfenced_client() */
    struct client *passive;  /* see read_args.is_passive */
    struct client *added[ADDED_CLIENTS_MAX]; /* all but the first client of ios[0] */
    _Atomic unsigned n_added;
    struct prober *prober; /* on ios[0], as is the guest */
    _Atomic unsigned next_io;
    struct keycache *keycache; /* or NULL */
    struct client *storer;     /* its own, on ios[0]; NULL without write-behind */
    struct loop_job keycache_job;

    pthread_mutex_t ready_lock;
    pthread_cond_t ready_changed;
    const struct layout *layout; /* that signs are indexed by; ready_lock guards these four */
    struct sign *signs;
    bool *scratch; /* by node */
    bool closing;
    atomic_bool may_defer_tasks; /* see cluster_defers_tasks(); never set again */

    struct membership_watcher watcher;
    struct loop_job wake;
    _Atomic bool wake_posted, wakes_all;

    struct lent_loops *lent_loops;
    unsigned n_ios;
    struct io ios[];
};

struct task {
    struct op *(*begin)(struct task *task); /* starts the client's operation; NULL: out of memory */
    void (*fail)(struct task *task, int err, const struct err *why); /* calls done() without one */
    const void *args;
    union {
        ask_done_fn *ask;
        get_done_fn *get;
        read_done_fn *read;
        write_done_fn *write;
        fetch_done_fn *fetch;
        stage_done_fn *stage;
        list_done_fn *list;
        op_done_fn *op;
    } done;
    void *arg;
    void (*release)(struct task *task); /* called after done(); may free the task */

    const struct span *writes; /* the key that chooses its I/O thread; or NULL */
    bool on_first_io;
    bool may_borrow_loop; /* see lent_loops.h */
    bool via_cache;   /* if there is one */
    bool is_passive;  /* as in read_args */
    bool rides;       /* see cluster_read_along() */
    bool of_one_node; /* it needs no quorum */
    bool in_doubt;    /* it continues a write that may have taken effect */

    struct io *io;
    struct loop_job start;
    struct list link; /* in io->active; only the I/O thread uses it, and the next three */
    struct timer retry; /* armed while the task is deferred */
    struct op *op;    /* while under way */
    bool interrupted; /* by its waiter, which expects -EINTR */
};

/*
 * True while a node that has just started lacks a quorum, and the first lookup of a name may be
 * why. That time counts towards no operation's timeout. Any thread; does not block.
 */
bool cluster_defers_tasks(struct cluster *c);
/* Sets up all but the thread. 0 or -errno; io_fini() is needed in either case. */
int io_init(struct io *io, struct cluster *c);
void io_fini(struct io *io);
void io_cancel_tasks(struct io *io); /* on its thread; they end soon */
/* On its thread: stops the loop if it is draining and nothing is under way any more. */
void io_stop_if_drained(struct io *io);

#endif
