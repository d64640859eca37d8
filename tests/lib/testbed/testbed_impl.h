/*
 * testbed_impl.h - what the parts of the testbed share. Threads switch only when they wait, so
 * nothing here needs a lock.
 *
 *   testbed.c        opens and closes replicas and clients
 *   run_main.c       runs a test program on the scheduler
 *   testbed_net.c    serves the requests that reach the nodes, and injects faults
 *   testbed_calls.c  counts the calls of cluster.h, and runs the hooks around them
 *   testbed_keys.c   the other client
 */
#ifndef KVFS_TESTS_LIB_TESTBED_TESTBED_IMPL_H
#define KVFS_TESTS_LIB_TESTBED_TESTBED_IMPL_H

#include "node/replica/replica.h"
#include "tests/lib/testbed/testbed.h"
#include "tests/whole/sched/replaces.h"

#define TESTBED_CLIENTS_MAX 4u

struct hook {
    testbed_hook_fn *fn; /* NULL: not set */
    void *arg;
    unsigned at; /* the number of its call or round */
};

struct testbed_node {
    struct config *cfg;
    struct store *store;
    struct replica *replica;
    struct changes *changes; /* once there is a holder; nobody reads them */
    enum testbed_node_state state;
    unsigned n_ignored; /* for which nobody has waited yet */
    uint64_t n_sent, incarnation_told;
};

enum fault_state { FAULT_NONE, FAULT_ARMED, FAULT_ACTIVE, FAULT_ENDED };

struct testbed_net {
    struct list in_flight;
    unsigned n_rounds;
    bool is_round_open; /* nothing has arrived since the last request was sent */
    uint64_t last_due_us, n_received;

    struct fault fault;
    enum fault_state fault_state;
    unsigned fault_round;
    bool supersedes;
    const char *superseding; /* NULL: a deletion */
    struct buf superseded_key;
    struct hook before_round;
};

struct testbed_calls {
    unsigned n, n_async; /* so far; under way */
    unsigned n_hooks;    /* that run on threads of their own */
    struct hook before, after_write, after_read;
    const char *meddle_key, *meddle_value;
    bool holds;
    struct async_call *held;
    struct list delayed; /* struct delayed_job, by arm.link */
};

struct testbed {
    struct config *cfg;
    unsigned n_nodes;
    struct testbed_node nodes[TESTBED_NODES_MAX];
    struct cluster *clients[TESTBED_CLIENTS_MAX]; /* the first is the other client */
    unsigned n_clients;
    uint64_t next_holder;
    /* A thread's process tells whose requests it sends, and whether it is an I/O thread. */
    struct vt_process *test, *other, *connected;
    struct vt_queue changed; /* woken when a count or a list in `nodes`, `net` or `calls` changes */
    bool is_stopped;
    struct value values[2]; /* of the last calls of testbed_get() */
    struct testbed_net net;
    struct testbed_calls calls;
};

/* --- testbed.c --- */

struct testbed *testbed_current(void);
/* Aborts if err is negative. why may be NULL. */
void testbed_check(int err, const char *what, const struct err *why);
void testbed_await_change(struct testbed *t);
void testbed_await_nodes(struct testbed *t); /* until every client takes all nodes for healthy */

/* --- testbed_net.c --- */

void net_note_failed_call(struct testbed *t);
void net_drain(struct testbed *t); /* once all clients are closed */

/* --- testbed_calls.c --- */

/* Runs fn on a new thread of the test. Calls that are under way return only after it has. */
void calls_start_hook(struct testbed *t, testbed_hook_fn *fn, void *arg);
/* Waits until no asynchronous call is under way, and at most n_hooks hooks run. */
void calls_settle(struct testbed *t, unsigned n_hooks);

/* --- testbed_keys.c --- */

/* Like an HTTP PUT, this keeps the file's attributes. NULL deletes the key. */
void keys_overwrite(struct testbed *t, struct span key, const char *value);

#endif
