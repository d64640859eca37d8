/* walk.h - runs a scan of the trash (client/trash/scan.h) to its end, without a thread. */
#ifndef KVFS_NODE_ROUTES_TRASH_WALK_H
#define KVFS_NODE_ROUTES_TRASH_WALK_H

#include "common/client/trash/scan.h"
#include "common/cluster/cluster.h"

enum { WALK_GOES_ON, WALK_STOPS, WALK_JUMPS /* to start_at */ };

/* The user zeroes it and sets the first four fields. */
struct trash_walk {
    struct trash_query query; /* without start_at */
    struct buf start_at;
    /* On the client's thread. Returns one of the above, or -errno. */
    int (*visit)(struct trash_walk *w, const struct trash_event *e);
    bool hides_homes;        /* they may be of files that have left the token's prefix */
    struct trash_scan *scan; /* the last, once the walk has begun */
    struct time_reading now; /* as of its last page */
};

/* An operation as in core.h, whose ctx is a trash_walk. Errors as client_scan_trash(). */
cluster_start_fn client_walk_trash;
/* Returns the folder in the level of the prefix that has this name; empty: none has. */
struct span trash_walk_folder(const struct trash_walk *w, struct span name);
void trash_walk_fini(struct trash_walk *w);

#endif
