/*
 * order.c - with write-behind, changes reach the cache of keys in the order in which they are made.
 *
 * Written data waits in its open file. So each change first commits the other dirty files, which
 * takes no request. The cache then holds a prefix of the mount's changes at any moment, and can end
 * a batch whenever it likes. Outside the delegations a commit is a synced round, so open files
 * there are left out, except at barriers.
 */
#include "fs/core/dirtime.h"
#include "fs/file/internal.h"

/* A crash loses at most this, what the cache holds, and the write requests under way. */
#define UNCOMMITTED_MAX ((uint64_t)32 << 20)
static_assert(UNCOMMITTED_MAX + KEYCACHE_UNSTORED_BYTES_MAX + FILE_WRITE_MAX <= 64 << 20,
              "the manual promises 64 MiB");

/* Staged bytes count too: they are on the replicas, but no record names them. */
int order_bound(struct caller *who, struct file *f)
{
    uint64_t n_bytes = 0;

    if (!f->fs->policy.defers_changes)
        return 0;
    file_lock(f);
    for (unsigned i = 0; i < f->n_batches; i++)
        n_bytes += f->batches[i]->filled;
    file_unlock(f);
    return n_bytes >= UNCOMMITTED_MAX ? file_flush(who, f) : 0;
}

enum ordered_files { OWNED_FILES, ALL_FILES };

/* Returns the serial through which a file can be flushed: all, or up to a failed overwrite. */
static uint64_t last_storable_locked(const struct file *f)
{
    for (unsigned i = 0; i < f->n_batches; i++)
        if (f->batches[i]->policy == BATCH_INCOMPLETE)
            return i > 0 ? f->batches[i - 1]->serial : 0;
    return UINT64_MAX;
}

/*
 * Data that can never be stored must not hold the other files up, nor may an overwrite that waits
 * for its writer to repeat a write. failure.c records their loss.
 */
static int commit_in_order(struct fs *fs, struct caller *who, uint64_t id, enum ordered_files which)
{
    struct inode *in = inode_get(fs->inodes, id);
    bool is_ordered = in != NULL && (which == ALL_FILES || core_owns(fs, in));
    struct file *f = is_ordered ? inode_file(fs->inodes, in) : NULL;
    int err = 0;

    if (f != NULL) {
        uint64_t serial;

        file_lock(f);
        serial = inode_is_gone(in) ? 0 : last_storable_locked(f);
        writeback_update_locked(fs, f); /* which takes any other file off the list */
        file_unlock(f);
        err = serial != 0 ? file_flush_through(who, f, serial) : 0;
    }
    file_put(fs, f);
    inode_put(fs->inodes, in);
    return err == -ESTALE || err == -ENOLCK ? 0 : err;
}

static int commit_others(struct fs *fs, struct caller *who, const struct inode *changed,
                         enum ordered_files which)
{
    struct buf ids = {0};
    int err = fs->policy.defers_changes ? writeback_list_dirty(fs->writeback, changed, &ids) : 0;

    for (struct cursor c = cursor_of(buf_span(&ids)); err == 0 && cursor_left(&c) > 0;)
        err = commit_in_order(fs, who, cursor_u64(&c), which);
    buf_fini(&ids);
    return err;
}

int file_order(struct fs *fs, struct caller *who, const struct inode *changed)
{
    int err = start_gate_pass(&fs->gate, who, TO_CHANGE);

    return err < 0 ? err : commit_others(fs, who, changed, OWNED_FILES);
}

/* --- changes that a crash would lose --- */

void fs_acknowledge_changes(struct fs *fs)
{
    if (fs->state != NULL && fs->policy.defers_changes)
        keycache_acknowledge(cluster_keycache(fs->cluster));
}

void file_on_unstored(void *arg, bool has_unstored)
{
    struct fs *fs = arg;

    if (has_unstored)
        state_put(fs->state, &fs->deferred, STATE_DEFERRED, &(struct buf){0});
    else
        state_drop(fs->state, &fs->deferred);
}

/* --- barriers --- */

/* True if a barrier with this result has stored everything that still can be. */
static bool has_drained(int err)
{
    return err == 0 || err == -ESTALE || err == -EIO;
}

/* True if a count has grown since the last call with this cursor. */
static bool has_news(_Atomic uint64_t *cursor, uint64_t n)
{
    uint64_t seen = *cursor;

    while (seen < n && !atomic_compare_exchange_weak(cursor, &seen, n))
        continue;
    return seen < n;
}

static int report_loss(struct caller *who)
{
    return err_set(&who->why, -EIO, "earlier changes were discarded");
}

int fs_barrier(struct fs *fs, struct caller *who, enum barrier_kind kind)
{
    int err = commit_others(fs, who, NULL, ALL_FILES);

    if (err == 0)
        err = cluster_barrier(fs->cluster, kind, who->waiter, &who->why);
    if (fs->policy.defers_changes && kind == BARRIER_REPORTS && has_drained(err) &&
        losses_have_grown(&fs->losses, READER_BARRIER))
        return report_loss(who);
    return err;
}

/* Returns the serial of the last batch that precedes a failed overwrite, or 0. */
static uint64_t last_publishable(struct file *f)
{
    uint64_t serial;
    unsigned n = 0;

    file_lock(f);
    while (n < f->n_batches && !batch_needs_writer(f->batches[n]))
        n++;
    serial = n > 0 ? f->batches[n - 1]->serial : 0;
    file_unlock(f);
    return serial;
}

static bool has_publishable(void *lost, struct file *f)
{
    (void)lost;
    return last_publishable(f) != 0;
}

/* A loss is no reason to leave the other files unstored, so it is only noted. */
static int publish(void *lost, struct caller *helper, struct file *f)
{
    uint64_t serial = last_publishable(f);
    int err = serial != 0 ? file_flush_through(helper, f, serial) : 0;

    if (err < 0 && has_drained(err))
        *(atomic_bool *)lost = true;
    return has_drained(err) ? 0 : err;
}

int fs_sync(struct fs *fs, struct caller *who)
{
    atomic_bool lost = false;
    int err = files_run_parallel(who, file_list(fs, NULL),
                                 (struct file_job){has_publishable, publish, &lost});

    if (err == 0)
        err = dirtimes_sync(fs, who);
    if (err == 0)
        err = fs_barrier(fs, who, BARRIER_REPORTS);
    if (!has_drained(err))
        return err;
    if (has_news(&fs->n_synced_conflicts,
                 cluster_cache_status(fs->cluster, NULL, NULL).n_conflicts))
        err = -ESTALE;
    return losses_have_grown(&fs->losses, READER_SYNC) || lost ? report_loss(who) : err;
}
