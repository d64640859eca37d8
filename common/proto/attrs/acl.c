/*
 * acl.c - an ACL is a u32 version, and entries of u16 tag, u16 permissions and u32 id, in the order
 * of their tags. libacl does not convert this form, and works on paths.
 */
#include "common/proto/attrs/acl.h"

#include <linux/posix_acl.h>
#include <linux/posix_acl_xattr.h>
#include <sys/stat.h>

#define HEAD_LEN sizeof(struct posix_acl_xattr_header)
#define ENTRY_LEN sizeof(struct posix_acl_xattr_entry)
#define PERM_AT offsetof(struct posix_acl_xattr_entry, e_perm)
#define REQUIRED_TAGS (ACL_USER_OBJ | ACL_GROUP_OBJ | ACL_OTHER)
#define NAMED_TAGS (ACL_USER | ACL_GROUP)
#define PERM_BITS 07U

bool acl_is_valid(struct span acl)
{
    struct cursor c = cursor_of(acl);
    unsigned tags = 0, last = 0;

    if (cursor_u32(&c) != POSIX_ACL_XATTR_VERSION)
        return false;
    while (c.err == 0 && cursor_left(&c) > 0) {
        unsigned tag = cursor_u16(&c), perm = cursor_u16(&c);

        (void)cursor_u32(&c);
        if (tag == 0 || (tag & (tag - 1)) != 0 || tag > ACL_OTHER || perm > PERM_BITS ||
            tag < last || (tag == last && !(tag & NAMED_TAGS)))
            return false;
        tags |= last = tag;
    }
    return c.err == 0 && (tags & REQUIRED_TAGS) == REQUIRED_TAGS &&
           (!(tags & NAMED_TAGS) || (tags & ACL_MASK));
}

/* The mode stands for the mask and for the others, since it may be newer. */
bool acl_permits(struct span acl, uint32_t mode, uint32_t gid, struct acl_user user,
                 unsigned wanted)
{
    struct cursor c = cursor_of(acl);
    bool is_in_a_group = false;

    (void)cursor_u32(&c);
    while (cursor_left(&c) > 0) {
        unsigned tag = cursor_u16(&c), perm = cursor_u16(&c);
        uint32_t id = cursor_u32(&c);
        bool grants = (perm & mode >> 3 & wanted) == wanted;

        if (tag == ACL_USER && id == user.uid)
            return grants;
        if ((tag == ACL_GROUP_OBJ || tag == ACL_GROUP) &&
            user.is_member(user.arg, tag == ACL_GROUP ? id : gid)) {
            if (grants)
                return true;
            is_in_a_group = true;
        }
    }
    return !is_in_a_group && (mode & wanted) == wanted;
}

/*
 * Returns the offset of the permissions that stand for a class of the mode: 0 for others, 1 for the
 * group, 2 for the owner. The entry before the last is the mask, or else the owning group.
 */
static size_t class_at(struct span acl, unsigned who)
{
    return (who == 2 ? HEAD_LEN : acl.len - (who + 1) * ENTRY_LEN) + PERM_AT;
}

static uint32_t mode_of(struct span acl)
{
    uint32_t mode = 0;

    for (unsigned who = 0; who < 3; who++)
        mode |= (uint32_t)acl.data[class_at(acl, who)] << 3 * who;
    return mode;
}

int acl_set_access(struct buf *attrs, struct span acl, uint32_t *mode)
{
    *mode = (*mode & ~(uint32_t)ACCESSPERMS) | mode_of(acl);
    if (acl.len > HEAD_LEN + 3 * ENTRY_LEN)
        return xattr_set(attrs, ACL_ACCESS_ATTR, acl);
    xattr_remove(attrs, ACL_ACCESS_ATTR);
    return 0;
}

void acl_apply_mode(struct buf *attrs, uint32_t mode)
{
    struct span acl;

    if (!xattr_find(buf_span(attrs), ACL_ACCESS_ATTR, &acl) || !acl_is_valid(acl))
        return;
    for (unsigned who = 0; who < 3; who++)
        attrs->data[(size_t)(acl.data - attrs->data) + class_at(acl, who)] =
            mode >> 3 * who & PERM_BITS;
}

int acl_inherit(struct buf *attrs, struct span dir_attrs, uint32_t umask, uint32_t *mode)
{
    uint32_t asked = *mode;
    struct span acl;
    int err;

    if (S_ISLNK(asked))
        return 0;
    if (!xattr_find(dir_attrs, ACL_DEFAULT_ATTR, &acl) || !acl_is_valid(acl)) {
        *mode &= ~(umask & ACCESSPERMS);
        return 0;
    }
    err = acl_set_access(attrs, acl, mode);
    *mode &= asked;
    acl_apply_mode(attrs, *mode);
    return err == 0 && S_ISDIR(asked) ? xattr_set(attrs, ACL_DEFAULT_ATTR, acl) : err;
}
