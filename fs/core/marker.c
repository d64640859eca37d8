/* marker.c - reads and changes the markers of directories. */
#include "fs/core/marker.h"

#include "fs/core/subdir.h"

/* --- reading ---------------------------------------------------------------------------------- */

static int peek(struct fs *fs, struct caller *who, struct span key, enum caching caching,
                struct record_copy *out)
{
    struct read_result res = {0};
    int err = core_read(fs, who, &(struct read_args){.key = key, .caching = caching}, &res);

    record_copy_fini(out);
    *out = res.rec;
    res.rec = (struct record_copy){0};
    read_result_fini(&res);
    return err;
}

int marker_peek(struct fs *fs, struct caller *who, struct span key, struct record_copy *out)
{
    return peek(fs, who, key, CACHE_IF_DEFERRING, out);
}

/* A marker that stays the same through a wait is left over from a move that was withdrawn. */
static int read_at_rest(struct fs *fs, struct caller *who, struct span key, enum caching caching,
                        struct record_copy *out)
{
    bool read_only = fs->read_only || cluster_is_read_only(fs->cluster);
    struct await_args args = {key, read_only ? AWAIT_READ_ONLY : AWAIT_OR_COMPLETE};
    struct ballot awaited = BALLOT_NONE;
    int err = peek(fs, who, key, caching, out);

    while (err == 0 && marker_is_moving(key, &out->rec) &&
           ballot_cmp(out->rec.version, awaited) != 0) {
        awaited = out->rec.version;
        err = cluster_await_move(fs->cluster, &args, who->waiter, &who->why);
        if (err == 0)
            err = peek(fs, who, key, caching, out);
        if (err == 0 && ballot_cmp(out->rec.version, awaited) != 0)
            cache_invalidate(fs->inodes, key); /* the feed may be behind */
    }
    return err;
}

int marker_read(struct fs *fs, struct caller *who, struct span key, struct record_copy *out)
{
    return read_at_rest(fs, who, key, CACHE_IF_DEFERRING, out);
}

int marker_read_forwards(struct fs *fs, struct caller *who, struct span key,
                         struct record_copy *out)
{
    return read_at_rest(fs, who, key, CACHE_NEVER, out);
}

int marker_check_listed(struct fs *fs, struct caller *who, const struct entry *e)
{
    struct record_copy marker = {0};
    int err = marker_read(fs, who, e->key, &marker);

    if (err == 0 && ballot_cmp(marker.rec.version, e->version) != 0)
        err = LOOK_AGAIN;
    record_copy_fini(&marker);
    return err;
}

int marker_await_ancestors(struct fs *fs, struct caller *who, struct span key)
{
    struct record_copy marker = {0};
    int err = 0;

    for (size_t len = fs_subdir(fs).len + 1; len < key.len && err == 0; len++) {
        if (key.data[len - 1] == '/')
            err = marker_read(fs, who, span_of(key.data, len), &marker);
    }
    record_copy_fini(&marker);
    return err;
}

int marker_check(struct span key, const struct record *marker, uint64_t number)
{
    bool is_other = number != 0 && (!record_is_live(marker) || marker->rdev != number);

    return is_other || marker_claim(key, marker).id != 0 ? -ESTALE : 0;
}

/* --- removing --------------------------------------------------------------------------------- */

struct taking {
    uint64_t number;
    struct record_copy *taken;
};

static int take_edit(void *ctx, const struct record *cur, struct value cur_value,
                     struct draft *next)
{
    const struct taking *t = ctx;
    int err = deletion_edit(NULL, cur, cur_value, next);

    if (err == 0)
        err = marker_check(next->key, cur, t->number);
    if (err == 0 && cur->size > 0)
        err = -ENOTEMPTY;
    record_copy_fini(t->taken);
    return err < 0 ? err : record_copy(cur, t->taken);
}

int marker_take(struct fs *fs, struct caller *who, struct span key, uint64_t number,
                struct record_copy *taken)
{
    struct write_args args = {
        .key = key, .edit = take_edit, .ctx = &(struct taking){number, taken}};
    struct write_result res = {0};
    int err = core_write(fs, who, &args, &res);

    write_result_fini(&res);
    return err;
}

struct giving {
    const struct record *marker;
    bool is_original; /* it is the very record that was deleted, not what a cache has of that */
};

/* Any change since the marker was given back would have advanced its ctime. */
static bool is_stand_in(const struct record *cur, const struct record *original)
{
    return cur->rdev != 0 && cur->rdev == original->rdev && cur->ctime_ns <= original->ctime_ns;
}

static int give_back_edit(void *ctx, const struct record *cur, struct value cur_value,
                          struct draft *next)
{
    const struct giving *g = ctx;
    const struct record *taken = g->marker;

    (void)cur_value;
    if (record_is_live(cur) && !(g->is_original && is_stand_in(cur, taken)))
        return -EEXIST;
    next->rec.mode = taken->mode;
    next->rec.uid = taken->uid;
    next->rec.gid = taken->gid;
    next->rec.rdev = taken->rdev;
    next->rec.mtime_ns = taken->mtime_ns;
    next->rec.ctime_ns = taken->ctime_ns;
    next->rec.atime_ns = taken->atime_ns;
    next->rec.attrs = taken->attrs;
    return 0;
}

