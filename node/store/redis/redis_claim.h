/*
 * redis_claim.h - whose data is in a Redis, which kvnode uses it, and whether all that it
 * acknowledged is still there.
 *
 * The hash kvfs:owner names the node, the store (a number made once, with the data), and the
 * *life*: one process that uses it, with a random token. A second process is refused, and so are
 * another node, and a Redis that may lose what --fsync promises to keep.
 *
 * The file DIR/redis names the last life that used this directory. So a node that was killed
 * recognises its own life in Redis, and need not wait for another process to show itself. And a
 * Redis that names an earlier life, or has fewer changes than the file says, was set back.
 */
#ifndef KVFS_NODE_STORE_REDIS_REDIS_CLAIM_H
#define KVFS_NODE_STORE_REDIS_REDIS_CLAIM_H

#include "node/store/redis/redis_disk.h"
#include "node/store/redis/redis_pool.h"
#include "node/store/redis/store_redis.h"

struct redis_claim;

/*
 * The caller has locked dir, the node's data directory. Borrows dir and node_id. Of opts it uses
 * url, mode, is_secured, stopped, and shows_ms: within that time another process would show itself
 * (each probes every 3 s).
 */
int redis_claim_new(const struct store_redis_opts *opts, const char *dir, const char *node_id,
                    struct redis_claim **out, struct err *err);
void redis_claim_free(struct redis_claim *c);

/*
 * begin() of redis_pool.h; arg is a claim. The first call takes the data for this process. -EBUSY:
 * another process uses it, which takes some seconds to find out; -EINVAL: it is another node's
 * data, or Redis is configured to lose data; -EACCES: see redis_privacy_check().
 */
int redis_claim_begin(void *arg, struct redis_link *l, uint64_t number, uint64_t *seq,
                      char session[REDIS_SESSION_LEN], struct err *err);
void redis_claim_on_seq(void *arg, uint64_t seq); /* on_seq() of redis_pool.h */
/* Makes the last such seq durable. 0, or the -errno of that or of its write. */
int redis_claim_sync(struct redis_claim *c);

/* As *fresh and *distrusted of store_rocksdb_open(). Known once the first session has begun. */
bool redis_claim_fresh(const struct redis_claim *c);
bool redis_claim_distrusted(const struct redis_claim *c);
uint64_t redis_claim_features(const struct redis_claim *c); /* the set then in use (feature.h) */
/* True if another process has taken over. There will be no session any more then. */
bool redis_claim_taken(const struct redis_claim *c);
uint64_t redis_claim_token(const struct redis_claim *c);
/* Returns how many keys there were when the latest session began, and its number. */
uint64_t redis_claim_keys(struct redis_claim *c, uint64_t *number);
struct redis_memory redis_claim_memory(struct redis_claim *c);
struct redis_disk *redis_claim_disk(struct redis_claim *c); /* borrowed */
/*
 * Checks over l whether Redis is still configured as it must be, and notes its memory and disk.
 * -EINVAL, -EROFS, -EACCES: it no longer is; -EAGAIN, -EHOSTDOWN; err says why.
 */
int redis_claim_look(struct redis_claim *c, struct redis_link *l, struct err *err);

/* Clears the distrust for later starts, durably; see store_rocksdb_trust(). */
int redis_claim_trust(struct redis_claim *c);
/* Notes that the node has stopped in good order. */
int redis_claim_leave(struct redis_claim *c);
/* Makes the next start distrust what is in the Redis of this directory. */
int redis_claim_condemn(const char *dir, struct err *err);

#endif
