/* root.c - the attributes of the mount's root directory, see root.h. */
#include "fs/core/root.h"

#include "common/proto/attrs/acl.h"
#include "fs/core/subdir.h"

#define REFRESH_TIMEOUT_MS 500u
#define BACKOFF_US 2000000u /* after a failed refresh */

bool root_is_record(struct span key, uint32_t mode, uint64_t size)
{
    return S_ISDIR(mode) && size == 0 && span_eq(key, span_str(ROOT_KEY));
}

static bool has_attributes(const struct fs *fs, const struct record *rec)
{
    return record_is_live(rec) &&
           (fs_subdir(fs).len > 0 || root_is_record(span_str(ROOT_KEY), rec->mode, rec->size));
}

static struct meta meta_of(const struct fs *fs, const struct record *rec)
{
    return has_attributes(fs, rec) ? meta_of_record(&fs->defaults, rec, true)
                                   : meta_of_implicit_dir(&fs->defaults, 0);
}

static struct span xattrs_of(const struct fs *fs, const struct record *rec)
{
    return has_attributes(fs, rec) ? rec->attrs : span_of(NULL, 0);
}

static struct attr_change permissions_of(const struct meta *m, int64_t ctime_ns)
{
    return (struct attr_change){.set = CHANGE_MODE | CHANGE_UID | CHANGE_GID,
                                .mode = m->mode,
                                .uid = m->uid,
                                .gid = m->gid,
                                .ctime_ns = ctime_ns};
}

/* A response that was overtaken brings its stale mark along, and so is read again. */
void root_install(struct fs *fs, const struct read_result *res, const struct cache_mark *mark)
{
    struct inode *root = inode_get(fs->inodes, INODE_ROOT);
    enum found_source source = found_source_of(res->followed, false);
    struct found found = found_of_record(&fs->defaults, &res->rec.rec, INODE_DIR, source);

    if (!res->cached)
        subdir_note_marker(fs, &res->rec.rec);
    pthread_mutex_lock(&fs->root_lock);
    if (fs_subdir(fs).len == 0 || !record_is_live(&res->rec.rec)) { /* the times stay as they are */
        struct meta stored = meta_of(fs, &res->rec.rec);
        struct attr_change ch;

        found = (struct found){
            .kind = INODE_DIR, .source = source, .meta = inode_attrs(fs->inodes, root).meta};
        ch = permissions_of(&stored, found.meta.ctime_ns);
        meta_apply(&found.meta, &ch);
    }
    if (subdir_is_contradicted(fs, &res->rec.rec))
        inode_doubt_place(fs->inodes, root);
    else if (inode_update(fs->inodes, root, fs_subdir(fs), &found, mark) == UPDATE_DONE)
        inode_keep_xattrs(fs->inodes, root, &found, xattrs_of(fs, &res->rec.rec));
    fs->root_mark = res->followed ? *mark : (struct cache_mark){0};
    pthread_mutex_unlock(&fs->root_lock);
    inode_put(fs->inodes, root);
}

int root_load(struct fs *fs, struct caller *who, uint32_t timeout_ms)
{
    struct read_args args = {.key = fs_subdir(fs).len > 0 ? fs_subdir(fs) : span_str(ROOT_KEY),
                             .timeout_ms = timeout_ms};
    struct cache_mark mark = cache_mark(fs->inodes, args.key, args.key);
    struct read_result res = {0};
    int err = core_read(fs, who, &args, &res);

    if (err == 0)
        root_install(fs, &res, &mark);
    read_result_fini(&res);
    return err;
}

void root_refresh(struct fs *fs, struct caller *who, struct inode *root)
{
    struct found found;
    bool due;
    int err;

    pthread_mutex_lock(&fs->root_lock);
    due = inode_recall(fs->inodes, root, VALID_CACHED, 0, &found) != ATTRS_VALID &&
          !cache_mark_holds(fs->inodes, &fs->root_mark) && clock_now_us() >= fs->root_retry_us;
    pthread_mutex_unlock(&fs->root_lock);
    err = due && !inode_is_gone(root) ? root_load(fs, who, REFRESH_TIMEOUT_MS) : 0;
    if (err < 0 && err != -EINTR) {
        pthread_mutex_lock(&fs->root_lock);
        fs->root_retry_us = clock_now_us() + BACKOFF_US;
        pthread_mutex_unlock(&fs->root_lock);
    }
}

struct cache_mark root_mark(struct fs *fs)
{
    struct cache_mark mark;

    pthread_mutex_lock(&fs->root_lock);
    mark = fs->root_mark;
    pthread_mutex_unlock(&fs->root_lock);
    return mark;
}

struct root_edit {
    const struct fs *fs;
    const struct attr_change *change;
    xattrs_edit_fn *edit;
    void *ctx;
    struct meta result;
    struct buf xattrs;
};

/* -EALREADY: nothing changes, as is usual when cp -a or tar restores ".", so no key is created. */
static int root_edit(void *ctx, const struct record *cur, struct value cur_value,
                     struct draft *next)
{
    struct root_edit *e = ctx;
    struct meta old = meta_of(e->fs, cur);
    int err;

    (void)cur_value;
    e->result = old;
    meta_apply(&e->result, e->change);
    buf_set(&e->xattrs, xattrs_of(e->fs, cur));
    err = e->edit != NULL ? e->edit(e->ctx, cur, &e->xattrs, &e->result) : 0;
    acl_apply_mode(&e->xattrs, e->result.mode);
    next->rec.attrs = buf_span(&e->xattrs);
    if (err < 0 || e->xattrs.err < 0)
        return err < 0 ? err : e->xattrs.err;
    if (e->result.mode == old.mode && e->result.uid == old.uid && e->result.gid == old.gid &&
        span_eq(next->rec.attrs, xattrs_of(e->fs, cur)))
        return -EALREADY;
    if (record_is_live(cur) && !has_attributes(e->fs, cur))
        return -EEXIST;
    e->result.mtime_ns = e->result.ctime_ns;
    e->result.has_defaults = false; /* only its mode tells the record from a user's file */
    meta_to_record(&e->result, &next->rec);
    return 0;
}

int root_change(struct fs *fs, struct caller *who, struct inode *root, const struct attr_change *ch,
                xattrs_edit_fn *edit, void *ctx)
{
    bool stores = edit != NULL || (ch->set & (CHANGE_MODE | CHANGE_UID | CHANGE_GID));
    struct root_edit e = {.fs = fs, .change = ch, .edit = edit, .ctx = ctx};
    struct write_args args = {.key = span_str(ROOT_KEY), .edit = root_edit, .ctx = &e};
    struct write_result res = {0};
    int err = stores ? core_write(fs, who, &args, &res) : 0;
    struct attr_change stored = permissions_of(&e.result, ch->ctime_ns);

    err = err == -EALREADY ? 0 : err;
    pthread_mutex_lock(&fs->root_lock);
    if (err == 0)
        inode_change_locally(fs->inodes, root, ch);
    if (err == 0 && stores) {
        inode_change_locally(fs->inodes, root, &stored);
        inode_keep_xattrs(fs->inodes, root, NULL, buf_span(&e.xattrs));
    }
    pthread_mutex_unlock(&fs->root_lock);
    write_result_fini(&res);
    buf_fini(&e.xattrs);
    return err;
}
