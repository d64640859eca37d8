/*
 * expire.h - when a key expires, and the write that deletes it (docs/registers.md, Expiry).
 *
 * An expiry is counted from a time that a majority of the nodes' clocks have not passed, and is due
 * once a majority has reached it. A minority of wrong clocks can thus only delay it. If the
 * clocks that are known disagree, it gets a *mark* of its ttl, and is dated anew once they tell
 * that it is too late.
 */
#ifndef KVFS_COMMON_CLIENT_KEYS_EXPIRE_H
#define KVFS_COMMON_CLIENT_KEYS_EXPIRE_H

#include "common/client/client.h"

#define TTL_S_MAX 2147483647u
#define EXPIRY_MARKS 1000 /* A mark is the nanoseconds within the microsecond; 0: none. */

/* Returns the expires_ns of a key that is to live this long; 0 if the clocks are not known yet. */
int64_t expiry_after(struct time_reading now, uint64_t ttl_ms);
bool expiry_is_due(int64_t expires_ns, struct time_reading now);

static inline bool expiry_is_marked(int64_t expires_ns)
{
    return expires_ns % EXPIRY_MARKS != 0;
}

enum expiry_dating { DATED_WELL, DATED_IN_DOUBT, DATED_LATE };
enum expiry_dating expiry_dating(int64_t expires_ns, struct time_reading now);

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
