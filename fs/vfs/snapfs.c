/* snapfs.c - finds the names in .kvfs/snapshots, and tells their attributes. */
#include "fs/vfs/snapfs_impl.h"

#include <limits.h>
#include <stdlib.h>

#include "common/proto/attrs/acl.h"
#include "fs/cache/saved_inodes.h"
#include "fs/core/root.h"
#include "fs/vfs/trashfs.h"

int snapfs_new(struct fs *fs, struct snapfs **out)
{
    const struct attr_defaults *d = &fs->defaults;
    struct meta top = meta_new(S_IFDIR | 0555, 0, d->uid, d->gid, attr_now_ns());
    struct snapfs *s = calloc(1, sizeof(*s));

    top.ino = attr_st_ino(CATALOG_KEY);
    if (s == NULL || (s->trash = trashfs_new()) == NULL ||
        inode_table_new((struct span){0}, &top, &s->inodes) < 0) {
        trashfs_free(s != NULL ? s->trash : NULL);
        free(s);
        return -ENOMEM;
    }
    s->fs = fs;
    *out = s;
    return 0;
}

static int restore_root(void *snapfs, struct state_slot slot, struct cursor *record)
{
    struct snapfs *s = snapfs;

    (void)slot;
    s->root.found = found_decode(record);
    return buf_set(&s->root.key, cursor_bytes32(record));
}

int snapfs_restore(struct snapfs *s)
{
    int err = state_restore(s->fs->state, STATE_SNAPSHOT_ROOT, restore_root, s);

    if (err == 0 && s->fs->shows_snapshot && key_class_of(buf_span(&s->root.key)) != KEY_SNAPSHOT)
        err = -EBADMSG;
    return err < 0 ? err
                   : inodes_restore(s->inodes, s->fs->state, STATE_SNAPSHOT_INODE, AFTER_CRASH);
}

void snapfs_free(struct snapfs *s)
{
    if (s == NULL)
        return;
    inode_table_free(s->inodes);
    trashfs_free(s->trash);
    buf_fini(&s->root.key);
    free(s);
}

/* --- inodes ----------------------------------------------------------------------------------- */

/*
 * Beside the live files, each snapshot's numbers must differ, or diff would skip changed files. On
 * a mount of its own they must repeat, or a backup would read all files again.
 */
uint64_t snapfs_st_ino(const struct snapfs *s, struct span key, const struct found *found)
{
    const struct meta *m = &found->meta;

    if (trashfs_has(key))
        return trashfs_st_ino(key);
    if (!s->fs->shows_snapshot || key.len == 0)
        return m->ino != 0 ? m->ino : attr_st_ino(key);
    if (found->kind == INODE_FILE && snap_is_fingerprint(m->generation))
        return m->generation;
    return m->n_links > 1 ? m->ino : attr_st_ino(key_placed_as(key));
}

void snapfs_stat(const struct found *found, uint64_t st_ino, struct stat *out)
{
    meta_to_stat(&found->meta, 0, true, out);
    out->st_ino = inode_number_from(st_ino);
}

int snapfs_item(struct snapfs *s, uint64_t id, struct snapfs_item *out)
{
    struct inode *in = inode_get(s->inodes, id & ~SNAPFS_BITS);
    int err;

    *out = (struct snapfs_item){0};
    if (id == SNAPFS_ROOT) {
        out->found = s->root.found;
        return buf_set(&out->key, buf_span(&s->root.key));
    }
    if (in == NULL)
        return -ESTALE;
    out->found = inode_attrs(s->inodes, in);
    err = inode_last_key(s->inodes, in, &out->key);
    inode_put(s->inodes, in);
    return err;
}

int snapfs_remember(struct snapfs *s, struct span key, struct found found, struct fs_entry *out)
{
    struct inode *in;
    int err;

    /* Each name of a linked file gets an inode: st_ino and st_nlink tell programs the rest. */
    found.group = 0;
    found.source = SOURCE_QUORUM;
    err = inode_remember(s->inodes, key, &found, &(struct cache_mark){0}, &in);
    if (err < 0)
        return err;
    *out = (struct fs_entry){.id = SNAPFS_BITS | in->id, .name_s = SNAPFS_CACHE_S};
    snapfs_stat(&found, snapfs_st_ino(s, key, &found), &out->st);
    inode_put(s->inodes, in);
    return 0;
}

