/* import_acl.h - the ACLs of `tar --acls`, as the extended attributes in which Linux keeps them. */
#ifndef KVFS_CTL_ARCHIVE_IMPORT_ACL_H
#define KVFS_CTL_ARCHIVE_IMPORT_ACL_H

#include "common/base/buf.h"
#include "common/base/err.h"

struct archive_entry;

/*
 * Adds the entry's ACLs to attrs, unless it has them as attributes already, and makes *mode agree.
 * Names are looked up on this machine, which may block. *lost names what cannot be kept; nobody
 * gains a right by that. 0, -ENOSPC or -ENOMEM.
 */
int import_acls(struct archive_entry *entry, struct buf *attrs, uint32_t *mode, struct err *lost);

#endif
