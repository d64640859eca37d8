/*
 * fake_cluster.h - cluster.h in memory, for tests of the mount's core. It keeps one copy of each
 * key, has no threads and no clock, and its calls fail when a test wants it. Linked in place of
 * common/cluster*.c.
 */
#ifndef KVFS_TESTS_LIB_FAKE_CLUSTER_H
#define KVFS_TESTS_LIB_FAKE_CLUSTER_H

#include "common/cluster/cluster.h"

struct cluster *fake_cluster_new(uint64_t max_value_size);
void fake_cluster_free(struct cluster *c);
void fake_cluster_upgrade(struct cluster *c, unsigned format); /* it starts in format 1 */

/* False: the key is not live. value: borrowed; may be NULL. */
bool fake_cluster_get(struct cluster *c, const char *key, struct span *value);
/* Changes a key as another client would. */
void fake_cluster_put(struct cluster *c, const char *key, const char *value);
void fake_cluster_update(struct cluster *c, const char *key, const char *value); /* in place */
void fake_cluster_link(struct cluster *c, const char *key, const char *target); /* a symlink */
void fake_cluster_delete(struct cluster *c, const char *key);
void fake_cluster_move(struct cluster *c, const char *from, const char *to); /* leaves a forward */
unsigned fake_cluster_n_live(struct cluster *c);

/*
 * From now on, each key that is read gets a newer version right afterwards, with the same contents,
 * as if another client had settled it.
 */
void fake_cluster_settle_reads(struct cluster *c);

/* From now on, results may be kept by the mount (`followed`). */
void fake_cluster_follow(struct cluster *c);

/*
 * Makes the n-th call from now (0: the next) fail with err, and with `on` all later ones, too. Only
 * calls that could reach nodes count. applied: a write that fails takes effect all the same.
 */
void fake_cluster_fail(struct cluster *c, unsigned n, int err, bool on, bool applied);
/* Calls meanwhile() once, after the next write took effect and before its caller hears of it. */
void fake_cluster_meanwhile(struct cluster *c, void (*meanwhile)(void *arg), void *arg);
/* The same for the next read: what it returns may be out of date when its caller gets it. */
void fake_cluster_after_read(struct cluster *c, void (*after)(void *arg), void *arg);
/*
 * The next asynchronous write takes effect, but its caller hears of it only when the test calls
 * fake_cluster_deliver(), once for each write held.
 */
void fake_cluster_hold(struct cluster *c);
void fake_cluster_deliver(struct cluster *c);
/*
 * Right after the next write, another client stores this value (NULL: deletes the key). The writer
 * is told of that record instead of its own: see WRITE_SUPERSEDED.
 */
void fake_cluster_supersede(struct cluster *c, const char *value);
void fake_cluster_heal(struct cluster *c); /* ends what fake_cluster_fail() began */
/* Before the n-th call from now, another client stores value under key (NULL: deletes it). */
void fake_cluster_meddle(struct cluster *c, unsigned n, const char *key, const char *value);
/* Calls before() ahead of the n-th call from now. It may make calls itself. */
void fake_cluster_before(struct cluster *c, unsigned n, void (*before)(void *arg), void *arg);
unsigned fake_cluster_n_calls(struct cluster *c);
uint64_t fake_cluster_n_bytes(struct cluster *c); /* of values that callers have received */
uint64_t fake_cluster_n_sent(struct cluster *c);  /* bytes of patches that callers have sent */
/* Runs all jobs that were posted to run later, as if it were time. False: there were none. */
bool fake_cluster_run_delayed(struct cluster *c);

#endif
