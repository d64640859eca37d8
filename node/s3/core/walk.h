/* walk.h - gathers one page of an S3 listing from as many pages of the cluster as that takes. */
#ifndef KVFS_NODE_S3_CORE_WALK_H
#define KVFS_NODE_S3_CORE_WALK_H

#include "node/s3/core/request.h"

#define WALK_PAGE_MAX 1000u /* items of a page, as in S3 */

struct walk_opts {
    /* The prefix and the position are these two behind `base`, which is not part of any name. */
    struct span base, prefix, after; /* copied */
    struct span delimiter;           /* borrowed; any text; may be empty */
    size_t suffix_len;               /* bytes at the end of each key that hold no delimiter */
    uint64_t limit;
    /* Whether to list a key or common prefix, given in full. NULL: all. */
    bool (*keeps)(const struct s3_request *rq, const struct entry *e, struct span name);
    bool reads_integrity; /* costs a read of each key whose entry does not have it */
};

enum item_kind { ITEM_KEY, ITEM_PREFIX, ITEM_DELETED_SINCE };

struct walk_item {
    enum item_kind kind;
    size_t name_at, name_len;
    bool needs_read; /* for its ETag */
    /* Of a prefix: those of its first key. */
    uint64_t size;
    int64_t mtime_ns;
    char etag[ETAG_SIZE]; /* these two with reads_integrity */
    struct integrity integrity;
};

struct walk {
    struct walk_item *items;
    size_t n;
    bool truncated; /* then n is not 0, and the next page begins after the last item */

    struct walk_opts opts;
    s3_step *then;
    struct buf prefix, position, last, names, list;
};

/* Makes rq->walk, and takes the next step; or replies with an error. */
void walk_start(struct s3_request *rq, const struct walk_opts *opts, s3_step *then);
struct span walk_key(const struct walk *w, size_t i);  /* with the base */
struct span walk_name(const struct walk *w, size_t i); /* without */
void walk_free(struct walk *w);                        /* accepts NULL */

#endif
