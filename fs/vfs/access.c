/* access.c - finds the attributes by which rights.h decides. */
#include "fs/vfs/access.h"

#include <unistd.h>

#include "common/proto/key_class.h"
#include "fs/vfs/impl.h"

struct request {
    struct fs *fs;
    struct inode *in;
    int wanted;
    struct attr_change *change; /* NULL: the call only needs `wanted` */
    bool is_touch;
};

static int read_xattrs(void *arg, struct caller *who, struct buf *out)
{
    const struct request *r = arg;
    int err = inode_kept_xattrs(r->fs->inodes, r->in, out);

    return err == -ENODATA ? fs_xattrs(r->fs, who, r->in, XATTRS_OF_INODE, out) : err;
}

/* An open file may have changes that are not stored. */
static struct meta meta_of(struct fs *fs, struct inode *in)
{
    struct file *f = in->kind == INODE_FILE ? inode_file(fs->inodes, in) : NULL;
    struct file_status status = file_status(f);

    file_put(fs, f);
    return status.in_use ? status.meta : inode_attrs(fs->inodes, in).meta;
}

static int decide(struct caller *who, struct request *r)
{
    struct xattr_source xattrs = {read_xattrs, r};
    struct meta m = meta_of(r->fs, r->in);
    struct attr_change *ch = r->change;

    if (ch == NULL)
        return rights_check(who, &m, r->wanted, xattrs);
    if (!rights_to_chown(who, &m, ch))
        return -EPERM;
    if ((ch->set & (CHANGE_MODE | CHANGE_MTIME | CHANGE_ATIME)) && !rights_of_owner(who, &m))
        return r->is_touch ? rights_check(who, &m, W_OK, xattrs) : -EPERM;
    if ((ch->set & CHANGE_MODE) && (ch->mode & S_ISGID) && !rights_to_set_gid(who, &m))
        ch->mode &= ~(uint32_t)S_ISGID;
    return 0;
}

enum denial { DENY_BY_CACHE, DENY_BY_CLUSTER };

/* An inode that is unknown fails the call in its own way. */
static int check(struct caller *who, uint64_t id, struct request r, enum denial denial)
{
    int err;

    r.in = r.fs->permissions == PERMISSIONS_BY_MOUNT ? inode_get(r.fs->inodes, id) : NULL;
    if (r.in == NULL)
        return 0;
    err = decide(who, &r);
    if ((err == -EACCES || err == -EPERM) && denial == DENY_BY_CLUSTER) {
        inode_invalidate(r.fs->inodes, r.in, VALID_CACHED | VALID_NEXT_CALL);
        err = fs_revalidate(r.fs, who, r.in, NULL);
        if (err == 0)
            err = decide(who, &r);
    }
    inode_put(r.fs->inodes, r.in);
    return err;
}

int access_check_inode(struct fs *fs, struct caller *who, uint64_t id, int wanted)
{
    return check(who, id, (struct request){.fs = fs, .wanted = wanted}, DENY_BY_CLUSTER);
}

int access_check_cached(struct fs *fs, struct caller *who, uint64_t id, int wanted)
{
    return check(who, id, (struct request){.fs = fs, .wanted = wanted}, DENY_BY_CACHE);
}

int access_check_change(struct fs *fs, struct caller *who, uint64_t id, struct attr_change *ch,
                        bool is_touch)
{
    return check(who, id, (struct request){.fs = fs, .change = ch, .is_touch = is_touch},
                 DENY_BY_CLUSTER);
}

int access_check_name(struct fs *fs, struct caller *who, uint64_t id)
{
    struct inode *in = fs->permissions == PERMISSIONS_BY_MOUNT ? inode_get(fs->inodes, id) : NULL;
    struct inode *dir = NULL;
    struct buf key = {0};
    int err;

    if (in != NULL && inode_is_named(in) && kernel_may_have_name(fs->inodes, NULL, in) &&
        inode_key(fs->inodes, in, &key) == 0)
        dir = inode_find(fs->inodes, key_parent(buf_span(&key)), INODE_DIR);
    err = dir != NULL ? access_check_inode(fs, who, dir->id, X_OK) : 0;
    buf_fini(&key);
    inode_put(fs->inodes, dir);
    inode_put(fs->inodes, in);
    return err;
}

int access_check_removal(struct fs *fs, const struct caller *who, struct inode *parent,
                         const struct meta *dir)
{
    struct meta of_parent = inode_attrs(fs->inodes, parent).meta;

    return fs->permissions != PERMISSIONS_BY_MOUNT || rights_to_remove(who, &of_parent, dir)
               ? 0
               : -EPERM;
}