void snapfs_forget(struct snapfs *s, uint64_t id, uint64_t nlookup)
{
    inode_forget(s->inodes, id & ~SNAPFS_BITS, nlookup);
}

int snapfs_getattr(struct snapfs *s, uint64_t id, struct stat *out)
{
    struct snapfs_item it;
    int err = snapfs_item(s, id, &it);

    if (err == 0)
        snapfs_stat(&it.found, snapfs_st_ino(s, buf_span(&it.key), &it.found), out);
    buf_fini(&it.key);
    return err;
}

/* --- the catalog ------------------------------------------------------------------------------ */

bool snapfs_shows(const struct snapfs *s, const struct snap *snap)
{
    return !s->fs->shows_snapshot && snap != NULL && snap->state == SNAP_COMPLETE &&
           snap_overlaps(snap, fs_subdir(s->fs));
}

int snapfs_confirm(struct snapfs *s, struct caller *who, struct span key)
{
    struct catalog catalog;
    int err = cluster_read_catalog(s->fs->cluster, who->waiter, &catalog, &who->why);

    if (err < 0)
        return err;
    err = catalog_find_number(&catalog, key_number(key)) != NULL ? 0 : -ESTALE;
    catalog_fini(&catalog);
    return err;
}

/* --- names ------------------------------------------------------------------------------------ */

/* A tree's root has the attributes that the mount's root had (root.h). */
static int find_root(struct snapfs *s, struct caller *who, const struct snap *snap,
                     struct found *out)
{
    struct fs *fs = s->fs;
    bool has_marker = fs_subdir(fs).len > 0;
    int64_t taken_ns = (int64_t)snap->time_us * 1000;
    struct read_result res = {0};
    const struct record *rec = &res.rec.rec;
    struct buf key = {0};
    int err;

    key_derive(&key, KEY_SNAPSHOT, snap->number, has_marker ? fs_subdir(fs) : span_str(ROOT_KEY));
    err = key.err;
    if (err == 0)
        err = core_read(fs, who, &(struct read_args){.key = buf_span(&key)}, &res);
    if (err == 0 && !record_is_live(rec))
        err = snapfs_confirm(s, who, buf_span(&key));
    if (has_marker ? record_is_live(rec) : root_is_record(span_str(ROOT_KEY), rec->mode, rec->size))
        *out = found_of_record(&fs->defaults, rec, INODE_DIR, SOURCE_QUORUM);
    else
        *out = (struct found){INODE_DIR, .facts = FOUND_NO_XATTRS,
                              .meta = meta_of_implicit_dir(&fs->defaults, 0)};
    if (!has_marker || !record_is_live(rec))
        out->meta.mtime_ns = out->meta.ctime_ns = out->meta.atime_ns = taken_ns;
    out->meta.ino = 0; /* so that listing the top needs only the catalog */
    read_result_fini(&res);
    buf_fini(&key);
    return err;
}

static int look_up_tree(struct snapfs *s, struct caller *who, const char *name,
                        struct fs_entry *out)
{
    struct catalog catalog;
    const struct snap *snap;
    struct found found;
    struct buf prefix = {0};
    int err = cluster_read_catalog(s->fs->cluster, who->waiter, &catalog, &who->why);

    if (err < 0)
        return err;
    snap = catalog_find(&catalog, span_str(name));
    err = -ENOENT;
    if (snapfs_shows(s, snap)) {
        key_derive(&prefix, KEY_SNAPSHOT, snap->number, fs_subdir(s->fs));
        err = prefix.err < 0 ? prefix.err : find_root(s, who, snap, &found);
    }
    if (err == 0)
        err = snapfs_remember(s, buf_span(&prefix), found, out);
    if (err == 0)
        out->name_s = 0; /* the name may pass to another snapshot */
    buf_fini(&prefix);
    catalog_fini(&catalog);
    return err;
}

