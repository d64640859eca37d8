/* snapfs_dir.c - lists the snapshots, or one directory of a snapshot or the trash. */
#include "fs/vfs/snapfs_impl.h"

#include <stdlib.h>

#include "fs/core/root.h"
#include "fs/vfs/trashfs.h"

struct row {
    size_t name; /* offset in names; ends with a NUL */
    uint64_t st_ino;
    bool has_attributes; /* otherwise `found` tells only the kind */
    struct found found;
};

struct snapfs_dir {
    struct snapfs *snapfs;
    struct snapfs_item item;
    struct buf names;
    struct buf rows; /* struct row */
};

static struct row *rows_of(const struct snapfs_dir *d)
{
    return (void *)d->rows.data;
}

static size_t n_rows(const struct snapfs_dir *d)
{
    return d->rows.len / sizeof(struct row);
}

static const char *name_of(const struct snapfs_dir *d, const struct row *row)
{
    return (const char *)d->names.data + row->name;
}

/* Adds a row whose name was just appended to names. */
static int add_row(struct snapfs_dir *d, struct row row)
{
    buf_u8(&d->names, 0);
    buf_add(&d->rows, &row, sizeof(row));
    return d->names.err < 0 ? d->names.err : d->rows.err;
}

int snapfs_add_name(struct snapfs_dir *d, struct span name, uint32_t mode, uint64_t st_ino)
{
    struct row row = {d->names.len, st_ino,
                      .found = {S_ISDIR(mode) ? INODE_DIR : INODE_FILE, .meta.mode = mode}};

    buf_add_span(&d->names, name);
    return add_row(d, row);
}

/* --- listing ---------------------------------------------------------------------------------- */

static int list_top(struct snapfs *s, struct caller *who, struct snapfs_dir *d)
{
    struct catalog catalog = {0};
    struct buf prefix = {0};
    int err = cluster_read_catalog(s->fs->cluster, who->waiter, &catalog, &who->why);

    for (unsigned i = 0; err == 0 && i < catalog.n; i++) {
        const struct snap *snap = &catalog.snaps[i];

        if (!snapfs_shows(s, snap))
            continue;
        buf_clear(&prefix);
        key_derive(&prefix, KEY_SNAPSHOT, snap->number, fs_subdir(s->fs));
        err = prefix.err < 0
                  ? prefix.err
                  : snapfs_add_name(d, snap->name, S_IFDIR, attr_st_ino(buf_span(&prefix)));
    }
    buf_fini(&prefix);
    catalog_fini(&catalog);
    return err;
}

static int add_entry(void *ctx, const struct entry *e)
{
    struct snapfs_dir *d = ctx;
    const struct snapfs *s = d->snapfs;
    struct span prefix = buf_span(&d->item.key), subject = key_placed_as(e->key);
    struct row row = {d->names.len, .has_attributes = !(e->flags & ENTRY_DAMAGED)}, *added;
    struct buf key = {0};
    bool is_dir;
    int err;

    if (root_is_record(subject, e->mode, e->size))
        return 0;
    err = subtree_name(fs_subdir(s->fs), &d->names, key_placed_as(prefix), subject, &is_dir);
    if (err == 0)
        err = add_row(d, row);
    if (err < 0)
        return err == -ENOENT ? 0 : err; /* the directory's own marker */
    added = &rows_of(d)[n_rows(d) - 1];
    err = snapfs_key(s, &key, prefix, name_of(d, added), is_dir);
    added->found = is_dir ? found_of_dir_entry(&s->fs->defaults, e, key.len == e->key.len)
                          : found_of_file_entry(&s->fs->defaults, e);
    added->st_ino = snapfs_st_ino(s, buf_span(&key), &added->found);
    buf_fini(&key);
    return err;
}

/* Adds the file that this directory hides. */
static int add_shadowed(struct snapfs *s, struct caller *who, struct snapfs_dir *d)
{
    struct row row = {d->names.len, .has_attributes = true};
    struct buf key = {0};
    int err = snapfs_key(s, &key, buf_span(&d->item.key), KEY_SHADOWED, false);

    if (err == 0)
        err = snapfs_find(s, who, buf_span(&key), false, &row.found);
    if (err == 0) {
        buf_add_str(&d->names, KEY_SHADOWED);
        row.st_ino = snapfs_st_ino(s, buf_span(&key), &row.found);
        err = add_row(d, row);
    }
    buf_fini(&key);
    return err == -ENOENT || err == -EINVAL ? 0 : err;
}

