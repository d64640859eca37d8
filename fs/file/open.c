/* open.c - adds handles to a file and removes them. */
#include "fs/file/internal.h"

#include <errno.h>

/*
 * True if the kernel will answer -ESTALE with a lookup and another open. It does so once. Without a
 * pid the second try is recognized only by its name not being cached.
 */
static bool may_refuse(struct fs *fs, const struct caller *who, const struct handle *h)
{
    return who->pid != 0 ? !h->mode.again : follow_is_named(fs->follow, h->file->entry.inode);
}

static unsigned refresh_flags_locked(const struct fs *fs, const struct handle *h)
{
    unsigned flags = REFRESH_OPEN;

    if (h->mode.read && !h->mode.truncate)
        flags |= REFRESH_VALUE;
    else if (h->mode.again)
        flags |= REFRESH_AGAIN;
    if (fs->read_one && !h->mode.write && file_users_locked(h->file).n_writers == 0)
        flags |= REFRESH_ONE;
    if (fs->values != NULL && !h->mode.write)
        flags |= REFRESH_CACHED;
    if (h->mode.truncate)
        flags |= REFRESH_PREPARE;
    return flags;
}

static bool is_open_unlinked_locked(const struct fs *fs, const struct file *f)
{
    return file_in_use_locked(f) && inode_is_gone(fs->inodes, f->entry.inode);
}

static int revalidate_locked(struct fs *fs, struct caller *who, struct handle *h)
{
    struct file *f = h->file;
    struct inode *in = f->entry.inode;
    bool was_gone = inode_is_gone(fs->inodes, in);
    int err = 0;

    /* Data whose flush has failed may yet be discarded, so nobody new may see it unstored. */
    if (f->n_batches > 0 && f->failure.reported && f->failure.err == -EHOSTDOWN &&
        !h->mode.truncate)
        err = file_flush_locked(fs, who, f);
    if (err == -ESTALE)
        err = 0;
    while (err == 0 && f->state == FILE_HELD)
        err = file_wait_locked(who, f);
    if (err < 0)
        return err;
    if (in->superseded && may_refuse(fs, who, h))
        return -ESTALE;
    if (file_is_local_locked(f))
        return 0;
    if (!is_open_unlinked_locked(fs, f))
        err = base_refresh_locked(fs, who, f, refresh_flags_locked(fs, h));
    /*
     * A cached name may have led to a version that was outdated before this mount unlinked it.
     * Without a pid, the retry of an open through /proc/PID/fd would be refused as well.
     */
    if (err == 0 && is_open_unlinked_locked(fs, f))
        return may_refuse(fs, who, h) && (who->pid != 0 || !was_gone) ? -ESTALE : 0;
    /* The open version was current at this call's lookup, so it is a correct result, too. */
    if (err == -ESTALE && file_in_use_locked(f) && !may_refuse(fs, who, h))
        return 0;
    if (err == 0 && h->mode.write && !file_in_use_locked(f) && inode_is_gone(fs->inodes, in))
        return -ESTALE; /* what it wrote would be lost */
    return err;
}

static void choose_page_use_locked(struct fs *fs, struct handle *h)
{
    struct file *f = h->file;
    struct inode *in = f->entry.inode;
    uint64_t id = f->n_batches == 0 ? base_content_id(&f->base.found) : 0;
    struct follow_pages pages = follow_pages(fs->follow, in);

    /* Appended data may land at another offset than the kernel thinks. */
    if (h->mode.append || (!h->mode.write && f->n_batches == 0 &&
                           follow_size_is_racy(fs->follow, in, file_size_locked(f)))) {
        h->page_use = PAGES_BYPASS;
    } else if (id != 0 && id == pages.content_id) {
        h->page_use = PAGES_KEEP;
    } else {
        h->page_use = PAGES_DROP;
        h->pages = (struct follow_pages){.content_id = id, .n_mixed = pages.n_mixed};
    }
}

void file_confirm_pages(struct fs *fs, struct handle *h)
{
    pthread_mutex_lock(&h->file->lock);
    if (h->pages.content_id != 0)
        follow_set_pages(fs->follow, h->file->entry.inode, &h->pages);
    h->pages.content_id = 0;
    pthread_mutex_unlock(&h->file->lock);
}

