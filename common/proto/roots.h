/*
 * roots.h - would an operation still show in a record, had it led there?
 *
 * An operation that retries may try to replace several records. Its roots are the writes that all
 * of these have in common.
 */
#ifndef KVFS_COMMON_PROTO_ROOTS_H
#define KVFS_COMMON_PROTO_ROOTS_H

#include "common/proto/record.h"

struct roots {
    uint64_t ids[RECENT_MAX]; /* listed in `recent` of all records that it tried to replace */
    unsigned n;
};

bool record_is_recent(const struct record *r, uint64_t id);
/*
 * Sets seq and `recent` of the record with which write `id` replaces cur. finished: a write whose
 * success is known, so that nobody looks for it any more; it gives up its place. 0: none.
 */
void record_succeed(struct record *next, const struct record *cur, uint64_t id, uint64_t finished);
/* Starts with the first record that the operation tries to replace. */
void roots_begin(struct roots *roots, const struct record *first);
/* Adds another record that it tries to replace. */
void roots_narrow(struct roots *roots, const struct record *next);
/*
 * True if cur would list the operation in `recent`, had the operation led to it. That is certain if
 * the list has never overflowed. Otherwise it is if cur still lists one of the roots: the
 * operation is newer than they are, so it would drop off the list after them.
 */
bool roots_reach(const struct roots *roots, const struct record *cur);

#endif
