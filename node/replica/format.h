/*
 * format.h - the format of a node's store, and the id of the cluster that it belongs to.
 *
 *   undecided ---> format 1 ---> format 2, with a cluster id
 *       '---------------------------^
 *
 * A new store is undecided: it behaves as in format 1, and takes the format of the first peer that
 * has one. Only node 0 chooses an id: when all nodes are undecided, or on request. That one write
 * commits an upgrade, and the other nodes learn the id from their probes. A store with keys
 * changes its id only when the operator separates a copy from its cluster.
 *
 * Any thread may call. Calls that change the format block on the disk, and return 0 once the change
 * is durable, else the store's error.
 */
#ifndef KVFS_NODE_REPLICA_FORMAT_H
#define KVFS_NODE_REPLICA_FORMAT_H

#include "node/replica/replica.h"

#define FORMAT_REFUSAL "the cluster is in format 2: update this program to 0.2.0 or later"

struct format;

/*
 * Borrows opts and first. Call it before a new store gets its incarnation. -EBADMSG: damaged state;
 * -EMEDIUMTYPE: the store is not of opts->cluster.
 */
int format_open(const struct replica_opts *opts, const struct layout *first, struct format **out,
                struct err *err);
void format_close(struct format *f); /* NULL is allowed */

/* These two are for a store that is not open as a format. *out: 0 unless it is in format 2. */
int format_read_cluster(struct store *s, uint64_t *out);
int format_replace_cluster(struct store *s, uint64_t cluster); /* of a store that has an id */

uint64_t format_cluster(const struct format *f); /* the id; 0: not in format 2 */
bool format_undecided(const struct format *f);

/*
 * Enters format 2, unless the store is in it already. cluster 0: node 0 chooses an id; any other
 * node will take that of the first request that has one. It forgets this at a restart, after which
 * a client's id might be that of another cluster.
 */
int format_upgrade(struct format *f, uint64_t cluster);
/*
 * Takes the answer to a HELLO from a peer's current store. knows_us: the peer counts this store as
 * the node's current one. Only then is a store of format 1 upgraded, so a cluster that was founded
 * by mistake in its absence leaves it alone.
 */
int format_learn(struct format *f, unsigned node, const struct answer *hello, bool knows_us);
/*
 * Returns 0 if the format allows the request. -EOPNOTSUPP: the sender is too old; -EMEDIUMTYPE: it
 * belongs to another cluster; -EAGAIN: the upgrade has not reached this node yet. May complete an
 * expected upgrade.
 */
int format_admit(struct format *f, const struct message *m, struct err *why);

#endif
