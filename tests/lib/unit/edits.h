/* edits.h - the simplest edits for writes, renames and links. None has a condition or uses ctx. */
#ifndef KVFS_TESTS_LIB_UNIT_EDITS_H
#define KVFS_TESTS_LIB_UNIT_EDITS_H

#include "common/client/register/register.h"

static inline int store_empty(void *, const struct record *, struct value, struct draft *)
{
    return 0;
}

static inline int store_tombstone(void *, const struct record *, struct value, struct draft *next)
{
    next->rec.flags = RECORD_TOMBSTONE;
    return 0;
}

static inline int any_target(void *, const struct record *, const struct record *, struct record *)
{
    return 0;
}

#endif