int snapfs_bind_root(struct snapfs *s, struct caller *who, struct span name)
{
    struct catalog catalog = {0};
    struct buf record = {0};
    const struct snap *snap = NULL;
    int err = cluster_read_catalog(s->fs->cluster, who->waiter, &catalog, &who->why);

    if (err == 0)
        err = catalog_find_complete(&catalog, name, &snap, &who->why);
    if (err == 0) {
        key_derive(&s->root.key, KEY_SNAPSHOT, snap->number, fs_subdir(s->fs));
        err = s->root.key.err < 0 ? s->root.key.err : find_root(s, who, snap, &s->root.found);
    }
    catalog_fini(&catalog);
    if (err == 0 && fs_subdir(s->fs).len > 0) {
        err = key_find_dir_by_listing(s->fs, who, buf_span(&s->root.key), &(struct found){0});
        if (err == -ENOENT)
            err_set(&who->why, err, "it lacks the directory that subdir names");
    }
    if (err < 0)
        return err;
    found_encode(&record, &s->root.found);
    buf_bytes32(&record, buf_span(&s->root.key));
    state_put(s->fs->state, &(struct state_slot){0}, STATE_SNAPSHOT_ROOT, &record);
    return 0;
}

int snapfs_key(const struct snapfs *s, struct buf *out, struct span prefix, const char *name,
               bool as_dir)
{
    struct buf subject = {0};
    struct span root = fs_subdir(s->fs), dir = key_placed_as(prefix);
    int err = span_has_prefix(dir, root) ? subtree_key(root, &subject, dir, span_str(name), as_dir)
                                         : -ESTALE; /* the root has moved since its lookup */

    if (err == 0)
        key_derive(out, KEY_SNAPSHOT, key_number(prefix), buf_span(&subject));
    buf_fini(&subject);
    return err < 0 ? err : out->err;
}

int snapfs_find(struct snapfs *s, struct caller *who, struct span key, bool or_dir,
                struct found *out)
{
    struct read_result res = {0};
    const struct record *rec = &res.rec.rec;
    int err = core_read(s->fs, who, &(struct read_args){.key = key, .peek = or_dir}, &res);
    bool is_file = record_is_live(rec) && !root_is_record(key_placed_as(key), rec->mode, rec->size);

    if (err == 0 && res.has_child) {
        *out = found_of_dir_entry(&s->fs->defaults, &res.child, res.child.key.len == key.len + 1);
        out->facts |= is_file ? FOUND_HIDES_FILE : 0;
    } else if (err == 0 && is_file) {
        *out = found_of_record(&s->fs->defaults, rec, INODE_FILE, SOURCE_QUORUM);
    } else if (err == 0) {
        err = -ENOENT;
    }
    read_result_fini(&res);
    return err;
}

/* Sets *key to that of the file, or to the prefix of the directory. */
static int find_name(struct snapfs *s, struct caller *who, struct span prefix, const char *name,
                     struct buf *key, struct found *out)
{
    struct buf file = {0};
    int file_err = snapfs_key(s, &file, prefix, name, false);
    int dir_err = snapfs_key(s, key, prefix, name, true), err;

    if (file_err == -ENOMEM || dir_err == -ENOMEM)
        err = -ENOMEM;
    else if (file_err == 0)
        err = snapfs_find(s, who, buf_span(&file), dir_err == 0, out);
    else if (dir_err == 0)
        err = key_find_dir_by_listing(s->fs, who, buf_span(key), out);
    else
        err = file_err == -ENAMETOOLONG || dir_err == -ENAMETOOLONG ? -ENAMETOOLONG : -ENOENT;
    if (err == 0 && out->kind == INODE_FILE)
        err = buf_set(key, buf_span(&file));
    buf_fini(&file);
    return err;
}

static int look_up_name(struct snapfs *s, struct caller *who, struct span prefix, const char *name,
                        struct fs_entry *out)
{
    struct found found;
    struct buf key = {0};
    int err = find_name(s, who, prefix, name, &key, &found);

    /* A directory whose marker was erased must not open up to other users. */
    if (err == -ENOENT || (err == 0 && found.kind == INODE_DIR && !(found.facts & FOUND_MARKER))) {
        int confirmed = snapfs_confirm(s, who, prefix);

        err = confirmed < 0 ? confirmed : err;
    }
    if (err == 0)
        err = snapfs_remember(s, buf_span(&key), found, out);
    buf_fini(&key);
    return err;
}

int snapfs_lookup(struct snapfs *s, struct caller *who, uint64_t parent, const char *name,
                  struct fs_entry *out)
{
    struct snapfs_item dir;
    struct span key;
    int err;

