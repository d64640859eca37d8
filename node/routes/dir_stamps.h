/*
 * dir_stamps.h - stores the times of directories in which this node's requests have made or removed
 * a name. That happens in the background, in rounds that are a second apart, so no request waits.
 *
 * The times go to the nearest marker above the key, since a directory without one may have come or
 * gone with it. No marker is created, and nothing else in it changes. A node that is killed loses
 * the times that it has not stored, as a mount does.
 *
 * Any thread may call. Only dir_stamps_drain() blocks.
 */
#ifndef KVFS_NODE_ROUTES_DIR_STAMPS_H
#define KVFS_NODE_ROUTES_DIR_STAMPS_H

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

#endif
