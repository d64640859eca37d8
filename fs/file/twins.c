/*
 * twins.c - keeps two views of one file in order.
 *
 * Readers of an overwritten version keep their inode, and later opens get another, its *twin*. An
 * idle writer may have stayed with those readers. Dirty data reaches a twin only through the
 * cluster, so each change, open and fsync first flushes the other twins.
 */
#include "fs/file/internal.h"

/* An interrupted rename in format 1 leaves two files with one number. Only one twin has a name. */
static bool is_copy(const struct file *a, const struct file *b)
{
    return inode_is_named(a->entry.inode) && inode_is_named(b->entry.inode);
}

/* Splits no atomic overwrite. The twin's own handles report an error that is final. */
static int flush_twin(struct caller *who, const struct file *f, struct file *twin)
{
    struct file_status status = file_status(twin);
    int err = status.dirty && !status.withheld ? file_flush(who, twin) : 0;

    return error_is_outage(err) || (failure_is_temporary(err) && !is_copy(f, twin)) ? err : 0;
}

int twins_flush(struct caller *who, struct file *f, struct file **unflushed)
{
    struct file *twin;

    for (uint64_t after = 0; !inode_is_gone(f->entry.inode) &&
                             (twin = inode_twin_file(f->fs->inodes, f->entry.inode, after));) {
        int err = flush_twin(who, f, twin);

        f->has_met_twin = twin->has_met_twin = true;
        after = twin->entry.inode->id;
        if (err < 0 && unflushed != NULL)
            *unflushed = twin;
        else
            file_put(f->fs, twin);
        if (err < 0)
            return err;
    }
    return 0;
}

int file_flush_twins(struct caller *who, struct file *f)
{
    return f->has_met_twin ? twins_flush(who, f, NULL) : 0;
}

void twins_pass_reader(struct caller *who, struct handle *h, struct file *twin)
{
    struct file *own = h->file;
    struct fs *fs = own->fs;

    if (file_status(own).dirty ||
        base_refresh(who, twin, REACH_HANDLE, (struct read_args){.want_value = true},
                     ADVANCE_UNLESS_PINNED) < 0)
        return;
    (void)file_close(fs, who, h);
    h->file = file_ref(fs, twin);
    h->page_use = PAGES_BYPASS;
    h->reopened_id = own->entry.inode->id;
    file_lock(twin);
    list_insert(&twin->handles, &h->file_link);
    file_unlock(twin);
    file_put(fs, own);
}
