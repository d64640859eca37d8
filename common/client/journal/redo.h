/*
 * redo.h - a batch as its journal holds it, which is all that an applier needs, and the rules by
 * which each change meets the present record of its key. No I/O.
 */
#ifndef KVFS_COMMON_CLIENT_JOURNAL_REDO_H
#define KVFS_COMMON_CLIENT_JOURNAL_REDO_H

#include "common/client/journal/journal.h"

/* What is kept of the record that a change replaces. */
struct base {
    uint64_t state;      /* a digest of all that must be the same; 0: the key is not live */
    uint64_t identity;   /* record_file_id(), or marker_identity() */
    uint64_t last_write; /* its recent[0]; 0: not known */
    uint64_t tree_size;  /* 0: the value is flat */
    struct block_ref root;
};

/* The redo record of one change. */
struct redo {
    struct span key;
    struct base base;
    struct record after;     /* without value, history and notes */
    struct removal removal;  /* as in a mutation */
    struct patch patch;      /* its extents are the redo set's */
    bool same_value;         /* it keeps the base's value as it is */
    struct mutation *report; /* gets the outcome; NULL in a replay */
};

/* {0} is empty. Keys, attributes and the sources of extents are borrowed. */
struct redo_set {
    uint64_t id;
    struct span tree;
    struct ballot born;   /* older than all writes of the set, if the clocks agree */
    struct redo *records; /* in the order of their keys */
    size_t n;
    struct extent *extents;
    size_t n_extents;
};

/* Makes room for n changes and their extents. 0 or -ENOMEM. */
int redo_set_reserve(struct redo_set *set, size_t n, size_t n_extents);
/* 0, -EINVAL, -E2BIG or -ENOMEM; finish *out in any case. */
int redo_set_of_batch(struct journal_batch *batch, struct redo_set *out);
void redo_set_fini(struct redo_set *set);
/* True if the set can be applied, and nothing in it reaches beyond its tree. */
bool redo_set_is_valid(const struct redo_set *set);
const struct redo *redo_set_find(const struct redo_set *set, struct span key);

static inline bool redo_deletes(const struct redo *rd)
{
    return (rd->after.flags & RECORD_TOMBSTONE) != 0;
}

/* Returns the id of the change's write, which is the same for every applier. */
uint64_t redo_id(const struct redo_set *set, const struct redo *rd);
/* Returns a digest of those rights of a marker that a listing shows, and of its number. */
uint64_t marker_identity(uint32_t mode, uint32_t uid, uint32_t gid, uint64_t rdev);
/* True if only the times of a marker change. */
bool redo_is_touch(const struct redo *rd);

/* What an applier knows of the others. */
enum appliers {
    APPLIERS_NONE, /* no write but this one can have applied the change */
    APPLIERS_MAYBE,
    APPLIERS_DECIDE, /* it must not write, and only finds out what they have done */
};

/*
 * Returns what becomes of the change if its key has `cur`. MUTATION_PENDING: it is to be written.
 * MUTATION_COPIED: a conflict copy is.
 */
enum mutation_outcome redo_outcome(const struct redo_set *set, const struct redo *rd,
                                   const struct record *cur, enum appliers others);

#endif
