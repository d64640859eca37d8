/* names.c - the system calls on names and directories. */
#include "tests/whole/kernel/internal.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

/* The arguments of any call by path. */
struct call {
    struct task *task;
    const char *path, *new_path;
    unsigned flags;
    void *out;
};

static int run(enum syscall_class class, int (*attempt)(const struct call *c), struct call c)
{
    unsigned n_tries = 0;
    int err;

    call_begin(c.task, class);
    do
        err = attempt(&c);
    while (call_repeats(c.task, err, &n_tries));
    return err;
}

static int try_stat(const struct call *c)
{
    struct kinode *in;
    int err = walk(c->task, c->path, &in);

    if (err < 0)
        return err;
    err = kinode_refresh(c->task, in, NULL, c->out);
    kinode_unref(c->task->kernel, in);
    return err;
}

int sys_stat(struct task *t, const char *path, struct file_info *out)
{
    return run(SYSCALL_BY_PATH, try_stat, (struct call){t, path, .out = out});
}

/* --- making and removing --- */

/* Sends a request whose second part is the new name. linked: an inode to lock too, or NULL. */
static int make(struct task *t, const char *path, struct kernel_request rq, struct kinode *linked)
{
    struct kinode *in = NULL;
    struct fuse_entry_out e;
    struct place at;
    int err = walk_to_parent(t, path, &at);

    if (err < 0)
        return err;
    rw_lock(&at.dir->lock, true);
    err = name_look_up(t, at.dir, at.name, true, &in);
    if (err == -ENOENT) {
        rq = (struct kernel_request){
            rq.opcode, at.dir, {rq.parts[0], name_bytes(at.name)}, .out = &e, sizeof(e)};
        if (linked != NULL)
            rw_lock(&linked->lock, true);
        err = kernel_call(t, rq);
        if (linked != NULL)
            rw_unlock(&linked->lock);
        if (err == 0)
            name_add(t->kernel, at.dir, at.name, in = kinode_get(t->kernel, &e, UINT64_MAX));
    } else if (err == 0) {
        err = -EEXIST;
    }
    rw_unlock(&at.dir->lock);
    kinode_unref(t->kernel, in);
    kinode_unref(t->kernel, at.dir);
    return err;
}

static int try_mkdir(const struct call *c)
{
    struct fuse_mkdir_in args = {.mode = 0777, .umask = 022};

    return make(c->task, c->path, (struct kernel_request){FUSE_MKDIR, .parts = {BYTES_OF(args)}},
                NULL);
}

int sys_mkdir(struct task *t, const char *path)
{
    return run(SYSCALL_MAKE, try_mkdir, (struct call){t, .path = path});
}

static int try_link(const struct call *c)
{
    struct fuse_link_in args;
    struct kinode *in;
    int err = walk(c->task, c->path, &in);

    if (err < 0)
        return err;
    args = (struct fuse_link_in){.oldnodeid = in->id};
    err = make(c->task, c->new_path, (struct kernel_request){FUSE_LINK, .parts = {BYTES_OF(args)}},
               in);
    kinode_unref(c->task->kernel, in);
    return err;
}

int sys_link(struct task *t, const char *from, const char *to)
{
    return run(SYSCALL_MAKE, try_link, (struct call){t, from, .new_path = to});
}

/* c->flags is the opcode. */
static int try_remove(const struct call *c)
{
    struct task *t = c->task;
    struct kinode *in;
    struct place at;
    int err = walk_to_parent(t, c->path, &at);

    if (err < 0)
        return err;
    rw_lock(&at.dir->lock, true);
    err = name_look_up(t, at.dir, at.name, true, &in);
    if (err == 0) {
        rw_lock(&in->lock, true);
        err = kernel_call(
            t, (struct kernel_request){c->flags, at.dir, .parts = {name_bytes(at.name)}});
        rw_unlock(&in->lock);
        kinode_unref(t->kernel, in);
    }
    if (err == 0)
        name_drop(t->kernel, at.dir, at.name);
    rw_unlock(&at.dir->lock);
    kinode_unref(t->kernel, at.dir);
    return err;
}

int sys_unlink(struct task *t, const char *path)
{
    return run(SYSCALL_UNKNOWN, try_remove, (struct call){t, path, .flags = FUSE_UNLINK});
}

int sys_rmdir(struct task *t, const char *path)
{
    return run(SYSCALL_UNKNOWN, try_remove, (struct call){t, path, .flags = FUSE_RMDIR});
}

/* --- renaming --- */

static int send_rename(struct task *t, struct place from, struct place to, unsigned flags,
                       struct kinode *source, struct kinode *target)
{
    struct fuse_rename2_in args = {.newdir = to.dir->id, .flags = flags};
    bool locks_source = !S_ISDIR(source->info.mode) || from.dir != to.dir;
    int err;

    if (locks_source)
        rw_lock(&source->lock, true);
    if (target != NULL)
        rw_lock(&target->lock, true);
    err = kernel_call(t, (struct kernel_request){FUSE_RENAME2, from.dir,
                                                 .parts = {BYTES_OF(args), name_bytes(from.name),
                                                           name_bytes(to.name)}});
    if (target != NULL)
        rw_unlock(&target->lock);
    if (locks_source)
        rw_unlock(&source->lock);
    if (err == 0) {
        name_add(t->kernel, to.dir, to.name, source);
        name_drop(t->kernel, from.dir, from.name);
    }
    return err;
}

