/*
 * control.c - the directory .kvfs in the root, in which the mount reports on itself.
 *
 * A name below replicas/ may be a whole key or only the beginning of one. The kernel wants to know
 * whether it is a file or a directory before it reveals whether more of the path follows, and while
 * the cluster does not answer, nobody knows. Such a name is shown as a directory, so that any path
 * can lead through it. If it is then opened, but not as a directory, it was a whole key after all:
 * the open fails with ESTALE, upon which the kernel looks the path up again for the same thread,
 * and this time it is a file.
 */
#include "fs/vfs/control.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/base/hash.h"
#include "common/proto/keypath.h"
#include "common/proto/version.h"
#include "common/ring/config.h"
#include "fs/cache/saved_inodes.h"
#include "fs/vfs/activity.h"
#include "fs/vfs/impl.h"

/*
 * All ids have the highest bit set. If the next bit is set too, the rest is an enum fixed. Unless
 * it is one of snapfs.h, any other is an id in an inode table of our own, where a file is a key
 * that somebody asked for, and a directory is a prefix of such keys. Its root is replicas/.
 *
 * splice and sendfile read the kernel's pages of an inode, up to its size. So each lookup of a file
 * that changes all the time gets an inode of its own, by a serial number above the enum.
 */
#define FIXED_LEN 8u
#define ID_BIT (1ull << 63)
#define FIXED_BIT (1ull << 62)

enum fixed {
    FIXED_TOP,
    FIXED_VERSION,
    FIXED_STATUS,
    FIXED_METRICS,
    FIXED_CONFIG,
    FIXED_LOCKS,
    FIXED_ACTIVITY,
    N_FIXED
};

static const char *const fixed_names[N_FIXED] = {
    [FIXED_VERSION] = "version",
    [FIXED_STATUS] = "status",
    [FIXED_METRICS] = "metrics",
    [FIXED_CONFIG] = "config",
    [FIXED_LOCKS] = "locks",
    [FIXED_ACTIVITY] = "activity",
};
#define REPLICAS "replicas"
#define SNAPSHOTS "snapshots"
#define TRASH "trash"
#define REPLICAS_ID (ID_BIT | INODE_ROOT)
#define N_WISHES 64u
#define WISH_US 1000000u

/* Notes that a thread wants to read a name below replicas/ as a file. */
struct wish {
    pid_t pid;         /* 0: the slot is free */
    uint64_t what;     /* hash of the name's prefix, as a directory */
    uint64_t until_us; /* monotonic */
};

struct control {
    struct control_opts opts;
    pthread_mutex_t lock; /* guards the next two */
    struct wish wishes[N_WISHES];
    unsigned next_wish;
    struct inode_table *keys; /* below replicas/ */
    struct snapfs *snapshots;
    _Atomic uint64_t serial;  /* starts from the clock, and so beyond an earlier worker's */
    int64_t since_ns;         /* when the mount began */
    struct span subdir;       /* of the mount at first; the keys below replicas/ begin with it */
};

int control_new(const struct control_opts *opts, struct control **out)
{
    struct control *c = calloc(1, sizeof(*c));
    struct fs *fs = opts->source.fs;
    int err = c != NULL ? inode_table_new(fs_subdir(fs), &(struct meta){0}, &c->keys) : -ENOMEM;

    if (err == 0 && (err = snapfs_new(fs, &c->snapshots)) < 0)
        inode_table_free(c->keys);
    if (err < 0) {
        free(c);
        return err;
    }
    c->opts = *opts;
    pthread_mutex_init(&c->lock, NULL);
    c->since_ns = attr_now_ns();
    c->opts.source.since_us = clock_now_us();
    c->serial = clock_now_us();
    c->subdir = fs_subdir(fs);
    *out = c;
    return 0;
}

void control_free(struct control *c)
{
    if (c == NULL)
        return;
    snapfs_free(c->snapshots);
    inode_table_free(c->keys);
    pthread_mutex_destroy(&c->lock);
    free(c);
}

