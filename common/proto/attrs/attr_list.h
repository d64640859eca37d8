/* attr_list.h - edits the extended attributes in a well-formed list (record.h), in place. Pure. */
#ifndef KVFS_COMMON_PROTO_ATTRS_ATTR_LIST_H
#define KVFS_COMMON_PROTO_ATTRS_ATTR_LIST_H

#include "common/proto/record.h"

/* True if the list has the attribute. value: borrows from it; may be NULL. */
bool xattr_find(struct span list, const char *name, struct span *value);
/* These return false if it was not there. */
bool attr_remove(struct buf *list, enum attr_kind wanted, struct span name);
bool xattr_remove(struct buf *list, const char *name);
/* Adds or replaces one; value must not borrow from the list. 0, -ENOSPC or -ENOMEM. */
int xattr_set(struct buf *list, const char *name, struct span value);

#endif
