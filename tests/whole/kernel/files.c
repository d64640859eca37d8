/* files.c - opening, syncing and closing, after fs/namei.c and fs/fuse/file.c of Linux. */
#include "tests/whole/kernel/internal.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/hash.h"

#define CREATED 1

/* --- opening --- */

/* fuse_finish_open(), and what its callers then do to the pages. */
static void finish_open(struct open_file *f, const struct fuse_open_out *reply)
{
    struct kinode *in = f->dentry->inode;

    f->inode = in;
    f->handle = reply->fh;
    f->open_flags = reply->open_flags;
    if (f->flags & O_TRUNC) {
        in->info.size = 0;
        kinode_note_write(in, 0);
        pages_truncate(in, 0, FILE_END);
    } else if (!(f->open_flags & FOPEN_KEEP_CACHE)) {
        pages_invalidate(in, 0, FILE_END);
    }
}

/* fuse_create_open(): a name that another walk has dropped meanwhile stays unhashed. */
static int create(struct open_file *f, uint32_t opcode)
{
    struct dentry *d = f->dentry;
    struct fuse_create_in args = {.flags =
                                      (uint32_t)(f->flags & ~(f->flags & O_EXCL ? O_TRUNC : 0)),
                                  .mode = S_IFREG | 0666,
                                  .umask = f->task->umask};
    struct {
        struct fuse_entry_out entry;
        struct fuse_open_out open;
    } reply = {0};
    struct kernel_request rq = {
        opcode, d->parent->inode, {BYTES_OF(args), name_bytes(d->name)}, REPLY_IN(reply)};
    int err = kernel_call(f->task, rq);

    if (err < 0 || !S_ISREG(reply.entry.attr.mode))
        return err < 0 ? err : -EIO;
    d->inode = kinode_get(f->task->kernel, &reply.entry, ANY_VERSION);
    d->inode->is_linkable = opcode == FUSE_TMPFILE && !(f->flags & O_EXCL);
    dentry_set_timeout(d, &reply.entry);
    kinode_note_new_entries(d->parent->inode);
    finish_open(f, &reply.open);
    return CREATED;
}

/* vfs_tmpfile() */
static int create_unnamed(struct walk *w, struct open_file *f, const char *path)
{
    struct dentry *dir;
    int err = walk(w, path, &dir);

    if (err < 0)
        return err;
    f->dentry = dentry_new(dir, "/");
    err = dentry_is_dir(dir) ? kinode_permit(f->task, dir->inode, W_OK | X_OK) : -ENOTDIR;
    if (err == 0)
        err = create(f, FUSE_TMPFILE);
    dentry_unref(dir);
    return err;
}

/* lookup_open(): the directory is checked before a name that is not cached is looked up. */
static int find_or_create_locked(struct walk *w, struct open_file *f, struct place at)
{
    bool revalidates = w->revalidates || (f->flags & O_EXCL);
    const struct dentry *cached = dentry_find(at.dir, at.name);
    bool is_checked = cached == NULL || cached->inode == NULL;
    int denial = is_checked ? kinode_permit(f->task, at.dir->inode, W_OK | X_OK) : 0;
    int err = look_up_locked(f->task, at, revalidates, &f->dentry);

    if (err < 0 || f->dentry->inode != NULL)
        return err == 0 && (f->flags & O_EXCL) ? -EEXIST : err;
    if (!is_checked)
        denial = kinode_permit(f->task, at.dir->inode, W_OK | X_OK);
    return denial < 0 ? denial : create(f, FUSE_CREATE);
}

/* Only O_EXCL distrusts a cached name. Returns CREATED, or 0 if it exists. */
static int find_or_create(struct walk *w, struct open_file *f, const char *path)
{
    struct place at;
    int err = walk_to_parent(w, path, &at);

    if (err < 0)
        return err;
    rw_lock(&at.dir->inode->lock, true);
    err = find_or_create_locked(w, f, at);
    rw_unlock(&at.dir->inode->lock);
    dentry_unref(at.dir);
    return err;
}

