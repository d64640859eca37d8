/* ops_dir.c - the handlers of names and directories. */
#include "fs/ops/pump.h"

#include <stdlib.h>
#include <unistd.h>


void on_mkdir(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode)
{
    struct caller who;
    struct fs_entry e;

    request_begin(req, CALL_MKDIR, &who);
    reply_entry(req, &who, fs_mkdir(mount_of(req)->fs, &who, parent, name, mode, &e), &e);
}

void on_mknod(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode, dev_t rdev)
{
    struct caller who;
    struct fs_entry e;

    request_begin(req, CALL_MKNOD, &who);
    reply_entry(req, &who, fs_mknod(mount_of(req)->fs, &who, parent, name, mode, rdev, &e), &e);
}

void on_symlink(fuse_req_t req, const char *target, fuse_ino_t parent, const char *name)
{
    struct caller who;
    struct fs_entry e;

    request_begin(req, CALL_SYMLINK, &who);
    reply_entry(req, &who, fs_symlink(mount_of(req)->fs, &who, target, parent, name, &e), &e);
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

    request_begin(req, CALL_UNLINK, &who);
    reply_status(req, &who, fs_unlink(mount_of(req)->fs, &who, parent, name));
}

void on_rmdir(fuse_req_t req, fuse_ino_t parent, const char *name)
{
    struct caller who;

    request_begin(req, CALL_RMDIR, &who);
    reply_status(req, &who, fs_rmdir(mount_of(req)->fs, &who, parent, name));
}

struct pending_rename {
    struct caller who;
    fuse_req_t req; /* NULL once it is answered */
};

static void answer_rename(struct caller *who)
{
    struct pending_rename *p = container_of(who, struct pending_rename, who);

    who->answer_early = NULL;
    fuse_req_interrupt_func(p->req, NULL, NULL);
    metrics_answered(mount_of(p->req)->metrics, who->call, 0, caller_age_us(who));
    fuse_reply_err(p->req, 0);
    p->req = NULL;
}

void on_rename(fuse_req_t req, fuse_ino_t parent, const char *name, fuse_ino_t new_parent,
               const char *new_name, unsigned flags)
{
    struct pending_rename p = {.req = req};
    int err;

    request_begin(req, CALL_RENAME, &p.who);
    p.who.answer_early = answer_rename;
    p.who.progress = &pump_request()->progress;
    err = fs_rename(mount_of(req)->fs, &p.who, parent, name, new_parent, new_name, flags);
    if (p.req != NULL)
        reply_status(req, &p.who, err);
    else
        caller_end(&p.who);
}

/* --- reading directories ---------------------------------------------------------------------- */

void on_opendir(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
    struct open_table *opened = mount_of(req)->opened;
    struct caller who;
    int err;

    request_begin(req, CALL_OPENDIR, &who);
    ino = id_of(req, ino);
    err = open_table_admit(opened, ino);
    if (err == 0)
        err = opened_add_dir(opened, &who, ino, fi->flags, &fi->fh);
    if (request_succeeds(req, &who, err) && fuse_reply_open(req, fi) == -ENOENT)
        opened_remove(opened_find(opened, fi->fh));
}

struct dirent_buffer { /* the reply to READDIR or READDIRPLUS */
    fuse_req_t req;
    bool plus;
    char *data;
    size_t cap, len;
};

static bool dirent_fits(const struct dirent_buffer *b, const struct fs_dirent *e)
{
    size_t need = b->plus ? fuse_add_direntry_plus(b->req, NULL, 0, e->name, NULL, 0)
                          : fuse_add_direntry(b->req, NULL, 0, e->name, NULL, 0);

    return need <= b->cap - b->len;
}

/* entry NULL: the kernel gets only the name, and counts no lookup. */
static void dirent_add(struct dirent_buffer *b, const struct fs_dirent *e,
                       const struct fs_entry *entry)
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
static int fill_dir(struct caller *who, struct opened *dir, uint64_t off, struct dirent_buffer *b)
{
    for (struct fs_dirent e;; off = e.next_off) {
        struct fs_entry entry;
        int got = opened_readdir(dir, who, off, b->len == 0, &e), err;

        if (got <= 0 || !dirent_fits(b, &e))
            return got < 0 && b->len == 0 ? got : 0;
        err = b->plus && !e.dots ? opened_remember(dir, who, off, &entry) : LOOK_AGAIN;
        dirent_add(b, &e, err == 0 ? &entry : NULL);
    }
}

static void read_dir(fuse_req_t req, fuse_ino_t ino, size_t size, off_t off,
                     struct fuse_file_info *fi, bool plus)
{
    struct dirent_buffer b = {req, plus, .data = malloc(size), .cap = size};
    struct caller who;
    int err;

    request_begin(req, CALL_READDIR, &who);
    who.dir = ino;
    err = b.data != NULL ? fill_dir(&who, opened_of(req, fi), (uint64_t)off, &b) : -ENOMEM;
    if (request_succeeds(req, &who, err))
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
    (void)ino;
    opened_remove(opened_of(req, fi));
    fuse_reply_err(req, 0);
}

/* The directory .kvfs stands for the whole mount, see mountpoint_sync(). */
void on_fsyncdir(fuse_req_t req, fuse_ino_t ino, int datasync, struct fuse_file_info *fi)
{
    struct mount *m = mount_of(req);
    /* fdatasync(2) does not ask for the times. */
    bool syncs_all = !datasync || m->fs->policy.defers_changes;
    struct caller who;
    int err = 0;

    request_begin(req, CALL_FSYNC, &who);
    ino = id_of(req, ino);
    if (!control_has(ino))
        err = fs_store_new_files(m->fs, &who, ino);
    if (err == 0 && syncs_all && !control_has(ino))
        err = fs_fsyncdir(m->fs, &who, opened_dir(opened_of(req, fi)));
    else if (syncs_all && control_is_top(ino))
        err = fs_sync(m->fs, &who);
    reply_status(req, &who, err);
}
