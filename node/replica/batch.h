/* batch.h - answers a batch of messages (batch_frame.h). No sockets. */
#ifndef KVFS_NODE_REPLICA_BATCH_H
#define KVFS_NODE_REPLICA_BATCH_H

#include "node/replica/replica.h"

/* No further message is begun once the responses have this many bytes. */
#define BATCH_RESPONSE_LEN (256u << 10)

/*
 * Appends the response frame. Each message is checked as if it had come alone, under scope (NULL:
 * unrestricted). Consecutive ACCEPTs share one sync. Blocks on the disk, for small accesses only.
 *
 * Returns the highest HTTP status of the responses; -EBADMSG if the frame is malformed, and nothing
 * was done; or -ENOMEM.
 */
int replica_serve_batch(struct replica *r, const struct scope *scope, const struct actor *actor,
                        struct span frame, struct buf *out);

#endif
