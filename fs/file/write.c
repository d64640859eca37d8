/* write.c - changes the view, and makes writers wait while too much of it is in memory. */
#include "fs/file/internal.h"

#include <assert.h>
#include <sys/param.h>
#include <unistd.h>

#define STAGE_LEN (4u << 20)        /* unstaged bytes that are sent off together */
#define DIRTY_FILE_MIN (256u << 10) /* a file may keep this much until far over the budget */

static bool too_large(const struct fs *fs, uint64_t off, uint64_t len)
{
    return off > fs->max_value_size || len > fs->max_value_size - off;
}

/* The commit would refuse the change too, but shells ignore errors from close. */
static int check_tree(struct fs *fs, struct caller *who, struct inode *in)
{
    struct buf key = {0};
    bool is_beyond =
        inode_key(fs->inodes, in, &key) == 0 && core_is_beyond_tree(fs, buf_span(&key));

    buf_fini(&key);
    return is_beyond ? err_set(&who->why, -ESTALE, BEYOND_TREE) : 0;
}

/* Without write-behind, a stored file may have moved along with the root, and is followed. */
static bool is_lost_with_root(struct fs *fs, enum inode_state state)
{
    return root_is_removed(fs->inodes) && state != INODE_UNLINKED &&
           (fs->policy.defers_changes || state == INODE_NEW || state == INODE_STALE);
}

int file_begin_change(struct fs *fs, struct caller *who, struct file *f)
{
    int err = f->fatal_err < 0 ? f->fatal_err : core_await_lease(fs, who);

    if (err == 0 && fs->policy.is_fenced)
        err = check_tree(fs, who, f->entry.inode);
    if (err == 0 && is_lost_with_root(fs, f->entry.inode->state))
        err = -ESTALE;
    return err < 0 ? err : file_order(fs, who, f->entry.inode);
}

/* A lease that is merely overdue is left to the commit, which checks it again. */
static int check_term(const struct fs *fs, const struct caller *who)
{
    return core_fence(fs, who->term) == -ENOLCK ? -ENOLCK : 0;
}

/* As on Linux, set-group-ID without group execution goes only for a writer outside the group. */
static unsigned privileges_lost_locked(const struct caller *who, const struct file *f)
{
    struct meta m;

    if (caller_keeps_privileges(who))
        return 0;
    m = file_meta_locked(f);
    if ((m.mode & S_ISGID) && !caller_may_set_gid(who, m.gid))
        return CHANGE_DROP_PRIVILEGES | CHANGE_DROP_SETGID;
    return CHANGE_DROP_PRIVILEGES;
}

/* Call when the top batch has been changed. */
static void changed_locked(struct fs *fs, const struct caller *who, struct file *f)
{
    times_note_write_locked(f, privileges_lost_locked(who, f));
    f->batches[f->n_batches - 1]->is_bare_truncate = false;
    guard_batch_locked(who, f);
    failure_note_write_locked(f);
    writeback_update_locked(fs, f);
}

/* --- choosing the batch --- */

static void push_locked(struct file *f, struct batch *b)
{
    assert(f->n_batches < BATCHES_MAX);
    if (f->n_batches == 0)
        failure_clear_locked(f);
    b->serial = ++f->last_serial;
    f->batches[f->n_batches++] = b;
}

struct batch *file_push_batch_locked(struct file *f, enum batch_kind kind)
{
    struct batch *b = batch_new(kind, file_size_locked(f));

    if (b != NULL)
        push_locked(f, b);
    return b;
}

struct batch *file_top_locked(const struct file *f)
{
    struct batch *b = f->n_batches > 0 ? f->batches[f->n_batches - 1] : NULL;

    return b != NULL && !b->is_remainder && !commit_made_immutable_locked(f, b) ? b : NULL;
}

/* Finds or adds a batch for a change of this kind. Unlocks. */
static int batch_for_locked(struct fs *fs, struct caller *who, struct file *f, enum batch_kind kind,
                            struct batch **out)
{
    int err = f->fatal_err < 0 ? f->fatal_err : check_term(fs, who);

