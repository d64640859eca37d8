/*
 * commit.c - stores a file's oldest batch as a patch to whatever value the write finds, so that the
 * changes of several mounts merge. A commit is asynchronous, and outlives an interrupted caller.
 *
 * A commit that fails may still take effect. Its batch then stays sealed, and the next commit looks
 * for the operation ids of the earlier attempts in the record. If too many writes have followed for
 * that, an append is recognized by its first bytes at the offset where it would have landed.
 *
 * If another mount has renamed the file, the commit follows it to its new key.
 */
#include "fs/file/internal.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/param.h>

#include "common/proto/rename_note.h"
#include "common/proto/roots.h"
#include "fs/core/dirtime.h"

/* Results of the edit that end the write without being failures. */
#define NOTHING_TO_DO (-EALREADY)
#define MUST_COMPARE (-EINPROGRESS)
#define MUST_FOLLOW (-EXDEV)

/* An element of batch->attempts. */
struct attempt {
    uint64_t id;                    /* of the operation */
    uint64_t seq, size, generation; /* of the record that it patched */
    /* What an earlier key of the file showed of it: */
    bool applied, untraceable;
};

/* While COMMITTING, this and batch->attempts belong to the cluster's thread. */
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

    struct write_args write;
    struct patch patch;
    struct extent *extents;
    bool redundant;        /* the last try found nothing left to apply */
    size_t n_earlier;      /* attempts of earlier operations */
    struct read_args read; /* compares the oldest of them, */
    bool recognized;       /* and has found its bytes */

    uint64_t file_id;   /* whose forward is to be followed; 0: none */
    struct record left; /* the history of the key that has the forward */
    bool ousted;        /* only a forward can save the commit */
};

static void send_write(struct commit *c);

static struct attempt *attempts_of(const struct batch *b)
{
    return (struct attempt *)(void *)b->attempts.data;
}

static size_t n_attempts(const struct batch *b)
{
    return b->attempts.len / sizeof(struct attempt);
}

bool commit_has_sealed_locked(const struct file *f, const struct batch *b)
{
    return (f->commit != NULL && f->commit->batch == b) || b->policy == BATCH_QUEUED ||
           n_attempts(b) > 0;
}

/* --- the edit --- */

static bool was_applied(const struct commit *c, const struct record *cur)
{
    for (size_t i = 0; i < c->n_earlier; i++) {
        const struct attempt *a = &attempts_of(c->batch)[i];

        if (a->applied || record_is_recent(cur, a->id))
            return true;
    }
    return c->recognized;
}

/* True if `cur` would not show that the attempt was applied. */
static bool is_untraceable(const struct attempt *a, const struct record *cur)
{
    return a->untraceable || cur->seq > a->seq + RECENT_MAX;
}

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
    struct attempt attempt = {.seq = cur->seq,
                              .size = regular ? cur->size : 0,
                              .generation = regular ? record_generation(cur) : 0};

    (void)cur_value;
    if (record_forward(cur, c->file_id, &(struct span){0}))
        return MUST_FOLLOW;
    if (c->ousted)
        return -ESTALE;
    c->redundant = was_applied(c, cur) || (only_creates && record_is_live(cur));
    if (c->redundant) {
        if (!regular || (only_creates && c->asked.set == 0))
            return NOTHING_TO_DO;
        c->patch = (struct patch){.keep = cur->size, .size = cur->size}; /* yields a snapshot */
        next->patch = &c->patch;
        if (only_creates || cur->rdev == b->target_ino)
            edit_attributes(c, cur, false, &next->rec);
        return 0;
    }
    if (c->n_earlier > 0 && is_untraceable(attempts_of(b), cur)) {
        if (b->kind == BATCH_APPEND)
            return MUST_COMPARE;
        if (b->keep != UINT64_MAX) /* truncating twice would undo what others wrote since */
            return -ESTALE;
    }
    if (!applies_to(c, cur))
        return -ESTALE;
    c->patch = batch_patch(b, attempt.size, c->extents);
    if (c->patch.size > c->fs->max_value_size)
        return -EFBIG;
    next->patch = &c->patch;
    next->replaces = !regular || b->kind == BATCH_REPLACE;
    edit_attributes(c, cur, true, &next->rec);
    b->target_ino = next->rec.rdev;
    buf_add(&b->attempts, &attempt, sizeof(attempt));
    return b->attempts.err;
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

/* True if `now` may have replaced what the attempt wrote, so that missing bytes prove nothing. */
static bool may_have_replaced(const struct record *now, const struct attempt *attempt)
{
    return !record_is_regular(now) ||
           (now->generation != 0 && now->generation != attempt->generation);
}