static int rename_locked(struct task *t, struct place from, struct place to, unsigned flags)
{
    struct kinode *source, *target = NULL;
    int err = name_look_up(t, from.dir, from.name, true, &source);

    if (err < 0)
        return err;
    err = name_look_up(t, to.dir, to.name, true, &target);
    if (err == 0 && (flags & RENAME_NOREPLACE))
        err = -EEXIST;
    else if (err == -ENOENT || (err == 0 && target != source))
        err = send_rename(t, from, to, flags, source, target);
    kinode_unref(t->kernel, source);
    kinode_unref(t->kernel, target);
    return err;
}

/* No workload moves a name between a directory and its ancestor, which must be locked first. */
static int try_rename(const struct call *c)
{
    struct kernel *k = c->task->kernel;
    struct place from, to;
    int err = walk_to_parent(c->task, c->path, &from);

    if (err < 0)
        return err;
    err = walk_to_parent(c->task, c->new_path, &to);
    if (err == 0) {
        if (from.dir != to.dir) {
            rw_lock(&k->rename_lock, true);
            rw_lock(&to.dir->lock, true);
        }
        rw_lock(&from.dir->lock, true);
        err = rename_locked(c->task, from, to, c->flags);
        rw_unlock(&from.dir->lock);
        if (from.dir != to.dir) {
            rw_unlock(&to.dir->lock);
            rw_unlock(&k->rename_lock);
        }
        kinode_unref(k, to.dir);
    }
    kinode_unref(k, from.dir);
    return err;
}

int sys_rename(struct task *t, const char *from, const char *to, unsigned flags)
{
    return run(SYSCALL_RENAME, try_rename, (struct call){t, from, to, .flags = flags});
}

/* --- open directories --- */

/* Returns the offset of the next page. */
static uint64_t take_entries(struct kernel *k, struct kinode *dir, struct span page,
                             uint64_t version, struct buf *names)
{
    struct fuse_direntplus e = {0};

    for (size_t at = 0; at < page.len; at += FUSE_DIRENTPLUS_SIZE(&e)) {
        char name[NAME_CAP];

        memcpy(&e, page.data + at, FUSE_NAME_OFFSET_DIRENTPLUS);
        (void)snprintf(name, sizeof(name), "%.*s", (int)e.dirent.namelen,
                       (const char *)page.data + at + FUSE_NAME_OFFSET_DIRENTPLUS);
        if (strcmp(name, ".") == 0 || strcmp(name, "..") == 0)
            continue;
        buf_addf(names, "%s%s", name, S_ISDIR(e.dirent.type << 12) ? "/" : "");
        buf_u8(names, 0);
        if (e.entry_out.nodeid != 0) {
            struct kinode *in = kinode_get(k, &e.entry_out, version);

            name_add(k, dir, name, in);
            kinode_unref(k, in);
        }
    }
    return e.dirent.off;
}

static int read_directory(struct task *t, struct kinode *dir, uint64_t handle, struct buf *names)
{
    struct fuse_read_in args = {.fh = handle, .size = PAGE_LEN};
    struct buf page = {0};
    int err;

    do {
        uint64_t version = t->kernel->attr_version;

        buf_clear(&page);
        rw_lock(&dir->lock, false);
        err = kernel_call(
            t, (struct kernel_request){FUSE_READDIRPLUS, dir, {BYTES_OF(args)}, .data = &page});
        args.offset = take_entries(t->kernel, dir, buf_span(&page), version, names);
        rw_unlock(&dir->lock);
    } while (err == 0 && page.len > 0);
    buf_fini(&page);
    return err;
}

static int sync_directory(struct task *t, struct kinode *dir, uint64_t handle)
{
    struct fuse_fsync_in args = {.fh = handle};
    int err;

    rw_lock(&dir->lock, true);
    err = kernel_call(t, (struct kernel_request){FUSE_FSYNCDIR, dir, .parts = {BYTES_OF(args)}});
    rw_unlock(&dir->lock);
    return err;
}

struct open_directory {
    struct kinode *inode;
    uint64_t handle;
};

static int try_opendir(const struct call *c)
{
    struct fuse_open_in args = {.flags = O_RDONLY | O_DIRECTORY};
    struct open_directory *d = c->out;
    struct fuse_open_out reply = {0};
    int err = walk(c->task, c->path, &d->inode);

    if (err < 0)
        return err;
    err = kernel_call(c->task,
                      (struct kernel_request){
                          FUSE_OPENDIR, d->inode, {BYTES_OF(args)}, .out = &reply, sizeof(reply)});
    d->handle = reply.fh;
    if (err < 0)
        kinode_unref(c->task->kernel, d->inode);
    return err;
}

/* Opens the directory, and lists it; or syncs it if names is NULL. */
static int use_directory(struct task *t, const char *path, struct buf *names)
{
    struct fuse_release_in release = {0};
    struct open_directory d;
    int err = run(SYSCALL_BY_PATH, try_opendir, (struct call){t, path, .out = &d});

    if (err < 0)
        return err;
    call_begin(t, SYSCALL_UNKNOWN);
    err = names != NULL ? read_directory(t, d.inode, d.handle, names)
                        : sync_directory(t, d.inode, d.handle);
    release.fh = d.handle;
    kernel_send(t->kernel, FUSE_RELEASEDIR, d.inode->id, BYTES_OF(release));
    kinode_unref(t->kernel, d.inode);
    return err;
}

int sys_list(struct task *t, const char *path, struct buf *out)
{
    return use_directory(t, path, out);
}

int sys_sync_directory(struct task *t, const char *path)
{
    return use_directory(t, path, NULL);
}
