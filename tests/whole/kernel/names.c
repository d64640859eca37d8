/* names.c - the system calls that change names, after fs/namei.c and fs/fuse/dir.c of Linux. */
#include "tests/whole/kernel/internal.h"

#include <errno.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

/* --- making --- */

struct creation {
    uint32_t opcode;
    struct span before, after; /* what surrounds the name in the request */
    struct kinode *linked;
};

/* create_new_entry() */
static int send_creation(struct task *t, struct place at, const struct creation *c,
                         struct dentry **d)
{
    struct fuse_entry_out e = {0};
    struct kernel_request rq = {
        c->opcode, at.dir->inode, {c->before, name_bytes(at.name), c->after}, REPLY_IN(e)};
    int err = kernel_call(t, rq);

    if (err == 0)
        err = e.nodeid > FUSE_ROOT_ID ? dentry_splice(d, &e, ANY_VERSION) : -EIO;
    if (err == 0)
        kinode_note_new_entries(at.dir->inode);
    return err;
}

/* vfs_link() */
static int send_link(struct task *t, struct place at, const struct creation *c, struct dentry **d)
{
    struct kinode *in = c->linked;
    int err;

    if (S_ISDIR(in->info.mode))
        return -EPERM;
    rw_lock(&in->lock, true);
    err = in->info.n_links > 0 || in->is_linkable ? send_creation(t, at, c, d) : -ENOENT;
    if (err == 0)
        in->is_linkable = false;
    rw_unlock(&in->lock);
    return err;
}

/* filename_create() trusts no cached entry of the new name, and its errors are final. */
static int try_make(struct walk *w, const char *path, const struct creation *c)
{
    struct dentry *d = NULL;
    struct place at;
    int err = walk_to_parent(w, path, &at);

    if (err < 0)
        return err;
    rw_lock(&at.dir->inode->lock, true);
    err = look_up_locked(w->task, at, true, &d);
    if (err < 0)
        w->is_last_try = true;
    else if (d->inode != NULL)
        err = -EEXIST;
    else if ((err = kinode_permit(w->task, at.dir->inode, W_OK | X_OK)) == 0)
        err = (c->linked != NULL ? send_link : send_creation)(w->task, at, c, &d);
    dentry_unref(d);
    rw_unlock(&at.dir->inode->lock);
    dentry_unref(at.dir);
    return err;
}

static int make(struct task *t, const char *path, struct creation c)
{
    struct walk w = walk_begin(t, SYSCALL_MAKE);
    int err;

    do
        err = try_make(&w, path, &c);
    while (walk_repeats(&w, err));
    return err;
}

int sys_mkdir(struct task *t, const char *path)
{
    struct fuse_mkdir_in args = {.mode = 0777, .umask = t->umask};

    return make(t, path, (struct creation){FUSE_MKDIR, .before = BYTES_OF(args)});
}

int sys_mknod(struct task *t, const char *path, uint32_t mode, uint32_t rdev)
{
    struct fuse_mknod_in args = {.mode = mode, .rdev = rdev, .umask = t->umask};

    return make(t, path, (struct creation){FUSE_MKNOD, .before = BYTES_OF(args)});
}

int sys_symlink(struct task *t, const char *target, const char *path)
{
    return make(t, path, (struct creation){FUSE_SYMLINK, .after = name_bytes(target)});
}

/* The whole of struct fuse_link_in is the id. */
static struct creation link_to(struct kinode *in)
{
    return (struct creation){FUSE_LINK, .before = BYTES_OF(in->id), .linked = in};
}

int sys_flink(struct open_file *f, const char *to)
{
    return make(f->task, to, link_to(f->inode));
}

int sys_link(struct task *t, const char *from, const char *to)
{
    struct walk w = walk_begin(t, SYSCALL_MAKE);
    struct dentry *d;
    int err;

    do {
        err = walk(&w, from, &d);
        if (err == 0) {
            struct creation c = link_to(d->inode);

            err = try_make(&w, to, &c);
            dentry_unref(d);
        }
    } while (walk_repeats(&w, err));
    return err;
}

/* --- removing --- */

