/* redis_state.h - a field of kvfs:state: the value, and a checksum. */
#ifndef KVFS_NODE_STORE_REDIS_REDIS_STATE_H
#define KVFS_NODE_STORE_REDIS_REDIS_STATE_H

#include "common/base/buf.h"

/* Both append to out. 0, -ENOMEM, or -EBADMSG if the stored bytes are damaged. */
int redis_state_encode(const char *name, struct span value, struct buf *out);
int redis_state_decode(const char *name, struct span stored, struct buf *out);

#endif