static void on_compared(void *arg, struct read_result *res)
{
    struct commit *c = arg;
    struct batch *b = c->batch;
    uint64_t skip = c->read.offset - res->value_offset;

    if (res->err < 0) {
        finish(c, &(struct write_result){.err = res->err, .why = res->why});
        return;
    }
    c->recognized = skip < res->value.len && res->rec.rec.size >= batch_size(b, c->read.offset) &&
                    span_has_prefix(span_of(res->value.data + skip, res->value.len - skip),
                                    buf_span(&b->sample));
    if (!c->recognized && c->queued && may_have_replaced(&res->rec.rec, attempts_of(b))) {
        finish(c, &(struct write_result){.err = -ESTALE});
        return;
    }
    if (!c->recognized) { /* that attempt has lost for good */
        b->attempts.len -= sizeof(struct attempt);
        memmove(attempts_of(b), attempts_of(b) + 1, b->attempts.len);
    }
    send_write(c);
}

static void compare_oldest_attempt(struct commit *c)
{
    int err;

    c->read = (struct read_args){.key = c->write.key,
                                 .want_value = true,
                                 .offset = attempts_of(c->batch)[0].size,
                                 .length = c->batch->sample.len};
    err = cluster_read_async(c->fs->cluster, &c->read, on_compared, c);
    if (err < 0)
        finish(c, &(struct write_result){.err = err});
}

/* Keeps what the old key tells about earlier attempts, which the new one knows nothing of. */
static void carry_attempts(struct batch *b, const struct record *left)
{
    size_t n = 0;

    for (size_t i = 0; i < n_attempts(b); i++) {
        struct attempt a = attempts_of(b)[i];

        a.applied |= record_is_recent(left, a.id);
        a.untraceable = is_untraceable(&a, left);
        if (a.applied || a.untraceable)
            attempts_of(b)[n++] = a;
    }
    b->attempts.len = n * sizeof(struct attempt);
}

static void on_followed(void *arg, struct read_result *res)
{
    struct commit *c = arg;
    int err = res->err;

    pthread_mutex_lock(&c->file->lock);
    if (err == 0)
        err = relocate_locked(c->fs, c->file, c->file_id, res);
    pthread_mutex_unlock(&c->file->lock);
    if (err == 0) {
        carry_attempts(c->batch, &c->left);
        buf_fini(&c->key);
        c->key = res->moved_to;
        res->moved_to = (struct buf){0};
        c->write.key = buf_span(&c->key);
        c->ousted = false;
    } else if (err != -ESTALE) {
        finish(c, &(struct write_result){.err = err, .why = res->why});
        return;
    } else if (res->moved_to.len > 0) { /* else it was renamed back */
        c->file_id = 0;                 /* deleted since, which counts as if it had happened here */
    }
    send_write(c);
}

static void follow_forward(struct commit *c, const struct record *left)
{
    int err;

    c->left = *left;
    c->read = (struct read_args){.key = c->write.key, .file = c->file_id};
    err = cluster_read_async(c->fs->cluster, &c->read, on_followed, c);
    if (err < 0)
        finish(c, &(struct write_result){.err = err});
}

static void update_caches(struct commit *c, const struct write_result *res)
{
    struct found found;

    core_wrote(c->fs, c->write.key, res);
    if (res->err < 0 || res->rec_is == WRITE_SUPERSEDED)
        return;
    found = found_file(c->fs, &res->rec.rec);
    if (!c->fresh) /* only a read tells if a directory was given the same name meanwhile */
        follow_keep_own(c->fs->follow, c->file->entry.inode, c->write.key, &found, &c->mark);
    if (!res->existed)
        dirtime_appeared(c->fs, c->write.key);
}

static void on_written(void *arg, struct write_result *res)
{
    struct commit *c = arg;
    struct batch *b = c->batch;

    if (res->certain)
        b->attempts.len = c->n_earlier * sizeof(struct attempt);
    for (size_t i = c->n_earlier; i < n_attempts(b); i++)
        attempts_of(b)[i].id = res->id;
    update_caches(c, res);
    if (res->err == MUST_COMPARE)
        compare_oldest_attempt(c);
    else if (res->err == MUST_FOLLOW)
        follow_forward(c, &res->rec.rec);
    else
        finish(c, res);
}

/* --- starting --- */

static void send_write(struct commit *c)
{
    int err;

    c->n_earlier = n_attempts(c->batch);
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
    c->file_id = file_id_of(&c->meta);
    c->ousted = f->entry.inode->ousted;
    err = (c->ousted ? inode_last_key : inode_key)(fs->inodes, f->entry.inode, &c->key);
    if (err == 0 && b->policy == BATCH_WITHHELD)
        err = b->write_err; /* a failed overwrite leaves the old value */
    c->write = (struct write_args){.key = buf_span(&c->key),
                                   .edit = fenced_edit,
                                   .ctx = c,
                                   .patches = b->kind != BATCH_REPLACE,
                                   .timeout_ms = timeout_ms};
    f->commit = c;
    f->state = FILE_DRAINING;
    if (f->n_batches == 1)
        f->wb.due_tick = 0; /* the next change starts a new period */
    commit_resume_locked(f, err == -ENOENT ? -ESTALE : err, &no_reason);
}
