/*
 * rename_dir.c - moves a directory. The client does the work (common/client/move/move.h); calls of
 * this mount stay out of the directory meanwhile, and its inodes move when all keys have.
 */
#include "fs/vfs/impl.h"

#include <errno.h>
#include <stdlib.h>

#include "fs/core/marker.h"

/* Stores all open files below prefix, so that the records that move have what is seen here. */
static int store_tree(struct fs *fs, struct caller *who, struct span prefix)
{
    struct file **files = NULL;
    size_t n = 0;
    int err = inode_files_below(fs->inodes, prefix, &files, &n);

    for (size_t i = 0; i < n; i++) {
        if (err == 0)
            err = file_flush(fs, who, files[i]);
        if (err == -ESTALE) /* one that cannot be stored does not stop the others */
            err = 0;
        file_put(fs, files[i]);
    }
    free(files);
    return err;
}

static int move_alone(struct fs *fs, struct caller *who, struct inode *dir, struct move_args *args)
{
    int err = fs_has_pending(fs, args->to) ? -ENOTEMPTY : store_tree(fs, who, args->from);

    if (err == 0)
        err = dir_keep(fs, who, dir);
    if (err == 0)
        err = core_move(fs, who, args);
    if (err == 0)
        return inode_move_tree(fs->inodes, dir, args->from, args->to, MOVED_HERE);
    inode_doubt_place(fs->inodes, dir); /* others may yet complete the move */
    return err;
}

int fs_rename_dir(struct fs *fs, struct caller *who, const struct name *from, const struct name *to,
                  const struct found *source, bool noreplace)
{
    struct move_args args = {.from = buf_span(&from->subdir),
                             .to = buf_span(&to->subdir),
                             .number = source->meta.ino,
                             .parent_number = dir_number(fs, to->dir),
                             .noreplace = noreplace,
                             .ctime_ns = attr_now_ns()};
    struct dir_move move;
    struct inode *dir;
    int err;

    if (span_has_prefix(args.to, args.from))
        return -EINVAL;
    if (!key_is_marker(args.from) || !key_is_marker(args.to))
        return -EPERM; /* a piece of a long name has no name of its own */
    dir = inode_find(fs->inodes, args.from, INODE_DIR);
    if (dir == NULL || (dir_number(fs, dir) != 0 && dir_number(fs, dir) != args.number))
        err = core_refuse(fs, who, 0); /* the kernel would move its entry of another directory */
    else
        err = dir_keep(fs, who, from->dir);
    if (err == 0)
        err = dir_moves_begin(&fs->moves, who, &move, args.from);
    if (err == 0) {
        who->moves = true;
        err = move_alone(fs, who, dir, &args);
        who->moves = false;
        dir_moves_end(&fs->moves, &move);
    }
    inode_put(fs->inodes, dir);
    return err;
}
