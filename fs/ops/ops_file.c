/* ops_file.c - the handlers of open files. */
#include "fs/ops/ops.h"

#include <fcntl.h>
#include <string.h>
#include <sys/param.h>

static int open_flags(const struct mount *m, const struct fuse_file_info *fi)
{
    return m->sync ? fi->flags | O_SYNC : fi->flags;
}

static void fill_info(struct handle *h, struct fuse_file_info *fi)
{
    fi->fh = (uintptr_t)h;
    fi->keep_cache = h->page_use != PAGES_DROP;
    fi->direct_io = h->page_use == PAGES_BYPASS;
}

static int release(struct mount *m, struct caller *who, fuse_ino_t ino,
                   const struct fuse_file_info *fi)
{
    if (snapfs_has(ino))
        snapfs_release(opened_of(fi));
    else if (control_has(ino))
        blob_unref(opened_of(fi));
    else
        (void)locks_on_last_close(m->locks, who, handle_of(fi)); /* losses are logged */
    return control_has(ino) ? 0 : fs_release(m->fs, who, handle_of(fi));
}

/* The caller was gone before the reply. */
static void undo_open(struct mount *m, fuse_ino_t ino, const struct fuse_file_info *fi)
{
    struct caller nobody;

    caller_begin(m->callers, CALL_NONE, 0, 0, 0, &nobody);
    (void)release(m, &nobody, ino, fi);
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
    err = fs_create(m->fs, &who, parent, strcmp(name, TMPFILE_NAME) != 0 ? name : NULL, mode,
                    open_flags(m, fi), &e, &h);
    if (!request_succeeds(req, &who, err))
        return;
    /* Through its pages the kernel would ask for a capability first, and split unaligned writes. */
    if (m->write_behind && !h->mode.read)
        h->page_use = PAGES_BYPASS;
    fill_info(h, fi);
    fill_entry(m, &e, &param);
    if (fuse_reply_create(req, &param, fi) == -ENOENT) {
        undo_open(m, e.id, fi);
        fs_forget(m->fs, e.id, 1);
    }
}

void on_tmpfile(fuse_req_t req, fuse_ino_t parent, mode_t mode, struct fuse_file_info *fi)
{
    on_create(req, parent, TMPFILE_NAME, mode, fi);
}

/* Stores a snapfs_file in fi, or else a blob with the text of the file, which is made now. */
static int open_control(fuse_req_t req, struct caller *who, fuse_ino_t ino,
                        struct fuse_file_info *fi)
{
    struct snapfs_file *f = NULL;
    struct buf text = {0};
    struct value v = {0};
    int err = snapfs_has(ino) ? snapfs_open(snapfs_of(req), who, ino, fi->flags, &f)
                              : control_open(mount_of(req)->control, ino, fi->flags, &text);

    if (err == 0 && f == NULL)
        err = value_copy(buf_span(&text), &v); /* no text is ever empty */
    buf_fini(&text);
    fi->fh = f != NULL ? (uintptr_t)f : (uintptr_t)v.blob;
    fi->keep_cache = f != NULL;
    fi->direct_io = f == NULL; /* the kernel does not know the size of a text */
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
    if (control_has(ino))
        err = open_control(req, &who, ino, fi);
    else if ((err = fs_open(m->fs, &who, ino, open_flags(m, fi), &h)) == 0)
        fill_info(h, fi);
    /* Any close releases the process's fcntl locks, of which only FLUSH would tell the mount. */
    fi->noflush = m->write_behind && m->locks == NULL && (fi->flags & O_ACCMODE) == O_RDONLY;
    if (request_succeeds(req, &who, err) && fuse_reply_open(req, fi) == -ENOENT)
        undo_open(m, ino, fi);
}

/* With a reference, since the program may close the file as soon as it has the reply. */
static struct value part_of(struct blob *text, uint64_t off, size_t len)
{
    size_t at = MIN(off, text->len);

    return (struct value){blob_ref(text), text->data + at, MIN(len, text->len - at)};
}

/* Only direct reads have an owner. A reopened file must not fill the pages of another version. */
static int check_read(struct mount *m, const struct handle *h, uint64_t owner)
{
    return h->reopened_id != 0 && owner == 0 ? -ESTALE : locks_check(m->locks, h);
}

