/* root.c - the attributes of the mount's root directory, see root.h. */
#include "fs/core/root.h"

#include <errno.h>

#define REFRESH_TIMEOUT_MS 500u
#define BACKOFF_US 2000000u /* after a failed refresh */

bool root_is_record(struct span key, uint32_t mode, uint64_t size)
{
    return S_ISDIR(mode) && size == 0 && span_eq(key, span_str(ROOT_KEY));
}

static bool has_attributes(const struct fs *fs, const struct record *rec)
{
    return record_is_live(rec) &&
           (fs->subdir.len > 0 || root_is_record(span_str(ROOT_KEY), rec->mode, rec->size));
}

static struct meta meta_of(const struct fs *fs, const struct record *rec)
{
    return has_attributes(fs, rec) ? meta_of_record(&fs->defaults, rec, true)
                                   : meta_of_implicit_dir(&fs->defaults, 0);
}

static void copy_permissions(struct meta *to, const struct meta *from)
{
    to->mode = from->mode;
    to->uid = from->uid;
    to->gid = from->gid;
}

/* Caches a response. One that was overtaken brings its stale mark along, and so is read again. */
static void install(struct fs *fs, const struct read_result *res, const struct follow_mark *mark)
{
    struct inode *root = inode_get(fs->inodes, INODE_ROOT);
    struct meta stored = meta_of(fs, &res->rec.rec);
    struct found found = {.kind = INODE_DIR, .followed = res->followed};

    found.has_marker = fs->subdir.len > 0 && record_is_live(&res->rec.rec);
    pthread_mutex_lock(&fs->root_lock);
    if (found.has_marker) {
        found.version = res->rec.rec.version;
        fs->root = stored;
    } else {
        copy_permissions(&fs->root, &stored);
    }
    found.meta = fs->root;
    fs->root_mark = res->followed ? *mark : (struct follow_mark){0};
    pthread_mutex_unlock(&fs->root_lock);
    inode_set_dir(fs->inodes, root, &found);
    follow_keep(fs->follow, root, fs->subdir, &found, mark);
    inode_put(fs->inodes, root);
}

int root_load(struct fs *fs, struct caller *who, uint32_t timeout_ms)
{
    struct read_args args = {.key = fs->subdir.len > 0 ? fs->subdir : span_str(ROOT_KEY),
                             .timeout_ms = timeout_ms};
    struct follow_mark mark = follow_mark(fs->follow, args.key, args.key);
    struct read_result res = {0};
    int err = core_read(fs, who, &args, &res);

    if (err == 0)
        install(fs, &res, &mark);
    read_result_fini(&res);
    return err;
}

void root_get(struct fs *fs, struct caller *who, struct inode *root, struct found *out)
{
    bool marker_cached = follow_recall(fs->follow, root, out);

    pthread_mutex_lock(&fs->root_lock);
    if (marker_cached) {
        fs->root = out->meta;
    } else {
        if (!follow_holds(fs->follow, &fs->root_mark) && core_now_us() >= fs->root_retry_us) {
            int err;

            pthread_mutex_unlock(&fs->root_lock);
            err = root_load(fs, who, REFRESH_TIMEOUT_MS);
            pthread_mutex_lock(&fs->root_lock);
            if (err < 0 && err != -EINTR)
                fs->root_retry_us = core_now_us() + BACKOFF_US;
        }
        *out = (struct found){.kind = INODE_DIR, .meta = fs->root};
    }
    pthread_mutex_unlock(&fs->root_lock);
}

struct root_edit {
    const struct fs *fs;
    const struct attr_change *change;
    struct meta result;
};

/* -EALREADY: nothing changes, as is usual when cp -a or tar restores ".", so no key is created. */
static int root_edit(void *ctx, const struct record *cur, struct value cur_value,
                     struct draft *next)
{
    struct root_edit *e = ctx;
    struct meta old = meta_of(e->fs, cur);

    (void)cur_value;
    e->result = old;
    meta_apply(&e->result, e->change, attr_now_ns());
    if (e->result.mode == old.mode && e->result.uid == old.uid && e->result.gid == old.gid)
        return -EALREADY;
    if (record_is_live(cur) && !has_attributes(e->fs, cur))
        return -EEXIST;
    e->result.mtime_ns = e->result.ctime_ns;
    meta_to_record(&e->result, &next->rec);
    return 0;
}

int root_change(struct fs *fs, struct caller *who, const struct attr_change *ch, struct found *out)
{
    bool permissions = ch->set & (CHANGE_MODE | CHANGE_UID | CHANGE_GID);
    struct root_edit e = {.fs = fs, .change = ch};
    struct write_args args = {.key = span_str(ROOT_KEY), .edit = root_edit, .ctx = &e};
    struct write_result res = {0};
    int err = permissions ? core_write(fs, who, &args, &res) : 0;

    write_result_fini(&res);
    if (err < 0 && err != -EALREADY)
        return err;
    pthread_mutex_lock(&fs->root_lock);
    meta_apply(&fs->root, ch, attr_now_ns());
    if (permissions)
        copy_permissions(&fs->root, &e.result);
    *out = (struct found){.kind = INODE_DIR, .meta = fs->root};
    pthread_mutex_unlock(&fs->root_lock);
    return 0;
}
