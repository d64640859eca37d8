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

/* True unless the inode is known to stand for another file than `id`. */
static bool may_be_file(struct fs *fs, struct inode *in, uint64_t id)
{
    struct found found = inode_attrs(fs->inodes, in);

    return id == 0 || found.meta.ino == 0 || found_file_id(&found) == id;
}

int fs_move_inode(struct fs *fs, struct file *f, const struct move *m, const struct moved *result)
{
    struct inode *in = f != NULL ? file_inode(f) : NULL;
    bool same = in != NULL && may_be_file(fs, in, result->file_id);
    int err = inode_move(fs->inodes, same ? in : NULL, m->from, m->to);

    if (same)
        file_moved(fs, f, m->to, &result->file);
    else if (in != NULL)
        kernel_revoke_misplaced(fs->inodes, in, m->to);
    return err;
}

/*
 * The kernel has checked the caller's rights against the files that it knows. That must hold for
 * the source on the first try, which it can repeat; in a sticky directory, always and for both.
 */
static void expect_files(struct fs *fs, struct caller *who, const struct name *from,
                         const struct name *to, struct file *moved, struct file *replaced,
                         struct move *m)
{
    struct found found;

    if (moved != NULL && (fs_is_guarded_dir(fs, who, from->dir) ||
                          walks_retry(fs->walks, who, file_inode(moved)->id) == RETRY_NONE)) {
        found = inode_attrs(fs->inodes, file_inode(moved));
        m->source_id = found_file_id(&found);
    }
    if (m->over == MOVE_OVER_ANY && fs_is_guarded_dir(fs, who, to->dir)) {
        found =
            replaced != NULL ? inode_attrs(fs->inodes, file_inode(replaced)) : (struct found){0};
        m->over = MOVE_OVER_KNOWN;
        m->target_id = found_file_id(&found);
    }
}

/* Moves the key while the files of both names, which may be NULL, are held. */
static int rename_held(struct fs *fs, struct caller *who, const struct move *m, struct file *moved,
                       struct file *replaced)
{
    bool pending = file_status(replaced).pending;
    struct moved result = {0};
    int err = 0;

    if (pending && m->over == MOVE_OVER_NOTHING)
        return -EEXIST;
    if (replaced != NULL) /* its handles keep the old contents */
        err = file_retain(fs, who, replaced);
    if (err == 0)
        err = key_move(fs, who, m, &result);
    if (err == -ESTALE || (err == -EEXIST && m->over == MOVE_OVER_KNOWN))
        return core_refuse(fs, who, 0);
    if (err == 0)
        err = fs_move_inode(fs, moved, m, &result);
    /* Otherwise another mount had taken the file away from that name before. */
    if (err == 0 && replaced != NULL &&
        (pending || (result.replaced && may_be_file(fs, file_inode(replaced), result.replaced_id))))
        inode_set_state(fs->inodes, file_inode(replaced), INODE_UNLINKED);
    snapshot_unref(result.file.snapshot);
    return err;
}

/* m: all but the keys is set. */
static int rename_file(struct fs *fs, struct caller *who, const struct name *from,
                       const struct name *to, struct move *m)
{
    struct span old = buf_span(&from->file), new = buf_span(&to->file);
    struct file *moved = NULL, *replaced = NULL;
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
        m->size = file_status(moved).meta.size;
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
    expect_files(fs, who, from, to, moved, replaced, m);
    err = rename_held(fs, who, m, moved, replaced);
    fs_unhold(fs, moved);
    fs_unhold(fs, replaced);
    return err;
}

/* --- either ----------------------------------------------------------------------------------- */

static int find_name(struct fs *fs, struct caller *who, const struct name *n, struct found *out,
                     struct read_result *read)
{
    return fs_find_pending(fs, n, out) ? 0 : name_read(fs, who, n, out, read);
}

/* Finds the file or directory that has the new name. The kernel has just looked it up, and that
 * result will do unless it was lost; but if nothing may be replaced, the cluster is asked again. */
static int find_target(struct fs *fs, struct caller *who, const struct name *to, bool noreplace,
                       struct found *out)
{
    struct lookup_result looked;

    if (noreplace || !walks_take_lookup(fs->walks, who, buf_span(&to->file), &looked))
        return find_name(fs, who, to, out, NULL);
    *out = looked.found;
    return looked.id != 0 ? 0 : -ENOENT;
}

/* *read: may get the source, if that is a file; for read_result_fini(). */
static int rename_names(struct fs *fs, struct caller *who, const struct name *from,
                        const struct name *to, bool noreplace, bool same_name,
                        struct read_result *read)
{
    struct found source, target;
    struct move m;
    int err = find_name(fs, who, from, &source, read);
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
    err = fs_check_dir_exists(fs, who, to.dir);
    if (err == 0 && (from.dir != to.dir || !same_name))
        err = rename_names(fs, who, &from, &to, noreplace, same_name, &read);
    if (err == 0) {
        dirtime_touch(fs, from.dir);
        dirtime_touch(fs, to.dir);
        walks_created(fs->walks, who);
    }
    read_result_fini(&read);
    name_fini(fs, &to);
    name_fini(fs, &from);
    return err;
}
