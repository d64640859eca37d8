/*
 * deletions.h - the newest runs of removals with a prefix, for the page. Each folder in the level
 * of the prefix has runs of its own, so that `rm -r a b` is two rows that name a and b. The walk
 * reads all entries with the prefix, and keeps only the rows that it will show.
 */
#ifndef KVFS_NODE_ROUTES_TRASH_DELETIONS_H
#define KVFS_NODE_ROUTES_TRASH_DELETIONS_H

#include "common/activity/runs.h"
#include "node/routes/trash/walk.h"

/* Starts as {0}. */
struct deletions {
    struct trash_walk walk;
    uint32_t limit;
    struct runs of_level, of_folder;
    struct buf folder; /* that of_folder is about */
    struct buf rows;
    uint64_t n_rows, n_unnamed;
};

/* Prepares the walk, which the caller runs. Borrows the prefix. */
void deletions_begin(struct deletions *d, struct span prefix, uint32_t limit);
/* After the walk: appends the object of GET /activity/deletions. l names the absent nodes. */
void deletions_json(struct deletions *d, const struct layout *l, struct json *j);
void deletions_fini(struct deletions *d);

#endif