static int give_back(struct fs *fs, struct caller *who, struct span key, struct giving g)
{
    struct write_args args = {.key = key, .edit = give_back_edit, .ctx = &g, .exempt = true};
    struct write_result res = {0};
    int err = core_write(fs, who, &args, &res);

    write_result_fini(&res);
    return err == -EEXIST ? 0 : err;
}

int marker_give_back(struct fs *fs, struct caller *who, struct span key, struct record *taken)
{
    return give_back(fs, who, key, (struct giving){taken, .is_original = false});
}

int marker_undo_take(struct fs *fs, struct caller *who, struct span key, struct record *taken)
{
    return give_back(fs, who, key, (struct giving){taken, .is_original = true});
}

/* --- the directory's inode -------------------------------------------------------------------- */

uint64_t dir_number(struct fs *fs, struct inode *dir)
{
    return dir->id != INODE_ROOT ? inode_attrs(fs->inodes, dir).meta.ino
                                 : root_binding(fs->inodes).number;
}

int dir_check_marker(struct fs *fs, struct inode *dir, struct span key, const struct record *marker)
{
    if (dir->id == INODE_ROOT && subdir_is_contradicted(fs, marker))
        return -ESTALE;
    return marker_check(key, marker, dir_number(fs, dir));
}

struct record dir_last_marker(struct fs *fs, struct inode *dir, struct buf *xattrs)
{
    struct meta meta = inode_attrs(fs->inodes, dir).meta;
    struct record marker = {0};

    if (inode_kept_xattrs(fs->inodes, dir, xattrs) == 0)
        marker.attrs = buf_span(xattrs);
    else
        meta.mode &= ~(uint32_t)(S_IRWXG | S_IRWXO);
    meta_to_record(&meta, &marker);
    return marker;
}

void dir_stored(struct fs *fs, struct inode *dir, struct span prefix,
                const struct write_result *res, const struct cache_mark *mark)
{
    struct found found =
        found_of_record(&fs->defaults, &res->rec.rec, INODE_DIR,
                        res->rec_is == WRITE_SUPERSEDED ? SOURCE_QUORUM : SOURCE_WRITE);

    if (dir->id == INODE_ROOT && !res->provisional)
        subdir_note_marker(fs, &res->rec.rec);
    if (record_is_live(&res->rec.rec) &&
        inode_update(fs->inodes, dir, prefix, &found, mark) == UPDATE_DONE)
        inode_keep_xattrs(fs->inodes, dir, &found, res->rec.rec.attrs);
}

static int revive_edit(void *ctx, const struct record *cur, struct value cur_value,
                       struct draft *next)
{
    (void)ctx, (void)cur_value;
    next->rec.mode &= ~MODE_SOFT_DELETED;
    return key_is_soft_deleted(next->key, cur->mode) ? 0 : -EEXIST;
}

static int revive(struct fs *fs, struct caller *who, struct inode *dir, struct span prefix)
{
    struct cache_mark mark = cache_mark_dir(fs->inodes, prefix);
    struct write_result res = {0};
    int err = core_write(fs, who, &(struct write_args){.key = prefix, .edit = revive_edit}, &res);

    if (err == 0)
        dir_stored(fs, dir, prefix, &res, &mark);
    write_result_fini(&res);
    return err;
}

int dir_keep(struct fs *fs, struct caller *who, struct inode *dir)
{
    struct found made = {.kind = INODE_DIR, .facts = FOUND_MARKER};
    unsigned facts = inode_attrs(fs->inodes, dir).facts;
    bool is_bound = dir_number(fs, dir) != 0 ||
                    (dir->id == INODE_ROOT && root_binding(fs->inodes).state >= ROOT_MARKED);
    struct buf prefix = {0};
    int err;

    if (!(facts & FOUND_SOFT_DELETED) && ((facts & FOUND_MARKER) || is_bound))
        return 0;
    err = inode_key(fs->inodes, dir, &prefix);
    if (err == 0 && (facts & FOUND_SOFT_DELETED)) {
        err = revive(fs, who, dir, buf_span(&prefix));
    } else if (err == 0 && key_is_marker(buf_span(&prefix))) {
        struct cache_mark mark = cache_mark_dir(fs->inodes, buf_span(&prefix));

        made.meta = meta_of_implicit_dir(&fs->defaults, attr_now_ns());
        err =
            key_create(fs, who, buf_span(&prefix), &(struct contents){.for_deletion = true}, &made);
        if (err == 0)
            (void)inode_update(fs->inodes, dir, buf_span(&prefix), &made, &mark);
    }
    buf_fini(&prefix);
    /* Another mount was faster; or even the reserve is used up, and deleting matters more. */
    return err == -EEXIST || err == -ENOSPC ? 0 : err;
}
