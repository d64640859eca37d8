/*
 * rename_dir.c - moves a directory. The client does the work (common/client/move/move.h); calls of
 * this mount stay out of the directory meanwhile, and its inodes move when all keys have.
 */
#include "fs/vfs/impl.h"

#include <stdio.h>
#include <stdlib.h>

#include "common/base/log.h"
#include "fs/core/dirtime.h"
#include "fs/core/marker.h"
#include "fs/file/bound.h"

static int store_file(void *arg, struct caller *helper, struct file *f)
{
    (void)arg;
    return fs_store_for_rename(helper, f);
}

/* Stores all open files below prefix, so that the records that move have what is seen here. */
static int store_tree(struct fs *fs, struct caller *who, struct span prefix)
{
    return files_run_parallel(who, file_list(fs, &prefix),
                              (struct file_job){.selects = file_is_unstored, .run = store_file});
}

static bool is_open_and_linked(void *, struct file *f)
{
    return file_inode(f)->state == INODE_LINKED && file_status(f).in_use;
}

static int find_file(void *fs, struct caller *helper, struct file *f)
{
    struct read_result res = {0};
    struct found found;
    int err = bound_read(fs, helper, file_inode(f), REACH_HANDLE, (struct read_args){0}, &res,
                         &found);

    read_result_fini(&res);
    return err == -ENOENT || err == -ESTALE ? 0 : err;
}

/*
 * A deferred move names no files, so those that another mount has renamed before the delegation
 * must leave first. The cache of keys answers for the others.
 */
static int find_open_files(struct fs *fs, struct caller *who, struct span prefix)
{
    return files_run_parallel(who, file_list(fs, &prefix),
                              (struct file_job){is_open_and_linked, find_file, fs});
}

static int compare_ids(const void *a, const void *b)
{
    return memcmp(a, b, sizeof(uint64_t));
}

/*
 * Another mount may have renamed an open file just before, and only its old key has the forward. So
 * an inode gets the new key only if this move has renamed its file. Any other finds its own way.
 */
static void leave_unmoved_files(struct fs *fs, struct span prefix, struct buf *moved)
{
    struct file_list all = file_list(fs, &prefix);
    size_t n = moved->len / sizeof(uint64_t);

    if (n > 0)
        qsort(moved->data, n, sizeof(uint64_t), compare_ids);
    for (struct file *f; (f = file_next(&all)) != NULL;) {
        struct inode *in = file_inode(f);

        if (is_open_and_linked(NULL, f) &&
            (n == 0 || bsearch(&in->id, moved->data, n, sizeof(uint64_t), compare_ids) == NULL)) {
            inode_set_state(fs->inodes, in, INODE_DISPLACED);
            inode_track(fs->inodes, in);
        }
    }
}

