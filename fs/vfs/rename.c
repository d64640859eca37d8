/*
 * rename.c - renames files; rename_dir.c moves directories, and move.c a single key.
 *
 * If several callers move one key at the same time, exactly one gets it; the others fail with
 * -ENOENT.
 */
#include "fs/vfs/impl.h"

#include <errno.h>
#include <string.h>

#include "fs/core/dirtime.h"
#include "fs/file/file.h"
#include "fs/vfs/move.h"

/* --- a file ----------------------------------------------------------------------------------- */

/*
 * Holds the open files of both names; either may be NULL. Renames hold them in the order of their
 * inodes' ids, or two could wait for each other. The move of a directory holds the old name of each
 * file, then the new one: dir_moves.h keeps renames and removals out of the directory that moves,
 * so none of them waits for an old name while it holds a new one.
 */
static int hold_two(struct caller *who, struct file *a, struct file *b)
{
    bool swap = a != NULL && b != NULL && file_inode(a)->id > file_inode(b)->id;
    struct file *first = swap ? b : a, *second = swap ? a : b;
    int err = first != NULL ? file_hold(who, first) : 0;

    if (err == 0 && second != NULL) {
        err = file_hold(who, second);
        if (err < 0 && first != NULL)
            file_unhold(first);
    }
    return err;
}

bool fs_is_moved_file(struct fs *fs, struct file *f, const struct moved *result)
{
    struct file_status status = file_status(f);

    if (!status.in_use || result->file_id == 0 || status.meta.ino == 0 ||
        status.meta.ino == result->file_id)
        return true;
    inode_supersede(fs->inodes, file_inode(f));
    return false;
}

/* m: all but the keys is set. */
static int rename_file(struct fs *fs, struct caller *who, const struct name *from,
                       const struct name *to, struct move *m)
{
    struct span old = buf_span(&from->file), new = buf_span(&to->file);
    struct file *moved = NULL, *replaced = NULL;
    struct moved result = {0};
    bool same;
    int err;

    if (span_eq(old, new)) /* one file: its plain name, and the one it had while hidden */
        return 0;
    m->from = old;
    m->to = new;
    err = fs_file_to_hold(fs, old, &moved);
    if (err == 0)
        err = fs_file_to_hold(fs, new, &replaced);
    if (file_status(moved).dirty) { /* file_flush() makes a new version */
        m->version = BALLOT_NONE;
        m->read = NULL;
    }
    if (err == 0)
        err = to->file_err == 0 ? dir_keep(fs, who, from->dir) : to->file_err;
    if (err == 0 && moved != NULL)
        err = file_flush(fs, who, moved); /* so that the record that moves has what is seen here */
    if (err == -ESTALE)
        err = 0; /* the name is another file's now, which moves all the same */
    if (err == 0)
        err = hold_two(who, moved, replaced);
    if (err < 0) {
        file_put(fs, moved);
        file_put(fs, replaced);
        return err;
    }
    if (replaced != NULL && m->over == MOVE_OVER_NOTHING && file_status(replaced).pending)
        err = -EEXIST;
    else if (replaced != NULL) /* its handles keep the old contents */
        err = file_retain(fs, who, replaced);
    if (err == 0)
        err = key_move(fs, who, m, &result);
    same = err == 0 && fs_is_moved_file(fs, moved, &result);
    if (err == 0)
        err = inode_move(fs->inodes, old, new, INODE_FILE);
    /* Whoever looked the name up during the move may have taken this for the work of another mount,
     * which it is only if that had removed the file before. */
    if (err == 0 && replaced != NULL) {
        file_inode(replaced)->ousted = !result.replaced && !file_status(replaced).pending;
        inode_unlink(fs->inodes, file_inode(replaced));
    }
    if (err == 0 && moved != NULL && same)
        file_moved(fs, moved, &result.file);
    snapshot_unref(result.file.snapshot);
    fs_unhold(fs, moved);
    fs_unhold(fs, replaced);
    return err;
}

/* --- either ----------------------------------------------------------------------------------- */

/* Finds the file or directory that has the new name. The kernel has just looked it up, and that
 * result will do unless it was lost; but if nothing may be replaced, the cluster is asked again. */
static int find_target(struct fs *fs, struct caller *who, const struct name *to, bool noreplace,
                       struct found *out)
{
    int err = noreplace ? -EAGAIN
                        : looked_take(&fs->looked, who->pid, buf_span(&to->file), core_now_us(),
                                      &out->kind);

    return err == -EAGAIN ? fs_find_again(fs, who, to, out, NULL) : err;
}

/* *read: may get the source, if that is a file; for read_result_fini(). */
static int rename_names(struct fs *fs, struct caller *who, const struct name *from,
                        const struct name *to, bool noreplace, bool same_name,
                        struct read_result *read)
{
    struct found source, target;
    struct move m;
    int err = fs_find_again(fs, who, from, &source, read);
    int there;

    if (err < 0)
        return err;
    if (source.kind == INODE_DIR && same_name) {
        err = fs_rename_is_resumed(fs, who, from, to);
        if (err > 0)
            return fs_rename_dir(fs, who, from->dir, buf_span(&from->subdir), buf_span(&to->prefix),
                                 false, true);
        if (err < 0)
            return err;
    }
    there = find_target(fs, who, to, noreplace, &target);
    if (there < 0 && there != -ENOENT)
        return there;
    if (there == 0 && noreplace)
        return -EEXIST;
    if (there == 0 && source.kind != target.kind)
        return source.kind == INODE_DIR ? -ENOTDIR : -EISDIR;
    if (source.kind == INODE_DIR && to->subdir_err < 0)
        return to->subdir_err;
    if (source.kind == INODE_DIR)
        return fs_rename_dir(fs, who, from->dir, buf_span(&from->subdir), buf_span(&to->subdir),
                             noreplace, false);
    m = (struct move){.over = noreplace ? MOVE_OVER_NOTHING : MOVE_OVER_ANY,
                      .version = source.version,
                      .size = source.meta.size,
                      .read = read};
    return rename_file(fs, who, from, to, &m);
}

int fs_rename(struct fs *fs, struct caller *who, uint64_t parent, const char *text,
              uint64_t new_parent, const char *new_text, bool noreplace)
{
    struct read_result read = {0};
    struct name from, to;
    bool same_name;
    int err = names_resolve(fs, who, parent, text, &from, new_parent, new_text, &to);

    if (err < 0)
        return err;
    same_name = strcmp(text, new_text) == 0;
    err = fs_check_dir(fs, who, to.dir);
    if (err == 0 && (from.dir != to.dir || !same_name))
        err = rename_names(fs, who, &from, &to, noreplace, same_name, &read);
    if (err == 0) {
        dirtime_touch(fs, from.dir);
        dirtime_touch(fs, to.dir);
        looked_created(&fs->looked, who->pid, core_now_us());
    }
    read_result_fini(&read);
    name_fini(fs, &to);
    name_fini(fs, &from);
    return err;
}
