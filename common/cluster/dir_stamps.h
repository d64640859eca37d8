/*
 * dir_stamps.h - stores the times of directories in which a node or kvctl has made or removed a
 * name. That happens in the background, in rounds that are a second apart, so no write waits.
 *
 * The times go to the nearest marker above the key, since a directory without one may have come or
 * gone with it. No marker is created, and nothing else in it changes. A process that is killed
 * loses the times that it has not stored, as a mount does.
 *
 * Any thread may call. Only dir_stamps_drain() and dir_stamps_store() block.
 */
#ifndef KVFS_COMMON_CLUSTER_DIR_STAMPS_H
#define KVFS_COMMON_CLUSTER_DIR_STAMPS_H

#include "common/client/names/inherit.h"
#include "common/cluster/cluster.h"

struct dir_stamps;

/* Both are borrowed. NULL: out of memory. */
struct dir_stamps *dir_stamps_new(struct cluster *cluster, struct inheritance *inheritance);
/* Stores what is left, for half a second at most. Accepts NULL. */
void dir_stamps_drain(struct dir_stamps *d);
void dir_stamps_free(struct dir_stamps *d); /* after cluster_close(); accepts NULL */

/* Call when the key may have been made, removed or renamed. */
void dir_stamps_note(struct dir_stamps *d, struct span key);
/* The same if a write with this result may have done that. */
void dir_stamps_note_write(struct dir_stamps *d, struct span key, const struct write_result *res);

/*
 * Instead of all the above: gives these directories, each as by buf_bytes16(), the present time.
 * Returns the number for which that has failed. Those beyond the token's prefix do not count.
 */
size_t dir_stamps_store(struct cluster *cluster, struct span dirs);

#endif
