/*
 * epoch.h - the installed layout, and the check that keeps each request within it. Private to the
 * replica. Any thread. Lock order: the membership's, install_lock, the slots of promises.h.
 */
#ifndef KVFS_NODE_REPLICA_EPOCH_H
#define KVFS_NODE_REPLICA_EPOCH_H

#include "node/replica/replica.h"

/* Sets the replica's first layout: the stored one, or the membership's if that is newer. */
int epoch_load(struct replica *r, struct err *err);
/* Writes the installed layout, which syncs all earlier writes. Needs install_lock once shared. */
int epoch_save(struct replica *r);

/*
 * Takes the layout that the request brings, installs the newest, and sets rq->layout. Fails the
 * request if it is of another cluster, epoch or ring. Call without a lock.
 */
int epoch_admit(struct replica_request *rq);
/*
 * Fails the request with -ECHRNG, which is answered with ANS_LAYOUT, if a layout was installed
 * since it was admitted. Call under the key's lock before a change, and after reading without one.
 */
int epoch_check(struct replica_request *rq);
/* True if the request is served whatever its epoch, and whoever owns its key. */
bool epoch_exempts(const struct replica_request *rq);
void epoch_notify(const struct replica *r, enum layout_event event);

#endif
