/*
 * live.h - a running cluster client (common/cluster/cluster.h) and three replicas in this
 * process, which talk over real sockets.
 */
#ifndef KVFS_TESTS_LIB_TESTBED_LIVE_H
#define KVFS_TESTS_LIB_TESTBED_LIVE_H

#include <semaphore.h>
#include <stdatomic.h>

#include "common/cluster/cluster.h"
#include "node/replica/replica.h"
#include "tests/lib/unit/tiny_http.h"

#define LIVE_N_NODES 3
#define LIVE_TIMEOUT_MS 10000u

enum mood { MOOD_WELL, MOOD_SILENT };

struct live_node {
    struct config *cfg; /* its own, as a test may give it another ring */
    struct store *store;
    struct replica *replica;
    struct tiny_http srv;
    uint16_t port;
    bool listens;
    _Atomic int mood;
    sem_t asked; /* posted for each request but HELLOs that a silent node leaves unanswered */
    _Atomic uint64_t told; /* the incarnation that the last HELLO gave as the sender's */
};

struct live {
    struct config *cfg;
    struct live_node nodes[LIVE_N_NODES];
    struct cluster_opts opts; /* for live_open(); its arg is this struct */
    struct cluster *c;
    void *guest; /* for the test */
    _Atomic unsigned n_hellos[LIVE_N_NODES], n_failed[LIVE_N_NODES]; /* probes, by node */
};

#define LIVE_INCARNATION 42u /* of the process in which the client is, as its HELLOs say */

/* Opens a node with a new store, which makes it recovering. It does not listen yet. */
void live_node_open_new(struct live *w, unsigned i, unsigned replication_factor);
/* The same for a node that votes at once. */
void live_node_open(struct live *w, unsigned i, unsigned replication_factor);
void live_node_close(struct live_node *n);
void live_node_listen(struct live_node *n);
void live_node_die(struct live_node *n);
void live_silence(struct live *w); /* all nodes leave requests unanswered */

void live_open(struct live *w);
void live_await_ready(struct live *w);

/*
 * For cmocka. live_setup() makes nodes and a client that is ready. With live_setup_dead() the nodes
 * do not listen yet, and there is no client.
 */
int live_setup_dead(void **state);
int live_setup(void **state);
int live_teardown(void **state);

#endif