/* The inode of an empty directory that is exchanged waits under a key that nothing else has. */
static int move_inodes(struct fs *fs, struct inode *dir, const struct move_args *args)
{
    struct inode_table *t = fs->inodes;
    struct inode *other =
        args->successor == SUCCESSOR_MARKER ? inode_find(t, args->to, INODE_DIR) : NULL;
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

struct measurement {
    struct fs *fs;
    struct caller *who;
    struct usage_change change;
};

static int add_entry(void *ctx, const struct entry *e)
{
    struct measurement *m = ctx;
    struct found file = found_of_file_entry(&m->fs->defaults, e);

    m->change.amount = usage_plus(m->change.amount, meta_usage(&file.meta));
    return space_check_quotas(m->fs->space, m->who, &m->change);
}

/* Nothing stops a move once it is committed, so a directory that enters a quota is listed first. */
static int move_if_room(struct fs *fs, struct caller *who, struct move_args *args,
                        struct inode *const parents[2], struct moved_files *moved)
{
    struct measurement m = {fs, who, {.key = args->to, .from = args->from}};
    int err = 0;

    if (space_enters_quota(fs->space, who, args->from, args->to))
        err = core_each_key(fs, who, args->from, add_entry, &m);
    if (err == 0)
        err = space_reserve(fs->space, who, &m.change);
    if (err < 0)
        return err;
    err = core_move(fs, who, args, parents, moved);
    if (err < 0)
        space_release(fs->space, &m.change);
    return err;
}

static int move_alone(struct fs *fs, struct caller *who, struct inode *dir, struct move_args *args,
                      struct inode *const parents[2])
{
    int err = fs_has_pending(fs, args->to) ? -ENOTEMPTY : store_tree(fs, who, args->from);
    struct moved_files moved = {0};

    if (err == 0 && core_owns_key(fs, args->from))
        err = find_open_files(fs, who, args->from);
    else
        args->deferral = DEFER_NEVER;
    if (err == 0)
        err = dir_keep(fs, who, dir);
    if (err == 0)
        err = move_if_room(fs, who, args, parents, &moved);
    if (err == 0 && moved.is_known)
        leave_unmoved_files(fs, args->from, &moved.ids);
    buf_fini(&moved.ids);
    if (err == 0)
        return move_inodes(fs, dir, args);
    if (who->call == CALL_RENAME && who->answer_early == NULL) {
        log_event(EVENT_MOVE_UNFINISHED, "from=%s error=%s",
                  log_quote(args->from.data, args->from.len), strerrorname_np(-err));
        inode_set_state(fs->inodes, err == -ENOTEMPTY ? dir : NULL, INODE_STALE);
        kernel_name_moved(fs->inodes, args->from, args->to, false);
        kernel_revoke_new_name(fs->inodes, dir, args->to);
    }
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
        err = -ESTALE; /* the kernel would move its entry of another directory */
    else
        err = dir_keep(fs, who, from->dir);
    if (err == 0)
        err = dir_moves_begin(&fs->moves, who, &move, args.from);
    if (err == 0) {
        who->moves = true;
        err = move_alone(fs, who, dir, &args, (struct inode *[]){from->dir, to->dir});
        who->moves = false;
        dir_moves_end(&fs->moves, &move);
    }
    inode_put(fs->inodes, dir);
    return err;
}

/* A file can take a directory's name only if none is hidden there. */
static int check_successor(const struct name *dir, const struct found *at_dir)
{
    return at_dir->facts & FOUND_HIDES_FILE ? -EINVAL : dir->file_err;
}

int fs_rename_dir(struct fs *fs, struct caller *who, const struct name *from, const struct name *to,
                  const struct found *source, unsigned flags)
{
    struct move_args args = {.number = source->meta.ino, .noreplace = flags & RENAME_NOREPLACE};
    struct record whiteout = {0};
    int err = 0;

    if (flags & RENAME_WHITEOUT) {
        struct meta m = fs_whiteout(who);

        meta_to_record(&m, &whiteout);
        args.successor = SUCCESSOR_WHITEOUT;
        args.leaves = &whiteout;
        err = check_successor(from, source);
    }
    return err < 0 ? err : move_dir(fs, who, from, to, args);
}

/* --- exchanging ------------------------------------------------------------------------------- */

static int exchange_with_file(struct fs *fs, struct caller *who, const struct name *dir,
                              const struct name *file, const struct found *at_dir,
                              const struct found *at_file)
{
    struct move_args args = {.number = at_dir->meta.ino, .successor = SUCCESSOR_FILE};
    struct cache_mark mark = cache_mark(fs->inodes, buf_span(&dir->file), buf_span(&dir->file));
    struct file *f = NULL;
    int err = check_successor(dir, at_dir);

    if (err == 0)
        err = fs_file_to_hold(fs, buf_span(&file->file), &f);
    if (err == 0)
        err = fs_store_for_rename(who, f);
    if (err == 0)
        err = move_dir(fs, who, dir, file, args);
    if (err == 0) {
        err = inode_move(fs->inodes, fs_inode_if(fs, f, at_file), buf_span(&file->file),
                         buf_span(&dir->file), &mark);
        kernel_name_moved(fs->inodes, buf_span(&file->file), buf_span(&dir->file), false);
    }
    file_put(fs, f);
    return err;
}

/* Moves a directory onto an empty one, whose marker takes its place. -ENOTEMPTY: it is not. */
static int exchange_with_empty(struct fs *fs, struct caller *who, const struct name *dir,
                               const struct name *empty, const struct found *at_dir)
{
    struct record_copy marker = {0};
    struct move_args args = {
        .number = at_dir->meta.ino, .successor = SUCCESSOR_MARKER, .leaves = &marker.rec};
    struct inode *in = inode_find(fs->inodes, buf_span(&empty->subdir), INODE_DIR);
    int err = dir_check_empty(fs, who, buf_span(&empty->subdir));

    /* The marker moves as it is read here, so a time that was stored later would be lost. */
    if (err == 0 && in != NULL)
        err = dirtime_store(fs, who, in);
    inode_put(fs->inodes, in);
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
