/*
 * conflict.c - what an open file does if write-behind could not store a change as it had shown it.
 *
 * After the loss of a delegation, the journal may have made a conflict copy. The inode is then
 * bound to the copy, so its descriptors continue there.
 */
#include "fs/file/internal.h"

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
