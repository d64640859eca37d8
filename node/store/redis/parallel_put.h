/*
 * parallel_put.h - put_many() for Redis, which syncs once for all commands that arrive together on
 * its connections. One put after another would wait for a sync each.
 */
#ifndef KVFS_NODE_STORE_REDIS_PARALLEL_PUT_H
#define KVFS_NODE_STORE_REDIS_PARALLEL_PUT_H

#include "common/io/workers.h"
#include "node/store/store.h"

#define PARALLEL_PUT_THREADS 8u

/* Calls s's put() for each on the workers, and blocks until all have returned. */
void parallel_put(struct workers *w, struct store *s, struct store_put *const *puts, unsigned n);

#endif
