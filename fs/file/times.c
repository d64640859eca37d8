/*
 * times.c - the mtime and ctime of a dirty file.
 *
 * A batch counts its changes. The view and the commit both derive the ctime from that count and the
 * record below (batch_ctime()), so a flush stores what stat has shown, even after a chmod or rename
 * has changed the record.
 */
#include "fs/file/internal.h"

void times_note_change_locked(struct file *f, const struct attr_change *ch)
{
    struct batch *b = f->batches[f->n_batches - 1];

    if (b->dating.n_changes == 0) {
        int64_t below_ns = file_meta_locked(f).ctime_ns;

        if (ctime_is_postdated(below_ns, core_change_time(f->fs, ch->ctime_ns)))
            b->dating.postdated_ns = below_ns;
    }
    batch_count_change(b, ch->ctime_ns);
    attr_change_add(&b->attrs, ch);
    b->dating.is_mtime_explicit |= (ch->set & CHANGE_MTIME) != 0;
}

void times_note_write_locked(struct file *f, unsigned privileges_lost)
{
    struct attr_change ch = {.set = CHANGE_MTIME | privileges_lost};
    struct batch *b = f->batches[f->n_batches - 1];

    ch.mtime_ns = ch.ctime_ns = attr_now_ns();
    times_note_change_locked(f, &ch);
    b->dating.is_mtime_explicit = false;
    b->dating.written_us = clock_now_us();
}

/* The record gets the cluster's time, which unflushed changes from a faster clock would hide. */
void file_note_lost_name(struct fs *fs, struct span key, const struct found *file)
{
    struct inode *in = file->meta.n_links > 1 ? inode_find_shared(fs->inodes, key, file) : NULL;
    struct file *f = in != NULL ? inode_file(fs->inodes, in) : NULL;

    inode_put(fs->inodes, in);
    if (f == NULL)
        return;
    file_lock(f);
    if (file_top_locked(f) != NULL)
        times_note_change_locked(f, &(struct attr_change){.ctime_ns = attr_now_ns()});
    file_unlock(f);
    file_put(fs, f);
}

/* Otherwise the new contents would seem older than a build or a backup that saw the old ones. */
static void redate(struct batch *b)
{
    int64_t now_ns = attr_now_ns();

    batch_count_change(b, now_ns);
    if (!b->dating.is_mtime_explicit)
        b->attrs.mtime_ns = now_ns;
}

void times_prepare_commit_locked(struct file *f)
{
    int64_t below_ns = inode_attrs(f->fs->inodes, f->entry.inode).meta.ctime_ns;
    struct batch *b = f->batches[0];

    if (b->phase == BATCH_IN_DOUBT) /* earlier attempts are recognized by their mtime */
        return;
    if (batch_is_withheld(b) && b->dating.written_us != 0 &&
        clock_now_us() - b->dating.written_us > writeback_delay_us(f->fs->writeback))
        redate(b);
    b->dating.written_us = 0;
    b->attrs.ctime_ns = batch_ctime(b, below_ns, b->dating.n_changes);
}

int64_t times_view_ctime_locked(const struct file *f, int64_t stored_ns)
{
    int64_t ctime_ns = stored_ns;

    for (unsigned i = 0; i < f->n_batches; i++) {
        const struct batch *b = f->batches[i];

        /* The record may include a batch that was sent, whose changes must not count twice. */
        ctime_ns = batch_ctime(b, ctime_ns, batch_may_be_stored(b) ? 0 : b->dating.n_changes);
    }
    return ctime_ns;
}
