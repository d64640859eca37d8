/*
 * commit.c - stores a file's oldest batch as a patch to whatever value the write finds, so that the
 * changes of several mounts merge. A commit is asynchronous, and outlives an interrupted caller.
 *
 * A commit that fails may still take effect. Its batch then stays sealed, and the next commit
 * resumes the write. The write follows the file if another mount has renamed it.
 */
#include "fs/file/internal.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/param.h>

#include "common/proto/rename_note.h"
#include "fs/core/dirtime.h"

/* Results of the edit that end the write without being failures. */
#define NOTHING_TO_DO (-EALREADY)
#define NOT_AT_NEW_KEY (-EXDEV)

/* While COMMITTING, this and batch->resume belong to the cluster's thread. */
struct commit {
    struct fs *fs;
    struct file *file; /* referenced */
    struct batch *batch;
    uint64_t term; /* of the batch */
    uint64_t sent_us;
    struct buf key;
    struct follow_mark mark;

    /* The file as of the start: */
    struct meta meta;
    struct attr_change asked;
    bool flush, fresh, pending, queued, unprivileged;
    bool resumes; /* an earlier commit of the batch may have been applied */
    bool ousted;  /* only a forward can save the commit */

    struct write_args write;
    struct patch patch;
    struct extent *extents;
    bool redundant; /* the last try found nothing left to apply */
};

static void send_write(struct commit *c);

bool commit_has_sealed_locked(const struct file *f, const struct batch *b)
{
    return (f->commit != NULL && f->commit->batch == b) || b->policy == BATCH_QUEUED ||
           write_resume_has_begun(&b->resume);
}

/* --- the edit --- */

/* True if the batch may be applied to `cur`. */
static bool applies_to(const struct commit *c, const struct record *cur)
{
    struct meta now = meta_of_record(&c->fs->defaults, cur, false);
    bool same_file = record_is_regular(cur) && meta_same_file(&c->meta, &now);

    if (!c->queued)
        return same_file || c->pending || c->batch->kind != BATCH_PATCH;
    if (c->batch->kind == BATCH_REPLACE && now.value_id != c->meta.value_id)
        return false;
    if (c->pending)
        return !record_is_live(cur) || (record_is_regular(cur) && c->batch->kind == BATCH_APPEND);
    return same_file &&
           (c->meta.generation != 0 ? now.generation == c->meta.generation : now.size == 0);
}

/* An existing file keeps its attributes, except for those that were changed here. */
static void edit_attributes(const struct commit *c, const struct record *cur, bool writes,
                            struct record *next)
{
    if (!record_is_regular(cur)) {
        meta_to_record(&c->meta, next);
        next->attrs = span_of(NULL, 0);
        return;
    }
    if (c->asked.set != 0) {
        struct meta m = meta_of_record(&c->fs->defaults, cur, false);

        meta_apply(&m, &c->asked, c->meta.ctime_ns);
        meta_to_record(&m, next);
    }
    if (writes)
        next->mtime_ns = c->meta.mtime_ns;
    next->ctime_ns = MAX(c->meta.ctime_ns, cur->ctime_ns);
    if (c->unprivileged)
        next->mode = attr_drop_privileges(next->mode);
}

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    struct commit *c = ctx;
    struct batch *b = c->batch;
    bool regular = record_is_regular(cur);
    bool only_creates = batch_is_blank(b) && b->kind != BATCH_REPLACE;
    bool moved = !span_eq(next->key, c->write.key);

    (void)cur_value;
    if (moved && !(regular && record_file_id(cur) == c->write.file))
        return NOT_AT_NEW_KEY;
    if (c->ousted && !moved)
        return -ESTALE;
    c->redundant = c->write.resume == NULL || (only_creates && record_is_live(cur));
    if (c->redundant) {
        if (!regular || (only_creates && c->asked.set == 0))
            return NOTHING_TO_DO;
        c->patch = (struct patch){.keep = cur->size, .size = cur->size}; /* yields a snapshot */
        next->patch = &c->patch;
        if (only_creates || cur->rdev == b->target_ino)
            edit_attributes(c, cur, false, &next->rec);
        return 0;
    }
    /* Truncating twice would undo what others wrote since. */
    if (next->maybe_applied && (b->kind == BATCH_APPEND ? c->queued : b->keep != UINT64_MAX))
        return -ESTALE;
    if (!applies_to(c, cur))
        return -ESTALE;
    c->patch = batch_patch(b, regular ? cur->size : 0, c->extents);
    if (c->patch.size > c->fs->max_value_size)
        return -EFBIG;
    next->patch = &c->patch;
    next->replaces = !regular || b->kind == BATCH_REPLACE;
    edit_attributes(c, cur, true, &next->rec);
    b->target_ino = next->rec.rdev;
    return 0;
}

