/*
 * tenancy.h - the value of a tree's KEY_TENANCY: which exclusive mount holds the tree
 * (docs/internals/exclusive.md). Pure.
 */
#ifndef KVFS_COMMON_LOCK_TENANCY_H
#define KVFS_COMMON_LOCK_TENANCY_H

#include "common/lock/table.h"

enum tenancy_state {
    TENANCY_HELD,
    TENANCY_CLOSING, /* the mount is flushing, or was evicted; the tree will soon be free */
    TENANCY_REVOKED, /* it has lost the tree, but its locks and its journal may be left */
};

struct tenancy {
    enum tenancy_state state;
    uint64_t id;         /* random; it lasts across reloads */
    uint64_t lock_lease; /* that of the mount's file locks; 0: none */
    uint64_t tree_lease; /* that of old_mounts.h; 0: it has no write-behind */
    uint32_t lease_ms;
    uint32_t pid; /* for display, as is host */
    char host[LOCK_HOST_LEN_MAX + 1];
};

void tenancy_encode(struct buf *out, const struct tenancy *t);
/* 0 or -EBADMSG. Ignores further bytes, which a later release may add. */
int tenancy_decode(struct span bytes, struct tenancy *out);
const char *tenancy_state_name(enum tenancy_state state);

#endif