/* do_open(), may_open() */
static int check_type(const struct open_file *f, uint32_t mode)
{
    if (S_ISDIR(mode))
        return kfile_writes(f) || (f->flags & (O_CREAT | O_TRUNC)) ? -EISDIR : 0;
    if (f->flags & O_DIRECTORY)
        return -ENOTDIR;
    return S_ISREG(mode) ? 0 : S_ISLNK(mode) ? -ELOOP : -ENXIO;
}

/* fuse_open_common() takes no lock. handle_truncate() then does, and sets the size again. */
static int open_existing(struct open_file *f)
{
    struct kinode *in = f->dentry->inode;
    struct fuse_open_in args = {.flags = (uint32_t)(f->flags & ~(O_CREAT | O_EXCL))};
    struct fuse_open_out reply = {0};
    struct kernel_request rq = {
        dentry_is_dir(f->dentry) ? FUSE_OPENDIR : FUSE_OPEN, in, {BYTES_OF(args)}, REPLY_IN(reply)};
    bool changes = kfile_writes(f) || (f->flags & O_TRUNC);
    int err = check_type(f, in->info.mode);

    if (err == 0)
        err = kinode_permit(f->task, in, (kfile_reads(f) ? R_OK : 0) | (changes ? W_OK : 0));
    if (err == 0)
        err = kernel_call(f->task, rq);
    if (err < 0)
        return err;
    finish_open(f, &reply);
    if (f->flags & O_TRUNC) {
        kinode_check_privileges(f->task, in);
        rw_lock(&in->lock, true);
        in->info.size = 0;
        pages_truncate(in, 0, FILE_END);
        rw_unlock(&in->lock);
    }
    return 0;
}

static int try_open(struct walk *w, struct open_file *f, const char *path)
{
    int err;

    if ((f->flags & O_TMPFILE) == O_TMPFILE)
        err = create_unnamed(w, f, path);
    else
        err = f->flags & O_CREAT ? find_or_create(w, f, path) : walk(w, path, &f->dentry);
    if (err == 0)
        err = open_existing(f);
    if (err < 0) {
        dentry_unref(f->dentry);
        f->dentry = NULL;
    }
    return err < 0 ? err : 0;
}

static struct open_file *file_new(struct task *t, int flags)
{
    struct open_file *f = malloc(sizeof(*f));

    assert(f != NULL);
    *f = (struct open_file){.task = t, .flags = flags, .n_descriptors = 1};
    return f;
}

static int end_open(struct open_file *f, int err, struct open_file **out)
{
    if (err < 0) {
        dentry_unref(f->dentry);
        free(f);
        return err;
    }
    f->flags &= ~(O_CREAT | O_EXCL | O_TRUNC);
    list_insert(&f->task->files, &f->link);
    *out = f;
    return 0;
}

int sys_open(struct task *t, const char *path, int flags, struct open_file **out)
{
    struct walk w = walk_begin(t, SYSCALL_BY_PATH);
    struct open_file *f = file_new(t, flags);
    int err;

    w.is_open = true;
    if (!(flags & O_DIRECTORY))
        t->open_call = (hash_xxh3(span_str(path)) + 2 * (uint64_t)flags) | 1U;
    t->opens_exclusively = flags & O_EXCL;
    do
        err = try_open(&w, f, path);
    while (walk_repeats(&w, err));
    return end_open(f, err, out);
}

int sys_open_path(struct task *t, const char *path, struct dentry **out)
{
    struct walk w = walk_begin(t, SYSCALL_BY_PATH);
    int err;

    do
        err = walk(&w, path, out);
    while (walk_repeats(&w, err));
    return err;
}

/* nd_jump_link(): neither try looks a name up. */
int sys_reopen(struct task *t, struct dentry *path, int flags, struct open_file **out)
{
    struct walk w = walk_begin(t, SYSCALL_BY_PATH);
    struct open_file *f = file_new(t, flags);
    int err;

    f->dentry = dentry_ref(path);
    do
        err = open_existing(f);
    while (walk_repeats(&w, err));
    return end_open(f, err, out);
}

void sys_close_path(struct dentry *path)
{
    dentry_unref(path);
}

uint64_t path_revoked_us(const struct dentry *path)
{
    return path->parent->inode->revoked_us;
}

