/* peers.h - what a process knows about the nodes of its cluster, as JSON and as metrics. */
#ifndef KVFS_COMMON_CLUSTER_PEERS_H
#define KVFS_COMMON_CLUSTER_PEERS_H

#include "common/base/json.h"
#include "common/cluster/cluster.h"

/* Adds id, addr, membership, weight and any zone to an open object. */
void peers_json_member(struct json *j, const struct layout *l, unsigned node);
/* Adds "format" and, unless it is 0, "cluster_id". */
void peers_json_format(struct json *j, uint64_t cluster);
/* Adds alive, since and so on, as last heard; sends no requests. */
void peers_json_state(struct json *j, struct cluster *c, unsigned node);
/* True if something is wrong with the node, as last heard; *out then describes it. */
bool peers_error(struct cluster *c, unsigned node, struct err *out);
/* Adds the member "ring", which includes the epoch and phase. */
void peers_json_ring(struct json *j, const struct layout *l);
/* Add a member, a time in RFC 3339: of the wall clock, or of the monotonic clock, both in us. */
void peers_json_wall(struct json *j, const char *name, uint64_t us);
void peers_json_moment(struct json *j, const char *name, uint64_t mono_us);
/* Adds a member of 16 hex digits. */
void peers_json_hex(struct json *j, const char *name, uint64_t v);

/* Adds the format, request counts, and kvfs_peer_up of all nodes but self, if it is one. */
void peers_metrics(struct buf *out, struct cluster *c, unsigned self);

#endif