int control_restore(struct control *c)
{
    int err = inodes_restore(c->keys, c->opts.source.fs->state, STATE_REPLICAS_INODE, AFTER_CRASH);

    return err < 0 ? err : snapfs_restore(c->snapshots);
}

struct snapfs *control_snapshots(struct control *c)
{
    return c->snapshots;
}

/* --- what an id is ---------------------------------------------------------------------------- */

bool control_is_top(uint64_t id)
{
    return id == (ID_BIT | FIXED_BIT | FIXED_TOP);
}

struct item {
    bool dir;
    bool fixed_id;    /* then this counts: */
    enum fixed fixed; /* else this: */
    struct buf path;  /* the key or prefix below replicas/ */
};

/* The caller frees out->path, also after an error. */
static int find_item(struct control *c, uint64_t id, struct item *out)
{
    struct inode *in;
    int err;

    *out = (struct item){.fixed_id = (id & FIXED_BIT) != 0};
    if (out->fixed_id) {
        out->fixed = (enum fixed)(id % (1u << FIXED_LEN));
        out->dir = out->fixed == FIXED_TOP;
        return (unsigned)out->fixed < N_FIXED ? 0 : -ESTALE;
    }
    in = inode_get(c->keys, id & ~ID_BIT);
    if (in == NULL)
        return -ESTALE;
    out->dir = in->kind == INODE_DIR;
    err = inode_key(c->keys, in, &out->path);
    inode_put(c->keys, in);
    return err;
}

void control_metrics(void *control, struct buf *out)
{
    report_metrics(&((struct control *)control)->opts.source, out);
}

/* Appends the key that one below replicas/ stands for, now that the root may have moved. */
static struct span present_key(const struct control *c, struct span key, struct buf *out)
{
    buf_add_span(out, fs_subdir(c->opts.source.fs));
    buf_add_span(out, subtree_relative(c->subdir, key));
    return buf_span(out);
}

/* who: needed only for a file that changes all the time. */
static int make_text(struct control *c, const struct caller *who, const struct item *it,
                     struct buf *out)
{
    const struct layout *l = cluster_layout(c->opts.source.fs->cluster);
    struct buf key = {0};

    if (!it->fixed_id)
        layout_owners_json(l, present_key(c, buf_span(&it->path), &key), out);
    else if (it->fixed == FIXED_VERSION)
        buf_add_str(out, KVFS_VERSION "\n");
    else if (it->fixed == FIXED_STATUS)
        report_status(&c->opts.source, report_shows_names(who), out);
    else if (it->fixed == FIXED_METRICS)
        report_metrics(&c->opts.source, out);
    else if (it->fixed == FIXED_LOCKS)
        c->opts.report_locks(c->opts.locks, report_shows_names(who), out);
    else if (it->fixed == FIXED_ACTIVITY)
        report_activity(&c->opts.source, who, out);
    else
        config_json(cluster_config(c->opts.source.fs->cluster), l, out);
    buf_fini(&key);
    return out->err;
}

static bool changes_always(const struct item *it)
{
    return it->fixed_id && (it->fixed == FIXED_STATUS || it->fixed == FIXED_METRICS ||
                            it->fixed == FIXED_LOCKS || it->fixed == FIXED_ACTIVITY);
}

static uint64_t ino_of(const struct item *it)
{
    struct buf path = {0};
    uint64_t ino;

    buf_add_str(&path, KEY_CONTROL "/");
    if (!it->fixed_id)
        buf_add_str(&path, REPLICAS "/");
    else if (it->fixed != FIXED_TOP)
        buf_add_str(&path, fixed_names[it->fixed]);
    buf_add_span(&path, buf_span(&it->path));
    ino = inode_number_from(attr_st_ino(buf_span(&path)));
    buf_fini(&path);
    return ino;
}

/* A file that changes all the time is shown with size 0, as in /proc: a program that believed any
 * other size might read too little. Once it is open, opened_text_len() has its size. */
