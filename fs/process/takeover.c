/* takeover.c - restores the saved state in order, and handles requests that a crash interrupted. */
#include "fs/process/takeover.h"

#include "fs/cache/saved_inodes.h"
#include "fs/file/saved_files.h"

/* --- unanswered requests --- */

/* Forces a new lookup for calls that use this name, until the kernel drops its cached entry. */
static void distrust_file(struct mount *m, uint64_t parent, const char *text)
{
    struct inode_table *inodes = fs_inodes(m->fs);
    struct caller nobody = {0};
    struct inode *in;
    struct name name;

    if (name_resolve(m->fs, &nobody, parent, text, &name) < 0)
        return;
    in = inode_find(inodes, buf_span(&name.file), INODE_FILE);
    inode_set_state(inodes, in, INODE_MOVED);
    inode_put(inodes, in);
    name_fini(m->fs, &name);
}

/* Invalidates the kernel's entries for an unlink, rmdir or rename that may have taken effect. */
static void doubt_names(struct mount *m, const struct request_cell *request, size_t args_len)
{
    const char *name = request->body + args_len, *new_name;
    struct fuse_rename_in args;

    if (request->head.len > CELL_REQUEST_LEN) /* the name is too long for any file */
        return;
    kernel_revoke_entry(fs_inodes(m->fs), request->head.nodeid, name);
    if (args_len == 0)
        return;
    memcpy(&args, request->body, sizeof(args));
    new_name = name + strlen(name) + 1;
    kernel_revoke_entry(fs_inodes(m->fs), args.newdir, new_name);
    distrust_file(m, request->head.nodeid, name);
    distrust_file(m, args.newdir, new_name);
}

/*
 * Fails the file if a write-back of its pages was interrupted. No program would see that request's
 * error, and the kernel considers the pages clean.
 */
static void fail_write(struct mount *m, const struct request_cell *request)
{
    struct fuse_write_in args;
    struct handle *h;

    memcpy(&args, request->body, sizeof(args));
    h = opened_handle(opened_find(m->opened, args.fh));
    if (h != NULL && (args.write_flags & FUSE_WRITE_CACHE))
        file_fail(h->file);
}

/*
 * These requests are repeated even though one may have caused the crash, since programs mistake a
 * failed stat for a missing file. An fsync is not repeated: the first attempt may have consumed the
 * error of an earlier loss.
 */
static bool is_repeatable(uint32_t opcode)
{
    static const uint32_t opcodes[] = {
        FUSE_LOOKUP,     FUSE_GETATTR, FUSE_ACCESS,  FUSE_READLINK,    FUSE_GETXATTR,
        FUSE_LISTXATTR,  FUSE_STATFS,  FUSE_OPEN,    FUSE_READ,        FUSE_LSEEK,
        FUSE_FLUSH,      FUSE_RELEASE, FUSE_OPENDIR, FUSE_READDIRPLUS, FUSE_READDIR,
        FUSE_RELEASEDIR, FUSE_GETLK,   FUSE_SETLK,   FUSE_SETLKW,      FUSE_RENAME,
        FUSE_RENAME2};

    for (size_t i = 0; i < sizeof(opcodes) / sizeof(opcodes[0]); i++) {
        if (opcodes[i] == opcode)
            return true;
    }
    return false;
}

static bool may_repeat_after_crash(struct mount *m, struct request_cell *request)
{
    uint32_t opcode = request->head.opcode;

    if (opcode == FUSE_WRITE)
        fail_write(m, request);
    else if (opcode == FUSE_UNLINK || opcode == FUSE_RMDIR)
        doubt_names(m, request, 0);
    else if (opcode == FUSE_RENAME && request->progress != 0)
        doubt_names(m, request, sizeof(struct fuse_rename_in));
    else if (opcode == FUSE_RENAME2 && request->progress != 0)
        doubt_names(m, request, sizeof(struct fuse_rename2_in));
    if (opcode == FUSE_FSYNCDIR) /* repeatable unless it is a barrier, which reports losses */
        return !m->fs->policy.defers_changes && !control_has(request->head.nodeid);
    return is_repeatable(opcode);
}

/* --- the state table --- */

static int restore_objects(struct mount *m, enum restart_cause after, struct span exported_locks)
{
    int err = inodes_restore(fs_inodes(m->fs), m->fs->state, STATE_INODE, after);

    if (err == 0)
        err = control_restore(m->control);
    if (err == 0)
        err = files_restore(m->fs, after);
    if (err == 0)
        err = open_table_restore(m->opened, after);
    if (err == 0)
        err = locks_restore(m->locks, m->opened, exported_locks);
    if (err == 0 && after == AFTER_CRASH)
        pump_sift(m->pump, may_repeat_after_crash);
    return err;
}

/*
 * The number of losses before a recovery began. It is saved, because a worker may record new losses
 * and then be killed, and the next worker must still see those as new.
 */
struct recovery {
    struct state_slot saved;
    uint64_t n_earlier_losses;
};

static int begin_recovery(struct fs *fs, struct recovery *r)
{
    struct buf record = {0};
    int err = state_restore_one(fs->state, STATE_RECOVERY, &r->saved, &record);
    struct cursor inherited = cursor_of(buf_span(&record));

    if (r->saved.offset != 0) {
        r->n_earlier_losses = cursor_u64(&inherited);
    } else {
        buf_u64(&record, r->n_earlier_losses);
        state_put(fs->state, &r->saved, STATE_RECOVERY, &record);
    }
    buf_fini(&record);
    return err;
}

static int restore(struct mount *m, struct recovery *recovery)
{
    struct fs *fs = m->fs;
    struct state_slot hand_over = {0};
    struct buf record = {0};
    int err = losses_restore(&fs->losses, fs->state);
    enum restart_cause after;

    if (err == 0)
        err = state_restore_one(fs->state, STATE_DEFERRED, &fs->deferred, &record);
    if (err == 0)
        err = state_restore_one(fs->state, STATE_HAND_OVER, &hand_over, &record);
    after = hand_over.offset != 0 ? AFTER_HAND_OVER : AFTER_CRASH;
    state_drop(fs->state, &hand_over);
    recovery->n_earlier_losses = fs->losses.n;
    if (err == 0 && after == AFTER_CRASH)
        err = begin_recovery(fs, recovery);
    if (err == 0)
        err = restore_objects(m, after, buf_span(&record));
    buf_fini(&record);
    return err;
}

static void track_open_files(struct fs *fs)
{
    struct file_list all = file_list(fs, NULL);

    for (struct file *f; (f = file_next(&all)) != NULL;)
        inode_track(fs->inodes, file_inode(f));
}

int take_over(struct mount *m, struct err *why)
{
    struct recovery recovery = {0};
    int err = restore(m, &recovery);
    bool has_lost = m->fs->losses.n > recovery.n_earlier_losses;

    if (err == -ENOTRECOVERABLE)
        return err_set(why, err, "closed files had not been stored yet");
    if (err < 0)
        return err_set(why, err, "cannot restore the state table: %s", strerror(-err));
    if (m->fs->policy.defers_changes && (has_lost || m->fs->deferred.offset != 0))
        return err_set(why, -ENOTRECOVERABLE, "write-behind had changes that were not stored yet");
    /*
     * With local_lock, the kernel would keep a failed file's locks on the old inode, and grant them
     * again on the new one.
     */
    if (m->locks == NULL && has_lost)
        return err_set(why, -ENOTRECOVERABLE, "a file has lost data on a mount with local_lock");
    state_drop(m->fs->state, &recovery.saved);
    inodes_finish_restore(fs_inodes(m->fs));
    track_open_files(m->fs);
    return 0;
}
