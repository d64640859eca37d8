/*
 * format.h - the format of a node's store, and the id of the cluster that it belongs to.
 *
 *   undecided ---> format 1 ---> format 2, with a cluster id ---> format 3
 *       '---------------------------^--------------------------------^
 *
 * A new store is undecided: it behaves as in format 1, and takes the format of the first peer that
 * has one. Only node 0 chooses an id: when all nodes are undecided, or on request. That one write
 * commits format 2, as the first write of any node commits format 3. The other nodes learn of it
 * from their probes. A store with keys changes its id only when the operator separates a copy from
 * its cluster.
 *
 * Any thread may call. Calls that change the format block on the disk, and return 0 once the change
 * is durable, else the store's error.
 */
#ifndef KVFS_NODE_REPLICA_FORMAT_H
#define KVFS_NODE_REPLICA_FORMAT_H

#include "node/replica/replica.h"

struct format;

/*
 * Borrows opts and first. Call it before a new store gets its incarnation. -EBADMSG: damaged state;
 * -EMEDIUMTYPE: the store is not of opts->cluster.
 */
int format_open(const struct replica_opts *opts, const struct layout *first, struct format **out,
                struct err *err);
void format_close(struct format *f); /* NULL is allowed */

/* These three are for a store that is not open as a format. *out: 0 if it is in format 1. */
int format_read_cluster(struct store *s, uint64_t *out);
int format_replace_cluster(struct store *s, uint64_t cluster); /* of a store that has an id */
int format_assign(struct store *s, uint64_t cluster);          /* and the newest format */

uint64_t format_cluster(const struct format *f); /* the id; 0: in format 1 */
unsigned format_number(const struct format *f);  /* 1 while undecided */
bool format_undecided(const struct format *f);
void format_describe(const struct format *f, struct answer *a); /* sets these three in a */
/* True if programs that send this frame are too old for the format. They are told the refusal. */
bool format_locks_out(const struct format *f, enum frame_version frame);
const char *format_refusal(const struct format *f);

/* Enters format 2 or 3 with this id, unless the store is that far already or has another id. */
int format_enter(struct format *f, unsigned number, uint64_t cluster);
/*
 * Carries out a HELLO with MSG_UPGRADE: enters its format, for which node 0 chooses an id if there
 * is none. The node will then take any format that this frame allows from the first request that
 * names it. It forgets this at a restart, after which a client might be of another cluster.
 * -EINVAL: the cluster has to leave epoch 0 first (layout_parents()).
 */
int format_upgrade(struct format *f, const struct message *hello);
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