static int stat_item(struct control *c, const struct item *it, struct stat *out)
{
    const struct attr_defaults *d = &c->opts.source.fs->defaults;
    struct meta m =
        meta_new(it->dir ? S_IFDIR | 0555 : S_IFREG | 0444, 0, d->uid, d->gid, c->since_ns);
    struct buf text = {0};
    int err = it->dir || changes_always(it) ? 0 : make_text(c, NULL, it, &text);

    m.size = text.len;
    buf_fini(&text);
    m.ino = ino_of(it);
    if (changes_always(it))
        m.mtime_ns = m.ctime_ns = attr_now_ns();
    if (err == 0)
        meta_to_stat(&m, m.ino, 1, out);
    return err;
}

/* --- wishes ----------------------------------------------------------------------------------- */

static void make_wish(struct control *c, struct caller *who, struct span prefix)
{
    pthread_mutex_lock(&c->lock);
    c->wishes[c->next_wish++ % N_WISHES] =
        (struct wish){who->pid, hash_fnv1a(prefix), clock_now_us() + WISH_US};
    pthread_mutex_unlock(&c->lock);
}

static bool has_wish(struct control *c, struct caller *who, struct span prefix)
{
    uint64_t now_us = clock_now_us(), what = hash_fnv1a(prefix);
    bool found = false;

    pthread_mutex_lock(&c->lock);
    for (unsigned i = 0; i < N_WISHES && !found; i++)
        found = c->wishes[i].pid == who->pid && c->wishes[i].what == what &&
                c->wishes[i].until_us > now_us;
    pthread_mutex_unlock(&c->lock);
    return found;
}

/* --- names ------------------------------------------------------------------------------------ */

int control_getattr(struct control *c, uint64_t id, struct stat *out)
{
    struct item it;
    int err;

    if (snapfs_has(id))
        return snapfs_getattr(c->snapshots, id, out);
    err = find_item(c, id, &it);
    if (err == 0)
        err = stat_item(c, &it, out);
    buf_fini(&it.path);
    return err;
}

static int entry_of(struct control *c, uint64_t id, struct fs_entry *out)
{
    *out = (struct fs_entry){.id = id};
    return control_getattr(c, id, &out->st);
}

static int lookup_fixed(struct control *c, const char *name, struct fs_entry *out)
{
    for (unsigned i = FIXED_TOP + 1; i < N_FIXED; i++) {
        uint64_t id = ID_BIT | FIXED_BIT | i;

        if (strcmp(name, fixed_names[i]) != 0)
            continue;
        if (changes_always(&(struct item){.fixed_id = true, .fixed = i}))
            id |= c->serial++ << FIXED_LEN;
        return entry_of(c, id, out);
    }
    if (strcmp(name, SNAPSHOTS) == 0)
        return entry_of(c, SNAPFS_TOP, out);
    return strcmp(name, REPLICAS) == 0 ? entry_of(c, REPLICAS_ID, out) : -ENOENT;
}

/* True if the prefix is a directory in the mount, or if that cannot be found out and nobody wants
 * to read the name as a file. A caller who may see no names finds nothing out. */
static bool shows_as_dir(struct control *c, struct caller *who, struct span prefix)
{
    struct buf key = {0};
    int got = report_shows_names(who)
                  ? fs_has_dir(c->opts.source.fs, who, present_key(c, prefix, &key))
                  : -EACCES;

    buf_fini(&key);
    return got > 0 || (got < 0 && !has_wish(c, who, prefix));
}

/* Looks up a name below replicas/. */
static int lookup_key(struct control *c, struct caller *who, uint64_t parent, const char *name,
                      struct fs_entry *out)
{
    struct buf file = {0}, subdir = {0};
    struct found found = {.kind = INODE_FILE};
    struct inode *in;
    struct item dir;
    int err = find_item(c, parent, &dir), err_file, err_dir;