static int fenced_edit(void *ctx, const struct record *cur, struct value cur_value,
                       struct draft *next)
{
    const struct commit *c = ctx;
    int err = core_fence(c->fs, c->term);

    return err < 0 ? err : edit(ctx, cur, cur_value, next);
}

/* --- the outcome --- */

/* True if the result is of a file that replaced ours after the commit. It must not be patched. */
static bool is_replacement(const struct commit *c, const struct write_result *res,
                           const struct meta *now)
{
    if ((!c->redundant && res->rec_is != WRITE_SUPERSEDED) ||
        (c->pending && !c->queued && batch_is_blank(c->batch)))
        return false;
    if (!meta_same_file(&(struct meta){.ino = c->batch->target_ino}, now))
        return true;
    /* A derived generation changes with our own write, too, so it proves nothing. */
    return c->queued && c->batch->kind != BATCH_REPLACE && c->meta.generation != 0 &&
           res->rec.rec.generation != 0 && now->generation != c->meta.generation;
}

/* Replaces the oldest batch and the base by the version that includes both. */
static void succeed_locked(struct commit *c, const struct write_result *res)
{
    struct file *f = c->file;
    struct found next = found_file(c->fs, &res->rec.rec);
    bool known = record_is_regular(&res->rec.rec) && !is_replacement(c, res, &next.meta);
    bool derived = !c->pending && c->batch->kind != BATCH_REPLACE;

    if (!known) {
        next =
            (struct found){.kind = INODE_FILE, .meta = c->meta, .version = f->base.found.version};
        next.meta.size = batch_size(c->batch, f->base.found.meta.size);
        next.meta.value_id = 0;
    }
    if (c->pending && !list_empty(&f->handles)) {
        f->ino_alias.shown = c->meta.ino;
        f->ino_alias.stored = next.meta.ino;
    }
    f->committed_serial = c->batch->serial;
    f->origin = ORIGIN_STORED;
    f->asked.set = 0;
    f->failure.err = 0;
    f->failure.reported = false;
    file_drop_batches_locked(c->fs, f, 0, 1);
    inode_drop_seen(c->fs->inodes, f->entry.inode);
    /* If another file has taken the name, readers stay with theirs. */
    if (derived && !meta_same_file(&c->meta, &next.meta) && file_users_locked(f).n_plain > 0)
        return;
    base_set_locked(c->fs, f, &next, known ? res->snapshot : NULL);
    follow_settle_size(c->fs->follow, f->entry.inode);
}

static void fail_locked(struct file *f, bool flush, int err, const struct err *why)
{
    f->failure.err = err;
    f->failure.why = *why;
    f->failure.n_flushes += flush;
}

/* Ends the commit and frees it. The caller inherits its reference to the file. */
static void finish_locked(struct commit *c, const struct write_result *res)
{
    struct file *f = c->file;

    f->commit = NULL;
    f->state = FILE_IDLE;
    if (res->err == 0 || res->err == NOTHING_TO_DO)
        succeed_locked(c, res);
    else
        fail_locked(f, c->flush, res->err, &res->why);
    writeback_ended_locked(c->fs, f, c->flush, core_now_us() - c->sent_us);
    pthread_cond_broadcast(&f->changed);
    buf_fini(&c->key);
    free(c->extents);
    free(c);
}

static void finish(struct commit *c, const struct write_result *res)
{
    struct file *f = c->file;
    struct fs *fs = c->fs;

    pthread_mutex_lock(&f->lock);
    finish_locked(c, res);
    pthread_mutex_unlock(&f->lock);
    file_put(fs, f);
}

static void update_caches(struct commit *c, const struct write_result *res)
{
    bool moved = res->moved_to.len > 0;
    struct span key = moved ? buf_span(&res->moved_to) : c->write.key;
    struct found found;

    core_wrote(c->fs, key, res);
    if (res->err < 0 || res->rec_is == WRITE_SUPERSEDED)
        return;
    found = found_file(c->fs, &res->rec.rec);
    /* Only a read tells if a directory was given the same name meanwhile. */
    if (!c->fresh && !moved)
        follow_keep_own(c->fs->follow, c->file->entry.inode, key, &found, &c->mark);
    if (!res->existed)
        dirtime_appeared(c->fs, key);
}

