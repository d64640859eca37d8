/* change.c - changes the record that holds the attributes of a file or directory, see change.h. */
#include "fs/vfs/change.h"

#include "common/proto/attrs/acl.h"
#include "fs/core/dirtime.h"
#include "fs/core/marker.h"
#include "fs/vfs/place.h"

struct changing {
    struct fs *fs;
    struct inode *in;
    const struct record_change *change;
    const struct caller *user;  /* whose rights depend on the attributes; else NULL */
    struct meta checked;        /* by which the change was allowed */
    struct meta unflushed;      /* the same with the changes that wait in the open file */
    struct dirtime_joined time; /* that the last try took along */
    struct buf xattrs;
};

/* True if the new mode may take away a right of the user, who is not known to be the owner. */
static bool may_restrict(const struct caller *user, uint32_t old_mode, uint32_t new_mode)
{
    uint32_t write_bits = S_IWGRP | S_IWOTH | (user->is_mapped ? S_IWUSR : 0);
    bool toggles_acl = !(old_mode & S_IRWXG) != !(new_mode & S_IRWXG); /* acl_permission_check() */

    return (old_mode & ~new_mode & write_bits) || (new_mode & ~old_mode & S_ISVTX) || toggles_acl;
}

/* True if the change is allowed by the attributes `now`, provided that it was by the old ones. */
static bool keeps_rights(const struct changing *c, const struct meta *old, const struct meta *now)
{
    const struct attr_change *attrs = c->change->attrs;
    bool is_for_owner = attrs != NULL && (attrs->set & (CHANGE_MODE | CHANGE_UID | CHANGE_GID));

    return old->uid == now->uid && old->gid == now->gid &&
           (is_for_owner || !may_restrict(c->user, old->mode, now->mode));
}

static bool is_still_allowed(const struct changing *c, const struct meta *now)
{
    return c->user == NULL || (!c->user->is_mapped && c->user->uid == now->uid) ||
           keeps_rights(c, &c->checked, now) || keeps_rights(c, &c->unflushed, now);
}

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    struct changing *c = ctx;
    const struct record_change *change = c->change;
    bool dir = c->in->kind == INODE_DIR, live = record_is_live(cur);
    struct meta m = live ? meta_of_record(&c->fs->defaults, cur, dir)
                         : meta_of_implicit_dir(&c->fs->defaults, attr_now_ns());
    int64_t old_ctime_ns = m.ctime_ns;
    enum mtime_origin origin;
    int err;

    (void)cur_value;
    if (!live && !dir)
        return -ENOENT;
    if (dir && dir_check_marker(c->fs, c->in, next->key, cur) < 0)
        return LOOK_AGAIN;
    if (live && !is_still_allowed(c, &m))
        return -ESTALE;
    next->same_value = live;
    if (dir)
        (void)dirtime_join(c->fs, c->in, cur->version, &m, &c->time);
    origin = change->attrs != NULL && (change->attrs->set & CHANGE_MTIME) ? MTIME_SET
                                                                          : meta_mtime_origin(&m);
    buf_set(&c->xattrs, cur->attrs);
    if (change->attrs != NULL)
        meta_apply(&m, change->attrs);
    if (change->attrs != NULL && !dir) /* meta_touch() needs the clock's time in a directory */
        m.ctime_ns = ctime_next(old_ctime_ns, core_change_time(c->fs, change->attrs->ctime_ns));
    if (change->attrs != NULL && !dir && (change->attrs->set & (CHANGE_UID | CHANGE_GID)))
        xattr_remove(&c->xattrs, CAPABILITY_ATTR);
    err = change->edit != NULL ? change->edit(change->ctx, cur, &c->xattrs, &m) : 0;
    if (dir)
        m.ctime_ns = dir_ctime_showing(origin, m.mtime_ns, m.ctime_ns);
    acl_apply_mode(&c->xattrs, m.mode);
    if (change->attrs != NULL)
        meta_to_record(&m, &next->rec);
    next->rec.attrs = buf_span(&c->xattrs);
    return err < 0 ? err : c->xattrs.err;
}