    if (err == 0 && !dir.dir)
        err = -ENOTDIR;
    if (err < 0)
        goto out;
    err_file = subtree_key(c->subdir, &file, buf_span(&dir.path), span_str(name), false);
    err_dir = subtree_key(c->subdir, &subdir, buf_span(&dir.path), span_str(name), true);
    if (err_file < 0 && err_dir < 0) {
        err = err_file == -EINVAL ? -ENOENT : err_file;
        goto out;
    }
    if (err_file < 0 || (err_dir == 0 && shows_as_dir(c, who, buf_span(&subdir))))
        found.kind = INODE_DIR;
    err = inode_remember(c->keys, buf_span(found.kind == INODE_DIR ? &subdir : &file), &found,
                         &(struct cache_mark){0}, &in);
    if (err < 0)
        goto out;
    err = entry_of(c, ID_BIT | in->id, out);
    if (err < 0)
        inode_forget(c->keys, in->id, 1);
    inode_put(c->keys, in);
out:
    buf_fini(&dir.path);
    buf_fini(&file);
    buf_fini(&subdir);
    return err;
}

int control_lookup(struct control *c, struct caller *who, uint64_t parent, const char *name,
                   struct fs_entry *out)
{
    if (control_is_name(parent, name))
        return entry_of(c, ID_BIT | FIXED_BIT | FIXED_TOP, out);
    if (control_is_top(parent))
        return strcmp(name, TRASH) == 0 ? snapfs_lookup_trash(c->snapshots, who, out)
                                        : lookup_fixed(c, name, out);
    if (snapfs_has(parent))
        return snapfs_lookup(c->snapshots, who, parent, name, out);
    return parent & FIXED_BIT ? -ENOTDIR : lookup_key(c, who, parent, name, out);
}

void control_forget(struct control *c, uint64_t id, uint64_t nlookup)
{
    if (snapfs_has(id))
        snapfs_forget(c->snapshots, id, nlookup);
    else if (!(id & FIXED_BIT))
        inode_forget(c->keys, id & ~ID_BIT, nlookup);
}

int control_access(struct control *c, uint64_t id, int mask)
{
    struct stat st;
    int err = control_getattr(c, id, &st);

    if (err == 0 && (mask & W_OK))
        err = -EROFS;
    if (err == 0 && (mask & X_OK) && !S_ISDIR(st.st_mode) && (st.st_mode & 0111) == 0)
        err = -EACCES;
    return err;
}

/* --- contents --------------------------------------------------------------------------------- */

int control_open(struct control *c, struct caller *who, uint64_t id, int flags, struct buf *out)
{
    struct item it;
    int err = find_item(c, id, &it);

    if (err == 0 && it.dir)
        err = -EISDIR;
    if (err == 0 && ((flags & O_ACCMODE) != O_RDONLY || (flags & O_TRUNC)))
        err = -EROFS;
    if (err == 0)
        err = make_text(c, who, &it, out);
    buf_fini(&it.path);
    return err;
}

int control_opendir(struct control *c, struct caller *who, uint64_t id, int flags)
{
    struct item it;
    int err = find_item(c, id, &it);

    if (err == 0 && !it.dir)
        err = -ENOTDIR;
    if (err == 0 && it.path.len > c->subdir.len && !(flags & O_DIRECTORY) &&
        !has_wish(c, who, buf_span(&it.path))) {
        make_wish(c, who, buf_span(&it.path));
        err = -ESTALE;
    }
    buf_fini(&it.path);
    return err;
}

int control_readdir(struct control *c, uint64_t id, uint64_t off, struct fs_dirent *out)
{
    bool top = id == (ID_BIT | FIXED_BIT | FIXED_TOP);
    uint64_t i = off - DOTS + 1; /* the fixed files come first, then the directories */
    struct fs_entry e;
    int err;

    *out = (struct fs_dirent){.next_off = off + 1, .dots = off < DOTS};
    if (off < DOTS) {
        out->name = off == 0 ? "." : "..";
        out->st.st_mode = S_IFDIR;
        return control_getattr(c, id, &out->st) == 0; /* for ".." any will do */
    }
    if (!top || i > N_FIXED + 2)
        return 0;
    if (i == N_FIXED + 2) {
        out->name = TRASH;
        err = snapfs_stat_trash(c->snapshots, &out->st);
        return err < 0 ? err : 1;
    }
    out->name = i < N_FIXED ? fixed_names[i] : i == N_FIXED ? REPLICAS : SNAPSHOTS;
    err = lookup_fixed(c, out->name, &e);
    if (err < 0)
        return err;
    out->st = e.st;
    return 1;
}