/* Takes the inode to the key at which the write has found the file. */
static void relocate(struct commit *c, const struct write_result *res)
{
    struct read_result found = {.rec = res->rec, .moved_to = res->moved_to};
    bool is_ours = res->err == 0 && res->rec_is != WRITE_SUPERSEDED;

    pthread_mutex_lock(&c->file->lock);
    /* A file without a number has a new id once it is replaced. */
    (void)relocate_locked(c->fs, c->file, is_ours ? record_file_id(&res->rec.rec) : c->write.file,
                          &found);
    pthread_mutex_unlock(&c->file->lock);
}

static void on_written(void *arg, struct write_result *res)
{
    struct commit *c = arg;
    bool unedited = res->err == 0 && res->rec_is == WRITE_SUPERSEDED && c->write.resume != NULL;

    update_caches(c, res);
    if (res->moved_to.len > 0)
        relocate(c, res);
    if (res->err == NOT_AT_NEW_KEY) {
        c->write.file = 0; /* deleted since, which counts as if it had happened here */
        send_write(c);
    } else if (unedited && c->asked.set != 0 && c->resumes) {
        c->write.resume = NULL; /* attributes may have been set after the applied attempt */
        send_write(c);
    } else {
        finish(c, res);
    }
}

/* --- starting --- */

static void send_write(struct commit *c)
{
    int err;

    c->mark = follow_mark(c->fs->follow, c->write.key, c->write.key);
    err = cluster_write_async(c->fs->cluster, &c->write, on_written, c);
    if (err < 0)
        finish(c, &(struct write_result){.err = err});
}

void commit_resume_locked(struct file *f, int err, const struct err *why)
{
    struct commit *c = f->commit;
    struct fs *fs = c->fs;

    if (err == 0 && stages_active_locked(f, c->batch))
        return;
    if (err == 0) {
        c->extents = calloc(c->batch->extents.n + 1, sizeof(*c->extents));
        err = c->extents != NULL ? 0 : -ENOMEM;
    }
    if (err < 0) {
        finish_locked(c, &(struct write_result){.err = err, .why = *why});
        file_put(fs, f); /* the caller has another reference */
        return;
    }
    f->state = FILE_COMMITTING;
    c->write.size_hint = c->batch->memory;
    c->sent_us = core_now_us();
    pthread_mutex_unlock(&f->lock);
    send_write(c);
    pthread_mutex_lock(&f->lock);
}

void commit_start_locked(struct fs *fs, struct file *f, bool flush, uint32_t timeout_ms)
{
    static const struct err no_reason;
    struct commit *c = malloc(sizeof(*c));
    struct batch *b = f->batches[0];
    int err;

    if (c == NULL) {
        fail_locked(f, flush, -ENOMEM, &no_reason);
        return;
    }
    *c = (struct commit){.fs = fs,
                         .file = file_ref(fs, f),
                         .batch = b,
                         .term = b->term,
                         .flush = flush,
                         .meta = file_meta_locked(f),
                         .asked = f->asked,
                         .fresh = f->origin != ORIGIN_STORED,
                         .pending = f->origin == ORIGIN_PENDING,
                         .queued = b->policy == BATCH_QUEUED,
                         .unprivileged = f->unprivileged};
    c->resumes = write_resume_has_begun(&b->resume);
    c->ousted = f->entry.inode->ousted;
    err = (c->ousted ? inode_last_key : inode_key)(fs->inodes, f->entry.inode, &c->key);
    if (err == 0 && b->policy == BATCH_WITHHELD)
        err = b->write_err; /* a failed overwrite leaves the old value */
    c->write = (struct write_args){.key = buf_span(&c->key),
                                   .edit = fenced_edit,
                                   .ctx = c,
                                   .file = file_id_of(&c->meta),
                                   .resume = &b->resume,
                                   .appends = b->kind == BATCH_APPEND,
                                   .patches = b->kind != BATCH_REPLACE,
                                   .timeout_ms = timeout_ms};
    f->commit = c;
    f->state = FILE_DRAINING;
    if (f->n_batches == 1)
        f->wb.due_tick = 0; /* the next change starts a new period */
    commit_resume_locked(f, err == -ENOENT ? -ESTALE : err, &no_reason);
}
