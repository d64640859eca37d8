/*
 * acl.h - POSIX access control lists, in the extended attributes through which Linux passes them.
 * Mounts enforce them; writers keep them in step with the mode, and apply inheritance. Pure.
 *
 * The functions edit a list of attributes (attr_list.h).
 */
#ifndef KVFS_COMMON_PROTO_ATTRS_ACL_H
#define KVFS_COMMON_PROTO_ATTRS_ACL_H

#include "common/proto/attrs/attr_list.h"

#define ACL_ACCESS_ATTR "system.posix_acl_access"
#define ACL_DEFAULT_ATTR "system.posix_acl_default"

bool acl_is_valid(struct span acl);

struct acl_user {
    uint32_t uid;
    bool (*is_member)(const void *arg, uint32_t group);
    const void *arg;
};
/* True if a valid ACL grants all of the bits `wanted` to a user who does not own the file. */
bool acl_permits(struct span acl, uint32_t mode, uint32_t gid, struct acl_user user,
                 unsigned wanted);
/*
 * Sets the access ACL, which must be valid, and the permission bits of *mode. An ACL that says no
 * more than those is not stored. 0, -ENOSPC or -ENOMEM.
 */
int acl_set_access(struct buf *attrs, struct span acl, uint32_t *mode);
/* Makes the access ACL, if there is one, agree with the mode, as chmod does. */
void acl_apply_mode(struct buf *attrs, uint32_t mode);
/*
 * Gives a new file the default ACL among the attributes of its directory, and limits *mode by that,
 * or else by the umask. 0, -ENOSPC or -ENOMEM.
 */
int acl_inherit(struct buf *attrs, struct span dir_attrs, uint32_t umask, uint32_t *mode);

#endif