    while (err == 0) {
        /* An unlinked file is never committed. The last slot is for all of its further changes. */
        bool unlinked = inode_is_gone(f->entry.inode);
        struct batch *b = file_top_locked(f);

        if (unlinked && !(fs->policy.copies_conflicts && f->entry.inode->state == INODE_STALE))
            kind = BATCH_PATCH;
        if (b != NULL && (b->kind == kind || b->kind == BATCH_REPLACE)) {
            *out = b;
            return 0;
        }
        if (f->n_batches >= (unlinked ? BATCHES_MAX : BATCHES_MAX - 1))
            err = unlinked ? -ESTALE : file_flush_locked(fs, who, f);
        else if (file_push_batch_locked(f, kind) == NULL)
            err = -ENOMEM;
    }
    return err;
}

static int begin_patch_locked(struct fs *fs, struct caller *who, struct file *f, struct batch **out)
{
    int err = twins_become_writer_locked(who, f);

    return err != 0 ? err : batch_for_locked(fs, who, f, BATCH_PATCH, out);
}

/* Returns how many batches hold the old contents, which must outlast an overwrite that fails. */
static unsigned keep_old_contents_locked(struct file *f)
{
    if (inode_is_gone(f->entry.inode))
        return 0;
    failure_on_overwrite_locked(f);
    return MIN(file_n_queued_locked(f), BATCHES_MAX - 1);
}

int file_empty_locked(struct fs *fs, const struct caller *who, struct file *f)
{
    bool is_atomic = writeback_overwrite_mode(fs->writeback) == OVERWRITE_ATOMIC;
    unsigned n_kept = 0;
    int err = check_term(fs, who);
    struct batch *b;

    if (err < 0)
        return err;
    b = batch_new(BATCH_REPLACE, 0);
    if (b == NULL)
        return -ENOMEM;
    if (is_atomic)
        n_kept = keep_old_contents_locked(f);
    n_kept = MAX(n_kept, f->commit != NULL);
    for (unsigned i = f->n_batches; i-- > n_kept;)
        batch_supersede(b, f->batches[i]);
    file_drop_batches_locked(fs, f, n_kept, f->n_batches - n_kept);
    if (is_atomic && file_size_locked(f) > 0)
        b->policy = BATCH_WITHHELD;
    if (fs->losses.n > 0) /* what was lost earlier would be gone now anyway */
        (void)losses_take(&fs->losses, file_st_ino_locked(f));
    push_locked(f, b);
    changed_locked(fs, who, f);
    kernel_truncated(fs->inodes, f->entry.inode, 0); /* it was the kernel that asked for it */
    return 0;
}

/* --- bounding memory --- */

/* Staged partial blocks must be merged again by the commit, so scattered writes skip staging. */
static bool prefers_commit_locked(const struct file *f, const struct batch *b)
{
    return f->batches[0]->policy != BATCH_WITHHELD && b->policy != BATCH_WITHHELD &&
           !inode_is_gone(f->entry.inode) && batch_is_scattered(b);
}

/* True if the file's last commit or stage has failed, and a later one may succeed. */
static bool is_stuck_locked(const struct file *f)
{
    struct err why;

    return failure_is_temporary(failure_error_locked(f)) ||
           failure_is_temporary(stages_error_locked(f, &why));
}

static bool is_over_limit_locked(const struct fs *fs, const struct file *f)
{
    static const size_t limits[] = {[DIRTY_WITHIN_BUDGET] = DIRTY_FILE_MAX,
                                    [DIRTY_OVER_BUDGET] = DIRTY_FILE_MIN,
                                    [DIRTY_FAR_OVER_BUDGET] = 1};
    enum dirty_level level = writeback_level(fs->writeback, MEMORY_DIRTY);

    if (level != DIRTY_WITHIN_BUDGET && is_stuck_locked(f))
        level = writeback_level(fs->writeback, MEMORY_DIRTY_STUCK);
    return f->wb.memory >= limits[level];
}

