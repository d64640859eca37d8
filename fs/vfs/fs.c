/* fs.c - the mounted file system: looking up names, reading and changing attributes. */
#include "fs/vfs/impl.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/base/limits.h"
#include "common/client/round/health.h"
#include "fs/core/dirtime.h"
#include "fs/core/root.h"
#include "fs/file/file.h"
#include "fs/vfs/change.h"

#define BLOCK_SIZE 4096u
/* Link count of everything: a key has one name, and subdirectories are not counted. */
#define NLINK 1u

int fs_new(const struct fs_opts *opts, struct fs **out)
{
    struct fs *fs = calloc(1, sizeof(*fs));
    int err;

    if (fs == NULL)
        return -ENOMEM;
    err = inode_table_new(&fs->inodes);
    if (err < 0) {
        free(fs);
        return err;
    }
    fs->subdir = opts->subdir;
    err = inode_move(fs->inodes, span_str(""), fs->subdir, INODE_DIR);
    if (err == 0)
        err = follow_new(fs->inodes, &fs->follow);
    if (err == 0)
        err = listings_new(fs->follow, LISTINGS_BYTES_MAX, &fs->listings);
    fs->read_cache = read_cache_new(opts->cluster);
    fs->writeback = writeback_new(fs, &opts->writeback);
    fs->values = opts->nocto ? value_cache_new(VALUE_CACHE_BYTES_MAX) : NULL;
    if (fs->read_cache == NULL || fs->writeback == NULL || (opts->nocto && fs->values == NULL))
        err = -ENOMEM;
    if (err == 0)
        err = dirtimes_new(fs, &fs->dirtimes);
    if (err < 0) {
        writeback_free(fs->writeback);
        read_cache_free(fs->read_cache);
        value_cache_free(fs->values);
        listings_free(fs->listings);
        follow_free(fs->follow);
        inode_table_free(fs->inodes);
        free(fs);
        return err;
    }
    fs->cluster = opts->cluster;
    fs->defaults = opts->defaults;
    fs->read_one = opts->read_one;
    fs->max_value_size = cluster_config(opts->cluster)->max_value_size;
    pthread_mutex_init(&fs->root_lock, NULL);
    dir_moves_init(&fs->moves);
    looked_init(&fs->looked);
    pthread_mutex_init(&fs->open_lock, NULL);
    list_init(&fs->open_files);
    list_init(&fs->open_dirs);
    fs->root = meta_of_implicit_dir(&fs->defaults, attr_now_ns());
    *out = fs;
    return 0;
}

int fs_load_root(struct fs *fs, struct caller *who)
{
    struct found found;
    int err = fs->subdir.len > 0 ? key_find_dir(fs, who, fs->subdir, READ_MAJORITY, &found) : 0;

    return err < 0 ? err : root_load(fs, who, 0);
}

struct span fs_subdir(const struct fs *fs)
{
    return fs->subdir;
}

void fs_free(struct fs *fs)
{
    if (fs == NULL)
        return;
    fs_close_files(fs);
    fs_close_dirs(fs);
    writeback_free(fs->writeback);
    read_cache_free(fs->read_cache);
    dirtimes_free(fs->dirtimes);
    value_cache_free(fs->values);
    listings_free(fs->listings);
    follow_free(fs->follow);
    inode_table_free(fs->inodes);
    pthread_mutex_destroy(&fs->open_lock);
    pthread_mutex_destroy(&fs->root_lock);
    looked_fini(&fs->looked);
    dir_moves_fini(&fs->moves);
    free(fs);
}

void fs_set_device(struct fs *fs, dev_t device)
{
    fs->device = device;
}

struct follow *fs_follow(struct fs *fs)
{
    return fs->follow;
}

/* --- attributes ------------------------------------------------------------------------------- */

static struct file_status status_of(struct fs *fs, struct inode *in)
{
    struct file *f = in != NULL ? inode_file(fs->inodes, in) : NULL;
    struct file_status status = file_status(f);

    file_put(fs, f);
    return status;
}

/* Replaces attributes that this mount knows better than the cluster: those of an open file, and the
 * times of a directory in which it has just changed something. */
static void overlay(struct fs *fs, struct inode *in, const struct found *found, struct meta *m)
{
    struct file_status status;

    if (in->kind == INODE_DIR) {
        dirtime_show(fs, in, found->version, m);
        return;
    }
    status = status_of(fs, in);
    if (status.in_use) {
        *m = status.meta;
        m->ino = status.shown_ino;
    }
}

