/*
 * testbed.h - running clients (common/cluster/cluster.h) and replicas in this process, for
 * scripted tests of the client and the mount's core.
 *
 * A program that includes this runs on the scheduler and the network of tests/whole, in virtual
 * time. So a test is deterministic, and its threads switch only when they wait. For the clients of
 * testbed_connect(), an asynchronous call has ended when it returns, and delayed jobs wait for
 * testbed_run_delayed(). A test may also open a client of its own, which runs unchanged.
 *
 * A *call* is a read, write, rename, link, move, listing, fetch or staging of cluster.h. A *round*
 * is the requests that clients send at one time, without probes. Faults, hooks and counts concern
 * the clients of testbed_connect(), and not the "other client" that changes keys for the test.
 *
 * One testbed exists at a time. Any thread may call. A function that fails aborts the process.
 */
#ifndef KVFS_TESTS_LIB_TESTBED_TESTBED_H
#define KVFS_TESTS_LIB_TESTBED_TESTBED_H

#include "common/cluster/cluster.h"
#include "tests/whole/sched/vt.h"

#define TESTBED_NODES_MAX 3u
#define TESTBED_TIMEOUT_MS 200u /* of the clients */

struct testbed;

/* Each node is a replica of every key. */
struct testbed *testbed_new(unsigned n_nodes, uint64_t max_value_size);
/* Returns a further client, which has heard from all nodes. The testbed owns it. */
struct cluster *testbed_connect(struct testbed *t);
struct cluster *testbed_connect_holder(struct testbed *t); /* as a write-behind mount does */
/* For a client that the test opens, and closes before testbed_free(). */
const struct config *testbed_config(struct testbed *t);
/* Stops all clients, as fs_free() requires. */
void testbed_stop(struct testbed *t);
void testbed_free(struct testbed *t); /* stops it first */

/* From now on the clients' results are `followed`, as if the change feed were live. */
void testbed_follow(struct testbed *t);
/* Waits until the directory is delegated to a client whose key cache defers changes. */
void testbed_delegate(struct testbed *t, struct cluster *c, const char *dir);
void testbed_pass_time(struct testbed *t, uint64_t us);
/* Runs all jobs of cluster_post_after(), as if it were time. False: there were none. */
bool testbed_run_delayed(struct testbed *t);
/* Forgets those jobs. Call it before their memory is freed, if the testbed keeps running. */
void testbed_drop_delayed(struct testbed *t);

/* --- single nodes; these concern all clients --- */

enum testbed_node_state {
    TESTBED_NODE_UP,
    TESTBED_NODE_DOWN,       /* refuses connections */
    TESTBED_NODE_SILENT,     /* accepts requests, and never responds to them */
    TESTBED_NODE_OVER_QUOTA, /* refuses to store more, with -EDQUOT */
};
void testbed_set_node(struct testbed *t, unsigned node, enum testbed_node_state state);
/* Waits for one more message, other than a HELLO, that the node has left without a response. */
void testbed_await_ignored(struct testbed *t, unsigned node);
/* Gives the node an empty store, so it recovers until testbed_let_vote(). */
void testbed_replace_node(struct testbed *t, unsigned node, unsigned replication_factor);
void testbed_let_vote(struct testbed *t, unsigned node);
void testbed_drop_blocks(struct testbed *t); /* from all nodes, as if they had expired */
/* Returns the sender's incarnation in the last HELLO from a client that the test has opened. */
uint64_t testbed_incarnation_told(struct testbed *t, unsigned node);

/* --- the other client; its reads recall nothing --- */

/* False: the key is not live. value may be NULL; it outlasts the next call, but not two. */
bool testbed_get(struct testbed *t, const char *key, struct span *value);
unsigned testbed_n_live(struct testbed *t); /* keys, without internal ones */
/* Uploads to a key without attributes, which stays the same file. Replaces any other file. */
void testbed_put(struct testbed *t, const char *key, const char *value);
void testbed_update(struct testbed *t, const char *key, const char *value); /* in place */
/* Gives a new key a record of format 1: no generation, no number, and a value in one piece. */
void testbed_plant(struct testbed *t, const char *key, struct span value);
void testbed_symlink(struct testbed *t, const char *key, const char *target);
void testbed_delete(struct testbed *t, const char *key);
void testbed_rename(struct testbed *t, const char *from, const char *to); /* one key */
/* Writes the key unchanged, as so many processes would that `recent` shows no earlier write. */
void testbed_hide_writes(struct testbed *t, const char *key);

/* --- faults of the network and the nodes --- */

struct fault {
    /*
     * -EHOSTDOWN: the nodes refuse connections. -EACCES, -EBADMSG: they respond with that error.
     * -ENOSPC, -EDQUOT: likewise, to requests that store something.
     */
    int err;
    unsigned after_rounds; /* so many pass first */
    bool is_applied;       /* it begins when an ACCEPT is stored, whose responses are lost */
    bool once;             /* it ends with the first call that fails */
};
void testbed_fail(struct testbed *t, struct fault fault);
/* Ends the fault, and lets the clients notice that. False: it had not begun. */
bool testbed_heal(struct testbed *t);
/*
 * The other client overwrites the next write with this value (NULL: deletes the key), and the
 * writer's responses are lost. Its retry ends as WRITE_SUPERSEDED.
 */
void testbed_supersede(struct testbed *t, const char *value);

/* --- hooks: each runs once, and may make calls or set hooks. The call waits for its end. --- */

typedef void testbed_hook_fn(void *arg);
/* Ahead of the n-th call from now; 0 is the next. */
void testbed_before_call(struct testbed *t, unsigned n, testbed_hook_fn *fn, void *arg);
/* Likewise, the other client stores the value (NULL: deletes the key). Both are borrowed. */
void testbed_meddle(struct testbed *t, unsigned n, const char *key, const char *value);
/* While the n-th round from now is delayed on its way to the nodes. */
void testbed_before_round(struct testbed *t, unsigned n, testbed_hook_fn *fn, void *arg);
bool testbed_cancel_before_round(struct testbed *t); /* false: that hook has run */
/* After the next write or rename has ended, and before its caller gets the result. */
void testbed_after_write(struct testbed *t, testbed_hook_fn *fn, void *arg);
void testbed_after_read(struct testbed *t, testbed_hook_fn *fn, void *arg); /* a blocking one */
/* The caller of the next asynchronous write gets its result only from testbed_deliver(). */
void testbed_hold(struct testbed *t);
void testbed_deliver(struct testbed *t);

/* --- counts --- */

unsigned testbed_n_calls(struct testbed *t);
/* These two are bytes on the network, with headers and without probes. */
uint64_t testbed_n_sent(struct testbed *t); /* to the node that has got the most */
uint64_t testbed_n_received(struct testbed *t);

#endif
