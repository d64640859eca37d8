/*
 * past.h - walks the names at and below a path, each with its removals and its live file. One
 * thread. Calls block, and return 0, the error of a callback, or -errno with a text in err.
 */
#ifndef KVFS_CTL_UNDO_PAST_H
#define KVFS_CTL_UNDO_PAST_H

#include "common/base/id_map.h"
#include "common/cluster/cluster_cut.h"
#include "common/cluster/cluster_trash.h"

/* The caller sets the first three, which are borrowed, and zeroes the others. */
struct past {
    struct cluster *cluster;
    struct span path; /* of a file or directory; only a directory if it ends in '/' or is empty */
    struct err *err;
    struct cut *cut;          /* NULL unless it is open */
    struct trash_reach reach; /* of all its scans together; the room is that of the latest */
    struct id_map untouched;  /* the groups whose homes lie elsewhere, and were not overwritten */
};

typedef int removal_fn(void *ctx, const struct trash_event *e);

struct past_visitor {
    /*
     * Gets a name's removals in the order of a scan. With follows_links, the overwrites of its file
     * come last if its home is beyond the path, or hidden. `name` may then differ from theirs.
     */
    int (*on_removal)(void *ctx, struct span name, const struct trash_event *e);
    /* Follows them, also for a live name without any. live: NULL if it is absent. May be NULL. */
    int (*on_name)(void *ctx, struct span name, const struct cut_row *live);
    void *ctx;
    bool follows_links; /* always true for the path itself */
};

/* Opens a cut, unless one is open. So deferred removals are stored, and no directory is moving. */
int past_open(struct past *h);
void past_close(struct past *h);
void past_fini(struct past *h); /* calls that too */

/* Needs the cut. */
int past_walk(struct past *h, const struct past_visitor *v);
/* Visits the removals of any query. */
int past_scan(struct past *h, const struct trash_query *q, removal_fn *visit, void *ctx);
/* The same for all removals of one name and its internal homes. */
int past_of_name(struct past *h, struct span name, removal_fn *visit, void *ctx);
/* The same, which for a token with a prefix includes the home of this group. */
int past_of_home(struct past *h, struct span name, uint64_t group, removal_fn *visit, void *ctx);

/*
 * Replaces *out, which starts as {0}, by the present file of a name, as a cut would show it. Unless
 * `file` is 0, that is the file of this number, wherever it has moved. Its record is not live if
 * there is none, and its key is then that at which the search has ended.
 */
int past_read(struct past *h, struct span name, uint64_t file, struct cut_row *out);
bool past_has_name(const struct past *h, struct span name); /* it is at or below the path */

/* Makes *row a copy of these. 0 or -ENOMEM. */
int row_set(struct cut_row *row, struct span key, const struct record *rec);
void row_fini(struct cut_row *row);

#endif
