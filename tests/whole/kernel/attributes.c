/* attributes.c - the system calls on attributes, after fs/fuse/dir.c and xattr.c of Linux. */
#include "tests/whole/kernel/internal.h"

#include <errno.h>
#include <sys/stat.h>
#include <unistd.h>

typedef int action_fn(struct task *t, struct dentry *d, void *arg);

/* is_known: inspect_syscall() can classify this system call. */
static int act_on(struct subject s, bool is_known, action_fn *action, void *arg)
{
    struct dentry *d;
    struct walk w;
    int result;

    if (s.file != NULL) {
        call_begin(s.file->task, is_known ? SYSCALL_BY_DESCRIPTOR : SYSCALL_UNKNOWN);
        return action(s.file->task, s.file->dentry, arg);
    }
    w = walk_begin(s.task, is_known ? SYSCALL_BY_PATH : SYSCALL_UNKNOWN);
    do {
        result = walk(&w, s.path, &d);
        if (result == 0) {
            result = action(s.task, d, arg);
            dentry_unref(d);
        }
    } while (walk_repeats(&w, result));
    return result;
}

static int send_request(struct task *t, struct dentry *d, void *arg)
{
    struct kernel_request *rq = arg;

    rq->inode = d->inode;
    return kernel_call(t, *rq);
}

/* --- reading --- */

/* fuse_getattr() names no handle, even for fstat(2). */
static int get_attrs(struct task *t, struct dentry *d, void *out)
{
    return kinode_stat(t, d->inode, out);
}

int sys_stat(struct task *t, const char *path, struct file_info *out)
{
    return act_on(BY_PATH(t, path), true, get_attrs, out);
}

int sys_fstat(struct open_file *f, struct file_info *out)
{
    return act_on(BY_FILE(f), true, get_attrs, out);
}

/* fuse_permission() */
static int check_access(struct task *t, struct dentry *d, void *arg)
{
    struct fuse_access_in *args = arg;
    struct kernel_request rq = {FUSE_ACCESS, .parts = {BYTES_OF(*args)}};

    return kernel_checks_permissions(t->kernel) ? kinode_permit(t, d->inode, args->mask)
                                                : send_request(t, d, &rq);
}

int sys_access(struct task *t, const char *path, unsigned mask)
{
    return act_on(BY_PATH(t, path), true, check_access, &(struct fuse_access_in){.mask = mask});
}

int sys_statfs(struct subject s, struct statvfs *out)
{
    struct fuse_kstatfs st = {0};
    struct kernel_request rq = {FUSE_STATFS, REPLY_IN(st)};
    int err = act_on(s, false, send_request, &rq);

    if (err == 0)
        *out = (struct statvfs){.f_bsize = st.bsize,
                                .f_frsize = st.frsize,
                                .f_blocks = st.blocks,
                                .f_bfree = st.bfree,
                                .f_bavail = st.bavail,
                                .f_files = st.files,
                                .f_ffree = st.ffree,
                                .f_namemax = st.namelen};
    return err;
}

/* fuse_get_link() */
static int get_target(struct task *t, struct dentry *d, void *out)
{
    struct cached_text *text = &d->inode->text;
    struct buf target = {0};
    int err = 0;

    if (!S_ISLNK(d->inode->info.mode))
        return -EINVAL;
    if (!text->is_complete) {
        err = kernel_call(t, (struct kernel_request){FUSE_READLINK, d->inode, .data = &target});
        buf_fini(&text->bytes);
        text->bytes = target;
        text->is_complete = err == 0 && (t->kernel->agreed.flags & FUSE_CACHE_SYMLINKS);
    }
    buf_add_span(out, buf_span(&text->bytes));
    return err;
}

int sys_readlink(struct task *t, const char *path, struct buf *out)
{
    return act_on(BY_PATH(t, path), false, get_target, out);
}

/* --- changing --- */

