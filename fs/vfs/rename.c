/*
 * rename.c - renames files; rename_dir.c moves directories.
 *
 * If several callers move one key at the same time, exactly one gets it; the others fail with
 * -ENOENT.
 */
#include "fs/vfs/impl.h"

#include <errno.h>
#include <string.h>

#include "common/proto/rename_note.h"
#include "fs/core/dirtime.h"
#include "fs/core/marker.h"
#include "fs/file/file.h"
#include "fs/vfs/place.h"

/* --- the key ---------------------------------------------------------------------------------- */

/* What may be replaced under the new name. */
enum replacing { REPLACE_ANY, REPLACE_NOTHING, REPLACE_KNOWN };

struct renaming {
    struct span from, to;
    enum replacing replacing;
    uint64_t source_id, target_id; /* record_file_id() that they must have; a source of 0: any */

    /* Of the last try: */
    uint64_t moved_id, replaced_id; /* 0: nothing was */
    struct file_move result;
};

static int check_source(void *ctx, const struct record *source)
{
    const struct renaming *r = ctx;

    return r->source_id == 0 || r->source_id == record_file_id(source) ? 0 : -ESTALE;
}

static int edit_target(void *ctx, const struct record *source, const struct record *target,
                       struct record *next)
{
    struct renaming *r = ctx;

    r->result.from_value_id = record_value_id(source);
    r->moved_id = record_file_id(source);
    next->ctime_ns = attr_now_ns();
    if (!record_is_live(target))
        return 0;
    r->replaced_id = record_file_id(target);
    if (r->replacing == REPLACE_KNOWN && r->replaced_id != r->target_id)
        return -ESTALE;
    return r->replacing == REPLACE_NOTHING ? -EEXIST : 0;
}

/* The caller unrefs r->result.snapshot. */
static int rename_key(struct fs *fs, struct caller *who, struct renaming *r)
{
    struct rename_args args = {
        .from = r->from, .to = r->to, .check = check_source, .edit = edit_target, .ctx = r};
    struct write_result res = {0};
    int err;

    r->result.mark = cache_mark(fs->inodes, r->to, r->to);
    err = core_rename(fs, who, &args, &res);
    if (err == 0 && res.rec_is != WRITE_SUPERSEDED) {
        r->result.to = found_of_record(&fs->defaults, &res.rec.rec, INODE_FILE, SOURCE_WRITE);
        r->result.snapshot = snapshot_ref(res.snapshot);
    }
    write_result_fini(&res);
    return err == -EAGAIN ? -EHOSTDOWN : err;
}

/* --- a file ----------------------------------------------------------------------------------- */

/* Holds the files of both names, in the order of their inodes' ids. Either may be NULL. */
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

/* If another mount had renamed or replaced the file of f before, its inode stays behind. */
static int move_inode(struct fs *fs, struct file *f, const struct renaming *r)
{
    struct inode *in = f != NULL ? file_inode(f) : NULL;
    bool same = in != NULL && may_be_file(fs, in, r->moved_id);
    int err = inode_move(fs->inodes, same ? in : NULL, r->from, r->to);

    if (same)
        file_moved(fs, f, r->to, &r->result);
    else if (in != NULL)
        kernel_revoke_misplaced(fs->inodes, in, r->to);
    return err;
}

/*
 * The kernel has checked the caller's rights against the files that it knows. That must hold for
 * the source on the first try, which it can repeat; in a sticky directory, always and for both.
 */
static void expect_files(struct fs *fs, struct caller *who, const struct name *from,
                         const struct name *to, struct file *moved, struct file *replaced,
                         struct renaming *r)
{
    struct found found;

    if (moved != NULL && (fs_is_guarded_dir(fs, who, from->dir) ||
                          walks_retry(fs->walks, who, file_inode(moved)->id) == RETRY_NONE)) {
        found = inode_attrs(fs->inodes, file_inode(moved));
        r->source_id = found_file_id(&found);
    }
    if (r->replacing == REPLACE_ANY && fs_is_guarded_dir(fs, who, to->dir)) {
        found =
            replaced != NULL ? inode_attrs(fs->inodes, file_inode(replaced)) : (struct found){0};
        r->replacing = REPLACE_KNOWN;
        r->target_id = found_file_id(&found);
    }
}

/* Moves the key while the files of both names, which may be NULL, are held. */
static int rename_held(struct fs *fs, struct caller *who, struct renaming *r, struct file *moved,
                       struct file *replaced)
{
    bool pending = file_status(replaced).pending;
    int err = 0;

