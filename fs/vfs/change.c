/* change.c - changes the record that holds the attributes of a file or directory, see change.h. */
#include "fs/vfs/change.h"

#include <errno.h>

#include "fs/file/file.h"

int change_begin(struct record_change *c, const struct record *cur, struct draft *next)
{
    bool dir = c->in->kind == INODE_DIR;

    c->prev = cur->version;
    if (!record_is_live(cur) && !dir)
        return -ENOENT;
    next->same_value = record_is_live(cur);
    c->made = record_is_live(cur) ? meta_of_record(&c->fs->defaults, cur, dir)
                                  : meta_of_implicit_dir(&c->fs->defaults, attr_now_ns());
    if (dir)
        (void)dirtime_join(c->fs, c->in, cur->version, &c->made, &c->time);
    else if ((c->made.mode & S_IFMT) != inode_type(c->fs->inodes, c->in))
        return -ESTALE; /* another mount has replaced it, perhaps by a symlink to follow */
    return 0;
}

/* Notes what a directory's new record says of it. */
static void dir_changed(const struct record_change *c, struct found *out)
{
    out->has_marker = true;
    out->shadows = inode_dir_facts(c->fs->inodes, c->in).shadows;
    inode_set_dir(c->fs->inodes, c->in, out);
    dirtime_joined(c->fs, c->in, &c->time, out->version);
}

int change_store(struct record_change *c, struct caller *who, edit_fn *edit, void *ctx,
                 const struct attr_change *ch, struct found *out)
{
    struct fs *fs = c->fs;
    struct write_args args = {.edit = edit, .ctx = ctx};
    struct write_result res = {0};
    struct file *f = inode_file(fs->inodes, c->in);
    struct follow_mark mark = {0};
    struct key_use k;
    bool sure; /* the record that is stored was made by the last try */
    bool held = false;
    int err = key_enter(fs, who, c->in, &k);

    args.key = buf_span(&k.key);
    if (err == 0 && c->in->kind == INODE_DIR && !prefix_is_marker(args.key))
        err = -EOPNOTSUPP;
    if (err == 0 && f != NULL) { /* a store under way would bring back the old attributes */
        err = file_hold(who, f);
        held = err == 0;
    }
    if (err == 0) {
        mark = follow_mark(fs->follow, args.key, args.key);
        err = core_write(fs, who, &args, &res);
    }
    sure = err == 0 && res.rec_is == WRITE_AS_DRAFTED;
    if (err == 0)
        *out = (struct found){.kind = c->in->kind,
                              .meta = c->made,
                              .version = sure ? res.rec.rec.version : BALLOT_NONE};
    if (err == 0 && f != NULL)
        file_set_meta(f, ch, &out->meta, sure ? c->prev : BALLOT_NONE, out->version);
    if (sure && c->in->kind == INODE_DIR)
        dir_changed(c, out);
    if (sure)
        follow_keep_own(fs->follow, c->in, args.key, out, &mark);
    write_result_fini(&res);
    if (held)
        file_unhold(f);
    file_put(fs, f);
    key_leave(fs, &k);
    return err;
}
