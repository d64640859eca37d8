/*
 * dead_ranges.h - key ranges in which this node has nothing but tombstones that a quorum has
 * stored. Listings skip them (docs/internals/names.md, Listing). The set is a cache in bounded
 * memory: losing a range costs only time. Any thread; no I/O.
 */
#ifndef KVFS_NODE_REPLICA_TABLES_DEAD_RANGES_H
#define KVFS_NODE_REPLICA_TABLES_DEAD_RANGES_H

#include "common/base/buf.h"
#include "common/base/list.h"
#include "node/replica/tables/sections.h"

struct dead_ranges;

int dead_ranges_new(struct dead_ranges **out); /* 0 or -ENOMEM */
void dead_ranges_free(struct dead_ranges *d);  /* NULL is allowed */

/* If a range contains the key, sets *end to the first position after it and returns true. */
bool dead_ranges_find(struct dead_ranges *d, struct span key, struct buf *end);

/* These two bracket every put. The key leaves its range before the put can become visible. */
struct pending_put {
    struct span key;
    struct list link;
};
void dead_ranges_begin_put(struct dead_ranges *d, struct pending_put *put, struct span key);
void dead_ranges_end_put(struct dead_ranges *d, struct pending_put *put, bool tombstone);
/* Counts the tombstones that were put, plus UINT32_MAX each time all ranges were forgotten. */
uint64_t dead_ranges_n_deletes(const struct dead_ranges *d);
struct sections *dead_ranges_sections(const struct dead_ranges *d); /* where they were put */

/* Between `after` and `before`, both exclusive, a listing showed only chosen tombstones. */
struct dead_run {
    struct span after, before; /* empty: the start or the end of all keys */
    struct span first, last;   /* of those tombstones; empty if there were none */
    unsigned n;                /* how many */
};

/* True if the run would extend a range, or is long enough for one of its own. */
bool dead_ranges_wants(struct dead_ranges *d, const struct dead_run *run);
/*
 * Ranges are added by one caller at a time: watch, list the keys, add their runs, unwatch. Keys
 * that are put meanwhile are left out. dead_ranges_add() returns whether it kept the run.
 */
void dead_ranges_watch(struct dead_ranges *d);
bool dead_ranges_add(struct dead_ranges *d, const struct dead_run *run);
void dead_ranges_unwatch(struct dead_ranges *d);

#endif
