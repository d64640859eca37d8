/* node_check.h - compares the running node with its checked bundle. Functions block for seconds. */
#ifndef KVFS_CTL_DEPLOY_NODE_CHECK_H
#define KVFS_CTL_DEPLOY_NODE_CHECK_H

#include "ctl/deploy/node_unit.h"
#include "ctl/deploy/outcome.h"

/*
 * Returns 1 if the server at the node's address has a certificate of the bundle's cluster,
 * otherwise 0, or -errno. Needs no installed file, and sends no token.
 */
int node_check_is_member(const struct bundle *b, struct err *err);
/* Checks that the unit runs the installed bundle. Needs no other node. */
enum outcome node_check(const struct bundle *b, const struct node_unit *unit, struct err *err);

#endif
