/* ops_file.c - the handlers of open files. */
#include "fs/ops/pump.h"

#include <fcntl.h>
#include <string.h>
#include <unistd.h>


static int open_flags(const struct mount *m, const struct fuse_file_info *fi)
{
    return m->sync ? fi->flags | O_SYNC : fi->flags;
}

/* With async_dio, the pieces of an append could overtake each other, and nothing marks them. */
static int check_append(const struct mount *m, struct caller *who, const struct fuse_file_info *fi)
{
    if (m->async_dio && (fi->flags & O_APPEND) && (fi->flags & O_ACCMODE) != O_RDONLY)
        return err_set(&who->why, -EOPNOTSUPP, "the option async_dio excludes O_APPEND");
    return 0;
}

/* Gives the handle an id for the reply. Closes it if that fails. */
static int fill_info(struct mount *m, struct caller *who, struct handle *h,
                     struct fuse_file_info *fi)
{
    int err = opened_add_handle(m->opened, h);

    fi->fh = h->id;
    fi->keep_cache = h->page_use != PAGES_DROP;
    fi->direct_io = h->page_use == PAGES_BYPASS;
    if (err < 0)
        (void)fs_release(m->fs, who, h);
    return err;
}

static int release(struct mount *m, struct caller *who, const struct fuse_file_info *fi)
{
    struct opened *o = opened_find(m->opened, fi->fh);
    struct handle *h = opened_handle(o);

    opened_remove(o);
    if (h == NULL)
        return 0;
    (void)locks_on_last_close(m->locks, who, h); /* losses are logged */
    return fs_release(m->fs, who, h);
}

/* The caller was gone before the reply. */
static void undo_open(struct mount *m, const struct fuse_file_info *fi)
{
    struct caller nobody;

    caller_begin(m->callers, CALL_NONE, 0, 0, 0, &nobody);
    (void)release(m, &nobody, fi);
    caller_end(&nobody);
}

void on_create(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode,
               struct fuse_file_info *fi)
{
    struct mount *m = mount_of(req);
    struct fuse_entry_param param;
    struct caller who;
    struct fs_entry e;
    struct handle *h;
    int err;

    request_begin(req, CALL_CREATE, &who);
    err = open_table_admit(m->opened, parent);
    if (err == 0)
        err = check_append(m, &who, fi);
    if (err == 0)
        err = fs_create(m->fs, &who, parent, strcmp(name, TMPFILE_NAME) != 0 ? name : NULL, mode,
                        open_flags(m, fi), &e, &h);
    /* Through its pages the kernel would ask for a capability first, and split unaligned writes. */
    if (err == 0 && m->fs->policy.defers_changes && !h->mode.read)
        h->page_use = PAGES_BYPASS;
    if (err == 0 && (err = fill_info(m, &who, h, fi)) < 0)
        fs_forget(m->fs, e.id, 1);
    if (!request_succeeds(req, &who, err))
        return;
    fill_entry(m, &e, &param);
    if (fuse_reply_create(req, &param, fi) == -ENOENT) {
        undo_open(m, fi);
        fs_forget(m->fs, e.id, 1);
    }
}

static int open_control(struct mount *m, struct caller *who, fuse_ino_t ino,
                        struct fuse_file_info *fi)
{
    int err = opened_add_control(m->opened, who, ino, fi->flags, &fi->fh);
    size_t text_len = err == 0 ? opened_text_len(m->opened, ino) : 0;

    fi->keep_cache = snapfs_has(ino);
    fi->direct_io = !snapfs_has(ino);
    if (text_len > 0) /* splice stops at the kernel's size, even with direct_io */
        (void)m->kernel.extend(m->kernel.arg, ino, text_len, '\n');
    return err;
}