/* Call before `found` is shown as this inode. Errors as file_reconcile(). */
static int reconcile(struct fs *fs, struct caller *who, struct inode *in, const struct found *found)
{
    struct file *f;
    int err;

    if (in->kind == INODE_DIR)
        return 0;
    follow_show(fs->follow, in, found);
    f = inode_file(fs->inodes, in);
    err = f != NULL ? file_reconcile(fs, who, f, found) : 0;
    file_put(fs, f);
    return err;
}

/* Like inode_remember(), but leaves an inode that is open in another generation to its handles. */
static int remember(struct fs *fs, struct caller *who, struct span key, const struct found *found,
                    uint64_t moves, struct inode **out)
{
    int err;

    do {
        err = inode_remember(fs->inodes, key, found, moves, true, out);
        if (err < 0)
            return err;
        err = reconcile(fs, who, *out, found);
        if (err == -ESTALE)
            inode_supersede(fs->inodes, *out);
        if (err < 0) {
            inode_forget(fs->inodes, (*out)->id, 1);
            inode_put(fs->inodes, *out);
        }
    } while (err == -ESTALE);
    return err;
}

/* nlink: 0 if the inode has no name any more. */
static void to_stat(struct fs *fs, struct inode *in, const struct meta *m, unsigned nlink,
                    struct stat *out)
{
    /* The number of a path is a hash of the key, taken under the lock of all inodes. */
    uint64_t path_ino = m->ino == 0 ? inode_hash(fs->inodes, in, attr_st_ino) : 0;

    meta_to_stat(m, path_ino, nlink, out);
}

void fs_show(struct fs *fs, struct inode *in, const struct found *found, struct stat *out)
{
    struct meta m = found->meta;

    overlay(fs, in, found, &m);
    to_stat(fs, in, &m, NLINK, out);
}

int fs_entry_of(struct fs *fs, struct caller *who, struct span key, const struct found *found,
                uint64_t moves, const struct origin *how, struct fs_entry *out)
{
    struct inode *in;
    int err = remember(fs, who, key, found, moves, &in);

    if (err < 0)
        return err;
    if (how->mark != NULL)
        follow_keep(fs->follow, in, key, found, how->mark);
    if (how->until_us != 0)
        inode_set_seen(fs->inodes, in, who->pid, how->until_us, how->by, found);
    fs_show(fs, in, found, &out->st);
    follow_set_size(fs->follow, in, (uint64_t)out->st.st_size);
    out->id = in->id;
    out->name_s = 0;
    inode_put(fs->inodes, in);
    return 0;
}

bool fs_find_pending(struct fs *fs, const struct name *n, struct found *out)
{
    struct inode *in =
        n->file.len > 0 ? inode_find(fs->inodes, buf_span(&n->file), INODE_FILE) : NULL;
    struct file_status status = status_of(fs, in);

    if (status.pending)
        *out = (struct found){.kind = INODE_FILE, .meta = status.meta};
    inode_put(fs->inodes, in);
    return status.pending;
}

/*
 * Takes the note about a name that a listing left (`ls -l` lists a directory and then asks for each
 * entry), or the caller's last call. Not if the kernel may believe the name and asks all the same:
 * then somebody wants to be the one who creates it, and needs a fresh answer.
 */
static bool take_seen(struct fs *fs, struct caller *who, const struct name *n, enum seen_by want,
                      struct found *out)
{
    const struct buf *keys[] = {[INODE_FILE] = &n->file, [INODE_DIR] = &n->subdir};
    bool there = false;

    for (int kind = INODE_DIR; kind >= INODE_FILE && !there;
         kind--) { /* a directory hides the file */
        struct inode *in = keys[kind]->len > 0
                               ? inode_find(fs->inodes, buf_span(keys[kind]), (enum inode_kind)kind)
                               : NULL;

        there = in != NULL && !follow_is_named(fs->follow, in) &&
                inode_take_seen(fs->inodes, in, who->pid, core_now_us(), want, out);
        inode_put(fs->inodes, in);
    }
    if (there)
        out->followed = false; /* older than the mark of this call */
    return there;
}

int fs_find_again(struct fs *fs, struct caller *who, const struct name *n, struct found *out,
                  struct read_result *read)
{
    if (take_seen(fs, who, n, SEEN_ASKED, out) || fs_find_pending(fs, n, out))
        return 0;
    return name_read(fs, who, n, out, read);
}