/* may_delete() */
static int check_victim(struct task *t, struct place at, const struct dentry *d, bool must_be_dir)
{
    int err = d->inode != NULL ? kinode_permit_removal(t, at.dir->inode, d->inode) : -ENOENT;

    if (err < 0 || dentry_is_dir(d) == must_be_dir)
        return err;
    return must_be_dir ? -ENOTDIR : -EISDIR;
}

/*
 * fuse_entry_unlinked(). KNOWN: Linux lowers the count even if another reply has done so since the
 * request. At 0, a link(2) that has already found the file then fails with ENOENT.
 */
static void note_unlinked(struct dentry *d, uint32_t n_links_before)
{
    struct kinode *in = d->inode;

    in->is_removed = dentry_is_dir(d);
    in->info.n_links -= in->info.n_links > 0 && in->info.n_links >= n_links_before;
    kinode_overtake(in);
    kinode_expire_ctime(in);
    dentry_invalidate(d);
}

/* fuse_unlink(), fuse_rmdir() */
static int send_removal(struct task *t, struct place at, uint32_t opcode, struct dentry *d)
{
    uint32_t n_links;
    int err;

    rw_lock(&d->inode->lock, true);
    n_links = d->inode->info.n_links;
    err = kernel_call(
        t, (struct kernel_request){opcode, at.dir->inode, .parts = {name_bytes(at.name)}});
    if (err == 0) {
        kinode_note_new_entries(at.dir->inode);
        note_unlinked(d, n_links);
    }
    rw_unlock(&d->inode->lock);
    return err;
}

static int try_remove(struct walk *w, const char *path, uint32_t opcode)
{
    struct dentry *d = NULL;
    struct place at;
    int err = walk_to_parent(w, path, &at);

    if (err < 0)
        return err;
    rw_lock(&at.dir->inode->lock, true);
    err = look_up_locked(w->task, at, w->revalidates, &d);
    if (err == 0)
        err = check_victim(w->task, at, d, opcode == FUSE_RMDIR);
    if (err == 0)
        err = send_removal(w->task, at, opcode, d);
    dentry_unref(d);
    rw_unlock(&at.dir->inode->lock);
    dentry_unref(at.dir);
    return err;
}

static int remove_name(struct task *t, const char *path, uint32_t opcode)
{
    struct walk w = walk_begin(t, SYSCALL_UNKNOWN);
    int err;

    do
        err = try_remove(&w, path, opcode);
    while (walk_repeats(&w, err));
    return err;
}

int sys_unlink(struct task *t, const char *path)
{
    return remove_name(t, path, FUSE_UNLINK);
}

int sys_rmdir(struct task *t, const char *path)
{
    return remove_name(t, path, FUSE_RMDIR);
}

/* --- renaming --- */

struct renaming {
    struct place from, to;
    struct dentry *source, *target;
    unsigned flags;
};

/* Two inodes in the order of locking. Either may be NULL. */
struct pair {
    struct kinode *inodes[2];
};

static struct pair lock_pair(struct kinode *a, struct kinode *b, bool is_b_first)
{
    struct pair p = {{is_b_first ? b : a, is_b_first ? a : b}};

    for (unsigned i = 0; i < 2; i++)
        if (p.inodes[i] != NULL)
            rw_lock(&p.inodes[i]->lock, true);
    return p;
}

static void unlock_pair(struct pair p)
{
    for (unsigned i = 0; i < 2; i++)
        if (p.inodes[i] != NULL)
            rw_unlock(&p.inodes[i]->lock);
}

/* vfs_rename(): directories come first, but one that stays in its parent is not locked. */
static struct pair lock_children(const struct renaming *r)
{
    struct kinode *source = r->source->inode, *target = r->target->inode;
    bool stays = r->from.dir == r->to.dir;
    bool is_target_first = target != NULL && !dentry_is_dir(r->source) &&
                           (dentry_is_dir(r->target) || target->id < source->id);

    if (stays && dentry_is_dir(r->source))
        source = NULL;
    if (stays && dentry_is_dir(r->target) && (r->flags & RENAME_EXCHANGE))
        target = NULL;
    return lock_pair(source, target, is_target_first);
}