/* cap_inode_need_killpriv() ignores errors. No simulated file has capabilities to remove. */
static void ask_for_capabilities(struct task *t, struct kinode *in)
{
    struct fuse_getxattr_in args = {0};
    struct kernel_request rq = {FUSE_GETXATTR, in,
                                .parts = {BYTES_OF(args), name_bytes("security.capability")}};

    (void)kernel_call(t, rq);
}

/* dentry_needs_remove_privs() */
void kinode_check_privileges(struct task *t, struct kinode *in)
{
    if (!in->lacks_privileges)
        ask_for_capabilities(t, in);
}

/* fuse_do_setattr() */
static int set_attrs_locked(struct task *t, struct kinode *in, const struct fuse_setattr_in *args)
{
    struct fuse_attr_out reply = {0};
    int err;

    in->is_resizing = args->valid & FATTR_SIZE;
    err = kernel_call(
        t, (struct kernel_request){FUSE_SETATTR, in, {BYTES_OF(*args)}, REPLY_IN(reply)});
    if (err == 0)
        kinode_set_attrs(in, &reply);
    in->is_resizing = false;
    return err;
}

/* notify_change(), fuse_setattr() */
static int set_attrs(struct task *t, struct dentry *d, void *arg)
{
    const struct fuse_setattr_in *args = arg;
    struct kinode *in = d->inode;
    int err;

    if ((args->valid & (FATTR_MODE | FATTR_SIZE)) && S_ISLNK(in->info.mode))
        return -ELOOP;
    if (args->valid & FATTR_SIZE) {
        if (!S_ISREG(in->info.mode))
            return dentry_is_dir(d) ? -EISDIR : -EINVAL;
        if (!(args->valid & FATTR_FH) && (err = kinode_permit(t, in, W_OK)) < 0)
            return err;
        kinode_check_privileges(t, in);
    }
    rw_lock(&in->lock, true);
    if ((args->valid & (FATTR_UID | FATTR_GID)) && !dentry_is_dir(d))
        ask_for_capabilities(t, in);
    err = kinode_permit_change(t, in, args);
    if (err == 0)
        err = set_attrs_locked(t, in, args);
    if (err == 0 && (args->valid & FATTR_MODE) && dentry_is_dir(d))
        d->until_us = 0;
    rw_unlock(&in->lock);
    return err;
}

/* iattr_to_fattr() leaves the times of a truncation to the mount. No other change has a handle. */
static struct fuse_setattr_in truncation_of(const struct open_file *f, uint64_t size)
{
    return (struct fuse_setattr_in){.valid = FATTR_SIZE | (f != NULL ? FATTR_FH : 0),
                                    .fh = f != NULL ? f->handle : 0,
                                    .size = size};
}

int kfile_truncate_locked(struct open_file *f, uint64_t size)
{
    struct fuse_setattr_in args = truncation_of(f, size);

    return set_attrs_locked(f->task, f->inode, &args);
}

int sys_truncate(struct subject s, uint64_t size)
{
    struct fuse_setattr_in args = truncation_of(s.file, size);

    return s.file != NULL && !kfile_writes(s.file) ? -EINVAL : act_on(s, true, set_attrs, &args);
}

static int set_mode(struct task *t, struct dentry *d, void *mode)
{
    struct fuse_setattr_in args = {FATTR_MODE, .mode = (d->inode->info.mode & S_IFMT) |
                                                       (*(uint32_t *)mode & ALLPERMS)};

    return set_attrs(t, d, &args);
}

int sys_chmod(struct subject s, uint32_t mode)
{
    return act_on(s, true, set_mode, &mode);
}

int sys_chown(struct subject s, uint32_t uid, uint32_t gid)
{
    struct fuse_setattr_in args = {.uid = uid, .gid = gid};

    args.valid = (uid != ID_UNCHANGED ? FATTR_UID : 0) | (gid != ID_UNCHANGED ? FATTR_GID : 0);
    return act_on(s, true, set_attrs, &args);
}