int fs_lookup(struct fs *fs, struct caller *who, uint64_t parent, const char *text,
              struct fs_entry *out)
{
    struct found found = {0};
    struct follow_mark mark;
    struct origin how = {.mark = &mark};
    struct name n;
    uint64_t moves;
    int err;

    do {
        moves = inode_moves(fs->inodes);
        err = name_resolve(fs, who, parent, text, &n);
        if (err < 0)
            return err == -EINVAL ? -ENOENT : err; /* a name that nothing can have does not exist */
        mark = n.file.len > 0 ? follow_mark(fs->follow, buf_span(&n.file), buf_span(&n.subdir))
                              : follow_mark_dir(fs->follow, buf_span(&n.subdir));
        how.by = SEEN_TOLD;
        if (!take_seen(fs, who, &n, SEEN_LISTED, &found) && !fs_find_pending(fs, &n, &found)) {
            err = name_find(fs, who, &n, fs_from(fs, READ_ONE_IN_NEED), &found);
            how.by = found.lone ? SEEN_TOLD : SEEN_ASKED;
        }
        how.until_us = core_now_us() + SEEN_US;
        looked_set(&fs->looked, who->pid, buf_span(&n.file), how.until_us, err, found.kind);
        if (err < 0) /* no second try of a refused open will follow */
            (void)looked_is_again(&fs->looked, who->pid, core_now_us());
        if (err == -ENOENT)
            err = fs_missed(fs, who, &n);
        if (err == 0)
            err = fs_entry_of(fs, who, buf_span(found.kind == INODE_DIR ? &n.subdir : &n.file),
                              &found, moves, &how, out);
        if (err == 0 && n.file.len > 0 && n.subdir.len > 0) /* an ordinary name */
            fs_hold_name(fs, &found, &mark, out);
        name_fini(fs, &n);
    } while (err == -EAGAIN && !caller_stopped(who));
    return err == -EAGAIN ? -EINTR : err;
}

void fs_forget(struct fs *fs, uint64_t id, uint64_t nlookup)
{
    inode_forget(fs->inodes, id, nlookup);
}

/* Attributes of an inode that is gone: those that its handles see. If it has none, the file was
 * replaced since the lookup, and the attributes are those of the new one. */
static int getattr_gone(struct fs *fs, struct caller *who, struct inode *in, struct stat *out)
{
    struct file_status status = status_of(fs, in);
    struct found found = {.meta = meta_of_implicit_dir(&fs->defaults, 0)};
    unsigned nlink = 0;
    int err = 0;

    if (status.in_use) {
        found.meta = status.meta;
        found.meta.ino = status.shown_ino;
    } else if (in->kind == INODE_FILE) {
        err = fs_find_inode(fs, who, in, fs_from(fs, READ_ONE_IN_NEED), &found);
        if (err == 0) {
            follow_show(fs->follow, in, &found);
            overlay(fs, in, &found, &found.meta);
        }
        nlink = NLINK;
    }
    if (err == 0)
        to_stat(fs, in, &found.meta, nlink, out);
    return err;
}

/* While the feed is live, ask a majority even with read=one: its answer can be kept, which costs
 * less in the end. */
static enum read_from attr_from(struct fs *fs)
{
    return fs_from(fs, follow_is_live(fs->follow) ? READ_ONE_IN_NEED : READ_ONE);
}

static int current_attrs(struct fs *fs, struct caller *who, struct inode *in, struct found *out)
{
    int err = 0;

    if (!inode_take_seen(fs->inodes, in, who->pid, core_now_us(), SEEN_TOLD, out) &&
        !follow_recall(fs->follow, in, out))
        err = fs_find_inode(fs, who, in, attr_from(fs), out);
    out->listed = false; /* the change feed vouches for it */
    return err < 0 ? err : reconcile(fs, who, in, out);
}

/* Attributes of an inode that has a key. h: the kernel is about to read past the end. */
static int inode_attrs(struct fs *fs, struct caller *who, struct inode *in, struct handle *h,
                       struct found *out)
{
    struct file_status status = status_of(fs, in);
    struct file *f;
    int err = 0;

    *out = (struct found){.kind = in->kind, .meta = status.meta};
    if (in->id == INODE_ROOT) {
        root_get(fs, who, in, out);
        return 0;
    }
    if (h == NULL && !status.dirty && !(status.in_use && in->superseded))
        err = current_attrs(fs, who, in, out);
    f = inode_file(fs->inodes, in);
    status = file_status(f);
    if (status.in_use && (err == -ENOENT || err == -ESTALE)) { /* fstat must still succeed */
        follow_relookup(fs->follow, in);
        out->meta = status.meta;
        err = 0;
    }
    if (status.in_use && err == 0)
        file_poll(fs, who, f, h);
    file_put(fs, f);
    return err;
}

