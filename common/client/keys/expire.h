/* expire.h - the write that deletes a key when it is due (docs/internals/registers.md, Expiry). */
#ifndef KVFS_COMMON_CLIENT_KEYS_EXPIRE_H
#define KVFS_COMMON_CLIENT_KEYS_EXPIRE_H

#include "common/client/names/names.h"
#include "common/client/register/expiry.h"

struct expire_batch {
    struct buf keys; /* each as by buf_bytes16() */
    /* Results. The other keys were not due, or are gone. */
    unsigned n_expired, n_failed;
};
/*
 * Deletes those of the keys that are due, and gives those that are DATED_LATE their ttl from now,
 * each by one conditional write. They are stored keys: the home of a linked file takes all its
 * names along. *batch is borrowed until done(). Takes a few seconds at most. -EINTR, -ENOMEM.
 */
struct op *client_expire(struct client *c, struct expire_batch *batch, op_done_fn *done, void *arg);

#endif