void on_read(fuse_req_t req, fuse_ino_t ino, size_t size, off_t off, struct fuse_file_info *fi)
{
    struct mount *m = mount_of(req);
    struct value v = {0};
    struct caller who;
    int err = 0;

    request_begin(req, CALL_READ, &who);
    if (snapfs_has(ino))
        err = snapfs_read(opened_of(fi), &who, (uint64_t)off, size, &v);
    else if (control_has(ino))
        v = part_of(opened_of(fi), (uint64_t)off, size);
    else if ((err = check_read(m, opened_of(fi), fi->lock_owner)) == 0)
        err = fs_read(m->fs, &who, handle_of(fi), (uint64_t)off, size, &v);
    if (err == 0 && (snapfs_has(ino) || !control_has(ino)))
        metrics_read(m->metrics, v.len);
    if (request_succeeds(req, &who, err))
        fuse_reply_buf(req, (const char *)v.data, v.len);
    value_fini(&v);
}

void on_write(fuse_req_t req, fuse_ino_t ino, const char *data, size_t size, off_t off,
              struct fuse_file_info *fi)
{
    struct mount *m = mount_of(req);
    struct handle *h = handle_of(fi);
    struct caller who;
    int err;

    (void)ino;
    request_begin(req, CALL_WRITE, &who);
    if (!fi->writepage) /* page write-back carries no flags */
        h->append_now = fi->flags & O_APPEND;
    locks_guard(m->locks, &who, h);
    err = fs_write(m->fs, &who, h, (uint64_t)off, span_of(data, size), fi->writepage);
    /* The kernel follows a synchronous write with FSYNC, except on a direct_io handle. */
    if (err == 0 && !fi->writepage && h->page_use == PAGES_BYPASS && (open_flags(m, fi) & O_DSYNC))
        err = fs_fsync(m->fs, &who, h);
    if (request_succeeds(req, &who, err)) {
        metrics_written(m->metrics, size);
        fuse_reply_write(req, size);
    }
}

static int close_descriptor(struct mount *m, struct caller *who, const struct fuse_file_info *fi)
{
    int err = fs_flush(m->fs, who, handle_of(fi));
    int unlock_err = locks_on_close(m->locks, who, handle_of(fi), fi->lock_owner);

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
    err = control_has(ino) ? 0 : fs_fsync(mount_of(req)->fs, &who, handle_of(fi));
    reply_status(req, &who, err);
}

void on_release(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
    struct caller who;

    request_begin(req, CALL_RELEASE, &who);
    reply_status(req, &who, release(mount_of(req), &who, ino, fi));
}

void on_fallocate(fuse_req_t req, fuse_ino_t ino, int mode, off_t off, off_t len,
                  struct fuse_file_info *fi)
{
    struct caller who;
    int err;

    (void)ino;
    request_begin(req, CALL_FALLOCATE, &who);
    locks_guard(mount_of(req)->locks, &who, handle_of(fi));
    err = fs_fallocate(mount_of(req)->fs, &who, handle_of(fi), mode, (uint64_t)off, (uint64_t)len);
    reply_status(req, &who, err);
}

void on_lseek(fuse_req_t req, fuse_ino_t ino, off_t off, int whence, struct fuse_file_info *fi)
{
    bool seeks = whence == SEEK_DATA || whence == SEEK_HOLE;
    uint64_t found = 0;
    struct caller who;
    int err = -EINVAL;

    request_begin(req, CALL_LSEEK, &who);
    if (off < 0)
        err = -ENXIO;
    else if (seeks && snapfs_has(ino))
        err = snapfs_lseek(opened_of(fi), &who, (uint64_t)off, whence == SEEK_HOLE, &found);
    else if (seeks && !control_has(ino))
        err = fs_lseek(mount_of(req)->fs, &who, handle_of(fi), (uint64_t)off, whence == SEEK_HOLE,
                       &found);
    if (request_succeeds(req, &who, err))
        fuse_reply_lseek(req, (off_t)found);
}

void on_copy_file_range(fuse_req_t req, fuse_ino_t ino_in, off_t off_in,
                        struct fuse_file_info *fi_in, fuse_ino_t ino_out, off_t off_out,
                        struct fuse_file_info *fi_out, size_t len, int flags)
{
    uint64_t done = 0;
    struct caller who;
    int err = -EINVAL;

    (void)ino_out;
    request_begin(req, CALL_COPY, &who);
    locks_guard(mount_of(req)->locks, &who, handle_of(fi_out));
    if (snapfs_has(ino_in) && flags == 0)
        err = snapfs_copy_range(opened_of(fi_in), &who, (uint64_t)off_in, handle_of(fi_out),
                                (uint64_t)off_out, len, &done);
    else if (control_has(ino_in)) /* the target cannot be in .kvfs */
        err = -EXDEV;             /* the kernel copies instead */
    else if (flags == 0)
        err = fs_copy_range(mount_of(req)->fs, &who, handle_of(fi_in), (uint64_t)off_in,
                            handle_of(fi_out), (uint64_t)off_out, len, &done);
    if (request_succeeds(req, &who, err))
        fuse_reply_write(req, done);
}
