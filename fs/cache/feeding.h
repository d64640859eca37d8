/* feeding.h - the change feed of a mount. It runs on the cluster's guest thread and reports changes
 * to the mount's inode table. */
#ifndef KVFS_FS_CACHE_FEEDING_H
#define KVFS_FS_CACHE_FEEDING_H

#include "common/client/listing/feed.h"
#include "common/cluster/cluster.h"
#include "fs/cache/invalidate.h"

struct feeding {
    struct client *client; /* both belong to the guest thread */
    struct transport *transport;
    struct inode_table *inodes; /* set before the job is posted */
    struct keycache *keys;      /* likewise; NULL: there is none */
    struct loop_job start;
    struct feed *feed; /* touched by the guest thread only; NULL: not started */
    bool stopped;
};

/* The guest's callbacks in cluster_opts. arg: the feeding, {0} at first. */
int feeding_guest_start(void *arg, struct client *client, struct transport *transport);
void feeding_guest_stop(void *arg, void (*idle)(void *idle_arg), void *idle_arg);
/* Starts the feed. Call it once. */
void feeding_begin(struct feeding *f, struct cluster *cluster, struct inode_table *inodes);
void feeding_on_diverged(void *inodes); /* for keycache_opts */
/* Call it after cluster_close(). */
void feeding_fini(struct feeding *f);

#endif
