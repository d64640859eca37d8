/* files.c - the system calls on open files, after fs/fuse/file.c of Linux. */
#include "tests/whole/kernel/internal.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "common/base/hash.h"
#include "common/base/minmax.h"

#define WRITE_LEN_MAX (1U << 20)

/* POSIX locks belong to the process, and flock's to the open file. */
static uint64_t owner_of(const struct open_file *f, enum lock_kind kind)
{
    return rng_mix(kind == BY_FCNTL ? (uint64_t)f->task->pid : ~f->handle);
}

/* --- opening --- */

static int create(struct open_file *f, struct place at)
{
    struct fuse_create_in args = {
        .flags = (uint32_t)f->flags, .mode = S_IFREG | 0666, .umask = 022};
    struct kernel *k = f->task->kernel;
    struct {
        struct fuse_entry_out entry;
        struct fuse_open_out open;
    } reply;
    int err = kernel_call(f->task, (struct kernel_request){FUSE_CREATE,
                                                           at.dir,
                                                           {BYTES_OF(args), name_bytes(at.name)},
                                                           .out = &reply,
                                                           sizeof(reply)});

    if (err < 0)
        return err;
    f->inode = kinode_get(k, &reply.entry, UINT64_MAX);
    f->handle = reply.open.fh;
    f->open_flags = reply.open.open_flags;
    name_add(k, at.dir, at.name, f->inode);
    return 0;
}

static int open_inode(struct open_file *f)
{
    struct fuse_open_in args = {.flags = (uint32_t)(f->flags & ~(O_CREAT | O_EXCL))};
    bool truncates = f->flags & O_TRUNC;
    struct fuse_open_out reply = {0};
    int err;

    if (truncates)
        rw_lock(&f->inode->lock, true);
    err = kernel_call(f->task,
                      (struct kernel_request){
                          FUSE_OPEN, f->inode, {BYTES_OF(args)}, .out = &reply, sizeof(reply)});
    f->handle = reply.fh;
    f->open_flags = reply.open_flags;
    if (truncates && err == 0)
        kinode_set_size(f->task->kernel, f->inode, 0);
    if (truncates)
        rw_unlock(&f->inode->lock);
    return err;
}

/* 1: the file was created, and is open. 0: it exists. */
static int find_or_create(struct open_file *f, const char *path)
{
    struct place at;
    int err = walk_to_parent(f->task, path, &at);

    if (err < 0)
        return err;
    rw_lock(&at.dir->lock, true);
    err = name_look_up(f->task, at.dir, at.name, true, &f->inode);
    if (err == 0 && (f->flags & O_EXCL))
        err = -EEXIST;
    else if (err == -ENOENT && (err = create(f, at)) == 0)
        err = 1;
    rw_unlock(&at.dir->lock);
    kinode_unref(f->task->kernel, at.dir);
    return err;
}

static int try_open(struct open_file *f, const char *path)
{
    int err = f->flags & O_CREAT ? find_or_create(f, path) : walk(f->task, path, &f->inode);

    if (err == 0)
        err = open_inode(f);
    if (err < 0) {
        kinode_unref(f->task->kernel, f->inode);
        f->inode = NULL;
    }
    return err < 0 ? err : 0;
}

int sys_open(struct task *t, const char *path, int flags, struct open_file **out)
{
    struct open_file *f = malloc(sizeof(*f));
    unsigned n_tries = 0;
    int err;

    assert(f != NULL);
    *f = (struct open_file){.task = t, .flags = flags};
    call_begin(t, SYSCALL_BY_PATH);
    if ((flags & (O_ACCMODE | O_TRUNC)) == 0)
        t->open_call = hash_xxh3(span_str(path)) | 1U;
    do
        err = try_open(f, path);
    while (call_repeats(t, err, &n_tries));
    if (err < 0) {
        free(f);
        return err;
    }
    list_insert(&t->files, &f->link);
    *out = f;
    return 0;
}

/* --- reading and writing --- */

static int send_read(struct open_file *f, uint64_t offset, uint64_t len, struct buf *out)
{
    struct fuse_read_in args = {f->handle, offset, (uint32_t)len, .flags = (uint32_t)f->flags};

    if (f->open_flags & FOPEN_DIRECT_IO) {
        args.read_flags = FUSE_READ_LOCKOWNER;
        args.lock_owner = owner_of(f, BY_FCNTL);
    }
    return kernel_call(f->task,
                       (struct kernel_request){FUSE_READ, f->inode, {BYTES_OF(args)}, .data = out});
}

/*
 * Reads whole pages, up to the size that the kernel knows. A short reply lowers that size. Bytes
 * beyond it do not count even if it rises meanwhile, since the mount first has such pages dropped.
 */
