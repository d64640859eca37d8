/*
 * breakdown.h - the figures of one `kvctl du`. One thread; no call blocks. Memory: a row for each
 * directory down to the depth and for each owner, but only twice the limit for files.
 */
#ifndef KVFS_CTL_USAGE_BREAKDOWN_H
#define KVFS_CTL_USAGE_BREAKDOWN_H

#include "common/base/id_map.h"
#include "common/proto/usage/usage.h"

#define NO_OWNER (-1) /* of a key that was stored over HTTP */

struct breakdown_row {
    struct buf name; /* a key or prefix; empty for an owner */
    int64_t owner;
    struct usage used;
};

struct breakdown_rows {
    struct breakdown_row *rows;
    size_t n, cap;
    bool more; /* smaller ones were left out */
};

/* The caller sets the first five, and zeroes the others. */
struct breakdown {
    struct buf prefix; /* or the key of one file */
    unsigned depth, limit;
    bool by_owner;     /* instead of by directory and file */
    int64_t before_ns; /* only files with an earlier mtime count; INT64_MAX: all keys */
    struct usage total;
    struct breakdown_rows directories, files, owners;
    /* Private: */
    bool is_of_file;          /* its only key is the prefix itself */
    struct buf open;          /* the index of each directory of the last key, as a size_t */
    struct id_map owner_rows; /* by owner + 2: its index + 1 */
};

/* Counts a key in every figure. Keys must come in order. rec needs only its mode, uid and mtime. */
int breakdown_add(struct breakdown *b, struct span key, const struct record *rec,
                  struct usage used);
/* These add only a row. All three return 0 or -ENOMEM. */
int breakdown_add_directory(struct breakdown *b, struct span prefix, struct usage used);
int breakdown_add_file(struct breakdown *b, struct span key, struct usage used);
/* Sorts the rows, and keeps `limit` of each kind. Call it after the last key. */
void breakdown_finish(struct breakdown *b);
void breakdown_fini(struct breakdown *b);

/* Returns 1 for a key or directory directly in the prefix, 2 for one in those, and so on. */
unsigned breakdown_level(const struct breakdown *b, struct span name);
/* Returns the part of the total that no row of level 1, and no owner's row, has. */
struct usage breakdown_rest(const struct breakdown *b);
/* Orders two rows as qsort() needs it, the larger first. */
int breakdown_row_compare(const void *left, const void *right);

#endif
