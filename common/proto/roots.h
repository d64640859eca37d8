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
/* Starts with the first record that the operation tries to replace. */
void roots_begin(struct roots *roots, const struct record *first);
/* Adds another record that it tries to replace. */
void roots_narrow(struct roots *roots, const struct record *next);
/*
 * True if cur would list the operation in `recent`, had the operation led to it. That is certain if
 * cur lists everything that led to it. Otherwise it is if cur still lists one of the roots: the
 * operation is newer than they are, so it would drop off the list after them.
 */
bool roots_reach(const struct roots *roots, const struct record *cur);

#endif