/* fuse_rename_common() */
static int send_rename(struct task *t, const struct renaming *r)
{
    struct fuse_rename2_in args = {.newdir = r->to.dir->inode->id, .flags = r->flags};
    struct kernel_request rq = {
        FUSE_RENAME2, r->from.dir->inode,
        .parts = {BYTES_OF(args), name_bytes(r->from.name), name_bytes(r->to.name)}};
    struct pair children = lock_children(r);
    uint32_t n_links = r->target->inode != NULL ? r->target->inode->info.n_links : 0;
    int err = kernel_call(t, rq);

    if (err == 0) {
        kinode_expire_ctime(r->source->inode);
        kinode_note_new_entries(r->from.dir->inode);
        kinode_note_new_entries(r->to.dir->inode);
        if (r->flags & RENAME_EXCHANGE)
            kinode_expire_ctime(r->target->inode);
        else if (r->target->inode != NULL)
            note_unlinked(r->target, n_links);
        dentry_move(r->source, r->target, r->flags & RENAME_EXCHANGE);
    }
    unlock_pair(children);
    return err;
}

/* vfs_rename(): a directory that gets another parent must be writable. */
static int check_rename(struct task *t, const struct renaming *r)
{
    bool exchanges = r->flags & RENAME_EXCHANGE, moves = r->from.dir != r->to.dir;
    int err = check_victim(t, r->from, r->source, dentry_is_dir(r->source));

    if (err == 0 && r->target->inode == NULL)
        err = kinode_permit(t, r->to.dir->inode, W_OK | X_OK);
    else if (err == 0)
        err = check_victim(t, r->to, r->target, dentry_is_dir(exchanges ? r->target : r->source));
    if (err == 0 && moves && dentry_is_dir(r->source))
        err = kinode_permit(t, r->source->inode, W_OK);
    if (err == 0 && moves && exchanges && dentry_is_dir(r->target))
        err = kinode_permit(t, r->target->inode, W_OK);
    return err;
}

/* do_renameat2(): a cached target is trusted only for an exchange (LOOKUP_RENAME_TARGET). */
static int rename_locked(struct walk *w, struct renaming *r)
{
    bool exchanges = r->flags & RENAME_EXCHANGE;
    int err = look_up_locked(w->task, r->from, w->revalidates, &r->source);

    if (err < 0 || r->source->inode == NULL)
        return err < 0 ? err : -ENOENT;
    err = look_up_locked(w->task, r->to, w->revalidates || !exchanges, &r->target);
    if (err < 0)
        return err;
    if (r->target->inode != NULL && (r->flags & RENAME_NOREPLACE))
        return -EEXIST;
    if (r->target->inode == NULL && exchanges)
        return -ENOENT;
    if (dentry_contains(r->source, r->to.dir))
        return -EINVAL;
    if (dentry_contains(r->target, r->from.dir))
        return exchanges ? -EINVAL : -ENOTEMPTY;
    if (r->source->inode == r->target->inode)
        return 0;
    err = check_rename(w->task, r);
    return err < 0 ? err : send_rename(w->task, r);
}

/* lock_rename(): an ancestor comes first. */
static int lock_and_rename(struct walk *w, struct renaming *r)
{
    struct rw_lock *rename_lock = &w->task->kernel->rename_lock;
    bool moves = r->from.dir != r->to.dir;
    struct pair parents;
    int err;

    if (moves)
        rw_lock(rename_lock, true);
    parents = lock_pair(r->to.dir->inode, moves ? r->from.dir->inode : NULL,
                        dentry_contains(r->from.dir, r->to.dir));
    err = rename_locked(w, r);
    unlock_pair(parents);
    if (moves)
        rw_unlock(rename_lock);
    return err;
}

int sys_rename(struct task *t, const char *from, const char *to, unsigned flags)
{
    struct walk w = walk_begin(t, SYSCALL_RENAME);
    int err;

    do {
        struct renaming r = {.flags = flags};

        err = walk_to_parent(&w, from, &r.from);
        if (err == 0)
            err = walk_to_parent(&w, to, &r.to);
        if (err == 0)
            err = lock_and_rename(&w, &r);
        dentry_unref(r.target);
        dentry_unref(r.source);
        dentry_unref(r.to.dir);
        dentry_unref(r.from.dir);
    } while (walk_repeats(&w, err));
    return err;
}
