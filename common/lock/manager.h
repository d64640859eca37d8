/*
 * manager.h - one mount's side of the lock protocol (docs/internals/lock-protocol.md): a state
 * machine over a client.
 *
 * Network work runs on the client's loop. Other threads may call the functions marked so, which is
 * how cached locks are granted without a thread switch. Nothing blocks. Callbacks run under the
 * manager's mutex, and must not call it.
 */
#ifndef KVFS_COMMON_LOCK_MANAGER_H
#define KVFS_COMMON_LOCK_MANAGER_H

#include "common/client/client.h"
#include "common/client/listing/feed.h"
#include "common/lock/fence.h"
#include "common/lock/table.h"

#define LOCK_LEASE_DEFAULT_MS 15000u
/* In a lease of this many timeouts, guarded writes end before it can be revoked. */
#define LOCK_LEASE_TIMEOUTS 3u

struct lock_manager;

struct lock_manager_opts {
    struct client *client; /* borrowed, as are fence and host */
    struct fence *fence;   /* maintained by the manager */
    const char *host;
    uint32_t lease_ms;
    bool never_delegates; /* Only for 0.11.0: others see who holds a lock, and it needs no feed */
    /*
     * Unless 0, marks the leases of this mount point, in this process and in earlier ones. Even a
     * non-blocking request waits for such a lease to be revoked, as long as it is not renewed.
     */
    uint32_t lease_tag;
    void (*wake)(void *arg); /* must cause a call of lock_manager_run(); any thread */
    void *arg;
};

enum lock_op {
    LOCK_OP_TEST,    /* would it be granted? */
    LOCK_OP_TRY,     /* takes, converts or, with LOCK_NONE, releases */
    LOCK_OP_WAIT,    /* the same, but waits for conflicting locks */
    LOCK_OP_CLOSING, /* sets LOCK_CLOSING on the owner's locks */
};

struct lock_request {
    enum lock_op op;
    uint64_t file; /* the same on all mounts, and uniformly distributed */
    /* Of the file; borrowed during the submission. A test without one revokes no lease. */
    struct span key;
    struct lock lock; /* the manager fills in lease, wait_id and host */
    bool unsettled;   /* a write to the file has failed, but may yet take effect */
    bool is_overdue;  /* the call has used up its timeout, so a release is published after it */
    void (*done)(struct lock_request *rq, int err);

    /* Results: */
    uint64_t term;        /* for fence_check() */
    uint64_t epoch;       /* not 0; changes whenever another mount may have had a lock */
    struct lock conflict; /* with -EAGAIN; lease 0: of this mount */

    /* The manager's; zero at first: */
    struct list link;
    enum request_state {
        REQUEST_IDLE,
        REQUEST_CANCELLED,
        REQUEST_NEW,     /* the register has not been read since it came */
        REQUEST_ASKED,   /* is part of each plan */
        REQUEST_BLOCKED, /* the same, and has been refused so far */
        REQUEST_APPLIED, /* a release that is in effect here, but not published yet */
    } state;
    enum verdict { VERDICT_NONE, VERDICT_GRANT, VERDICT_CONFLICT, VERDICT_RECALL } verdict;
    uint64_t deadline_us;
    uint64_t limit_us;    /* the deadline is extended up to this while a quorum is missing */
    unsigned n_recalls;   /* delegations that it has waited for */
    uint64_t delegation;  /* identifies the last of them */
    uint64_t recalled_us; /* when it met that one */
    uint64_t search;      /* the last search for deadlocks that met it */
    struct lock_request *next_unexplored; /* in that search */
};

/* Any thread. 0 or -ENOMEM. */
int lock_manager_new(const struct lock_manager_opts *opts, struct lock_manager **out);
void lock_manager_run(struct lock_manager *m);
/* Interrupts all requests, ends the term, and starts to release everything. Any thread. */
void lock_manager_drain(struct lock_manager *m);
/* True if the manager has nothing stored in the cluster. Any thread. */
bool lock_manager_is_drained(struct lock_manager *m);
/* Cancels all work. The last callback is idle(arg), at once or later. */
void lock_manager_stop(struct lock_manager *m, void (*idle)(void *arg), void *arg);
void lock_manager_free(struct lock_manager *m); /* after idle(); accepts NULL */

/*
 * Returns the result, or -EINPROGRESS: done() will get it, and rq is borrowed until then. Results:
 * 0, -EAGAIN (a conflict), -EDEADLK, -ENOLCK (too many), -EINTR, -ENOMEM, or an error of the
 * cluster. A release succeeds even without a quorum, and is published later. Any thread.
 */
int lock_submit(struct lock_manager *m, struct lock_request *rq);
/*
 * Ends a request with -EINTR, or a release that is under way with 0. May precede its submission.
 * Any thread.
 */
void lock_cancel(struct lock_manager *m, struct lock_request *rq);

/*
 * For an exclusive mount, whose successor revokes its lease: holds one even without locks, and
 * reports no conflict with a lease before it has read that. Any thread.
 */
void lock_manager_keep_lease(struct lock_manager *m);

/* True if the lease of a conflicting lock was renewed while requests met it. Any thread. */
bool lock_manager_saw_renewal(struct lock_manager *m, uint64_t lease);

/* Visits this mount's locks and waiters, and those of others that it last read. Any thread. */
typedef void lock_visit_fn(void *arg, struct span key, const struct lock *l);
void lock_manager_visit(struct lock_manager *m, lock_visit_fn *visit, void *arg);

/* --- for a successor in another process; any thread --- */

/* Appends the lease, the term and the held locks. No request may be under way, or follow. */
void lock_manager_export(struct lock_manager *m, struct buf *out);
/* Call before the first request, once the predecessor has stopped. -EBADMSG or -ENOMEM. */
int lock_manager_import(struct lock_manager *m, struct span exported);
/* The same for the lease alone, which may be 0. Its locks then block no request of this manager. */
uint64_t lock_manager_lease(struct lock_manager *m);
void lock_manager_adopt_lease(struct lock_manager *m, uint64_t id);

/* Callbacks for a feed with LOCK_FEED_QUERY; arg is the manager. Without a live feed it polls. */
void lock_manager_changed(void *arg, struct span key, struct ballot version, uint64_t audience);
void lock_manager_live(void *arg, bool live);
/* For feed_set_slot(). It changes only when a lease is adopted. Any thread. */
unsigned lock_manager_slot(struct lock_manager *m);

#endif