static void split_time(int64_t time_ns, uint64_t *seconds, uint32_t *ns)
{
    int64_t rest = time_ns % NS_PER_S;

    *seconds = (uint64_t)(time_ns / NS_PER_S - (rest < 0));
    *ns = (uint32_t)(rest < 0 ? rest + NS_PER_S : rest);
}

int sys_utimens(struct subject s, int64_t atime_ns, int64_t mtime_ns)
{
    struct fuse_setattr_in args = {0};

    if (atime_ns != TIME_UNCHANGED)
        args.valid |= FATTR_ATIME | (atime_ns == TIME_NOW ? FATTR_ATIME_NOW : 0);
    if (mtime_ns != TIME_UNCHANGED)
        args.valid |= FATTR_MTIME | (mtime_ns == TIME_NOW ? FATTR_MTIME_NOW : 0);
    if (atime_ns > TIME_NOW)
        split_time(atime_ns, &args.atime, &args.atimensec);
    if (mtime_ns > TIME_NOW)
        split_time(mtime_ns, &args.mtime, &args.mtimensec);
    return args.valid != 0 ? act_on(s, true, set_attrs, &args) : 0;
}

/* --- extended attributes; the second part of each request is the name --- */

/* xattr_permission(), for the only namespace that programs use. A listing has no name. */
static int send_if_permitted(struct task *t, struct dentry *d, struct kernel_request *rq,
                             unsigned wanted)
{
    int err = 0;

    if (span_has_prefix(rq->parts[1], span_str("user.")))
        err = S_ISREG(d->inode->info.mode) || dentry_is_dir(d) ? kinode_permit(t, d->inode, wanted)
              : wanted == W_OK                                 ? -EPERM
                                                               : -ENODATA;
    return err < 0 ? err : send_request(t, d, rq);
}

/* fuse_setxattr(), fuse_removexattr() */
static int change_xattr(struct task *t, struct dentry *d, void *rq)
{
    int err;

    rw_lock(&d->inode->lock, true);
    err = send_if_permitted(t, d, rq, W_OK);
    if (err == 0)
        kinode_expire_ctime(d->inode);
    rw_unlock(&d->inode->lock);
    return err;
}

int sys_setxattr(struct subject s, const char *name, struct span value, unsigned flags)
{
    struct fuse_setxattr_in args = {.size = (uint32_t)value.len, .flags = flags};
    struct kernel_request rq = {
        FUSE_SETXATTR,
        .parts = {span_of(&args, FUSE_COMPAT_SETXATTR_IN_SIZE), name_bytes(name), value}};

    return act_on(s, true, change_xattr, &rq);
}

int sys_removexattr(struct subject s, const char *name)
{
    struct kernel_request rq = {FUSE_REMOVEXATTR, .parts[1] = name_bytes(name)};

    return act_on(s, true, change_xattr, &rq);
}

static int ask_for_xattr(struct task *t, struct dentry *d, void *rq)
{
    return send_if_permitted(t, d, rq, R_OK);
}

static int read_xattrs(struct subject s, uint32_t opcode, struct span name, size_t cap,
                       struct buf *out)
{
    struct fuse_getxattr_in args = {.size = (uint32_t)cap};
    struct fuse_getxattr_out reply = {0};
    struct kernel_request rq = {opcode, .parts = {BYTES_OF(args), name}, REPLY_IN(reply),
                                .data = cap > 0 ? out : NULL};
    size_t before = cap > 0 ? out->len : 0;
    int err = act_on(s, true, ask_for_xattr, &rq);

    if (err < 0 || cap == 0)
        return err < 0 ? err : (int)reply.size;
    return out->len - before <= cap ? (int)(out->len - before) : -EIO;
}

int sys_getxattr(struct subject s, const char *name, size_t cap, struct buf *out)
{
    return read_xattrs(s, FUSE_GETXATTR, name_bytes(name), cap, out);
}

int sys_listxattr(struct subject s, size_t cap, struct buf *out)
{
    return read_xattrs(s, FUSE_LISTXATTR, span_str(""), cap, out);
}
