/* connection.h - how commands reach the cluster. All calls block, and return 0 or -errno. */
#ifndef KVFS_CTL_BASE_CONNECTION_H
#define KVFS_CTL_BASE_CONNECTION_H

#include "common/cluster/cluster.h"
#include "common/ring/membership.h"
#include "common/transport/http_request.h"
#include "common/transport/resolver.h"
#include "ctl/base/command.h"

#define MOUNT_TOKEN_FILE "mount.token" /* beside the cluster.json of a machine that mounts */

/* Sets ctl->cfg, unless it is set. */
int ctl_load_config(struct ctl *ctl, struct err *err);
/* Returns the layout of cluster.json, or the newest heard of; valid until ctl_close(). */
const struct layout *ctl_layout(const struct ctl *ctl);
/* Returns the HOST:PORT at which this machine reaches a node. */
const char *ctl_address(const struct ctl *ctl, const struct layout *l, unsigned node);
/* Returns resolver_first_lookup() for the host of that address. */
struct first_lookup ctl_lookup(const struct ctl *ctl, const struct layout *l, unsigned node);
/* After ctl_connect(): false if the node has failed, or a request would wait for its name. */
bool ctl_can_ask(const struct ctl *ctl, const struct layout *l, unsigned node);
/* Sets ctl->cfg and ctl->cluster, unless they are set. */
int ctl_open_cluster(struct ctl *ctl, struct err *err);
/* The same, with the guest that opts names. It runs until cluster_stop(). */
int ctl_open_cluster_with(struct ctl *ctl, struct cluster_opts opts, struct err *err);
/* As ctl_open_cluster(), and waits for a quorum. */
int ctl_connect(struct ctl *ctl, struct err *err);
/* Adds advice for an admin to err, which says why the nodes deny all access. Returns -EACCES. */
int ctl_advise_denied(const struct ctl *ctl, struct err *err);
void ctl_close(struct ctl *ctl);

/*
 * Sends a request to the first node that responds, so it must be safe to repeat. Replaces *body,
 * which the caller frees even after an error. A status other than 2xx is an error with the node's
 * explanation: -EACCES for 401 and 403, otherwise as status_to_errno().
 */
int ctl_request(struct ctl *ctl, const struct http_request *request, struct buf *body,
                struct err *err);
/* The same for one node. Any thread, after ctl_load_config(). */
int ctl_request_node(const struct ctl *ctl, const char *addr, const struct http_request *request,
                     struct buf *body, struct err *err);
/* Turns a response into the result of those two. */
int ctl_check_status(unsigned status, struct span body, struct err *err);

#endif
