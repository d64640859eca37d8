/* node_unit.h - plans the systemd unit of a bundle's node. The bundle has passed bundle_check(). */
#ifndef KVFS_CTL_DEPLOY_NODE_UNIT_H
#define KVFS_CTL_DEPLOY_NODE_UNIT_H

#include <limits.h>

#include "ctl/deploy/bundle_format.h"
#include "ctl/deploy/setup.h"

struct node_unit {
    char name[NAME_MAX];
    enum {
        NODE_UNIT_INACTIVE,
        NODE_UNIT_ACTIVE,
        NODE_UNIT_FOREIGN, /* active, but started for another cluster */
    } state;
    bool is_new; /* this machine has not had the node's certificate so far */
};

/*
 * Fills in *out, and adds the steps that precede the bundle's files. Refuses a node that could not
 * listen on this machine. Blocks. 0 or -errno.
 */
int node_unit_prepare(struct setup *s, const struct bundle *b, struct node_unit *out,
                      struct err *err);
/* Adds the steps that follow the bundle's files. Blocks. 0 or -errno. */
int node_unit_plan(struct setup *s, const struct bundle *b, const struct node_unit *unit,
                   struct err *err);
/* True if the bundle is for a node that 'kvctl node add' has yet to add. */
bool node_unit_joins(const struct bundle *b);
/* True if a command line or an environment file may give kvnode the option --listen. Pure. */
bool node_unit_mentions_listen(struct span text);

#endif
