/*
 * acl.h - POSIX access control lists, in the extended attributes through which Linux passes them.
 * The kernel enforces them; writers keep them in step with the mode, and apply inheritance. Pure.
 *
 * The functions edit a list of attributes (attr_list.h).
 */
#ifndef KVFS_COMMON_PROTO_ATTRS_ACL_H
#define KVFS_COMMON_PROTO_ATTRS_ACL_H

#include "common/proto/attrs/attr_list.h"

#define ACL_ACCESS_ATTR "system.posix_acl_access"
#define ACL_DEFAULT_ATTR "system.posix_acl_default"

bool acl_is_valid(struct span acl);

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

/* Who may do what with a file. The mode stands for the mask and for the others. */
struct rights {
    uint32_t mode, uid, gid;
    struct span acl; /* a valid access ACL, or empty */
};
struct rights acl_rights_of(const struct record *rec); /* borrows from it */

#define UID_ANY UINT32_MAX

/* What is known of a user. */
struct acl_user {
    uint32_t uid;           /* UID_ANY: nothing, and there are no groups either */
    const uint32_t *groups; /* borrowed */
    size_t n_groups;
    bool has_no_other_group;
};
/* True if Linux grants the bits `wanted` to every unprivileged user who fits the description. */
bool acl_admits(const struct rights *r, const struct acl_user *user, unsigned wanted);
/* True if the user is the owner or root, or has the bits `wanted` whatever their groups are. */
bool acl_surely_admits(const struct rights *r, uint32_t uid, unsigned wanted);
/* True if whoever can search the directory can search the other one. */
bool acl_is_as_closed(const struct rights *dir, const struct rights *other);

enum acl_limit {
    LIMIT_ALL,    /* nobody keeps a permission that the limit may deny them */
    LIMIT_SEARCH, /* only those who can search the limit keep any */
};
/* Narrows rec->mode, and the access ACL in attrs. The owner stays. */
void acl_limit(struct buf *attrs, struct record *rec, const struct rights *limit,
               enum acl_limit how);

#endif
