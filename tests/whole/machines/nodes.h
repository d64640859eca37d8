/* nodes.h - starts and stops the nodes, and talks to them as an operator would. All calls wait. */
#ifndef KVFS_TESTS_WHOLE_MACHINES_NODES_H
#define KVFS_TESTS_WHOLE_MACHINES_NODES_H

#include "common/ring/layout.h"
#include "tests/whole/world.h"

#define S3_PORT 9081U /* a request for it sets its own `addr`, and gets no token */

/* Writes cluster.json, starts the founders, and waits until they serve. */
void nodes_found(void);
/* Gives an unused node its machine and disk, and starts it with --join. */
void node_prepare(struct node *n);
void node_start(struct node *n);
void node_kill(struct node *n);
void node_stop(struct node *n); /* by SIGTERM */
/* Waits until it has recovered, and votes. Fails the run if that takes long without faults. */
void node_await_health(const struct node *n);
bool node_is_superseded(const struct node *n);
/* Copies cluster.json, for a node whose disk is later put back to this moment. Never waits. */
void nodes_save_config(void);
void nodes_restart_all(void); /* the members, one at a time */
struct node *node_draw_member(void);

/* Sends a request with the admin's token, as net_fetch() does. headers may be NULL. */
int node_fetch(const struct node *n, struct net_request request, struct net_response *out);
/* Returns the newest layout that any node reports, which the caller frees; NULL if none answers. */
struct layout *nodes_fetch_layout(void);
struct layout *node_fetch_layout(const struct node *n); /* likewise, of one node */

/* Runs kvctl with these arguments, and returns its exit code. output: may be NULL; borrowed. */
int kvctl(struct span *output, const char *fmt, ...) __attribute__((format(printf, 2, 3)));

#endif
