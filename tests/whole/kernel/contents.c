/* contents.c - the system calls on a file's bytes, after fs/fuse/file.c of Linux. */
#include "tests/whole/kernel/internal.h"

#include <errno.h>
#include <unistd.h>

#include "common/base/minmax.h"

#define ZEROING_MODES (FALLOC_FL_PUNCH_HOLE | FALLOC_FL_ZERO_RANGE)
#define PIPE_LEN (16 * PAGE_LEN)

static const struct fuse_init_out *agreed(const struct open_file *f)
{
    return &f->task->kernel->agreed;
}

static int check_use(const struct open_file *f, bool is_allowed)
{
    if (!is_allowed)
        return -EBADF;
    if (f->task->kernel->is_disconnected)
        return -ENOTCONN;
    return dentry_is_dir(f->dentry) ? -EISDIR : 0;
}

/* file_remove_privs() */
static void remove_privileges(struct open_file *f)
{
    kinode_check_privileges(f->task, f->inode);
    f->inode->lacks_privileges = true;
}

/* --- reading --- */

/* fuse_direct_io() */
static int read_directly(struct open_file *f, uint64_t offset, uint64_t end, struct buf *out)
{
    struct fuse_read_in args = {f->handle, offset, .read_flags = FUSE_READ_LOCKOWNER,
                                .lock_owner = kfile_owner(f, BY_FCNTL),
                                .flags = (uint32_t)f->flags};
    struct kernel_request rq = {FUSE_READ, f->inode, {BYTES_OF(args)}, .data = out};

    for (; args.offset < end; args.offset += args.size) {
        size_t before = out->len;
        int err;

        args.size = (uint32_t)min_u64(end - args.offset, agreed(f)->max_pages * PAGE_LEN);
        err = kernel_call(f->task, rq);
        if (err < 0 || out->len - before < args.size)
            return err;
    }
    return 0;
}

/* fuse_file_read_iter(), fuse_cache_read_iter(): only a read beyond the known size asks for it. */
static int read_range(struct open_file *f, uint64_t offset, uint64_t end, struct buf *out)
{
    int err = 0;

    if (f->open_flags & FOPEN_DIRECT_IO)
        return read_directly(f, offset, end, out);
    if (end > f->inode->info.size || (agreed(f)->flags & FUSE_AUTO_INVAL_DATA))
        err = kfile_update_size(f);
    if (err < 0 || offset >= f->inode->info.size)
        return err;
    return (f->flags & O_DIRECT ? read_directly : pages_read)(f, offset, end, out);
}

/* Linux would return the bytes before an error, and leave the error to the next call. */
int sys_pread(struct open_file *f, uint64_t offset, size_t len, struct buf *out)
{
    size_t before = out->len;
    int err = check_use(f, kfile_reads(f));

    call_begin(f->task, SYSCALL_UNKNOWN);
    if (err == 0)
        err = read_range(f, offset, offset + len, out);
    if (err < 0)
        out->len = before;
    return err < 0 ? err : (int)(out->len - before);
}

int sys_read(struct open_file *f, size_t len, struct buf *out)
{
    int n = sys_pread(f, f->position, len, out);

    if (n > 0)
        f->position += (unsigned)n;
    return n;
}

/* --- writing --- */

struct writing {
    struct open_file *file;
    uint64_t offset;
    struct span rest;
    const struct span *buffers; /* of the program; only their lengths matter */
    unsigned n_buffers;
};

static int send_write(struct writing *w, size_t len, uint32_t write_flags)
{
    struct open_file *f = w->file;
    struct fuse_write_in args = {f->handle, w->offset, (uint32_t)len, write_flags,
                                 .flags = (uint32_t)f->flags};
    struct fuse_write_out reply = {0};
    struct kernel_request rq = {
        FUSE_WRITE, f->inode, {BYTES_OF(args), span_of(w->rest.data, len)}, REPLY_IN(reply)};
    int err;

    if (write_flags & FUSE_WRITE_LOCKOWNER)
        args.lock_owner = kfile_owner(f, BY_FCNTL);
    err = kernel_call(f->task, rq);
    if (err < 0 || reply.size != len)
        return err < 0 ? err : -EIO;
    w->offset += len;
    w->rest = span_of(w->rest.data + len, w->rest.len - len);
    return 0;
}

