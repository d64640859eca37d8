/* rights.c - follows generic_permission() and setattr_prepare() of Linux. */
#include "fs/base/rights.h"

#include <linux/capability.h>
#include <unistd.h>

#include "common/proto/attrs/acl.h"
#include "fs/base/inspect.h"

#define EXECUTABLE (S_IXUSR | S_IXGRP | S_IXOTH)

/*
 * FUSE reports no capabilities, so the thread is asked. Root has them all unless it is known to
 * have dropped one. A stacked file system calls with other credentials than the thread's.
 */
static bool is_capable(const struct caller *who, const struct meta *m, unsigned capability)
{
    int has = inspect_capability(who->pid, capability);

    if (who->uid == 0)
        return has != 0 || inspect_fsuid(who->pid) != 0;
    /* Those of a user namespace cover only the ids that it maps. */
    return has > 0 && (m->uid == who->uid || !inspect_is_in_user_namespace(who->pid));
}

/* The mounting user has the groups of kvfs, which spares /proc, and works in a container too. */
static bool is_member(const void *arg, uint32_t group)
{
    const struct caller *who = arg;

    return who->gid == group || (who->uid != 0 && who->uid == geteuid() && group_member(group)) ||
           inspect_is_in_group(who->pid, group);
}

static bool overrides(const struct caller *who, const struct meta *m, int wanted)
{
    if (!S_ISDIR(m->mode) && (wanted & X_OK) && !(m->mode & EXECUTABLE))
        return false;
    return is_capable(who, m, CAP_DAC_OVERRIDE) ||
           ((S_ISDIR(m->mode) ? !(wanted & W_OK) : wanted == R_OK) &&
            is_capable(who, m, CAP_DAC_READ_SEARCH));
}

static bool grants(uint32_t bits, int wanted)
{
    return (bits & (unsigned)wanted) == (unsigned)wanted;
}

static int check_non_owner(struct caller *who, const struct meta *m, int wanted,
                           struct xattr_source xattrs)
{
    bool by_group = grants(m->mode >> 3, wanted), allows = grants(m->mode, wanted);
    struct buf list = {0};
    struct span acl;
    int err = m->mode & S_IRWXG ? xattrs.read(xattrs.arg, who, &list) : 0;

    if (err == 0 && xattr_find(buf_span(&list), ACL_ACCESS_ATTR, &acl) && acl_is_valid(acl))
        allows = acl_permits(acl, m->mode, m->gid, (struct acl_user){who->uid, is_member, who},
                             (unsigned)wanted);
    else if (by_group != allows && is_member(who, m->gid))
        allows = by_group;
    buf_fini(&list);
    return err < 0 ? err : allows ? 0 : -EACCES;
}

int rights_check(struct caller *who, const struct meta *m, int wanted, struct xattr_source xattrs)
{
    int err;

    if (who->uid == m->uid)
        return grants(m->mode >> 6, wanted) || overrides(who, m, wanted) ? 0 : -EACCES;
    if (who->uid == 0) /* which thus rarely needs the ACL */
        return overrides(who, m, wanted) ? 0 : check_non_owner(who, m, wanted, xattrs);
    err = check_non_owner(who, m, wanted, xattrs);
    return err == -EACCES && overrides(who, m, wanted) ? 0 : err;
}

bool rights_of_owner(const struct caller *who, const struct meta *m)
{
    return who->uid == m->uid || is_capable(who, m, CAP_FOWNER);
}

bool rights_to_remove(const struct caller *who, const struct meta *dir, const struct meta *file)
{
    return !(dir->mode & S_ISVTX) || who->uid == dir->uid || rights_of_owner(who, file);
}

bool rights_to_set_gid(const struct caller *who, const struct meta *m)
{
    return is_member(who, m->gid) || is_capable(who, m, CAP_FSETID);
}

bool rights_to_chown(const struct caller *who, const struct meta *m, const struct attr_change *ch)
{
    bool as_owner = who->uid == m->uid && (!(ch->set & CHANGE_UID) || ch->uid == m->uid) &&
                    (!(ch->set & CHANGE_GID) || ch->gid == m->gid || is_member(who, ch->gid));

    return !(ch->set & (CHANGE_UID | CHANGE_GID)) || as_owner || is_capable(who, m, CAP_CHOWN);
}