/* --- while it is open --- */

struct open_file *sys_dup(struct open_file *f)
{
    f->n_descriptors++;
    return f;
}

void sys_set_append(struct open_file *f, bool appends)
{
    f->flags = appends ? f->flags | O_APPEND : f->flags & ~O_APPEND;
}

/* fuse_fsync(), fuse_dir_fsync() */
int kfile_sync(struct open_file *f, bool is_data_only)
{
    struct fuse_fsync_in args = {f->handle, .fsync_flags = is_data_only ? FUSE_FSYNC_FDATASYNC : 0};
    struct kernel_request rq = {dentry_is_dir(f->dentry) ? FUSE_FSYNCDIR : FUSE_FSYNC, f->inode,
                                .parts = {BYTES_OF(args)}};
    int err;

    rw_lock(&f->inode->lock, true);
    err = kernel_call(f->task, rq);
    rw_unlock(&f->inode->lock);
    return err;
}

int sys_fsync(struct open_file *f)
{
    call_begin(f->task, SYSCALL_UNKNOWN);
    return kfile_sync(f, false);
}

int sys_fdatasync(struct open_file *f)
{
    call_begin(f->task, SYSCALL_UNKNOWN);
    return kfile_sync(f, true);
}

/* fuse_do_ioctl(), fuse_send_ioctl() */
int sys_ioctl(struct open_file *f, uint32_t command, struct buf *out)
{
    struct fuse_ioctl_in args = {f->handle, dentry_is_dir(f->dentry) ? FUSE_IOCTL_DIR : 0, command,
                                 .out_size = _IOC_SIZE(command)};
    const size_t head_len = sizeof(struct fuse_ioctl_out);
    struct buf reply = {0};
    int err;

    call_begin(f->task, SYSCALL_UNKNOWN);
    err = kernel_call(
        f->task, (struct kernel_request){FUSE_IOCTL, f->inode, {BYTES_OF(args)}, .data = &reply});
    if (reply.len > head_len)
        buf_add(out, reply.data + head_len, reply.len - head_len);
    buf_fini(&reply);
    return err == -ENOSYS ? -ENOTTY : err;
}

/* --- closing --- */

/* fuse_flush() waits for the inode's lock, but does not hold it. */
static int flush(struct open_file *f)
{
    struct fuse_flush_in args = {.fh = f->handle, .lock_owner = kfile_owner(f, BY_FCNTL)};

    if (dentry_is_dir(f->dentry) || (f->open_flags & FOPEN_NOFLUSH))
        return 0;
    rw_lock(&f->inode->lock, true);
    rw_unlock(&f->inode->lock);
    return kernel_call(f->task,
                       (struct kernel_request){FUSE_FLUSH, f->inode, .parts = {BYTES_OF(args)}});
}

/* fuse_file_release(), fuse_file_put(): it follows the file's read-ahead, and keeps the inode. */
static void release(void *arg)
{
    struct open_file *f = arg;
    struct fuse_release_in args = {.fh = f->handle, .flags = (uint32_t)f->flags};
    struct kinode *in = kinode_ref(f->inode);
    uint32_t opcode = dentry_is_dir(f->dentry) ? FUSE_RELEASEDIR : FUSE_RELEASE;

    dentry_unref(f->dentry);
    while (f->ahead.n_running > 0)
        (void)vt_wait(&in->page_waiters, VT_NEVER);
    if (f->has_flock) {
        args.release_flags = FUSE_RELEASE_FLOCK_UNLOCK;
        args.lock_owner = kfile_owner(f, BY_FLOCK);
    }
    (void)kernel_call(f->task,
                      (struct kernel_request){opcode, in, {BYTES_OF(args)}, .is_background = true});
    kinode_unref(in);
    free(f);
}

int sys_close(struct open_file *f, bool awaits_release)
{
    bool is_last = --f->n_descriptors == 0;
    int err;

    call_begin(f->task, SYSCALL_UNKNOWN);
    if (is_last)
        list_remove(&f->link);
    err = flush(f);
    if (is_last && awaits_release)
        release(f);
    else if (is_last)
        vt_spawn("release", release, f);
    return err;
}