    if (pending && r->replacing == REPLACE_NOTHING)
        return -EEXIST;
    if (replaced != NULL) /* its handles keep the old contents */
        err = file_retain(fs, who, replaced);
    if (err == 0)
        err = rename_key(fs, who, r);
    if (err == 0)
        err = move_inode(fs, moved, r);
    /* Otherwise another mount had taken the file away from that name before. */
    if (err == 0 && replaced != NULL &&
        (pending || (r->replaced_id != 0 && may_be_file(fs, file_inode(replaced), r->replaced_id))))
        inode_set_state(fs->inodes, file_inode(replaced), INODE_UNLINKED);
    snapshot_unref(r->result.snapshot);
    return err == -ESTALE ? core_refuse(fs, who, 0) : err;
}

static int rename_file(struct fs *fs, struct caller *who, const struct name *from,
                       const struct name *to, bool noreplace)
{
    struct renaming r = {.from = buf_span(&from->file),
                         .to = buf_span(&to->file),
                         .replacing = noreplace ? REPLACE_NOTHING : REPLACE_ANY};
    struct file *moved = NULL, *replaced = NULL;
    int err;

    if (span_eq(r.from, r.to)) /* one file: its plain name, and the one it had while hidden */
        return 0;
    err = fs_file_to_hold(fs, r.from, &moved);
    if (err == 0)
        err = fs_file_to_hold(fs, r.to, &replaced);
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
    expect_files(fs, who, from, to, moved, replaced, &r);
    err = rename_held(fs, who, &r, moved, replaced);
    fs_unhold(fs, moved);
    fs_unhold(fs, replaced);
    return err;
}

/* --- either ----------------------------------------------------------------------------------- */

static int find_name(struct fs *fs, struct caller *who, const struct name *n, struct found *out)
{
    return fs_find_pending(fs, n, out) ? 0 : name_prepare(fs, who, n, out);
}

/* Finds the file or directory that has the new name. The kernel has just looked it up, and that
 * result will do unless it was lost; but if nothing may be replaced, the cluster is asked again. */
static int find_target(struct fs *fs, struct caller *who, const struct name *to, bool noreplace,
                       struct found *out)
{
    struct lookup_result looked;

    if (noreplace || !walks_take_lookup(fs->walks, who, buf_span(&to->file), &looked))
        return find_name(fs, who, to, out);
    *out = looked.found;
    return looked.id != 0 ? 0 : -ENOENT;
}

static int rename_names(struct fs *fs, struct caller *who, const struct name *from,
                        const struct name *to, bool noreplace)
{
    struct found source, target;
    int err = find_name(fs, who, from, &source);
    int there;

    if (err < 0)
        return err;
    there = find_target(fs, who, to, noreplace, &target);
    if (there < 0 && there != -ENOENT)
        return there;
    if (there == 0 && noreplace)
        return -EEXIST;
    if (there == 0 && source.kind != target.kind)
        return source.kind == INODE_DIR ? -ENOTDIR : -EISDIR;
    if (source.kind == INODE_FILE)
        return rename_file(fs, who, from, to, noreplace);
    return to->subdir_err < 0 ? to->subdir_err
                              : fs_rename_dir(fs, who, from, to, &source, noreplace);
}

/* Leaves both directories, and only then asks whether one of them has moved. */
static int leave_both(struct fs *fs, struct caller *who, struct name *from, struct name *to,
                      int err)
{
    struct inode *dir = inode_ref(fs->inodes, to->dir);
    struct buf prefix = to->prefix;

    to->prefix = (struct buf){0};
    name_fini(fs, to);
    err = name_leave(fs, who, from, REACH_NAME, err);
    if (err == 0 || err == -ENOENT) {
        /* A file that was moved into a directory that has left is taken along. */
        int moved =
            place_recheck(fs, who, dir, buf_span(&prefix), err == 0 ? REACH_HANDLE : REACH_NAME);

        err = err < 0 && moved < 0 ? moved : err;
    }
    buf_fini(&prefix);
    inode_put(fs->inodes, dir);
    return err;
}

int fs_rename(struct fs *fs, struct caller *who, uint64_t parent, const char *text,
              uint64_t new_parent, const char *new_text, bool noreplace)
{
    struct name from, to;
    int err;

    do {
        err = fs_check_dir(fs, who, parent);
        if (err == 0 && new_parent != parent)
            err = fs_check_dir(fs, who, new_parent);
        if (err == 0)
            err = names_resolve(fs, who, parent, text, &from, new_parent, new_text, &to);
        if (err < 0)
            return err;
        if (from.dir != to.dir || strcmp(text, new_text) != 0)
            err = rename_names(fs, who, &from, &to, noreplace);
        if (err == 0) {
            dirtime_touch(fs, from.dir);
            dirtime_touch(fs, to.dir);
            walks_created(fs->walks, who);
        }
        err = leave_both(fs, who, &from, &to, err == -EAGAIN ? -EHOSTDOWN : err);
    } while (err == -EAGAIN);
    return err;
}
