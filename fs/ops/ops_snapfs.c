/* ops_snapfs.c - the handlers of the open files and directories of .kvfs/snapshots. */
#include "fs/ops/ops.h"

#include <errno.h>
#include <stdlib.h>

void on_snapfs_open(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
    struct snapfs_file *f;
    struct caller who;
    int err;

    request_begin(req, CALL_OPEN, &who);
    err = request_end(req, &who, snapfs_open(snapfs_of(req), &who, ino, fi->flags, &f));
    if (err != 0) {
        fuse_reply_err(req, err);
        return;
    }
    fi->fh = (uintptr_t)f;
    fi->keep_cache = 1;
    if (fuse_reply_open(req, fi) == -ENOENT)
        snapfs_release(f);
}

void on_snapfs_release(fuse_req_t req, struct fuse_file_info *fi)
{
    snapfs_release(snapfs_file_of(fi));
    fuse_reply_err(req, 0);
}

static struct snapfs_dir *dir_of(const struct fuse_file_info *fi)
{
    return (struct snapfs_dir *)(uintptr_t)fi->fh;
}

void on_snapfs_opendir(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
    struct snapfs_dir *d;
    struct caller who;
    int err;

    request_begin(req, CALL_OPENDIR, &who);
    err = request_end(req, &who, snapfs_opendir(snapfs_of(req), &who, ino, &d));
    if (err != 0) {
        fuse_reply_err(req, err);
        return;
    }
    fi->fh = (uintptr_t)d;
    if (fuse_reply_open(req, fi) == -ENOENT)
        snapfs_releasedir(d);
}

void on_snapfs_readdir(fuse_req_t req, size_t size, off_t off, struct fuse_file_info *fi, bool plus)
{
    struct dirent_buffer b = {req, plus, malloc(size), size, 0};
    struct fs_dirent e;

    if (b.data == NULL) {
        fuse_reply_err(req, ENOMEM);
        return;
    }
    for (uint64_t at = (uint64_t)off; snapfs_readdir(dir_of(fi), at, &e) && dirent_fits(&b, &e);
         at = e.next_off) {
        struct fs_entry entry;
        bool known = plus && snapfs_readdir_remember(snapfs_of(req), dir_of(fi), at, &entry) == 0;

        dirent_add(&b, &e, known ? &entry : NULL);
    }
    fuse_reply_buf(req, b.data, b.len);
    free(b.data);
}

void on_snapfs_releasedir(fuse_req_t req, struct fuse_file_info *fi)
{
    snapfs_releasedir(dir_of(fi));
    fuse_reply_err(req, 0);
}