void on_open(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
    struct mount *m = mount_of(req);
    struct caller who;
    struct handle *h;
    int err;

    request_begin(req, CALL_OPEN, &who);
    if (fi->flags & O_TRUNC)
        locks_guard(m->locks, &who, NULL);
    err = open_table_admit(m->opened, ino);
    if (err == 0 && control_has(ino))
        err = open_control(m, &who, ino, fi);
    else if (err == 0 && (err = check_append(m, &who, fi)) == 0 &&
             (err = fs_open(m->fs, &who, ino, open_flags(m, fi), &h)) == 0)
        err = fill_info(m, &who, h, fi);
    if (err == 0 && !(fi->flags & O_TRUNC) && notifier_has_left(m->notifier)) {
        (void)release(m, &who, fi);
        err = -ENOTCONN;
    }
    /* Any close releases the process's fcntl locks, of which only FLUSH would tell the mount. */
    fi->noflush =
        m->fs->policy.defers_changes && m->locks == NULL && (fi->flags & O_ACCMODE) == O_RDONLY;
    if (request_succeeds(req, &who, err) && fuse_reply_open(req, fi) == -ENOENT)
        undo_open(m, fi);
}

/*
 * If another client has shortened a file, the kernel may learn that only from a short read. It
 * believes the first one that returns, even from far beyond the end, and shows zeros up to there.
 *
 * So read-ahead that passes the end fails, and the kernel asks for each page once it needs that.
 * A single page may be such a request, and waits for the pages before it. If it only continues
 * failed read-ahead, it fails too: its reply would make the kernel ignore that of the last page.
 */
static void reply_pages(fuse_req_t req, fuse_ino_t ino, uint64_t offset, size_t asked_len,
                        struct span bytes)
{
    size_t page_len = (size_t)getpagesize();
    struct mount *m = mount_of(req);

    if (bytes.len == 0 && asked_len <= page_len)
        pump_await_lower_reads(m->pump);
    if (bytes.len + page_len <= asked_len &&
        kernel_refuse_read_ahead(fs_inodes(m->fs), ino, offset, asked_len, page_len)) {
        fuse_reply_err(req, ESTALE);
        return;
    }
    if (bytes.len < asked_len)
        kernel_read_short(fs_inodes(m->fs), ino, offset + bytes.len);
    fuse_reply_buf(req, (const char *)bytes.data, bytes.len);
}

void on_read(fuse_req_t req, fuse_ino_t ino, size_t size, off_t off, struct fuse_file_info *fi)
{
    struct mount *m = mount_of(req);
    struct opened *o = opened_of(req, fi);
    struct value v = {0};
    struct caller who;
    int err = 0;

    request_begin(req, CALL_READ, &who);
    if (control_has(ino))
        err = opened_read_control(o, &who, (uint64_t)off, size, &v);
    else if ((err = locks_check(m->locks, opened_handle(o))) == 0)
        err = fs_read(m->fs, &who, opened_handle(o), (uint64_t)off, size, &v);
    if (err == 0 && (snapfs_has(ino) || !control_has(ino)))
        metrics_read(m->metrics, v.len);
    if (request_succeeds(req, &who, err)) {
        if (fi->lock_owner == 0 && !control_has(ino)) /* only direct reads have an owner */
            reply_pages(req, ino, (uint64_t)off, size, value_span(v));
        else
            fuse_reply_buf(req, (const char *)v.data, v.len);
    }
    value_fini(&v);
}

/* The kernel follows a synchronous write with FSYNC, but not on a direct_io handle or for aio. */
static bool must_sync(const struct mount *m, const struct handle *h,
                      const struct fuse_file_info *fi)
{
    return !fi->writepage && (open_flags(m, fi) & O_DSYNC) &&
           (h->page_use == PAGES_BYPASS || (m->async_dio && (fi->flags & O_DIRECT)));
}

void on_write(fuse_req_t req, fuse_ino_t ino, const char *data, size_t size, off_t off,
              struct fuse_file_info *fi)
{
    struct mount *m = mount_of(req);
    struct handle *h = handle_of(req, fi);
    struct caller who;
    int err;

    (void)ino;
    request_begin(req, CALL_WRITE, &who);
    if (!fi->writepage) /* page write-back carries no flags */
        h->append_now = fi->flags & O_APPEND;
    locks_guard(m->locks, &who, h);
    err = check_append(m, &who, fi);
    if (err == 0 && must_sync(m, h, fi))
        err = fs_write_synced(m->fs, &who, h, (uint64_t)off, span_of(data, size));
    else if (err == 0)
        err = fs_write(m->fs, &who, h, (uint64_t)off, span_of(data, size), fi->writepage);
    if (request_succeeds(req, &who, err)) {
        metrics_written(m->metrics, size);
        fuse_reply_write(req, size);
    }
}

