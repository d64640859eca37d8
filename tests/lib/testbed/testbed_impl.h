/*
 * testbed_impl.h - what the parts of the testbed share.
 *
 *   testbed.c        opens and closes replicas and clients
 *   testbed_loop.c   the clock, and the event loops that replace those of the HTTP transport
 *   testbed_net.c    delivers requests to the replicas, and injects faults
 *   testbed_calls.c  counts the calls of cluster.h, and runs the hooks around them
 *   testbed_keys.c   the other client
 */
#ifndef KVFS_TESTS_LIB_TESTBED_TESTBED_IMPL_H
#define KVFS_TESTS_LIB_TESTBED_TESTBED_IMPL_H

#include "node/replica/replica.h"
#include "tests/lib/testbed/testbed.h"

#define TESTBED_CLIENTS_MAX 4u

/* The transport of one client. */
struct stepped_loop {
    struct transport transport;
    struct timer_heap timers;
    bool is_stopped;
    bool is_other; /* it belongs to the other client */
};

struct hook {
    testbed_hook_fn *fn; /* NULL: not set */
    void *arg;
    unsigned at; /* the number of its call or round */
};

enum fault_state { FAULT_NONE, FAULT_ARMED, FAULT_ACTIVE, FAULT_ENDED };

struct testbed_net {
    struct list in_flight;
    unsigned n_rounds;
    bool is_round_open; /* nothing was delivered since the last request was sent */
    uint64_t n_sent[TESTBED_NODES_MAX], n_received;

    struct fault fault;
    enum fault_state fault_state;
    unsigned fault_round;
    bool supersedes;
    const char *superseding; /* NULL: a deletion */
    struct hook before_round;
};

struct testbed_calls {
    unsigned n, n_async; /* so far; under way */
    struct hook before, after_write, after_read;
    const char *meddle_key, *meddle_value;
    bool holds;
    struct async_call *held;
    pthread_mutex_t delayed_lock; /* innermost: the core posts jobs under its own locks */
    struct list delayed;          /* struct delayed_job, by arm.link */
};

/* loops_lock() guards `net` and `calls`. */
struct testbed {
    struct config *cfg;
    unsigned n_nodes;
    struct store *stores[TESTBED_NODES_MAX];
    struct replica *replicas[TESTBED_NODES_MAX];
    struct cluster *clients[TESTBED_CLIENTS_MAX]; /* the first is the other client */
    unsigned n_clients;
    bool is_stopped;
    struct value values[2]; /* of the last calls of testbed_get() */
    struct testbed_net net;
    struct testbed_calls calls;
};

/* --- testbed.c --- */

struct testbed *testbed_current(void);
/* Aborts if err is negative. why may be NULL. */
void testbed_check(int err, const char *what, const struct err *why);
void testbed_await_nodes(struct testbed *t); /* until every client takes all nodes for healthy */

/* --- testbed_loop.c --- */

void loops_begin(void); /* replaces clock_real() */
void loops_end(void);
/* One thread at a time runs an event, under this lock. It is recursive. */
void loops_lock(void);
void loops_unlock(void);
bool loops_are_locked(void); /* by this thread, as they are inside an event */
/* Runs events until is_done(arg), which is called under the lock. Not from inside an event. */
void loops_run_until(bool (*is_done)(void *arg), void *arg);
void loops_run_for(uint64_t us);
bool loops_are_stopped(void *unused);
/* Runs fn() without the lock. Only for an event that has no code of a client on its stack. */
void loops_call_out(testbed_hook_fn *fn, void *arg);
void loops_post(struct loop_job *job);

/* --- testbed_net.c --- */

void net_send(struct transport *transport, struct call *call);
bool net_cancel_one(struct stepped_loop *loop); /* false: it has no request in flight */
void net_note_failed_call_locked(struct testbed *t);

/* --- testbed_calls.c --- */

void calls_settle(struct testbed *t); /* runs events until no asynchronous call is under way */

/* --- testbed_keys.c --- */

/* Like an HTTP PUT, this keeps the file's attributes. NULL deletes the key. */
void keys_overwrite(struct testbed *t, struct span key, const char *value);

#endif