/* By name; then a directory before a file, and otherwise as they were listed. */
static int compare_rows(const void *left, const void *right, void *d)
{
    const struct row *a = left, *b = right;
    int order = strcmp(name_of(d, a), name_of(d, b));

    if (order == 0)
        order = (b->found.kind == INODE_DIR) - (a->found.kind == INODE_DIR);
    return order != 0 ? order : (a->name > b->name) - (a->name < b->name);
}

/* A directory hides the file of its name, and many keys may share the piece of a long name. */
static void merge_namesakes(struct snapfs_dir *d)
{
    struct row *rows = rows_of(d);
    size_t n = 0;

    if (n_rows(d) > 1)
        qsort_r(rows, n_rows(d), sizeof(*rows), compare_rows, d);
    for (size_t i = 0; i < n_rows(d); i++) {
        if (n == 0 || strcmp(name_of(d, &rows[n - 1]), name_of(d, &rows[i])) != 0)
            rows[n++] = rows[i];
        else if (rows[i].found.kind == INODE_FILE)
            rows[n - 1].found.facts |= FOUND_HIDES_FILE;
    }
    d->rows.len = n * sizeof(*rows);
}

static int list_directory(struct snapfs *s, struct caller *who, struct snapfs_dir *d)
{
    struct list_args args = core_page_args(buf_span(&d->item.key));
    int err = core_each_entry(s->fs, who, args, add_entry, d, &(bool){false});

    if (err == 0 && (d->item.found.facts & FOUND_HIDES_FILE))
        err = add_shadowed(s, who, d);
    if (err < 0)
        return err;
    merge_namesakes(d);
    return snapfs_confirm(s, who, buf_span(&d->item.key));
}

static int list_trash(struct snapfs *s, struct caller *who, struct snapfs_dir *d)
{
    int err = trashfs_list(s, who, buf_span(&d->item.key), d);

    if (err == 0)
        merge_namesakes(d);
    return err;
}

/* --- handles ---------------------------------------------------------------------------------- */

int snapfs_opendir(struct snapfs *s, struct caller *who, uint64_t id, struct snapfs_dir **out)
{
    struct snapfs_dir *d = calloc(1, sizeof(*d));
    int err;

    if (d == NULL)
        return -ENOMEM;
    d->snapfs = s;
    err = snapfs_item(s, id, &d->item);
    if (err == 0 && trashfs_has(buf_span(&d->item.key)))
        err = list_trash(s, who, d);
    else if (err == 0)
        err = id == SNAPFS_TOP ? list_top(s, who, d) : list_directory(s, who, d);
    if (err < 0)
        snapfs_releasedir(d);
    else
        *out = d;
    return err;
}

bool snapfs_readdir(const struct snapfs_dir *d, uint64_t off, struct fs_dirent *out)
{
    const struct row *row;

    *out = (struct fs_dirent){.next_off = off + 1, .dots = off < DOTS};
    if (out->dots) { /* for ".." any number will do */
        out->name = off == 0 ? "." : "..";
        snapfs_stat(&d->item.found,
                    snapfs_st_ino(d->snapfs, buf_span(&d->item.key), &d->item.found), &out->st);
        return true;
    }
    if (off - DOTS >= n_rows(d))
        return false;
    row = &rows_of(d)[off - DOTS];
    out->name = name_of(d, row);
    snapfs_stat(&row->found, row->st_ino, &out->st);
    return true;
}

int snapfs_readdir_remember(struct snapfs *s, const struct snapfs_dir *d, uint64_t off,
                            struct fs_entry *out)
{
    const struct row *row = off >= DOTS ? &rows_of(d)[off - DOTS] : NULL;
    struct buf key = {0};
    int err;

    if (row == NULL || !row->has_attributes)
        return LOOK_AGAIN;
    err =
        snapfs_key(s, &key, buf_span(&d->item.key), name_of(d, row), row->found.kind == INODE_DIR);
    if (err == 0)
        err = snapfs_remember(s, buf_span(&key), row->found, out);
    buf_fini(&key);
    return err;
}

void snapfs_releasedir(struct snapfs_dir *d)
{
    buf_fini(&d->item.key);
    buf_fini(&d->names);
    buf_fini(&d->rows);
    free(d);
}