/* fuse_direct_io(), fuse_get_user_pages(): a request takes max_pages of the program's memory. */
static int write_directly(struct writing *w)
{
    const struct fuse_init_out *limits = agreed(w->file);
    size_t len = 0, n_pages = 0;
    int err = 0;

    for (const struct span *b = w->buffers; err == 0 && b < w->buffers + w->n_buffers; b++) {
        uint64_t address = rng_chance(&vt_rng, 500) ? 0 : rng_below(&vt_rng, PAGE_LEN);

        for (uint64_t end = address + b->len, n; err == 0 && address < end; address += n) {
            n = min_u64(end - address, PAGE_LEN - address % PAGE_LEN);
            n = min_u64(n, limits->max_write - len);
            len += n;
            if (++n_pages < limits->max_pages && len < min_u64(limits->max_write, w->rest.len))
                continue;
            err = send_write(w, len, FUSE_WRITE_LOCKOWNER);
            len = n_pages = 0;
            if (w->rest.len > 0 && w->file->task->piece_pause_us > 0)
                vt_sleep(w->file->task->piece_pause_us);
        }
    }
    return err;
}

/* generic_file_direct_write(), fuse_direct_IO(): a failed extension is truncated away. */
static int write_past_pages(struct writing *w)
{
    struct kinode *in = w->file->inode;
    uint64_t first = w->offset, end = first + w->rest.len;
    bool extends = end > in->info.size;
    int err;

    pages_invalidate(in, first, end);
    err = write_directly(w);
    if (w->offset > first)
        pages_invalidate(in, first, end);
    else if (extends)
        (void)kfile_truncate_locked(w->file, in->info.size);
    return err;
}

/* fuse_perform_write() */
static int write_through_pages(struct writing *w)
{
    struct kinode *in = w->file->inode;
    int err = 0;

    in->is_resizing = w->offset + w->rest.len > in->info.size;
    while (err == 0 && w->rest.len > 0) {
        uint64_t offset = w->offset;
        struct page *locked;
        size_t len = pages_begin_write(in, offset, w->rest, &locked);

        err = send_write(w, len, 0);
        pages_end_write(in, offset, offset + len, locked, err);
    }
    in->is_resizing = false;
    return err;
}

/*
 * fuse_direct_write_iter(), fuse_cache_write_iter(). An append begins at the cached size, which
 * rises only after the last request. A direct_io handle neither drops pages nor syncs.
 */
static int write_all(struct writing *w)
{
    struct open_file *f = w->file;
    bool is_direct = f->open_flags & FOPEN_DIRECT_IO;
    size_t len = w->rest.len;
    int err = check_use(f, kfile_writes(f));

    if (err < 0 || len == 0)
        return err;
    rw_lock(&f->inode->lock, true);
    if (f->flags & O_APPEND)
        w->offset = f->inode->info.size;
    if (is_direct) {
        err = write_directly(w);
    } else {
        remove_privileges(f);
        err = f->flags & O_DIRECT ? write_past_pages(w) : write_through_pages(w);
    }
    kinode_note_write(f->inode, w->rest.len < len ? w->offset : 0);
    rw_unlock(&f->inode->lock);
    if (err == 0 && !is_direct && (f->flags & O_DSYNC))
        err = kfile_sync(f, (f->flags & O_SYNC) != O_SYNC);
    return err;
}

static int call_write(struct writing *w)
{
    int err;

    call_begin(w->file->task, SYSCALL_WRITE);
    w->file->task->n_buffers = w->n_buffers;
    err = write_all(w);
    w->file->task->n_writes++;
    call_begin(w->file->task, SYSCALL_UNKNOWN); /* the mount may look while the program sleeps */
    return err;
}

int sys_pwrite(struct open_file *f, uint64_t offset, struct span data)
{
    return call_write(&(struct writing){f, offset, data, &data, 1});
}

int sys_writev(struct open_file *f, const struct span *parts, unsigned n_parts)
{
    struct writing w = {f, f->position, .buffers = parts, n_parts};
    struct buf joined = {0};
    int err;

    for (unsigned i = 0; n_parts > 1 && i < n_parts; i++)
        buf_add_span(&joined, parts[i]);
    w.rest = n_parts == 1 ? parts[0] : buf_span(&joined);
    err = call_write(&w);
    f->position = w.offset;
    buf_fini(&joined);
    return err;
}

int sys_write(struct open_file *f, struct span data)
{
    return sys_writev(f, &data, 1);
}

/* --- seeking --- */

void sys_seek(struct open_file *f, uint64_t offset)
{
    f->position = offset;
}

uint64_t sys_tell(const struct open_file *f)
{
    return f->position;
}

