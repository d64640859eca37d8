/* export_acl.h - a record's ACLs in the form that `tar --acls` unpacks, with numeric ids. */
#ifndef KVFS_CTL_ARCHIVE_EXPORT_ACL_H
#define KVFS_CTL_ARCHIVE_EXPORT_ACL_H

#include "common/base/buf.h"

struct archive_entry;

/*
 * Adds the ACLs among attrs to the entry, which must have its mode; libarchive then changes that.
 * Sets *mode to the permissions that admit nobody new if tar ignores the ACLs. 0 or -ENOMEM.
 */
int export_acls(struct archive_entry *entry, struct span attrs, unsigned *mode);

#endif