static void add_handle_locked(struct fs *fs, const struct caller *who, struct handle *h)
{
    struct file *f = h->file;

    h->tailing.pid = who->pid;
    choose_page_use_locked(fs, h);
    list_insert(&f->handles, &h->file_link);
    /* Nearly every program calls fstat next. */
    if (f->n_batches == 0)
        inode_set_seen(fs->inodes, f->entry.inode, who->pid, core_now_us() + SEEN_US, SEEN_TOLD,
                       &f->base.found);
}

int file_open(struct fs *fs, struct caller *who, struct handle *h)
{
    struct file *f = h->file;
    int err;

    pthread_mutex_lock(&f->lock);
    err = revalidate_locked(fs, who, h);
    if (err == 0 && h->mode.truncate)
        err = file_empty_locked(fs, who, f);
    else if (err == 0 && h->mode.read && who->pid != 0 && !h->mode.again &&
             follow_is_short(fs->follow, f->entry.inode, file_size_locked(f)))
        err = -ESTALE; /* see "File sizes" in follow.h */
    if (err == 0)
        add_handle_locked(fs, who, h);
    pthread_mutex_unlock(&f->lock);
    return err;
}

static int create_locked(struct fs *fs, struct handle *h, const struct found *created)
{
    struct file *f = h->file;
    enum batch_kind kind = h->mode.append ? BATCH_APPEND : BATCH_PATCH;

    base_set_locked(fs, f, created, NULL);
    if (!created->made &&
        file_push_batch_locked(f, h->mode.truncate ? BATCH_REPLACE : kind) == NULL)
        return -ENOMEM;
    f->origin = created->made ? ORIGIN_CLAIMED : ORIGIN_PENDING;
    writeback_update_locked(fs, f);
    return 0;
}

int file_create(struct fs *fs, const struct caller *who, struct handle *h,
                const struct found *created)
{
    struct file *f = h->file;
    int err = 0;

    pthread_mutex_lock(&f->lock);
    if (f->n_batches == 0)
        err = create_locked(fs, h, created);
    else if (h->mode.truncate)
        err = file_empty_locked(fs, who, f);
    if (err == 0 && f->n_batches > 0 && !h->mode.append)
        guard_batch_locked(who, f);
    if (err == 0)
        add_handle_locked(fs, who, h);
    pthread_mutex_unlock(&f->lock);
    return err;
}

/* True if no handle but h, and no queue, is responsible for the dirty data. */
static bool is_last_locked(const struct handle *h)
{
    const struct file *f = h->file;

    return f->n_batches > 0 && f->batches[f->n_batches - 1]->policy != BATCH_QUEUED &&
           file_users_locked(f).n_writers == 0 && (h->mode.write || list_empty(&f->handles));
}

/* After a failed `: > log`, the lines of a service that has the log open must still be stored. */
static void pass_to_appenders_locked(struct fs *fs, struct file *f)
{
    for (struct list *l = f->handles.next; l != &f->handles; l = l->next) {
        const struct handle *h = container_of(l, struct handle, file_link);

        if (h->mode.write && (!h->mode.append || h->mode.truncate))
            return;
    }
    for (unsigned i = 0; i < f->n_batches; i++) {
        if (f->batches[i]->policy == BATCH_WITHHELD)
            f->batches[i]->policy = BATCH_WRITE_BACK;
    }
    writeback_update_locked(fs, f);
}

int file_close(struct fs *fs, struct caller *who, struct handle *h)
{
    struct file *f = h->file;
    int err = 0;

    pthread_mutex_lock(&f->lock);
    list_remove(&h->file_link);
    if (list_empty(&f->handles))
        f->ino_alias.shown = f->ino_alias.stored = 0;
    if (is_last_locked(h))
        err = f->failure.reported ? f->failure.err : file_flush_locked(fs, who, f);
    if (err < 0 && is_last_locked(h))
        writeback_abandon_locked(fs, f, err);
    else if (h->mode.write && file_users_locked(f).n_writers > 0)
        pass_to_appenders_locked(fs, f);
    pthread_mutex_unlock(&f->lock);
    return err;
}