/* for_kernel: the answer goes to the kernel, which will believe the size. */
static int get_attrs(struct fs *fs, struct caller *who, uint64_t id, struct handle *h,
                     bool for_kernel, struct stat *out)
{
    struct inode *in = inode_get(fs->inodes, id);
    struct found found;
    int err;

    if (in == NULL)
        return -ESTALE;
    if (inode_is_gone(fs->inodes, in)) {
        err = getattr_gone(fs, who, in, out);
    } else {
        err = inode_attrs(fs, who, in, h, &found);
        if (err == 0)
            fs_show(fs, in, &found, out);
    }
    if (err == 0 && for_kernel)
        follow_set_size(fs->follow, in, (uint64_t)out->st_size);
    if (err == -ENOENT && h == NULL)
        err = -ESTALE; /* deleted elsewhere since the lookup: the kernel looks again */
    inode_put(fs->inodes, in);
    return err;
}

int fs_getattr(struct fs *fs, struct caller *who, uint64_t id, struct handle *h, struct stat *out)
{
    return get_attrs(fs, who, id, h, true, out);
}

int fs_access(struct fs *fs, struct caller *who, uint64_t id, int mask)
{
    struct stat st;
    int err = get_attrs(fs, who, id, NULL, false, &st);

    if (err == 0 && mask & X_OK && S_ISREG(st.st_mode) && (st.st_mode & 0111) == 0)
        err = -EACCES;
    return err;
}

/* --- changing attributes ---------------------------------------------------------------------- */

struct attrs_edit {
    struct record_change change;
    const struct attr_change *asked;
};

static int attrs_edit(void *ctx, const struct record *cur, struct value cur_value,
                      struct draft *next)
{
    struct attrs_edit *e = (struct attrs_edit *)ctx;
    int err = change_begin(&e->change, cur, next);

    (void)cur_value;
    if (err < 0)
        return err;
    meta_apply(&e->change.made, e->asked, attr_now_ns());
    meta_to_record(&e->change.made, &next->rec);
    return 0;
}

/* Stores a change of attributes at once. *out: all attributes afterwards. */
static int change_stored(struct fs *fs, struct caller *who, struct inode *in,
                         const struct attr_change *ch, struct found *out)
{
    struct attrs_edit e = {.change = {.fs = fs, .in = in}, .asked = ch};
    int err = change_store(&e.change, who, attrs_edit, &e, ch, out);

    return err == -EOPNOTSUPP ? -EPERM : err;
}

/* Changes a directory. An mtime that is set overrides the time of earlier changes in the directory,
 * even if that is not stored yet. */
static int change_dir(struct fs *fs, struct caller *who, struct inode *in,
                      const struct attr_change *ch, struct found *out)
{
    int64_t pending_ns = ch->set & CHANGE_MTIME ? dirtime_clear(fs, in) : 0;
    int err = 0;

    if (in->id == INODE_ROOT && fs->subdir.len == 0) {
        err = root_change(fs, who, ch, out);
        if (err == 0)
            inode_set_dir(fs->inodes, in, out);
    } else {
        err = change_stored(fs, who, in, ch, out);
    }
    if (err < 0)
        dirtime_give_back(fs, in, pending_ns);
    return err;
}

static int change_file(struct fs *fs, struct caller *who, struct inode *in,
                       const struct attr_change *ch, struct found *out)
{
    struct file *f = inode_file(fs->inodes, in);
    bool done = false;
    int err = f != NULL ? file_change_fresh(who, f, ch, &done) : 0;

    *out = (struct found){.kind = INODE_FILE};
    if (err == 0 && !done && f != NULL && inode_is_gone(fs->inodes, in)) {
        struct file_status status = file_status(f);
        struct meta m = status.meta;

        if (status.in_use) {
            meta_apply(&m, ch, attr_now_ns());
            file_set_meta(f, ch, &m, BALLOT_NONE, BALLOT_NONE);
            done = true;
        } else {
            err = -ESTALE; /* it is just being opened: the kernel looks the name up again */
        }
    }
    if (done)
        out->meta = file_status(f).meta;
    else if (err == 0)
        err = change_stored(fs, who, in, ch, out);
    file_put(fs, f);
    return err;
}

/* --- changing the size ------------------------------------------------------------------------ */