/* A file without dirty memory is within any limit, so in an outage each could add a request. */
static int admit_first_write_locked(struct fs *fs, struct caller *who, struct file *f)
{
    int err = 0;

    while (err == 0 && f->wb.memory == 0 &&
           writeback_level(fs->writeback, MEMORY_DIRTY_STUCK) == DIRTY_FAR_OVER_BUDGET &&
           !file_has_quorum(f)) {
        if (caller_age_us(who) / 1000 >= writeback_timeout_ms(fs->writeback))
            return err_set(&who->why, -EHOSTDOWN, "no quorum, and no memory for unflushed data");
        err = file_wait_locked(who, f);
    }
    return err;
}

/* Stages all that is in memory, and waits for that. No commit or stage is under way. Unlocks. */
static int stage_all_locked(struct caller *who, struct file *f)
{
    int err = stages_start_all_locked(f);

    while (err == 0 && stages_active_locked(f, NULL))
        err = file_wait_locked(who, f);
    return err < 0 ? err : stages_error_locked(f, &who->why);
}

/* Waits until the file may take more memory. Unlocks. */
static int throttle_locked(struct fs *fs, struct caller *who, struct file *f)
{
    struct batch *b = file_top_locked(f);
    int err = 0;

    /* Only scattered writes leave this much unstaged. They wait for the previous commit. */
    if (b != NULL && b->room_len == 0 && b->unstaged.memory >= STAGE_LEN &&
        failure_error_locked(f) == 0) {
        err = file_wait_idle_locked(who, f);
        writeback_start_locked(fs, f);
    }
    while (err == 0 && is_over_limit_locked(fs, f)) {
        if (f->commit != NULL || stages_active_locked(f, NULL))
            err = file_wait_locked(who, f);
        else if (prefers_commit_locked(f, f->batches[f->n_batches - 1]))
            err = file_flush_locked(fs, who, f);
        else
            err = stage_all_locked(who, f);
    }
    if (failure_is_temporary(err) && !caller_stopped(who) && !is_over_limit_locked(fs, f))
        err = 0; /* being stuck has raised its limit */
    return err < 0 ? err : order_bound_locked(who, f);
}

/* --- changes --- */

/* Does not unlock, so that one write is never split between two commits. */
static int copy_in_locked(struct fs *fs, struct file *f, struct batch *b, uint64_t off,
                          struct span data)
{
    int err = 0;

    while (err == 0 && data.len > 0) {
        err = batch_write(b, &off, &data);
        if (b->room_len == 0 && b->unstaged.memory >= STAGE_LEN && !prefers_commit_locked(f, b))
            (void)stage_add_locked(fs, f, b); /* otherwise the data stays in memory */
    }
    return err;
}

static int write_locked(struct fs *fs, struct caller *who, struct file *f, uint64_t off,
                        struct span data, bool append)
{
    struct batch *b = NULL;
    int err = batch_for_locked(fs, who, f, append ? BATCH_APPEND : BATCH_PATCH, &b);

    if (err != 0)
        return err;
    if (append) {
        kernel_pages_changed(fs->inodes, f->entry.inode, MIN(off, file_size_locked(f)));
        off = b->kind == BATCH_APPEND ? b->size : file_size_locked(f);
    }
    err = too_large(fs, off, data.len) ? -EFBIG : copy_in_locked(fs, f, b, off, data);
    changed_locked(fs, who, f);
    return err;
}

/* FUSE does not mark the last piece of a write. The others have all the pages that fit. */
static bool fills_request(size_t len)
{
    return len > FILE_WRITE_MAX - (size_t)getpagesize();
}

int file_write(struct fs *fs, struct caller *who, struct file *f, uint64_t off, struct span data,
               bool append)
{
    int err = file_begin_change(fs, who, f);
    uint64_t start;

    pthread_mutex_lock(&f->lock);
    start = append ? file_size_locked(f) : off;
    if (err == 0 && too_large(fs, start, data.len))
        err = -EFBIG;
    if (err < 0) {
        room_note_write_locked(f, start + data.len, err);
    } else {
        writeback_begin_write_locked(who, f);
        err = admit_first_write_locked(fs, who, f);
        if (err == 0)
            err = throttle_locked(fs, who, f);
        if (err == 0)
            err = twins_become_writer_locked(who, f);
        if (err == 0)
            err = write_locked(fs, who, f, off, data, append);
        room_note_write_locked(f, start + data.len, err);
        stages_send_locked(f, false);
        /* Otherwise each file could keep a whole request. The next call reports a failure. */
        if (err == 0 && writeback_level(fs->writeback, MEMORY_DIRTY) == DIRTY_FAR_OVER_BUDGET)
            (void)throttle_locked(fs, who, f);
        writeback_end_write_locked(who, f, err == 0 && append && fills_request(data.len));
    }
    pthread_mutex_unlock(&f->lock);
    return err;
}

