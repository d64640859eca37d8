/* usage.h - what a record counts for in `kvctl du` and in quotas (docs/guide/quotas.md). Pure. */
#ifndef KVFS_COMMON_PROTO_USAGE_USAGE_H
#define KVFS_COMMON_PROTO_USAGE_USAGE_H

#include "common/proto/record.h"

/* Signed, since it is also a difference. */
struct usage {
    int64_t bytes, keys;
};

static inline struct usage usage_plus(struct usage a, struct usage b)
{
    return (struct usage){a.bytes + b.bytes, a.keys + b.keys};
}

static inline struct usage usage_minus(struct usage a, struct usage b)
{
    return (struct usage){a.bytes - b.bytes, a.keys - b.keys};
}

static inline struct usage usage_negated(struct usage u)
{
    return (struct usage){-u.bytes, -u.keys};
}

/* These two compare bytes and keys separately. */
static inline struct usage usage_max(struct usage a, struct usage b)
{
    return (struct usage){a.bytes > b.bytes ? a.bytes : b.bytes, a.keys > b.keys ? a.keys : b.keys};
}

static inline struct usage usage_min(struct usage a, struct usage b)
{
    return usage_negated(usage_max(usage_negated(a), usage_negated(b)));
}

static inline bool usage_is_zero(struct usage u)
{
    return u.bytes == 0 && u.keys == 0;
}

/* Finds the user's key that a stored key is charged to. False: it is free, as snapshots are. */
bool usage_subject(struct span key, struct span *out);
/*
 * Returns what the record of such a key counts for. A file that a rename has claimed counts only
 * at its target: the source is cleared after the rename has returned.
 */
struct usage usage_of(struct span key, const struct record *rec);

/* The room that a write needs. No part is negative. */
struct demand {
    struct usage more;
    /* If the write brings a file or directory: its old name, borrowed from the new record ... */
    struct span source;
    struct usage more_within; /* ... and what it needs of a quota that has that name too */
    /* If it stores a part of an S3 upload: the size of the object that it will replace ... */
    int64_t credit;
    bool is_covered; /* ... and whether that is at least as large as all the parts together */
};

struct demand usage_demand(struct span key, const struct record *from, const struct record *to);

#endif
