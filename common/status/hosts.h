/*
 * hosts.h - nodes that share a machine, and therefore fail together. Host names are compared as
 * they are written, without resolving them. All loopback addresses count as one host.
 */
#ifndef KVFS_COMMON_STATUS_HOSTS_H
#define KVFS_COMMON_STATUS_HOSTS_H

#include "common/ring/layout.h"

#define SHARED_HOST_ADVICE                                                                         \
    "Give the nodes of each host one zone, with 'kvctl node set ID,zone=HOST...', and use at "     \
    "least "                                                                                       \
    "as many hosts as replicas: see docs/operations/deploy.md."

bool hosts_are_same(const char *a, const char *b);
/*
 * True if several replicas of some key share a host, and the key has no quorum without that host.
 * `why` then names these hosts. During a change, the new ring counts. A cluster on a single host
 * has no such risk, because nobody expects it to survive that host.
 */
bool hosts_find_risk(const struct layout *l, struct err *why);
/*
 * Returns a member whose loopback address the given node cannot reach, or NULL. It assumes that
 * such members run on this machine. Unlike the functions above, it blocks on the resolver.
 */
const struct member *hosts_find_unreachable(const struct layout *l, unsigned node);

#endif
