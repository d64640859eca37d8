/*
 * conflict.c - with write-behind, an open file that another client has replaced or deleted goes on
 * as a conflict copy.
 *
 * If the key cache had a change of the file at that time, the journal makes the copy. If the data
 * was still in the open file, its commit finds the file gone, and the next flush makes the copy
 * here. Either way the inode is then bound to the copy, so its descriptors continue there.
 */
#include "fs/file/internal.h"

#include "common/client/journal/journal.h"

/* Readers of an incomplete copy would get other bytes than before. */
static bool may_continue_locked(const struct file *f, bool is_incomplete)
{
    return !is_incomplete || file_users_locked(f).n_readers == 0;
}

static int divert_locked(struct file *f, struct span key, const struct record *rec)
{
    struct found copy = found_of_record(&f->fs->defaults, rec, INODE_FILE, SOURCE_WRITE);
    int err = inode_divert(f->fs->inodes, f->entry.inode, key, &copy);

    if (err < 0)
        return err;
    f->ino_alias = 0;
    base_set_locked(f, &copy, NULL, copy.meta.size == f->base.found.meta.size);
    return 0;
}

/* --- reports of the key cache --- */

static void take_setback_locked(struct file *f, const struct setback *s)
{
    if (s->kind != SETBACK_DIVERTED)
        failure_tell_handles_locked(f, s->kind == SETBACK_LOST ? -EIO : -ESTALE, 0,
                                    s->kind == SETBACK_LOST);
    else if (file_in_use_locked(f) && may_continue_locked(f, s->is_incomplete))
        (void)divert_locked(f, s->new_key, s->rec);
    if (s->kind == SETBACK_LOST)
        base_set_pinned_locked(f, NULL);
}

void file_on_setback(void *arg, const struct setback *s)
{
    struct fs *fs = arg;
    struct inode *in = inode_find_numbered(fs->inodes, s->key, s->file);
    struct file *f = in != NULL ? inode_file(fs->inodes, in) : NULL;

    if (s->kind == SETBACK_LOST) {
        struct loss loss = {.key = s->key, .cause = LOSS_UNSTORABLE, .err = -EIO, .file = s->file};

        loss.reason = s->file != 0 ? "its blocks have expired or are corrupt"
                                   : "not deleted, because an earlier file was lost";
        if (root_is_removed(fs->inodes)) {
            loss.cause = LOSS_FILE_REPLACED;
            loss.reason = "the mount's directory was removed";
        }
        losses_record(&fs->losses, &loss);
        inode_set_state(fs->inodes, in, INODE_STALE); /* it shows a version that never will be */
    }
    if (f != NULL) {
        file_lock(f);
        take_setback_locked(f, s);
        file_unlock(f);
    }
    file_put(fs, f);
    inode_put(fs->inodes, in);
}

/* --- data that is still in the file --- */

struct rescue {
    struct buf key, copy_key, xattrs;
    struct meta meta;
    struct extents base;
    struct patch patch;
};

static bool lacks_base_locked(const struct file *f)
{
    return f->base.pinned == NULL && f->base.found.meta.size > 0 && !file_is_local_locked(f);
}

/* Data that a lock guards is never deferred, and fails as it does without write-behind. */
bool conflict_needs_copy_locked(const struct file *f)
{
    return f->fs->policy.copies_conflicts && f->entry.inode->state == INODE_STALE &&
           f->n_batches > 0 && f->batches[0]->term == 0 && !root_is_removed(f->fs->inodes) &&
           may_continue_locked(f, lacks_base_locked(f));
}

/* The copy begins as the file's base. Ordinary commits then add the dirty data. */
static int plan_locked(struct file *f, struct rescue *r)
{
    struct inode_table *inodes = f->fs->inodes;
    uint64_t size = file_is_local_locked(f) ? 0 : pinned_size(f->base.pinned);
    int err = inode_last_key(inodes, f->entry.inode, &r->key);

    r->meta = file_meta_locked(f);
    r->meta.ino = inode_number_from(record_renumbered(
        &(struct record){.rdev = file_st_ino_locked(f)}, (uint64_t)attr_now_ns()));
    (void)inode_kept_xattrs(inodes, f->entry.inode, &r->xattrs);
    for (uint64_t at = 0; err == 0 && at < size;) {
        struct extent range = {at, size - at, f->base.pinned, at};

        pinned_resolve(&range);
        err = extents_put(&r->base, range);
        at += range.length;
    }
    if (err < 0)
        return err;
    r->patch = (struct patch){0, size, r->base.at, r->base.n};
    conflict_copy_key(buf_span(&r->key), r->meta.ino,
                      lacks_base_locked(f) ? COPY_INCOMPLETE : COPY_WHOLE, &r->copy_key);
    return r->copy_key.err;
}

static int copy_edit(void *ctx, const struct record *cur, struct value cur_value,
                     struct draft *next)
{
    const struct rescue *r = ctx;

    (void)cur_value;
    meta_to_record(&r->meta, &next->rec);
    next->rec.attrs = buf_span(&r->xattrs);
    next->patch = &r->patch;
    next->replaces = true;
    return record_is_live(cur) ? -EEXIST : 0;
}

static int write_copy(struct caller *who, struct file *f, struct rescue *r,
                      struct write_result *res)
{
    struct write_args args = {.key = buf_span(&r->copy_key),
                              .edit = copy_edit,
                              .ctx = r,
                              .exempt = true,
                              .deferral = DEFER_NEVER};

    if (cluster_write(f->fs->cluster, &args, who->waiter, res) < 0)
        who->why = res->why;
    core_wrote(f->fs, args.key, res);
    return res->err;
}

/* err: of writing the copy. */
static int continue_in_copy_locked(struct file *f, const struct rescue *r, const struct record *rec,
                                   int err)
{
    if ((err == -ESTALE || err == -EBADMSG) && r->patch.size > 0) {
        base_set_pinned_locked(f, NULL); /* it has expired, so the next copy does without */
        return 0;
    }
    if (err < 0 || (err = divert_locked(f, buf_span(&r->copy_key), rec)) < 0)
        return err;
    if (f->n_batches > 0) {
        write_resume_fini(&f->batches[0]->resume);
        if (f->batches[0]->phase == BATCH_IN_DOUBT)
            batch_set_phase(f->batches[0], BATCH_OPEN);
    }
    failure_clear_locked(f);
    failure_tell_handles_locked(f, -ESTALE, 0, false);
    cluster_note_conflict(f->fs->cluster, buf_span(&r->key), buf_span(&r->copy_key));
    return 0;
}

int conflict_make_copy(struct caller *who, struct file *f)
{
    struct write_result res = {0};
    struct rescue r = {0};
    int err = file_lock_idle(who, f);

    if (err == 0 && conflict_needs_copy_locked(f) && (err = plan_locked(f, &r)) == 0) {
        file_enter_locked(f, FILE_HELD);
        file_unlock(f);
        err = write_copy(who, f, &r, &res);
        file_lock(f);
        file_enter_locked(f, FILE_IDLE);
        err = continue_in_copy_locked(f, &r, &res.rec.rec, err);
    }
    file_unlock(f);
    write_result_fini(&res);
    extents_fini(&r.base);
    buf_fini(&r.key);
    buf_fini(&r.copy_key);
    buf_fini(&r.xattrs);
    return err;
}
