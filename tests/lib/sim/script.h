/*
 * script.h - scripted schedules on one key of a simulated cluster. They name nodes by letter
 * (A is node 0, and the key's first replica) and do not depend on the seed or on message order.
 *
 * Each client performs one operation, with a higher ballot than the clients before it. Anti-entropy
 * and read repair are off, so replicas stay as the script leaves them.
 */
#ifndef KVFS_TESTS_LIB_SIM_SCRIPT_H
#define KVFS_TESTS_LIB_SIM_SCRIPT_H

#include "tests/lib/sim/workload.h"

#define SCRIPT_TIMEOUT_US 20000000ull
#define SCRIPT_RULES_MAX 64u
#define KIND(name) (1u << MSG_##name)

/* What happens to matching packets. Unset fields match all; the last matching rule wins. */
struct rule {
    const struct sim_client *client;
    const char *from, *to; /* nodes */
    unsigned kinds;
    bool answers; /* applies to answers instead of requests */
    enum sim_fate fate;
};

/* A request and its answer, decoded. */
struct exchange {
    struct script *script;
    const struct sim_client *from;
    struct sim_node *node;
    struct message request;
    struct answer answer;
    struct span request_body, answer_body;
    struct blob *served[3];
    unsigned n_served;
};
/* Has a node answer the request as it is now. Earlier answers stay valid. */
void exchange_serve(struct exchange *x, struct sim_node *node);

struct script {
    struct sim_tap tap;
    struct sim *sim;
    struct workload workload;
    char name[16];
    const char *names[1];
    struct span key;
    unsigned n_clients, n_rules;
    struct rule rules[SCRIPT_RULES_MAX];
    void (*lie)(struct exchange *x); /* if set, serves each request in place of its node */
};

/* Every node is a replica of every key. Overrides the network, clocks and repair in opts. */
void script_init(struct script *sc, struct sim_opts opts);
/*
 * Returns true if the history is linearizable and all steps succeeded; otherwise prints why. If out
 * is NULL, only checks the history.
 */
bool script_fini(struct script *sc, FILE *out);

struct sim_node *script_node(struct script *sc, char letter);
struct ballot script_version(struct script *sc, char letter);
/* Returns the rule, which the caller may change later. */
struct rule *script_rule(struct script *sc, struct rule rule);
/* Runs long enough for all messages that can arrive to do so. */
void script_quiesce(struct script *sc);

/* Returns a new client, which knows the newest layout. */
struct sim_client *script_client(struct script *sc);
/* Overrides earlier rules: the client reaches exactly these nodes. */
void script_reach(struct script *sc, const struct sim_client *cl, const char *nodes);
void script_begin(struct script *sc, const struct sim_client *cl, enum history_kind kind);
/* Delivers the client's held packets that concern these nodes, and waits for its operation. */
void script_finish(struct script *sc, const struct sim_client *cl, const char *nodes);

/* Performs an operation, which must succeed, by a new client that reaches these nodes. */
void script_do(struct script *sc, enum history_kind kind, const char *nodes);
/* Starts a write likewise, and holds its ACCEPTs. */
struct sim_client *script_prepare(struct script *sc, enum history_kind kind, const char *nodes);
/* Delivers the client's held requests to these nodes only, and kills it. */
void script_abandon(struct script *sc, struct sim_client *cl, const char *nodes);

void script_restart(struct script *sc, char letter);
/* Restarts a node with an empty disk. */
void script_wipe(struct script *sc, char letter);
/* Has a node repair the other replicas of the key. */
void script_repair(struct script *sc, char letter);
void script_await_voting(struct script *sc, char letter);
/* Starts a scrub, and waits until the node has no record of the key. False: it keeps one. */
bool script_await_drop(struct script *sc, char letter);

#endif
