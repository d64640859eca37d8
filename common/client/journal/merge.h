/*
 * merge.h - combines a mutation with what other clients have done to the same file. No I/O.
 *
 * Attributes merge one by one, and ours win where both have changed the same. A patch, an append or
 * a truncation applies to any value of the same generation, as it does without write-behind. A
 * replacement or a deletion applies only if the others have left the value alone.
 */
#ifndef KVFS_COMMON_CLIENT_JOURNAL_MERGE_H
#define KVFS_COMMON_CLIENT_JOURNAL_MERGE_H

#include "common/client/journal/journal.h"

/* What to write over the other clients' record. {0} is none. It borrows from the mutation. */
struct merge {
    enum merged taken;
    struct record rec;
    struct patch patch; /* of their value */
    struct buf attrs;
    struct extents extents;
};

/* Replaces *out. 0, -ESTALE (the changes conflict) or -ENOMEM; finish *out in any case. */
int merge_mutation(const struct mutation *m, const struct record *theirs, struct merge *out);
void merge_fini(struct merge *mg);

#endif
