/*
 * redis_disk.h - the disk of Redis's log, if it is on this machine. Redis exits when it cannot
 * write its log, so the node must refuse writes earlier. Any thread; calls block on statvfs().
 *
 * The log shrinks only by a rewrite, which needs room for a second copy of the data. So each new
 * byte counts twice, and three times if Redis also keeps periodic dumps.
 */
#ifndef KVFS_NODE_STORE_REDIS_REDIS_DISK_H
#define KVFS_NODE_STORE_REDIS_REDIS_DISK_H

#include <pthread.h>

#include "node/store/redis/redis_info.h"
#include "node/store/store.h"

struct redis_disk {
    pthread_mutex_t lock;
    int fd;                  /* of the log's directory; -1: it is not known */
    uint64_t total, reserve; /* of the file system; the part that only deletions may use */
    uint64_t room;           /* for new data */
};

void redis_disk_init(struct redis_disk *d);
void redis_disk_fini(struct redis_disk *d);

/* Takes in what Redis has just said. True: it should rewrite its log, to make room. */
bool redis_disk_note(struct redis_disk *d, const struct redis_info *info);
/* Takes len bytes of the room for new data. False: there is too little. */
bool redis_disk_take(struct redis_disk *d, uint64_t len);
/* True if Redis would survive a write of len bytes that may use the reserve. */
bool redis_disk_has_reserve(struct redis_disk *d, uint64_t len);
/* Puts the disk's figures in place of the memory's, if it has less room. */
void redis_disk_limit(struct redis_disk *d, struct store_stats *stats);

#endif