    if (parent == SNAPFS_TOP)
        return look_up_tree(s, who, name, out);
    err = snapfs_item(s, parent, &dir);
    key = buf_span(&dir.key);
    if (err == 0)
        err = trashfs_has(key) ? trashfs_lookup(s, who, key, name, out)
                               : look_up_name(s, who, key, name, out);
    buf_fini(&dir.key);
    return err;
}

/* --- records ---------------------------------------------------------------------------------- */

/* One replica will do for a version that a quorum has listed. Repair may have renumbered it. */
static int read_version(struct snapfs *s, struct caller *who, struct read_args args,
                        struct ballot version, struct read_result *out)
{
    struct read_args pinned = args;
    int err;

    pinned.pin = version;
    pinned.want_value = true;
    err = core_read(s->fs, who, &pinned, out);
    if (err != -ESTALE)
        return err;
    read_result_fini(out);
    *out = (struct read_result){0};
    return core_read(s->fs, who, &args, out);
}

int snapfs_read_record(struct snapfs *s, struct caller *who, uint64_t id, struct read_args args,
                       struct read_result *out)
{
    struct snapfs_item it;
    int err = snapfs_item(s, id, &it);

    if (err == 0 && trashfs_has(buf_span(&it.key))) {
        err = trashfs_read_record(s, who, buf_span(&it.key), args, out);
        buf_fini(&it.key);
        return err;
    }
    if (err == 0 && key_placed_as(buf_span(&it.key)).len == 0) {
        buf_add_str(&it.key, ROOT_KEY);
        err = it.key.err;
    }
    args.key = buf_span(&it.key);
    if (err == 0)
        err = read_version(s, who, args, it.found.version, out);
    buf_fini(&it.key);
    return err == 0 && !record_is_live(&out->rec.rec) ? -ESTALE : err;
}

int snapfs_readlink(struct snapfs *s, struct caller *who, uint64_t id, struct buf *out)
{
    struct read_args args = {.want_value = true, .length = PATH_MAX};
    struct read_result res = {0};
    int err = snapfs_read_record(s, who, id, args, &res);

    if (err == 0 && res.value.len >= PATH_MAX)
        err = -ENAMETOOLONG;
    if (err == 0)
        buf_add_span(out, value_span(res.value));
    read_result_fini(&res);
    return err < 0 ? err : out->err;
}

static int read_xattrs(struct snapfs *s, struct caller *who, uint64_t id, struct buf *out)
{
    struct read_result res = {0};
    struct snapfs_item it;
    struct inode *in;
    int err = snapfs_item(s, id, &it);

    buf_fini(&it.key);
    if (err < 0 || id == SNAPFS_TOP || (it.found.facts & FOUND_NO_XATTRS))
        return err;
    in = inode_get(s->inodes, id & ~SNAPFS_BITS); /* SNAPFS_ROOT has none */
    err = in != NULL ? inode_kept_xattrs(s->inodes, in, out) : -ENODATA;
    if (err == -ENODATA &&
        (err = snapfs_read_record(s, who, id, (struct read_args){0}, &res)) == 0) {
        buf_set(out, res.rec.rec.attrs);
        if (in != NULL)
            inode_keep_xattrs(s->inodes, in, NULL, res.rec.rec.attrs);
    }
    if (err == 0)
        acl_apply_mode(out, it.found.meta.mode);
    inode_put(s->inodes, in);
    read_result_fini(&res);
    return err < 0 ? err : out->err;
}

int snapfs_getxattr(struct snapfs *s, struct caller *who, uint64_t id, const char *name,
                    struct buf *out)
{
    struct buf list = {0};
    int err = xattr_check_name(name);

    if (err == 0)
        err = read_xattrs(s, who, id, &list);
    if (err == 0)
        err = xattr_show_value(buf_span(&list), name, out);
    buf_fini(&list);
    return err;
}

int snapfs_listxattr(struct snapfs *s, struct caller *who, uint64_t id, struct buf *out)
{
    struct buf list = {0};
    int err = read_xattrs(s, who, id, &list);

    if (err == 0)
        err = xattr_show_names(buf_span(&list), who, out);
    buf_fini(&list);
    return err;
}
