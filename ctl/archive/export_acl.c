/* export_acl.c - converts the kernel's ACL entries to those of libarchive. */
#include "ctl/archive/export_acl.h"

#include <archive.h>
#include <archive_entry.h>
#include <errno.h>
#include <linux/posix_acl.h>
#include <stdio.h>

#include "common/proto/attrs/acl.h"

static int archive_tag(unsigned tag)
{
    switch (tag) {
    case ACL_USER_OBJ:
        return ARCHIVE_ENTRY_ACL_USER_OBJ;
    case ACL_USER:
        return ARCHIVE_ENTRY_ACL_USER;
    case ACL_GROUP_OBJ:
        return ARCHIVE_ENTRY_ACL_GROUP_OBJ;
    case ACL_GROUP:
        return ARCHIVE_ENTRY_ACL_GROUP;
    case ACL_MASK:
        return ARCHIVE_ENTRY_ACL_MASK;
    default:
        return ARCHIVE_ENTRY_ACL_OTHER;
    }
}

/* Returns a cursor on the ACL's entries; it is empty if there is no such ACL. */
static struct cursor entries_of(struct span attrs, const char *name)
{
    struct span acl;

    if (!xattr_find(attrs, name, &acl) || !acl_is_valid(acl))
        return cursor_of(span_str(""));
    return cursor_of(span_of(acl.data + sizeof(uint32_t), acl.len - sizeof(uint32_t)));
}

/* An id is passed as a name, because libarchive's ids end at INT_MAX. */
static int add_entries(struct archive_entry *entry, int type, struct cursor c)
{
    while (cursor_left(&c) > 0) {
        unsigned tag = cursor_u16(&c), perms = cursor_u16(&c);
        char id[sizeof("4294967295")];

        snprintf(id, sizeof(id), "%u", cursor_u32(&c));
        if (archive_entry_acl_add_entry(entry, type, (int)perms, archive_tag(tag), -1,
                                        tag & (ACL_USER | ACL_GROUP) ? id : NULL) != ARCHIVE_OK)
            return -ENOMEM;
    }
    return 0;
}

/* Without the ACL, a named user counts as the group or as other, and a named group as other. */
static unsigned mode_without_acl(unsigned mode, struct cursor c)
{
    unsigned mask = (mode & S_IRWXG) >> 3;

    while (cursor_left(&c) > 0) {
        unsigned tag = cursor_u16(&c), denied = ~(cursor_u16(&c) & mask) & S_IRWXO;

        (void)cursor_u32(&c);
        if (tag & (ACL_USER | ACL_GROUP_OBJ))
            mode &= ~(denied << 3);
        if (tag & (ACL_USER | ACL_GROUP))
            mode &= ~denied;
    }
    return mode;
}

int export_acls(struct archive_entry *entry, struct span attrs, unsigned *mode)
{
    struct cursor access = entries_of(attrs, ACL_ACCESS_ATTR);
    int rc;

    *mode = mode_without_acl(archive_entry_perm(entry), access);
    rc = add_entries(entry, ARCHIVE_ENTRY_ACL_TYPE_ACCESS, access);
    if (rc < 0 || archive_entry_filetype(entry) != AE_IFDIR)
        return rc;
    return add_entries(entry, ARCHIVE_ENTRY_ACL_TYPE_DEFAULT, entries_of(attrs, ACL_DEFAULT_ATTR));
}