static int read_through_pages(struct open_file *f, size_t len, struct buf *out)
{
    struct kernel *k = f->task->kernel;
    struct kinode *in = f->inode;
    uint64_t first = f->position / PAGE_LEN * PAGE_LEN, end = f->position + len, asked, version;
    int err = end > in->info.size ? kinode_refresh(f->task, in, f, NULL) : 0;
    struct buf pages = {0};

    end = min_u64(end, in->info.size);
    if (err < 0 || end <= f->position)
        return err;
    asked = (end - first + PAGE_LEN - 1) / PAGE_LEN * PAGE_LEN;
    version = k->attr_version;
    err = send_read(f, first, asked, &pages);
    if (err == 0 && pages.len < asked && first + pages.len < in->info.size &&
        in->attr_version <= version && in->n_extenders == 0)
        kinode_set_size(k, in, first + pages.len);
    end = min_u64(min_u64(end, in->info.size), first + pages.len);
    if (err == 0 && end > f->position)
        buf_add(out, pages.data + (f->position - first), end - f->position);
    buf_fini(&pages);
    return err;
}

int sys_read(struct open_file *f, size_t len, struct buf *out)
{
    size_t before = out->len;
    int err;

    call_begin(f->task, SYSCALL_UNKNOWN);
    err = f->open_flags & FOPEN_DIRECT_IO ? send_read(f, f->position, len, out)
                                          : read_through_pages(f, len, out);
    f->position += out->len - before;
    return err < 0 ? err : (int)(out->len - before);
}

static int send_write(struct open_file *f, struct span part)
{
    struct fuse_write_in args = {f->handle, f->position, (uint32_t)part.len,
                                 .flags = (uint32_t)f->flags};
    struct kinode *in = f->inode;
    bool extends = !(f->open_flags & FOPEN_DIRECT_IO) && f->position + part.len > in->info.size;
    int err;

    in->n_extenders += extends;
    err = kernel_call(f->task,
                      (struct kernel_request){FUSE_WRITE, in, .parts = {BYTES_OF(args), part}});
    in->n_extenders -= extends;
    if (err == 0) {
        f->position += part.len;
        kinode_set_size(f->task->kernel, in, max_u64(in->info.size, f->position));
    }
    return err;
}

int sys_write(struct open_file *f, struct span data)
{
    int err = 0;

    call_begin(f->task, SYSCALL_WRITE);
    rw_lock(&f->inode->lock, true);
    if (f->flags & O_APPEND)
        f->position = f->inode->info.size;
    for (size_t done = 0; err == 0 && done < data.len; done += WRITE_LEN_MAX)
        err = send_write(f, span_of(data.data + done, min_u64(data.len - done, WRITE_LEN_MAX)));
    rw_unlock(&f->inode->lock);
    f->task->n_writes++;
    return err;
}

void sys_seek(struct open_file *f, uint64_t offset)
{
    f->position = offset;
}

int sys_fsync(struct open_file *f)
{
    struct fuse_fsync_in args = {.fh = f->handle};
    int err;

    call_begin(f->task, SYSCALL_UNKNOWN);
    rw_lock(&f->inode->lock, true);
    err = kernel_call(f->task,
                      (struct kernel_request){FUSE_FSYNC, f->inode, .parts = {BYTES_OF(args)}});
    rw_unlock(&f->inode->lock);
    return err;
}

/* --- locking and closing --- */

int sys_lock(struct open_file *f, enum lock_kind kind, unsigned type, bool waits)
{
    struct fuse_lk_in args = {.fh = f->handle,
                              .owner = owner_of(f, kind),
                              .lk = {0, INT64_MAX, type, (uint32_t)f->task->pid},
                              .lk_flags = kind == BY_FLOCK ? FUSE_LK_FLOCK : 0};

    call_begin(f->task, SYSCALL_UNKNOWN);
    f->has_flock |= kind == BY_FLOCK;
    return kernel_call(f->task, (struct kernel_request){waits ? FUSE_SETLKW : FUSE_SETLK, f->inode,
                                                        .parts = {BYTES_OF(args)}});
}

static void release(void *arg)
{
    struct open_file *f = arg;
    struct fuse_release_in args = {.fh = f->handle, .flags = (uint32_t)f->flags};

    if (f->has_flock) {
        args.release_flags = FUSE_RELEASE_FLOCK_UNLOCK;
        args.lock_owner = owner_of(f, BY_FLOCK);
    }
    (void)kernel_call(f->task,
                      (struct kernel_request){FUSE_RELEASE, f->inode, .parts = {BYTES_OF(args)}});
    kinode_unref(f->task->kernel, f->inode);
    free(f);
}

int sys_close(struct open_file *f, bool awaits_release)
{
    struct fuse_flush_in args = {.fh = f->handle, .lock_owner = owner_of(f, BY_FCNTL)};
    int err = 0;

    call_begin(f->task, SYSCALL_UNKNOWN);
    list_remove(&f->link);
    if (!(f->open_flags & FOPEN_NOFLUSH))
        err = kernel_call(f->task,
                          (struct kernel_request){FUSE_FLUSH, f->inode, .parts = {BYTES_OF(args)}});
    if (awaits_release)
        release(f);
    else
        vt_spawn("release", release, f);
    return err;
}
