/*
 * permissions.c - the checks of default_permissions, after fs/namei.c, fs/attr.c and fs/fuse/dir.c
 * of Linux. Root has all capabilities, and a task only one group.
 */
#include "tests/whole/kernel/internal.h"

#include <errno.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/proto/attrs/acl.h"

/* process_init_reply(): the flag implies the mount option. */
bool kernel_checks_permissions(const struct kernel *k)
{
    return k->agreed.flags & FUSE_POSIX_ACL;
}

/* fuse_get_acl() */
static int read_acl(struct task *t, struct kinode *in)
{
    struct fuse_getxattr_in args = {.size = PAGE_LEN};
    struct kernel_request rq = {FUSE_GETXATTR, in,
                                .parts = {BYTES_OF(args), name_bytes(ACL_ACCESS_ATTR)}};
    int err = in->lacks_acl ? -ENODATA : kernel_call(t, rq);

    if (err == 0)
        vt_fail("inode %llu has an ACL, which no program has set", (unsigned long long)in->id);
    in->lacks_acl = err == -ENODATA;
    return in->lacks_acl ? 0 : err;
}

/* generic_permission(): even root waits for the ACL of another user's file. */
static int decide(struct task *t, struct kinode *in, unsigned wanted)
{
    struct file_info st = in->info;
    unsigned shift = t->uid == st.uid ? 6 : t->gid == st.gid ? 3 : 0;
    int err = t->uid != st.uid && (st.mode & S_IRWXG) ? read_acl(t, in) : 0;

    if (err < 0 || (st.mode >> shift & wanted) == wanted)
        return err;
    return t->uid == 0 && (S_ISDIR(st.mode) || !(wanted & X_OK) || (st.mode & 0111)) ? 0 : -EACCES;
}

/* fuse_permission(): only fresh attributes deny. */
int kinode_permit(struct task *t, struct kinode *in, unsigned wanted)
{
    bool is_cached = vt_now() < in->rights_until_us && !t->kernel->is_disconnected;
    int err;

    if (!kernel_checks_permissions(t->kernel))
        return 0;
    if (is_cached && (err = decide(t, in, wanted)) != -EACCES)
        return err;
    err = kinode_refresh(t, in);
    return err < 0 ? err : decide(t, in, wanted);
}

static bool may_act_as_owner(const struct task *t, const struct kinode *in)
{
    return t->uid == 0 || t->uid == in->info.uid;
}

/* may_delete() */
int kinode_permit_removal(struct task *t, struct kinode *dir, const struct kinode *victim)
{
    int err = kinode_permit(t, dir, W_OK | X_OK);

    if (err < 0 || !kernel_checks_permissions(t->kernel) || !(dir->info.mode & S_ISVTX))
        return err;
    return may_act_as_owner(t, dir) || may_act_as_owner(t, victim) ? 0 : -EPERM;
}

/* may_setattr(), setattr_prepare(): both go by the attributes at hand, however old. */
int kinode_permit_change(struct task *t, struct kinode *in, const struct fuse_setattr_in *args)
{
    const uint32_t touch = FATTR_ATIME_NOW | FATTR_MTIME_NOW;
    bool gives_away =
        ((args->valid & FATTR_UID) && args->uid != in->info.uid) ||
        ((args->valid & FATTR_GID) && args->gid != in->info.gid && args->gid != t->gid);

    if (!kernel_checks_permissions(t->kernel) || t->uid == 0 || (args->valid & FATTR_SIZE))
        return 0;
    if (!may_act_as_owner(t, in))
        return (args->valid & touch) == touch ? kinode_permit(t, in, W_OK) : -EPERM;
    return gives_away ? -EPERM : 0;
}