static bool has_fenced_mapping_locked(const struct file *f)
{
    for (struct list *l = f->handles.next; l != &f->handles; l = l->next) {
        if (container_of(l, struct handle, file_link)->is_mapping_fenced)
            return true;
    }
    return false;
}

/*
 * The kernel marks the pages clean whatever the result, so a refusal would roll back the memory of
 * a running program. While nothing can be stored they exceed the usual budget, and then wait.
 */
int file_write_pages(struct fs *fs, struct caller *who, struct file *f, uint64_t off,
                     struct span data)
{
    int err;

    (void)file_order(fs, who, f->entry.inode); /* the kernel keeps no order among pages either */
    pthread_mutex_lock(&f->lock);
    if (has_fenced_mapping_locked(f))
        failure_on_crash_locked(f);
    do {
        err = throttle_locked(fs, who, f);
        if (err == 0 || writeback_has_room_for_pages(fs->writeback))
            err = write_locked(fs, who, f, off, data, false);
    } while (failure_is_temporary(err) && file_wait_locked(who, f) == 0);
    if (err == 0)
        f->batches[f->n_batches - 1]->has_pages = true;
    stages_send_locked(f, false);
    pthread_mutex_unlock(&f->lock);
    return err;
}

int file_splice(struct fs *fs, struct caller *who, struct file *f, struct extent e)
{
    struct batch *b;
    int err = too_large(fs, e.offset, e.length) ? -EFBIG : file_begin_change(fs, who, f);

    pthread_mutex_lock(&f->lock);
    if (err == 0)
        err = begin_patch_locked(fs, who, f, &b);
    if (err == 0) {
        err = batch_put(b, e);
        changed_locked(fs, who, f);
    }
    room_note_write_locked(f, extent_end(&e), err);
    if (err == 0)
        err = order_bound_locked(who, f);
    pthread_mutex_unlock(&f->lock);
    return err;
}

int file_truncate(struct fs *fs, struct caller *who, struct file *f, uint64_t size, bool withhold)
{
    struct batch *b;
    unsigned n_queued;
    int err = too_large(fs, size, 0) ? -EFBIG : file_begin_change(fs, who, f);

    if (err < 0)
        return err;
    pthread_mutex_lock(&f->lock);
    if (size > 0) /* this unlocks, so it comes before the batches are counted */
        err = twins_become_writer_locked(who, f);
    n_queued = file_n_queued_locked(f);
    withhold = withhold && f->n_batches == n_queued && file_users_locked(f).n_writers == 1;
    if (size == 0)
        err = file_empty_locked(fs, who, f);
    else if (err == 0)
        err = batch_for_locked(fs, who, f, BATCH_PATCH, &b);
    if (err == 0 && size > 0) {
        batch_truncate(b, size);
        kernel_truncated(fs->inodes, f->entry.inode, size);
        changed_locked(fs, who, f);
    }
    if (err == 0 && withhold && f->n_batches == n_queued + 1 &&
        file_n_queued_locked(f) == n_queued) { /* otherwise it has replaced the queued data */
        f->batches[n_queued]->policy = BATCH_WITHHELD;
        f->batches[n_queued]->is_bare_truncate = true;
    }
    pthread_mutex_unlock(&f->lock);
    return err;
}

int file_extend(struct fs *fs, struct caller *who, struct file *f, uint64_t size)
{
    struct batch *b;
    int err = too_large(fs, size, 0) ? -EFBIG : file_begin_change(fs, who, f);

    if (err < 0)
        return err;
    pthread_mutex_lock(&f->lock);
    err = begin_patch_locked(fs, who, f, &b);
    if (err == 0) {
        if (size > file_size_locked(f))
            b->size = size;
        changed_locked(fs, who, f);
    }
    pthread_mutex_unlock(&f->lock);
    return err;
}
