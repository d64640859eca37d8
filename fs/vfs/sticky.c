/* sticky.c - finds the owner that a file in a sticky directory must have to lose its name. */
#include "fs/vfs/sticky.h"

/* The kernel caches no name of a file with hard links, so it has just looked that up. */
static uid_t checked_owner(struct fs *fs, struct span key)
{
    struct inode *in = inode_find(fs->inodes, key, INODE_FILE);
    uid_t owner = in != NULL ? kernel_state(fs->inodes, in).uid : walks_owner(fs->walks, key);

    inode_put(fs->inodes, in);
    return owner;
}

struct sticky_guard sticky_guard_of(struct fs *fs, const struct caller *who, const struct name *n)
{
    struct meta dir = inode_attrs(fs->inodes, n->dir).meta;

    if (!fs->checks_permissions || !(dir.mode & S_ISVTX) || caller_is_root(who))
        return (struct sticky_guard){.rule = STICKY_ANY_OWNER};
    if (who->is_mapped)
        return (struct sticky_guard){STICKY_CHECKED, checked_owner(fs, buf_span(&n->file))};
    return (struct sticky_guard){who->uid == dir.uid ? STICKY_ANY_OWNER : STICKY_CALLER, who->uid};
}

int sticky_check(struct sticky_guard guard, const struct meta *file)
{
    bool is_expected = guard.owner != UID_UNKNOWN && file->uid == guard.owner;

    return guard.rule == STICKY_ANY_OWNER || is_expected ? 0 : -EPERM;
}

int sticky_result(struct sticky_guard guard, int err)
{
    return err == -EPERM && guard.rule == STICKY_CHECKED ? -ESTALE : err;
}
