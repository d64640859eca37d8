/* ops_control.c - the handlers of .kvfs that differ from those of the core. Its files are texts,
 * made when they are opened. */
#include "fs/ops/ops.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>

void on_control_open(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
    struct buf text = {0};
    struct value v = {0};
    struct caller who;
    int err;

    request_begin(req, CALL_OPEN, &who);
    err = control_open(mount_of(req)->control, ino, fi->flags, &text);
    if (err == 0)
        err = value_copy(buf_span(&text), &v);
    buf_fini(&text);
    err = request_end(req, &who, err);
    assert(err != 0 || v.len > 0); /* no text is ever empty */
    fi->fh = (uintptr_t)v.blob;
    fi->direct_io = 1; /* the kernel does not know its size */
    if (err != 0)
        fuse_reply_err(req, err);
    if (err != 0 || fuse_reply_open(req, fi) == -ENOENT)
        value_fini(&v);
}

void on_control_read(fuse_req_t req, size_t size, off_t off, struct fuse_file_info *fi)
{
    /* The program may close the file as soon as it has the answer, so keep the text until the reply
     * is sent. */
    struct blob *text = blob_ref((struct blob *)(uintptr_t)fi->fh);
    size_t at = (uint64_t)off < text->len ? (size_t)off : text->len;
    struct caller who;

    request_begin(req, CALL_READ, &who);
    request_end(req, &who, 0);
    fuse_reply_buf(req, (const char *)text->data + at,
                   size < text->len - at ? size : text->len - at);
    blob_unref(text);
}

void on_control_release(fuse_req_t req, struct fuse_file_info *fi)
{
    blob_unref((struct blob *)(uintptr_t)fi->fh);
    fuse_reply_err(req, 0);
}

void on_control_opendir(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
    struct caller who;
    int err;

    request_begin(req, CALL_OPENDIR, &who);
    err = control_opendir(mount_of(req)->control, &who, ino, fi->flags);
    err = request_end(req, &who, err);
    if (err != 0)
        fuse_reply_err(req, err);
    else
        fuse_reply_open(req, fi);
}

void on_control_readdir(fuse_req_t req, fuse_ino_t ino, size_t size, off_t off, bool plus)
{
    struct dirent_buffer b = {req, plus, malloc(size), size, 0};
    struct fs_dirent e = {.next_off = (uint64_t)off};
    int got = -ENOMEM;

    while (b.data != NULL &&
           (got = control_readdir(mount_of(req)->control, ino, e.next_off, &e)) > 0 &&
           dirent_fits(&b, &e))
        dirent_add(&b, &e, NULL);
    if (got < 0 && b.len == 0)
        fuse_reply_err(req, -got);
    else
        fuse_reply_buf(req, b.data, b.len);
    free(b.data);
}
