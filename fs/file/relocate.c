/* relocate.c - follows an open file to the name that another mount has given it. */
#include "fs/file/internal.h"

#include <errno.h>

#include "common/proto/rename_note.h"

uint64_t file_id_of(const struct meta *m)
{
    return m->ino != 0 ? m->ino : m->generation;
}

int relocate_locked(struct fs *fs, struct file *f, uint64_t id, const struct read_result *found)
{
    if (found->moved_to.len == 0 || !record_is_regular(&found->rec.rec) ||
        record_file_id(&found->rec.rec) != id)
        return -ESTALE;
    f->n_moves++;
    f->latest = found_file(fs, &found->rec.rec);
    follow_relookup(fs->follow, f->entry.inode);
    return inode_relocate(fs->inodes, f->entry.inode, buf_span(&found->moved_to));
}

int relocate_idle_locked(struct fs *fs, struct caller *who, struct file *f)
{
    struct read_args args = {.file = file_id_of(&f->base.found.meta)};
    unsigned n_moves = f->n_moves;
    struct read_result res = {0};
    struct buf key = {0};
    int err = inode_key(fs->inodes, f->entry.inode, &key);

    args.key = buf_span(&key);
    pthread_mutex_unlock(&f->lock);
    if (err == 0)
        err = core_read(fs, who, &args, &res);
    pthread_mutex_lock(&f->lock);
    if (err == 0)
        err = file_wait_idle_locked(who, f);
    if (err == 0 && f->n_moves == n_moves) {
        /* A commit that may have been applied has to look at the old key first. */
        bool in_doubt = f->n_batches > 0 && commit_has_sealed_locked(f, f->batches[0]);

        err = in_doubt ? -ESTALE : relocate_locked(fs, f, args.file, &res);
    }
    read_result_fini(&res);
    buf_fini(&key);
    return err;
}
