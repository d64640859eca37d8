/* open.c - adds handles to a file and removes them. */
#include "fs/file/internal.h"

#include <unistd.h>

#include "common/base/hash.h"
#include "common/proto/attrs/acl.h"

static int refresh_locked(struct fs *fs, struct caller *who, const struct handle *h)
{
    struct file *f = h->file;
    struct read_args args = {.want_value = h->mode.read && !h->mode.truncate,
                             .caching = h->mode.write ? CACHE_IF_DEFERRING : CACHE_ALWAYS,
                             .prepare = h->mode.truncate};

    if (!h->mode.write && file_users_locked(f).n_writers == 0)
        args.from = fs_from(fs, READ_ONE);
    if (!h->mode.write && base_take_prefetched_locked(who, f))
        return 0;
    return base_refresh_locked(who, f, REACH_OPEN, args, ADVANCE_UNLESS_PINNED);
}

/* Full disks refuse the commit, but the file must open and show the data of both. Unlocks. */
static int join_unflushed_locked(struct fs *fs, struct caller *who, struct file *f, struct span key,
                                 int flush_err)
{
    struct read_result res = {0};
    int err;

    pthread_mutex_unlock(&f->lock);
    err = core_read(fs, who, &(struct read_args){.key = key, .resort = RESORT_TO_RESERVE}, &res);
    pthread_mutex_lock(&f->lock);
    if (err == 0)
        err = file_wait_idle_locked(who, f);
    if (err == 0 && f->entry.inode->state == INODE_NEW && f->n_batches > 0 &&
        !file_is_replacing_locked(f) && record_is_live(&res.rec.rec) &&
        !commit_join_locked(f, key, &res.rec.rec))
        err = flush_err;
    read_result_fini(&res);
    return err;
}

/* Another client may have created the same name, and closed it. A commit joins the two. Unlocks. */
static int join_if_created_locked(struct fs *fs, struct caller *who, struct file *f)
{
    struct buf key = {0};
    struct found theirs;
    int err = inode_last_key(fs->inodes, f->entry.inode, &key);

    pthread_mutex_unlock(&f->lock);
    if (err == 0)
        err = key_find_file(fs, who, buf_span(&key), &theirs);
    pthread_mutex_lock(&f->lock);
    if (err == -ENOENT) {
        err = 0;
    } else if (err == 0 && f->entry.inode->state == INODE_NEW) {
        err = file_flush_locked(fs, who, f);
        if (err == -ENOSPC)
            err = join_unflushed_locked(fs, who, f, buf_span(&key), err);
    }
    buf_fini(&key);
    return err;
}

/*
 * In an outage, another client may have replaced the file, so unstored data is not shown. While a
 * quorum responds, the mount would know of that, and users must be able to copy their data
 * elsewhere, whatever keeps it from being stored. Unlocks.
 */
int file_retry_flush_locked(struct fs *fs, struct caller *who, struct file *f)
{
    int err = file_flush_locked(fs, who, f);

    return err != -EINTR && failure_is_temporary(err) && file_has_quorum(f) ? 0 : err;
}

static int revalidate_locked(struct fs *fs, struct caller *who, struct handle *h)
{
    struct file *f = h->file;
    int err = 0;

    if (f->n_batches > 0 && error_is_outage(failure_flush_error_locked(f)) && !h->mode.truncate)
        err = file_retry_flush_locked(fs, who, f);
    if (err == 0 || err == -ESTALE)
        err = file_wait_unheld_locked(who, f);
    if (err == 0 && f->entry.inode->state == INODE_NEW && h->mode.read && !h->mode.truncate &&
        !fs->policy.is_sole_writer)
        err = join_if_created_locked(fs, who, f);
    if (err < 0 || f->entry.inode->state == INODE_NEW)
        return err;
    err = refresh_locked(fs, who, h);
    if (err == -ENOENT && (file_in_use_locked(f) || base_is_kept_locked(f)))
        return 0;
    return error_is_outage(err) && file_is_local_locked(f) ? 0 : err;
}

/* Identifies the access ACL, as far as the list is at hand. 0: it is not; 1: there is none. */
static uint64_t acl_id(struct fs *fs, struct inode *in)
{
    struct buf list = {0};
    struct span acl;
    uint64_t id = inode_kept_xattrs(fs->inodes, in, &list) == 0;

    if (id != 0 && xattr_find(buf_span(&list), ACL_ACCESS_ATTR, &acl))
        id = hash_xxh3(acl) | 2;
    buf_fini(&list);
    return id;
}

/* True if access is allowed whichever groups the caller is in, and whoever an unknown one is. */
static bool surely_permits(const struct meta *m, bool may_have_acl, const struct caller *who,
                           int wanted)
{
    unsigned by_everyone = (unsigned)wanted * (S_IXUSR | S_IXGRP | S_IXOTH);

    if (who->is_mapped)
        return !may_have_acl && (m->mode & by_everyone) == by_everyone;
    return (who->uid == m->uid || !may_have_acl) && meta_permits(m, who->uid, m->gid, wanted) &&
           meta_permits(m, who->uid, who->gid, wanted);
}