static int close_descriptor(struct mount *m, struct caller *who, const struct fuse_file_info *fi)
{
    struct handle *h = opened_handle(opened_find(m->opened, fi->fh));
    int err = fs_flush(m->fs, who, h);
    int unlock_err = locks_on_close(m->locks, who, h, fi->lock_owner, err);

    return err < 0 ? err : unlock_err;
}

void on_flush(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
    struct caller who;
    int err;

    request_begin(req, CALL_FLUSH, &who);
    err = control_has(ino) ? 0 : close_descriptor(mount_of(req), &who, fi);
    reply_status(req, &who, err);
}

void on_fsync(fuse_req_t req, fuse_ino_t ino, int datasync, struct fuse_file_info *fi)
{
    struct caller who;
    int err;

    (void)datasync;
    request_begin(req, CALL_FSYNC, &who);
    err = control_has(ino) ? 0 : fs_fsync(mount_of(req)->fs, &who, handle_of(req, fi));
    reply_status(req, &who, err);
}

void on_release(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
    struct caller who;

    (void)ino;
    request_begin(req, CALL_RELEASE, &who);
    reply_status(req, &who, release(mount_of(req), &who, fi));
}

void on_fallocate(fuse_req_t req, fuse_ino_t ino, int mode, off_t off, off_t len,
                  struct fuse_file_info *fi)
{
    struct caller who;
    int err;

    (void)ino;
    request_begin(req, CALL_FALLOCATE, &who);
    locks_guard(mount_of(req)->locks, &who, handle_of(req, fi));
    err = fs_fallocate(mount_of(req)->fs, &who, handle_of(req, fi), mode, (uint64_t)off,
                       (uint64_t)len);
    reply_status(req, &who, err);
}

void on_lseek(fuse_req_t req, fuse_ino_t ino, off_t off, int whence, struct fuse_file_info *fi)
{
    bool seeks = whence == SEEK_DATA || whence == SEEK_HOLE;
    struct snapfs_file *saved;
    uint64_t found = 0;
    struct caller who;
    int err = -EINVAL;

    request_begin(req, CALL_LSEEK, &who);
    if (off < 0)
        err = -ENXIO;
    else if (seeks && snapfs_has(ino) &&
             (err = opened_snapshot_file(opened_of(req, fi), &who, &saved)) == 0)
        err = snapfs_lseek(saved, &who, (uint64_t)off, whence == SEEK_HOLE, &found);
    else if (seeks && !control_has(ino))
        err = fs_lseek(mount_of(req)->fs, &who, handle_of(req, fi), (uint64_t)off,
                       whence == SEEK_HOLE, &found);
    if (request_succeeds(req, &who, err))
        fuse_reply_lseek(req, (off_t)found);
}

void on_copy_file_range(fuse_req_t req, fuse_ino_t ino_in, off_t off_in,
                        struct fuse_file_info *fi_in, fuse_ino_t ino_out, off_t off_out,
                        struct fuse_file_info *fi_out, size_t len, int flags)
{
    struct snapfs_file *saved;
    uint64_t done = 0;
    struct caller who;
    int err = -EINVAL;

    (void)ino_out;
    request_begin(req, CALL_COPY, &who);
    locks_guard(mount_of(req)->locks, &who, handle_of(req, fi_out));
    if (snapfs_has(ino_in) && flags == 0 &&
        opened_snapshot_file(opened_of(req, fi_in), &who, &saved) == 0)
        err = snapfs_copy_range(saved, &who, (uint64_t)off_in, handle_of(req, fi_out),
                                (uint64_t)off_out, len, &done);
    else if (control_has(ino_in)) /* the target cannot be in .kvfs */
        err = -EXDEV;             /* the kernel copies instead */
    else if (flags == 0)
        err = fs_copy_range(mount_of(req)->fs, &who, handle_of(req, fi_in), (uint64_t)off_in,
                            handle_of(req, fi_out), (uint64_t)off_out, len, &done);
    if (request_succeeds(req, &who, err))
        fuse_reply_write(req, done);
}