static int truncate_handle(struct fs *fs, struct caller *who, struct handle *h, uint64_t size,
                           bool by_path, struct meta *out)
{
    int err = file_truncate(fs, who, h->file, size, by_path);

    if (err == 0 && (by_path || h->mode.sync))
        err = fs_fsync(fs, who, h);
    *out = file_status(h->file).meta;
    return err;
}

/* Through a handle, the new size is stored like a write. By path it is stored at once, with all
 * that is dirty in the file already. */
static int change_size(struct fs *fs, struct caller *who, struct inode *in, struct handle *h,
                       uint64_t size, struct meta *out)
{
    int err;

    if (h != NULL)
        return truncate_handle(fs, who, h, size, false, out);
    err = fs_open(fs, who, in->id, O_WRONLY, &h);
    if (err < 0)
        return err;
    err = truncate_handle(fs, who, h, size, true, out);
    (void)fs_release(fs, who, h);
    return err;
}

int fs_setattr(struct fs *fs, struct caller *who, uint64_t id, struct handle *h,
               const struct attr_change *ch, uint64_t size, struct stat *out)
{
    struct inode *in = inode_get(fs->inodes, id);
    struct found now;
    bool have = false;
    int err = 0;

    if (in == NULL)
        return -ESTALE;
    now = (struct found){.kind = in->kind};
    if (size != UINT64_MAX) {
        err = change_size(fs, who, in, h, size, &now.meta);
        have = true;
    }
    inode_drop_seen(fs->inodes, in); /* the lookup's note is out of date */
    if (err == 0 && ch->set != 0) {
        err = in->kind == INODE_DIR ? change_dir(fs, who, in, ch, &now)
                                    : change_file(fs, who, in, ch, &now);
        have = true;
    }
    if (err == 0 && !have)
        err = fs_getattr(fs, who, id, h, out);
    else if (err == 0 && inode_is_gone(fs->inodes, in))
        to_stat(fs, in, &now.meta, 0, out);
    else if (err == 0)
        fs_show(fs, in, &now, out);
    if (err == 0)
        follow_set_size(fs->follow, in, (uint64_t)out->st_size);
    if (err == -ENOENT && h == NULL)
        err = -ESTALE; /* deleted elsewhere since the lookup: the kernel looks again */
    inode_put(fs->inodes, in);
    return err;
}

/* --- the rest --------------------------------------------------------------------------------- */

int fs_readlink(struct fs *fs, struct caller *who, uint64_t id, struct buf *out)
{
    struct read_args args = {.want_value = true, .length = PATH_MAX, .from = fs_from(fs, READ_ONE)};
    struct inode *in = inode_get(fs->inodes, id);
    struct read_result res = {0};
    struct buf key = {0};
    int err;

    if (in == NULL)
        return -ESTALE;
    /* If the link was replaced since the lookup, the new one counts: it never was missing. */
    err = inode_last_key(fs->inodes, in, &key);
    args.key = buf_span(&key);
    args.at_least = follow_told(fs->follow, in, args.key);
    if (err == 0)
        err = core_read(fs, who, &args, &res);
    if (err == 0 && (!record_is_live(&res.rec.rec) || !S_ISLNK(res.rec.rec.mode)))
        err = -ESTALE;
    if (err == 0 && res.value.len >= PATH_MAX)
        err = -ENAMETOOLONG;
    if (err == 0) {
        buf_add_span(out, value_span(res.value));
        err = out->err;
    }
    read_result_fini(&res);
    buf_fini(&key);
    inode_put(fs->inodes, in);
    return err;
}

int fs_statfs(struct fs *fs, struct statvfs *out)
{
    const struct layout *l = cluster_layout(fs->cluster);
    uint64_t free_bytes = 0, total_bytes = 0;
    unsigned copies = ring_n_replicas(l->ring);

    for (unsigned i = 0; i < l->n_nodes; i++) {
        struct health_info info = health_get(cluster_health(fs->cluster), i);

        if (!ring_has(l->ring, i))
            continue;
        free_bytes += info.disk_free;
        total_bytes += info.disk_total;
    }
    *out = (struct statvfs){
        .f_bsize = BLOCK_SIZE,
        .f_frsize = BLOCK_SIZE,
        .f_blocks = total_bytes / copies / BLOCK_SIZE,
        .f_bfree = free_bytes / copies / BLOCK_SIZE,
        .f_bavail = free_bytes / copies / BLOCK_SIZE,
        .f_namemax = FILE_NAME_LEN_MAX,
    };
    return 0;
}