/* LOOK_AGAIN: the directory has left its key, or is about to. */
static int change_marker(struct changing *c, struct caller *who, struct write_args *args)
{
    struct fs *fs = c->fs;
    struct cache_mark mark = cache_mark(fs->inodes, args->key, args->key);
    struct write_result res = {0};
    int err;

    args->exempt = true; /* the directory exists already, even if it has no marker yet */
    err = key_is_marker(args->key) ? core_write(fs, who, args, &res) : -EOPNOTSUPP;
    if (err == 0)
        dir_stored(fs, c->in, args->key, &res, &mark);
    if (err == 0 && res.rec_is == WRITE_AS_DRAFTED)
        dirtime_joined(fs, c->in, &c->time, res.rec.rec.version);
    write_result_fini(&res);
    return err;
}

static int change_file(struct changing *c, struct caller *who, enum reach reach,
                       const struct write_args *args)
{
    struct file *f;
    int err = file_get(c->fs, c->in, &f);

    if (err < 0)
        return err;
    if (file_status(f).in_use)
        c->unflushed = file_status(f).meta;
    err = file_hold(who, f); /* a commit under way would bring back the old attributes */
    if (err == 0) {
        err = bound_write(c->fs, who, c->in, reach, args);
        if (err == 0 && c->change->attrs != NULL)
            file_attrs_changed(f, c->change->attrs);
        file_unhold(f);
    }
    if (err == -ESTALE && c->user != NULL) {
        inode_invalidate(c->fs->inodes, c->in, VALID_CACHED);
        err = core_refuse(c->fs, who, c->in);
    }
    file_put(c->fs, f);
    return err;
}

static int change_entered(struct changing *c, struct caller *who, enum reach reach)
{
    struct write_args args = {.edit = edit, .ctx = c};
    struct key_use k;
    int err = key_enter(c->fs, who, c->in, &k);

    args.key = buf_span(&k.key);
    if (c->in->kind == INODE_FILE && (err == 0 || err == -ENOENT))
        err = change_file(c, who, reach, &args);
    else if (err == 0)
        err = change_marker(c, who, &args);
    key_leave(c->fs, &k);
    buf_fini(&c->xattrs);
    return err;
}

static int change_subdir(struct changing *c, struct caller *who, enum reach reach)
{
    int err = place_check(c->fs, who, c->in, reach);

    if (err == 0)
        err = change_entered(c, who, reach);
    if (err == LOOK_AGAIN && (err = place_refresh(c->fs, who, c->in, reach)) == 0)
        err = change_entered(c, who, reach);
    return err == LOOK_AGAIN ? -EBUSY : err;
}

int change_store(struct fs *fs, struct caller *who, struct inode *in, enum reach reach,
                 const struct record_change *change)
{
    bool checks = fs->checks_permissions && reach != REACH_HANDLE && !caller_is_root(who);
    struct meta known = inode_attrs(fs->inodes, in).meta;
    struct changing c = {.fs = fs,
                         .in = in,
                         .change = change,
                         .user = checks ? who : NULL,
                         .checked = known,
                         .unflushed = known};
    struct found found;
    bool may_be_gone;
    int err;

    if (in->kind == INODE_FILE)
        return change_entered(&c, who, reach);
    if (root_is_top(fs, in))
        return root_change(fs, who, in, change->attrs, change->edit, change->ctx);
    if (in->id == INODE_ROOT)
        return change_subdir(&c, who, reach);
    /* Without a number to check, the edit would bring a removed directory back. */
    may_be_gone = inode_is_gone(in) ||
                  (inode_recall(fs->inodes, in, VALID_CACHED, 0, &found) != ATTRS_VALID &&
                   found.meta.ino == 0);
    err = may_be_gone ? LOOK_AGAIN : change_entered(&c, who, reach);
    while (err == LOOK_AGAIN) {
        err = place_refresh(fs, who, in, reach);
        if (err == 0)
            err = change_entered(&c, who, reach);
    }
    return err;
}
