/*
 * rename_dir.c - moves a directory. The client does the work (common/client/move/move.h); calls of
 * this mount stay out of the directory meanwhile, and its inodes move when all keys have.
 *
 * A directory hides a file of its name. So a file that is to take the old name, as a whiteout or in
 * an exchange, gets it beforehand, and shows at the moment of the move.
 */
#include "fs/vfs/impl.h"

#include <errno.h>
#include <stdio.h>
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

/* The inode of an empty directory that is exchanged waits under a key that nothing else has. */
static int move_inodes(struct fs *fs, struct inode *dir, const struct move_args *args)
{
    struct inode_table *t = fs->inodes;
    struct inode *other = args->leaves != NULL ? inode_find(t, args->to, INODE_DIR) : NULL;
    struct buf aside = {0};
    int err = 0;

    if (other != NULL) {
        buf_u8(&aside, 0);
        buf_add_span(&aside, args->to);
        err = aside.err < 0 ? aside.err
                            : inode_move_tree(t, other, args->to, buf_span(&aside), MOVED_HERE);
    }
    if (err == 0)
        err = inode_move_tree(t, dir, args->from, args->to, MOVED_HERE);
    if (err == 0 && other != NULL)
        err = inode_move_tree(t, other, buf_span(&aside), args->from, MOVED_HERE);
    inode_put(t, other);
    buf_fini(&aside);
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
        return move_inodes(fs, dir, args);
    inode_doubt_place(fs->inodes, dir); /* others may yet complete the move */
    return err;
}

/* args: has the number, and what may be replaced. */
static int move_dir(struct fs *fs, struct caller *who, const struct name *from,
                    const struct name *to, struct move_args args)
{
    struct dir_move move;
    struct inode *dir;
    int err;

    args.from = buf_span(&from->subdir);
    args.to = buf_span(&to->subdir);
    args.parent_number = dir_number(fs, to->dir);
    args.ctime_ns = attr_now_ns();
    if (to->subdir_err < 0)
        return to->subdir_err;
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

/* Moves a directory off the file that it has just come to hide, or else removes that again. */
static int uncover(struct fs *fs, struct caller *who, const struct name *from,
                   const struct name *to, struct move_args args)
{
    int err = move_dir(fs, who, from, to, args);

    if (err < 0 && err != -EHOSTDOWN && err != -EINTR)
        (void)fs_unlink_key(fs, who, from);
    return err;
}

int fs_rename_dir(struct fs *fs, struct caller *who, const struct name *from, const struct name *to,
                  const struct found *source, unsigned flags)
{
    struct move_args args = {.number = source->meta.ino, .noreplace = flags & RENAME_NOREPLACE};
    struct found whiteout = {.kind = INODE_FILE};
    int err;

    if (!(flags & RENAME_WHITEOUT))
        return move_dir(fs, who, from, to, args);
    whiteout.meta = fs_whiteout(who);
    err = from->file_err < 0
              ? from->file_err
              : key_create(fs, who, buf_span(&from->file), &(struct contents){0}, &whiteout);
    return err < 0 ? (err == -EEXIST ? -EINVAL : err) : uncover(fs, who, from, to, args);
}

/* --- exchanging ------------------------------------------------------------------------------- */

static int exchange_with_file(struct fs *fs, struct caller *who, const struct name *dir,
                              const struct name *file, const struct found *at_dir,
                              const struct found *at_file)
{
    struct link_args link = {
        .from = buf_span(&file->file), .to = buf_span(&dir->file), .file = found_file_id(at_file)};
    struct write_result res = {0};
    struct file *f = NULL;
    int err = dir->file_err < 0 ? dir->file_err : fs_file_to_hold(fs, link.from, &f);

    if (err == 0)
        err = f != NULL ? fs_link_key(fs, who, f, link.to) : core_link(fs, who, &link, &res);
    if (err == 0)
        err = uncover(fs, who, dir, file, (struct move_args){.number = at_dir->meta.ino});
    if (err == 0)
        (void)fs_unlink_key(fs, who, file); /* it is hidden now */
    if (err == 0 && f != NULL)
        kernel_revoke_misplaced(fs->inodes, file_inode(f), link.to);
    file_put(fs, f);
    write_result_fini(&res);
    return err == -EEXIST ? -EINVAL : err;
}

/* Moves a directory onto an empty one, whose marker takes its place. -ENOTEMPTY: it is not. */
static int exchange_with_empty(struct fs *fs, struct caller *who, const struct name *dir,
                               const struct name *empty, const struct found *at_dir)
{
    struct record_copy marker = {0};
    struct move_args args = {.number = at_dir->meta.ino, .leaves = &marker.rec};
    int err = dir_check_empty(fs, who, buf_span(&empty->subdir));

    if (err == 0)
        err = marker_read(fs, who, buf_span(&empty->subdir), &marker);
    if (err == 0)
        err = record_is_live(&marker.rec) ? move_dir(fs, who, dir, empty, args) : -ENOENT;
    record_copy_fini(&marker);
    return err;
}

int fs_exchange_dir(struct fs *fs, struct caller *who, const struct name *a, const struct name *b,
                    const struct found *at_a, const struct found *at_b)
{
    int err;

    if (at_b->kind == INODE_FILE)
        return exchange_with_file(fs, who, a, b, at_a, at_b);
    err = exchange_with_empty(fs, who, a, b, at_a);
    if (err == -ENOTEMPTY)
        err = exchange_with_empty(fs, who, b, a, at_b);
    return err == -ENOTEMPTY ? -EINVAL : err;
}
