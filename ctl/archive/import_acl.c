/* import_acl.c - converts libarchive's ACL entries, and sorts them as the kernel wants them. */
#include "ctl/archive/import_acl.h"

#include <archive.h>
#include <archive_entry.h>
#include <errno.h>
#include <grp.h>
#include <limits.h>
#include <linux/posix_acl.h>
#include <linux/posix_acl_xattr.h>
#include <pwd.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "common/proto/attrs/acl.h"

#define ALL_PERMS (ACL_READ | ACL_WRITE | ACL_EXECUTE) /* libarchive has the same bits */
#define NO_ID ((uint32_t)ACL_UNDEFINED_ID)

struct acl_entry {
    uint16_t tag, perms;
    uint32_t id;
};

static uint16_t linux_tag(int tag)
{
    switch (tag) {
    case ARCHIVE_ENTRY_ACL_USER_OBJ:
        return ACL_USER_OBJ;
    case ARCHIVE_ENTRY_ACL_USER:
        return ACL_USER;
    case ARCHIVE_ENTRY_ACL_GROUP_OBJ:
        return ACL_GROUP_OBJ;
    case ARCHIVE_ENTRY_ACL_GROUP:
        return ACL_GROUP;
    case ARCHIVE_ENTRY_ACL_MASK:
        return ACL_MASK;
    default:
        return ACL_OTHER;
    }
}

/* GNU tar stores only the name, if the id had one. */
static uint32_t find_id(uint16_t tag, int id, const char *name)
{
    const struct passwd *user;
    const struct group *group;

    if (id == INT_MAX) /* libarchive's result for any larger number */
        return NO_ID;
    if (id >= 0 || name == NULL)
        return (uint32_t)id;
    if (tag == ACL_USER)
        return (user = getpwnam(name)) != NULL ? user->pw_uid : NO_ID;
    return (group = getgrnam(name)) != NULL ? group->gr_gid : NO_ID;
}

static int compare_entries(const void *left, const void *right)
{
    const struct acl_entry *a = left, *b = right;

    return a->tag != b->tag ? a->tag - b->tag : (a->id > b->id) - (a->id < b->id);
}

/* Whoever had an entry that is dropped now counts as a member of some group, or as other. */
static void encode(struct acl_entry *entries, size_t n, unsigned dropped_perms, struct buf *out)
{
    qsort(entries, n, sizeof(*entries), compare_entries);
    buf_u32(out, POSIX_ACL_XATTR_VERSION);
    for (const struct acl_entry *e = entries; e < entries + n; e++) {
        buf_u16(out, e->tag);
        buf_u16(out, e->perms & (e->tag & (ACL_GROUP_OBJ | ACL_GROUP | ACL_OTHER) ? dropped_perms
                                                                                  : ALL_PERMS));
        buf_u32(out, e->id);
    }
}

/* Leaves *out empty if there is no such ACL. */
static int convert(struct archive_entry *entry, int wanted, struct buf *out, struct err *lost)
{
    size_t cap = (size_t)archive_entry_acl_reset(entry, wanted), n = 0;
    struct acl_entry *entries = calloc(cap + 1, sizeof(*entries));
    unsigned dropped_perms = ALL_PERMS, mask = ALL_PERMS;
    bool has_dropped = false;
    int type, perms, tag, id;
    const char *name;

    if (entries == NULL)
        return -ENOMEM;
    while (n < cap &&
           archive_entry_acl_next(entry, wanted, &type, &perms, &tag, &id, &name) == ARCHIVE_OK) {
        struct acl_entry e = {linux_tag(tag), perms & ALL_PERMS, NO_ID};

        if ((e.tag & (ACL_USER | ACL_GROUP)) && (e.id = find_id(e.tag, id, name)) == NO_ID) {
            err_set(lost, 0, "the ACL entry of %s, who is not a user or group on this machine",
                    name != NULL ? name : "somebody");
            dropped_perms &= e.perms;
            has_dropped = true;
        } else {
            entries[n++] = e;
        }
        if (e.tag == ACL_MASK)
            mask = e.perms;
    }
    if (cap > 0)
        encode(entries, n, has_dropped ? dropped_perms & mask : ALL_PERMS, out);
    free(entries);
    return out->err;
}

static int import_acl(struct archive_entry *entry, int type, struct buf *attrs, uint32_t *mode,
                      struct err *lost)
{
    bool is_access = type == ARCHIVE_ENTRY_ACL_TYPE_ACCESS;
    const char *name = is_access ? ACL_ACCESS_ATTR : ACL_DEFAULT_ATTR;
    struct buf acl = {0};
    struct span stored;
    int rc;

    if (xattr_find(buf_span(attrs), name, &stored)) /* it has ids, which need no lookup */
        buf_add_span(&acl, stored);
    rc = acl.len > 0 ? 0 : convert(entry, type, &acl, lost);
    if (rc == 0 && acl.len > ATTR_VALUE_LEN_MAX) {
        rc = -ENOSPC;
    } else if (rc == 0 && acl_is_valid(buf_span(&acl))) {
        rc = is_access ? acl_set_access(attrs, buf_span(&acl), mode)
                       : xattr_set(attrs, name, buf_span(&acl));
    } else if (rc == 0 && acl.len > 0) {
        err_set(lost, 0, "an ACL that is not valid");
        xattr_remove(attrs, name);
        *mode &= is_access ? ~(uint32_t)(S_IRWXG | S_IRWXO) : UINT32_MAX;
    }
    buf_fini(&acl);
    return rc;
}

int import_acls(struct archive_entry *entry, struct buf *attrs, uint32_t *mode, struct err *lost)
{
    int rc = import_acl(entry, ARCHIVE_ENTRY_ACL_TYPE_ACCESS, attrs, mode, lost);

    if (archive_entry_acl_types(entry) & ARCHIVE_ENTRY_ACL_TYPE_NFS4)
        err_set(lost, 0, "the NFSv4 ACL");
    if (archive_entry_acl_types(entry) & ARCHIVE_ENTRY_ACL_TYPE_DENY) {
        *mode &= ~(uint32_t)(S_IRWXG | S_IRWXO);
        acl_apply_mode(attrs, *mode);
    }
    return rc < 0 ? rc : import_acl(entry, ARCHIVE_ENTRY_ACL_TYPE_DEFAULT, attrs, mode, lost);
}