/* fuse_file_llseek() */
int sys_lseek(struct open_file *f, uint64_t offset, int whence)
{
    struct fuse_lseek_in args = {f->handle, offset, .whence = (uint32_t)whence};
    struct fuse_lseek_out reply = {0};
    struct kernel_request rq = {FUSE_LSEEK, f->inode, {BYTES_OF(args)}, REPLY_IN(reply)};
    int err = check_use(f, true);

    if (err < 0)
        return err;
    call_begin(f->task, SYSCALL_UNKNOWN);
    rw_lock(&f->inode->lock, true);
    err = whence == SEEK_END ? kfile_update_size(f) : kernel_call(f->task, rq);
    if (err == 0)
        f->position = whence == SEEK_END ? f->inode->info.size + offset : reply.offset;
    rw_unlock(&f->inode->lock);
    return err;
}

/* --- ranges --- */

/* vfs_fallocate(), fuse_file_fallocate() */
int sys_fallocate(struct open_file *f, unsigned mode, uint64_t offset, uint64_t len)
{
    struct fuse_fallocate_in args = {f->handle, offset, len, .mode = mode};
    struct kinode *in = f->inode;
    int err = len > 0 ? check_use(f, kfile_writes(f)) : -EINVAL;

    if (err < 0)
        return err;
    if ((mode & ~(unsigned)(FALLOC_FL_KEEP_SIZE | FALLOC_FL_ZERO_RANGE)) != 0 &&
        mode != (FALLOC_FL_KEEP_SIZE | FALLOC_FL_PUNCH_HOLE))
        return -EOPNOTSUPP;
    call_begin(f->task, SYSCALL_UNKNOWN);
    rw_lock(&in->lock, true);
    remove_privileges(f);
    in->is_resizing = !(mode & FALLOC_FL_KEEP_SIZE);
    err = kernel_call(f->task,
                      (struct kernel_request){FUSE_FALLOCATE, in, .parts = {BYTES_OF(args)}});
    if (err == 0) {
        if (in->is_resizing)
            kinode_note_write(in, offset + len);
        if (mode & ZEROING_MODES)
            pages_truncate(in, offset, offset + len);
        kinode_expire(in);
    }
    in->is_resizing = false;
    rw_unlock(&in->lock);
    return err;
}

/* __fuse_copy_file_range() */
static int send_copy(struct open_file *from, struct open_file *to,
                     const struct fuse_copy_file_range_in *args)
{
    struct kinode *in = to->inode;
    bool extends = args->off_out + args->len > in->info.size;
    struct fuse_write_out reply = {0};
    struct kernel_request rq = {
        FUSE_COPY_FILE_RANGE, from->inode, {BYTES_OF(*args)}, REPLY_IN(reply)};
    int err;

    rw_lock(&from->inode->lock, true);
    rw_unlock(&from->inode->lock);
    rw_lock(&in->lock, true);
    remove_privileges(to);
    in->is_resizing = extends;
    err = kernel_call(to->task, rq);
    if (err == 0 && reply.size > args->len)
        err = -EIO;
    if (err == 0 && reply.size > 0)
        pages_invalidate(in, args->off_out, args->off_out + reply.size);
    if (err == 0)
        kinode_note_write(in, reply.size > 0 ? args->off_out + reply.size : 0);
    in->is_resizing = false;
    rw_unlock(&in->lock);
    return err < 0 ? err : (int)reply.size;
}

/* generic_copy_file_range(), for one filling of its pipe. */
static int copy_in_kernel(struct open_file *from, struct open_file *to,
                          const struct fuse_copy_file_range_in *args)
{
    struct buf bytes = {0};
    int err = read_range(from, args->off_in, args->off_in + min_u64(args->len, PIPE_LEN), &bytes);
    struct span data = buf_span(&bytes);

    if (err == 0)
        err = write_all(&(struct writing){to, args->off_out, data, &data, 1});
    buf_fini(&bytes);
    return err < 0 ? err : (int)data.len;
}

/* generic_copy_file_checks() stops at the cached size of the source. */
int sys_copy_range(struct open_file *from, uint64_t from_offset, struct open_file *to,
                   uint64_t to_offset, size_t len)
{
    uint64_t size = from->inode->info.size;
    struct fuse_copy_file_range_in args = {.fh_in = from->handle,
                                           .off_in = from_offset,
                                           .nodeid_out = to->inode->id,
                                           .fh_out = to->handle,
                                           .off_out = to_offset,
                                           .len = min_u64(len, size - min_u64(size, from_offset))};
    int result = check_use(from, kfile_reads(from) && kfile_writes(to) && !(to->flags & O_APPEND));

    if (result < 0 || args.len == 0)
        return result;
    if (from->inode == to->inode && to_offset + args.len > from_offset &&
        to_offset < from_offset + args.len)
        return -EINVAL;
    call_begin(to->task, SYSCALL_UNKNOWN);
    result = send_copy(from, to, &args);
    return result == -EOPNOTSUPP || result == -EXDEV ? copy_in_kernel(from, to, &args) : result;
}
