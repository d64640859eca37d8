/* locks.c - file locks, which the kernel leaves to the mount, after fs/fuse/file.c of Linux. */
#include "tests/whole/kernel/internal.h"

#include <assert.h>
#include <errno.h>

#include "tests/whole/report/tally.h"

/* fuse_lock_owner_id(): POSIX locks belong to the process, and the others to the open file. */
uint64_t kfile_owner(const struct open_file *f, enum lock_kind kind)
{
    return rng_mix(kind == BY_FCNTL ? (uint64_t)f->task->pid : ~f->handle);
}

/* fuse_lk_fill() */
static struct fuse_lk_in arguments_of(const struct open_file *f, enum lock_kind kind,
                                      struct lock_range range)
{
    assert(!dentry_is_dir(f->dentry) && range.start <= range.end && range.end <= FILE_END);
    return (struct fuse_lk_in){.fh = f->handle,
                               .owner = kfile_owner(f, kind),
                               .lk = {range.start, range.end, .type = range.type},
                               .lk_flags = kind == BY_FLOCK ? FUSE_LK_FLOCK : 0};
}

/* check_fmode_for_setlk(), fuse_setlk() */
int sys_lock_range(struct open_file *f, enum lock_kind kind, struct lock_range range, bool waits)
{
    struct fuse_lk_in args = arguments_of(f, kind, range);
    int err;

    if (kind != BY_FLOCK && range.type != F_UNLCK &&
        !(range.type == F_WRLCK ? kfile_writes(f) : kfile_reads(f)))
        return -EBADF;
    if (range.type != F_UNLCK && !f->task->kernel->opts.hides_callers)
        args.lk.pid = (uint32_t)f->task->pid;
    call_begin(f->task, SYSCALL_UNKNOWN);
    f->has_flock |= kind == BY_FLOCK;
    /* libfuse passes these to two handlers. */
    tally_add(TOPIC_REQUEST, "SETLK or SETLKW of flock", kind == BY_FLOCK);
    tally_add(TOPIC_REQUEST, "SETLK or SETLKW of fcntl", kind != BY_FLOCK);
    err = kernel_call(f->task, (struct kernel_request){waits ? FUSE_SETLKW : FUSE_SETLK, f->inode,
                                                       .parts = {BYTES_OF(args)}});
    return err;
}

int sys_lock(struct open_file *f, enum lock_kind kind, unsigned type, bool waits)
{
    return sys_lock_range(f, kind, (struct lock_range){type, .end = FILE_END}, waits);
}

/* fuse_getlk() */
int sys_test_lock(struct open_file *f, enum lock_kind kind, struct lock_range *range)
{
    struct fuse_lk_in args = arguments_of(f, kind, *range);
    struct fuse_file_lock found = {0};
    int err;

    assert(kind != BY_FLOCK);
    call_begin(f->task, SYSCALL_UNKNOWN);
    err = kernel_call(
        f->task, (struct kernel_request){FUSE_GETLK, f->inode, {BYTES_OF(args)}, REPLY_IN(found)});
    if (err == 0 && found.type == F_UNLCK)
        range->type = F_UNLCK;
    else if (err == 0)
        *range = (struct lock_range){found.type, found.start, found.end, (pid_t)found.pid};
    return err;
}
