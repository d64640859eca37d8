/*
 * link.c - hard links and nameless files.
 *
 * The inode of a file with several names is INODE_SHARED: its key is that of the home, lookups find
 * it by number, and the kernel caches none of its names. So a name is removed or renamed without
 * regard to the inode, which only learns how many are left.
 */
#include "fs/vfs/impl.h"

#include <errno.h>
#include <inttypes.h>

#include "fs/core/dirtime.h"
#include "fs/vfs/place.h"

/* --- adding a name ---------------------------------------------------------------------------- */

/* Tells the held file of the record that a link has left. */
static int take_result(struct fs *fs, struct file *f, struct span to,
                       const struct write_result *res, const struct cache_mark *mark)
{
    struct span home = res->home.len > 0 ? buf_span(&res->home) : to;
    struct file_move move = {
        .from_value_id = record_value_id(&res->rec.rec),
        .to = found_of_record(&fs->defaults, &res->rec.rec, INODE_FILE, SOURCE_WRITE),
        .snapshot = res->snapshot,
        .mark = {.clock = mark->clock}};
    int err = inode_share(fs->inodes, file_inode(f), home);

    if (err == 0 && move.to.group != 0)
        file_moved(fs, f, home, &move);
    return err;
}

int fs_link_key(struct fs *fs, struct caller *who, struct file *f, struct span to)
{
    struct inode *in = file_inode(f);
    struct write_result res = {0};
    struct link_args args = {.to = to};
    struct cache_mark mark = cache_mark(fs->inodes, to, to);
    struct buf from = {0};
    struct found file;
    int err = file_flush(fs, who, f); /* so that the new name shows what is seen here */

    if (err == 0)
        err = file_hold(who, f);
    if (err < 0)
        return err == -ESTALE ? -ENOENT : err;
    file = inode_attrs(fs->inodes, in);
    args.file = found_file_id(&file);
    args.number = meta_new(file.meta.mode, 0, 0, 0, 0).ino | file.meta.rdev;
    err = inode_key(fs->inodes, in, &from);
    args.from = buf_span(&from);
    if (err == 0)
        err = core_link(fs, who, &args, &res);
    if (err == 0)
        err = take_result(fs, f, to, &res, &mark);
    file_unhold(f);
    write_result_fini(&res);
    buf_fini(&from);
    return err;
}

/* Stores a file from O_TMPFILE under its first name. */
static int publish(struct fs *fs, struct caller *who, struct file *f, struct span key)
{
    struct inode *in = file_inode(f);
    int err = inode_name(fs->inodes, in, key);

    if (err == 0)
        err = file_publish(fs, who, f);
    if (err == 0 && place_confirm(fs, who, key) == -ENOENT) {
        inode_set_state(fs->inodes, in, INODE_STALE);
        return -ENOENT;
    }
    return err;
}

static int link_entered(struct fs *fs, struct caller *who, struct inode *in, const struct name *n)
{
    /* Otherwise the kernel may have cached the old name, which may be another file's by now. */
    bool looked_up = walks_has_found(fs->walks, who, in->id);
    struct found pending;
    struct lookup_result looked;
    struct file *f;
    int err = n->file_err < 0 ? n->file_err : fs_take_free_name(fs, who, n, &looked);

    if (err == 0)
        err = file_get(fs, in, &f);
    if (err != 0)
        return err;
    if (fs_find_pending(fs, n, &pending))
        err = -EEXIST;
    else if (file_status(f).nameless)
        err = publish(fs, who, f, buf_span(&n->file));
    else if (!core_has_format_3(fs, "hard links"))
        err = -EPERM; /* which programs take for "not supported" */
    else if (looked_up || (err = bound_check(fs, who, in, REACH_OPEN)) == 0)
        err = fs_link_key(fs, who, f, buf_span(&n->file));
    if (err == -ENOENT && !looked_up && !walks_has_refused(fs->walks, who))
        err = core_refuse(fs, who, in->id);
    file_put(fs, f);
    return err;
}

int fs_link(struct fs *fs, struct caller *who, uint64_t id, uint64_t parent, const char *text,
            struct fs_entry *out)
{
    struct inode *in = inode_get(fs->inodes, id);
    struct name n;
    int err = in == NULL ? -ESTALE : in->kind == INODE_DIR ? -EPERM : fs_check_dir(fs, who, parent);

    if (err == 0)
        err = name_resolve(fs, who, parent, text, &n);
    if (err != 0) {
        inode_put(fs->inodes, in);
        return err;
    }
    err = link_entered(fs, who, in, &n);
    if (err == 0) {
        struct found file = inode_attrs(fs->inodes, in);

        dirtime_touch(fs, n.dir);
        walks_created(fs->walks, who);
        walks_end(fs->walks, who);
        name_leave_named(fs, who, &n, found_file_id(&file));
        *out = (struct fs_entry){.id = inode_count_lookup(fs->inodes, in)};
        fs_show(fs, who, in, &out->st);
    } else {
        name_fini(fs, &n);
    }
    inode_put(fs->inodes, in);
    return err;
}

/* --- a file without a name -------------------------------------------------------------------- */

int fs_make_nameless(struct fs *fs, struct caller *who, uint64_t parent, struct found *made,
                     struct inode **out)
{
    struct inode *dir = inode_get(fs->inodes, parent);
    struct buf xattrs = {0}, key = {0};
    int err = dir != NULL ? fs_check_dir(fs, who, parent) : -EROFS;

    if (err == 0)
        err = fs_inherit(fs, who, dir, &made->meta, &xattrs);
    if (err == 0)
        err = inode_key(fs->inodes, dir, &key);
    /* Large writes are staged on the replicas of some key that the token may write. */
    buf_addf(&key, "#%" PRIx64, made->meta.ino);
    if (err == 0)
        err = key.err < 0 ? key.err : key_check(buf_span(&key));
    if (err == 0)
        err = inode_add_nameless(fs->inodes, buf_span(&key), made, out);
    if (err == 0)
        inode_keep_xattrs(fs->inodes, *out, NULL, buf_span(&xattrs));
    buf_fini(&key);
    buf_fini(&xattrs);
    inode_put(fs->inodes, dir);
    return err;
}
