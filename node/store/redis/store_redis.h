/*
 * store_redis.h - the store in a Redis of this node's own: redis://HOST:PORT/DB.
 * docs/operations/redis.md tells what is kept under which key, and what is promised when.
 */
#ifndef KVFS_NODE_STORE_REDIS_STORE_REDIS_H
#define KVFS_NODE_STORE_REDIS_STORE_REDIS_H

#include "node/store/redis/redis_url.h"
#include "node/store/store.h"

struct store_redis_opts {
    const struct redis_url *url; /* borrowed for the life of the store */
    const char *dir;             /* keeps what must be known of this Redis outside of it */
    const char *node_id;
    enum store_fsync mode;
    bool is_secured;       /* the cluster requires tokens, so Redis must keep others out too */
    unsigned shows_ms;     /* how long to watch for another process that uses it; 0: 10 s */
    bool (*stopped)(void); /* asked while it waits; true: stop (-ECANCELED). May be NULL */
    /* As in redis_pool_opts. */
    bool (*may_wait)(void *arg, int err, const char *why);
    void *may_wait_arg;
};

/*
 * Opens the store. Creates and locks dir, and binds it to node_id, as store_rocksdb_open() does,
 * and sets *fresh and *distrusted like that. Waits for a Redis that does not answer yet for as long
 * as may_wait() says.
 *
 * -EBUSY: another kvnode uses it; -EINVAL: it holds another node's data, or does not keep what the
 * mode promises; -EHOSTDOWN; -EACCES, also if it is open to others. err says why.
 */
int store_redis_open(const struct store_redis_opts *opts, struct store **out, bool *fresh,
                     bool *distrusted, struct err *err);
/* As store_rocksdb_trust(). */
int store_redis_trust(struct store *s);
/*
 * Makes the next store_redis_open() distrust what is in the Redis of dir. s: the store, if it is
 * open, or NULL. -EBUSY: another kvnode uses it by now.
 */
int store_redis_condemn(const char *dir, struct store *s, struct err *err);

#endif