/* Refuses an open that the kernel has allowed by a mode, owner or ACL that has changed since. */
static int check_permissions(struct fs *fs, struct caller *who, const struct handle *h,
                             uint64_t old_acl)
{
    struct inode *in = h->file->entry.inode;
    struct meta m = file_status(h->file).meta;
    int wanted = (h->mode.read ? R_OK : 0) | (h->mode.write ? W_OK : 0);
    uint64_t acl = acl_id(fs, in);
    bool changed =
        kernel_has_other_permissions(fs->inodes, in, &m) || (old_acl != 0 && acl != old_acl);

    /* A second refusal would reach the program. */
    return changed && !surely_permits(&m, acl != 1, who, wanted) ? core_refuse(fs, who, in) : 0;
}

int file_open(struct fs *fs, struct caller *who, struct handle *h)
{
    struct file *f = h->file;
    struct inode *in = f->entry.inode;
    bool checks = fs->checks_permissions && !caller_is_root(who);
    uint64_t acl = checks ? acl_id(fs, in) : 0;
    int err = f->fatal_err < 0 ? core_refuse(fs, who, in) : 0;

    if (err == 0 && h->mode.truncate)
        err = file_begin_change(fs, who, f);
    if (err == 0)
        err = bound_check(fs, who, in, REACH_OPEN);
    if (err == 0)
        err = twins_flush_kept(fs, who, h);
    if (err < 0)
        return err;
    pthread_mutex_lock(&f->lock);
    f->n_opening++;
    err = revalidate_locked(fs, who, h);
    f->n_opening--;
    if (err == 0)
        list_insert(&f->handles, &h->file_link);
    pthread_mutex_unlock(&f->lock);
    if (err < 0) /* the second try keeps what it finds */
        return err == -ENOENT ? core_refuse(fs, who, in) : err;
    err = kernel_may_open_removed(fs->inodes, who, in) ? core_refuse(fs, who, in)
                                                       : file_check_pinned(fs, who, f, REACH_OPEN);
    if (err == 0 && checks)
        err = check_permissions(fs, who, h, acl);
    pthread_mutex_lock(&f->lock);
    if (err == 0 && h->mode.truncate)
        err = file_empty_locked(fs, who, f);
    pthread_mutex_unlock(&f->lock);
    if (err < 0)
        (void)file_close(fs, who, h);
    else if (!h->mode.write)
        twins_pass_reader(fs, who, h);
    return err;
}

int file_create(struct fs *fs, const struct caller *who, struct handle *h, uint64_t arrival)
{
    struct file *f = h->file;
    struct found created = inode_attrs(fs->inodes, f->entry.inode);
    bool tmpfile = inode_is_gone(f->entry.inode);
    enum batch_kind kind = h->mode.append && !tmpfile ? BATCH_APPEND : BATCH_PATCH;
    int err = 0;

    pthread_mutex_lock(&f->lock);
    base_set_locked(f, &created, NULL, true);
    f->fresh = h->is_creator = true;
    f->creator = (struct creator){.uid = who->uid,
                                  .gid = who->gid,
                                  .is_root = caller_is_root(who),
                                  .access = (h->mode.read ? R_OK : 0) | (h->mode.write ? W_OK : 0),
                                  .arrival = arrival,
                                  .tmpfile = tmpfile};
    if ((f->entry.inode->state == INODE_NEW || tmpfile) &&
        file_push_batch_locked(f, h->mode.truncate ? BATCH_REPLACE : kind) == NULL)
        err = -ENOMEM;
    if (f->n_batches > 0 && !h->mode.append)
        guard_batch_locked(who, f);
    if (f->n_batches > 0 && h->mode.truncate) /* in case another mount stores the name first */
        f->batches[0]->attrs = (struct attr_change){.set = CHANGE_MTIME,
                                                    .mtime_ns = created.meta.mtime_ns,
                                                    .ctime_ns = created.meta.ctime_ns};
    writeback_update_locked(fs, f);
    if (err == 0)
        list_insert(&f->handles, &h->file_link);
    pthread_mutex_unlock(&f->lock);
    return err;
}

int file_publish(struct fs *fs, struct caller *who, struct file *f)
{
    int err;

    pthread_mutex_lock(&f->lock);
    writeback_update_locked(fs, f);
    err = file_flush_locked(fs, who, f);
    if (err < 0 && f->fresh && !commit_made_immutable_locked(f, f->batches[0])) {
        inode_set_state(fs->inodes, f->entry.inode, INODE_UNLINKED);
        failure_clear_locked(f);
    }
    pthread_mutex_unlock(&f->lock);
    return err == -ESTALE ? -EEXIST : err;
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
    state_drop(fs->state, &h->saved);
    if (list_empty(&f->handles))
        f->ino_alias = 0;
    if (is_last_locked(h) && (err = failure_flush_error_locked(f)) == 0)
        err = file_flush_locked(fs, who, f);
    if (err < 0 && is_last_locked(h))
        failure_on_last_close_locked(f, err);
    else if (h->mode.write && file_users_locked(f).n_writers > 0)
        pass_to_appenders_locked(fs, f);
    if (list_empty(&f->handles))
        file_save_locked(f);
    pthread_mutex_unlock(&f->lock);
    return err;
}
