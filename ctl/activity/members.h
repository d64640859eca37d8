/* members.h - asks each node about its own clients. Calls block. */
#ifndef KVFS_CTL_ACTIVITY_MEMBERS_H
#define KVFS_CTL_ACTIVITY_MEMBERS_H

#include "ctl/base/connection.h"

/* Starts as {0}, and owns nothing. */
struct members {
    struct ctl *ctl;
    const struct layout *layout;
    bool is_asked[LAYOUT_NODES_MAX]; /* it is a member, and has not failed */
    unsigned n_asked, n_missing;
};

/* Finds the nodes that are up, and warns of the others. 0, -EHOSTDOWN, -EACCES, ... */
int members_find(struct ctl *ctl, struct members *m, struct err *err);
/*
 * Replaces *body by a node's response, and returns 1. If the node fails, it warns, does not ask it
 * again, and returns 0. -EACCES: the token is no admin's; -EHOSTDOWN: no node is left; -ENOMEM.
 */
int members_get(struct members *m, unsigned node, const char *target, struct buf *body,
                struct err *err);
/* Treats a node whose response makes no sense in the same way. 0 or -EHOSTDOWN. */
int members_drop(struct members *m, unsigned node, const char *why, struct err *err);
/* Returns rc, or EXIT_ATTENTION if that is 0 and nodes are missing. */
int members_result(const struct members *m, int rc);

#endif
