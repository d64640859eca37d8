/* ops_dir.c - the handlers of names and directories. */
#include "fs/ops/ops.h"

#include <errno.h>
#include <stdlib.h>

void on_mkdir(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode)
{
    struct caller who;
    struct fs_entry e;
    int err;

    request_begin(req, CALL_MKDIR, &who);
    err = fs_mkdir(mount_of(req)->fs, &who, parent, name, mode, &e);
    reply_entry(req, &who, err, &e);
}

void on_mknod(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode, dev_t rdev)
{
    struct caller who;
    struct fs_entry e;
    int err;

    request_begin(req, CALL_MKNOD, &who);
    err = fs_mknod(mount_of(req)->fs, &who, parent, name, mode, rdev, &e);
    reply_entry(req, &who, err, &e);
}

void on_symlink(fuse_req_t req, const char *target, fuse_ino_t parent, const char *name)
{
    struct caller who;
    struct fs_entry e;
    int err;

    request_begin(req, CALL_SYMLINK, &who);
    err = fs_symlink(mount_of(req)->fs, &who, target, parent, name, &e);
    reply_entry(req, &who, err, &e);
}

void on_link(fuse_req_t req, fuse_ino_t ino, fuse_ino_t parent, const char *name)
{
    struct caller who;
    struct fs_entry e;
    int err;

    request_begin(req, CALL_LINK, &who);
    err = control_has(ino) ? -EPERM : fs_link(mount_of(req)->fs, &who, ino, parent, name, &e);
    reply_entry(req, &who, err, &e);
}

void on_unlink(fuse_req_t req, fuse_ino_t parent, const char *name)
{
    struct caller who;
    int err;

    request_begin(req, CALL_UNLINK, &who);
    err = fs_unlink(mount_of(req)->fs, &who, parent, name);
    fuse_reply_err(req, request_end(req, &who, err));
}

void on_rmdir(fuse_req_t req, fuse_ino_t parent, const char *name)
{
    struct caller who;
    int err;

    request_begin(req, CALL_RMDIR, &who);
    err = fs_rmdir(mount_of(req)->fs, &who, parent, name);
    fuse_reply_err(req, request_end(req, &who, err));
}

void on_rename(fuse_req_t req, fuse_ino_t parent, const char *name, fuse_ino_t new_parent,
               const char *new_name, unsigned flags)
{
    struct caller who;
    int err;

    request_begin(req, CALL_RENAME, &who);
    err = fs_rename(mount_of(req)->fs, &who, parent, name, new_parent, new_name, flags);
    fuse_reply_err(req, request_end(req, &who, err));
}

/* --- reading directories ---------------------------------------------------------------------- */

static struct dir_handle *dir_of(const struct fuse_file_info *fi)
{
    return (struct dir_handle *)(uintptr_t)fi->fh;
}

void on_opendir(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
    struct mount *m = mount_of(req);
    struct dir_handle *d;
    struct caller who;
    int err;

    if (snapfs_has(ino)) {
        on_snapfs_opendir(req, ino, fi);
        return;
    }
    if (control_has(ino)) {
        on_control_opendir(req, ino, fi);
        return;
    }
    request_begin(req, CALL_OPENDIR, &who);
    err = fs_opendir(m->fs, &who, ino, &d);
    err = request_end(req, &who, err);
    if (err != 0) {
        fuse_reply_err(req, err);
        return;
    }
    fi->fh = (uintptr_t)d;
    if (fuse_reply_open(req, fi) == -ENOENT)
        fs_releasedir(m->fs, d);
}

bool dirent_fits(const struct dirent_buffer *b, const struct fs_dirent *e)
{
    size_t need = b->plus ? fuse_add_direntry_plus(b->req, NULL, 0, e->name, NULL, 0)
                          : fuse_add_direntry(b->req, NULL, 0, e->name, NULL, 0);

    return need <= b->cap - b->len;
}

void dirent_add(struct dirent_buffer *b, const struct fs_dirent *e, const struct fs_entry *entry)
{
    struct fuse_entry_param param = {.attr = e->st};
    char *at = b->data + b->len;
    size_t room = b->cap - b->len;

    if (entry != NULL)
        fill_entry(mount_of(b->req), entry, &param);
    b->len += b->plus
                  ? fuse_add_direntry_plus(b->req, at, room, e->name, &param, (off_t)e->next_off)
                  : fuse_add_direntry(b->req, at, room, e->name, &e->st, (off_t)e->next_off);
}

/*
 * Fills b with entries from off on. Waits for the cluster only before the first entry: the kernel
 * drops an error that follows entries, so a signal that interrupted the wait would be lost.
 */
static int fill_dir(struct caller *who, struct dir_handle *d, uint64_t off, struct dirent_buffer *b)
{
    struct fs *fs = mount_of(b->req)->fs;
    struct fs_dirent e;
    int got;

    while ((got = fs_readdir(fs, who, d, off, b->len == 0, &e)) > 0 && dirent_fits(b, &e)) {
        struct fs_entry entry;
        bool known = b->plus && !e.dots && fs_readdir_remember(fs, who, d, &entry) == 0;

        dirent_add(b, &e, known ? &entry : NULL);
        off = e.next_off;
    }
    return got < 0 && b->len == 0 ? got : 0;
}

static void read_dir(fuse_req_t req, fuse_ino_t ino, size_t size, off_t off,
                     struct fuse_file_info *fi, bool plus)
{
    struct dirent_buffer b = {req, plus, .cap = size};
    struct caller who;
    int err;

    if (snapfs_has(ino)) {
        on_snapfs_readdir(req, size, off, fi, plus);
        return;
    }
    if (control_has(ino)) {
        on_control_readdir(req, ino, size, off, plus);
        return;
    }
    b.data = malloc(size);
    request_begin(req, CALL_READDIR, &who);
    who.dir = ino;
    err = b.data != NULL ? fill_dir(&who, dir_of(fi), (uint64_t)off, &b) : -ENOMEM;
    err = request_end(req, &who, err);
    if (err != 0)
        fuse_reply_err(req, err);
    else
        fuse_reply_buf(req, b.data, b.len);
    free(b.data);
}

void on_readdir(fuse_req_t req, fuse_ino_t ino, size_t size, off_t off, struct fuse_file_info *fi)
{
    read_dir(req, ino, size, off, fi, false);
}

void on_readdirplus(fuse_req_t req, fuse_ino_t ino, size_t size, off_t off,
                    struct fuse_file_info *fi)
{
    read_dir(req, ino, size, off, fi, true);
}

void on_releasedir(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
    if (snapfs_has(ino)) {
        on_snapfs_releasedir(req, fi);
        return;
    }
    if (!control_has(ino))
        fs_releasedir(mount_of(req)->fs, dir_of(fi));
    fuse_reply_err(req, 0);
}

/* Names are stored already, only the directory's times may not be, and fdatasync(2) does not ask
 * for them. */
void on_fsyncdir(fuse_req_t req, fuse_ino_t ino, int datasync, struct fuse_file_info *fi)
{
    struct caller who;
    int err = 0;

    if (!control_has(ino) && !datasync) {
        request_begin(req, CALL_FSYNC, &who);
        err = fs_fsyncdir(mount_of(req)->fs, &who, dir_of(fi));
        err = request_end(req, &who, err);
    }
    fuse_reply_err(req, err);
}
