/* trashfs.c - the inodes of .kvfs/trash, and the attributes that its directories show. */
#include "fs/vfs/trashfs.h"

#include <stdlib.h>
#include <unistd.h>

#include "common/base/clock.h"
#include "common/base/hash.h"

#define INODE_KEY_TAG "\0view/"
#define N_MEMOS 256U
#define DIR_MEMO_US 1000000U
#define FILE_MEMO_US 100000U

/*
 * The kernel looks up each name of each path, several times for one `ls -l` or `cp`. So a directory
 * answers its user's next walks. A file answers only its thread's, while its key does not change.
 */
struct memo {
    uint64_t hash; /* of the user's identity and the key or prefix */
    uint64_t id;
    uint64_t until_us; /* monotonic */
    pid_t thread;      /* 0: any */
    struct cache_mark mark;
};

struct trashfs {
    struct histories *histories;
    pthread_mutex_t lock; /* guards the next; innermost */
    struct memo memos[N_MEMOS];
};

struct trashfs *trashfs_new(void)
{
    struct trashfs *t = calloc(1, sizeof(*t));

    if (t == NULL || (t->histories = histories_new()) == NULL) {
        free(t);
        return NULL;
    }
    pthread_mutex_init(&t->lock, NULL);
    return t;
}

void trashfs_free(struct trashfs *t)
{
    if (t == NULL)
        return;
    histories_free(t->histories);
    pthread_mutex_destroy(&t->lock);
    free(t);
}

/* --- inodes ----------------------------------------------------------------------------------- */

/* The state table stores the numbers. */
enum place_kind : uint8_t { PLACE_TOP, PLACE_DIR, PLACE_FILE };

/* What the key of an inode encodes. */
struct place {
    enum place_kind kind;
    uint32_t viewer;
    uint64_t variant; /* a hash of a directory's rights and attributes, or of a file's name */
    struct span rest; /* the prefix of a directory, or the key of an entry */
};

static struct span tag(void)
{
    return span_of(INODE_KEY_TAG, sizeof(INODE_KEY_TAG) - 1);
}

bool trashfs_has(struct span inode_key)
{
    return span_has_prefix(inode_key, tag());
}

static struct place place_of(struct span inode_key)
{
    struct cursor c = cursor_of(inode_key);
    struct place p;

    (void)cursor_bytes(&c, tag().len);
    p.kind = (enum place_kind)cursor_u8(&c);
    p.viewer = cursor_u32(&c);
    p.variant = cursor_u64(&c);
    p.rest = cursor_bytes(&c, cursor_left(&c));
    return p;
}

/* A directory keeps its number when its rights change, or find would give up. */
static uint64_t st_ino_of(struct place p)
{
    return hash_fmix64(hash_xxh3(p.rest) + (p.kind == PLACE_FILE ? p.variant : 1));
}

uint64_t trashfs_st_ino(struct span inode_key)
{
    return st_ino_of(place_of(inode_key));
}

static struct place place_of_file(const struct inquiry *q, struct span key,
                                  const struct kept_file *f)
{
    return (struct place){PLACE_FILE, q->host_uid, hash_xxh3(key), buf_span(&f->entry_key)};
}

/* rec: mode 0 stands for the mount's defaults. */
static int remember(struct snapfs *s, struct place p, const struct record *rec,
                    struct fs_entry *out)
{
    bool is_dir = p.kind != PLACE_FILE;
    struct found found = {is_dir ? INODE_DIR : INODE_FILE,
                          .meta = meta_of_record(&s->fs->defaults, rec, is_dir)};
    struct buf key = {0};
    struct inode *in;
    int err;

    found.meta.ino = 0; /* or the table would take two versions of a file for one */
    buf_add_span(&key, tag());
    buf_u8(&key, p.kind);
    buf_u32(&key, p.viewer);
    buf_u64(&key, p.variant);
    buf_add_span(&key, p.rest);
    err = key.err < 0 ? key.err : snapfs_remember(s, buf_span(&key), found, out);
    buf_fini(&key);
    if (err < 0)
        return err;
    out->name_s = 0;
    in = inode_get(s->inodes, out->id & ~SNAPFS_BITS);
    if (in != NULL)
        inode_keep_xattrs(s->inodes, in, NULL, rec->attrs);
    inode_put(s->inodes, in);
    return 0;
}

/* It has the attributes of .kvfs/snapshots. */
int snapfs_stat_trash(struct snapfs *s, struct stat *out)
{
    int err = snapfs_getattr(s, SNAPFS_TOP, out);

    out->st_ino = inode_number_from(st_ino_of((struct place){.kind = PLACE_TOP}));
    return err;
}

int snapfs_lookup_trash(struct snapfs *s, struct caller *who, struct fs_entry *out)
{
    struct snapfs_item top;
    struct record rec = {0};
    int err = snapfs_item(s, SNAPFS_TOP, &top);

    buf_fini(&top.key);
    meta_to_record(&top.found.meta, &rec);
    if (err < 0)
        return err;
    return remember(s, (struct place){PLACE_TOP, .viewer = caller_host_uid(who)}, &rec, out);
}

/* --- the attributes of a directory ------------------------------------------------------------ */

enum { RANK_CLOSED, RANK_SEARCHABLE, RANK_READABLE };

static unsigned rank_of(const struct inquiry *q, const struct dir_period *p)
{
    if (!inquiry_admits(q, p, X_OK))
        return RANK_CLOSED;
    return inquiry_admits(q, p, R_OK) ? RANK_READABLE : RANK_SEARCHABLE;
}

/* Returns 1 if the caller could stat the directory at the end of the period. */
static int could_stat(struct inquiry *q, struct span dir, const struct dir_period *p)
{
    uint64_t time_us = p->until_us != UINT64_MAX ? p->until_us : cluster_now(q->fs->cluster).now_us;

    return inquiry_passes(q, &(struct passage){key_parent(dir), .time_us = time_us});
}

/*
 * The kernel checks the rights that a directory shows, too. So of those that it has had, it shows
 * the ones from the time of a removal in it, unless others give the caller more. NULL: none.
 */
static int choose_period(struct inquiry *q, struct span dir, uint64_t time_us,
                         const struct dir_period **out)
{
    const struct dir_period *then[PERIODS_AT_MAX], *p;
    const struct dir_history *h;
    unsigned rank;
    int got = inquiry_history(q, dir, time_us, &h);

    if (got < 0)
        return got;
    *out = dir_history_at(h, time_us, then) > 0 ? then[0] : NULL;
    rank = *out != NULL ? rank_of(q, *out) : RANK_READABLE;
    for (size_t i = 0; rank < RANK_READABLE && (p = dir_history_period(h, i)) != NULL; i++) {
        if (p->kind == PERIOD_IMPLICIT || rank_of(q, p) <= rank)
            continue;
        if ((got = could_stat(q, dir, p)) < 0)
            return got;
        if (got > 0)
            rank = rank_of(q, *out = p);
    }
    return 0;
}

/* Returns the marker with no attributes but its rights, which are then in *rights. */
static struct record only_rights(const struct dir_period *p, struct buf *rights)
{
    struct record rec = dir_period_marker(p);

    buf_clear(rights);
    marker_add_rights(rights, rec.attrs);
    rec.attrs = buf_span(rights);
    rec.mode &= ~MODE_SOFT_DELETED;
    return rec;
}

static uint64_t variant_of(const struct record *dir)
{
    const uint32_t owner[] = {dir->mode & ~MODE_SOFT_DELETED, dir->uid, dir->gid};

    return hash_fmix64(hash_xxh3(dir->attrs)) ^ hash_xxh3(span_of(owner, sizeof(owner)));
}

/*
 * A marker's times and other attributes may be newer than anything that the caller has seen. A
 * directory whose rights are not known shows only to those who see all, and is private.
 */
static int remember_dir(struct snapfs *s, struct inquiry *q, struct span prefix, uint64_t time_us,
                        struct fs_entry *out)
{
    struct record rec = {.mode = S_IFDIR | S_IRWXU, .uid = geteuid(), .gid = getegid()};
    const struct dir_period *p = NULL;
    struct buf rights = {0};
    int got = key_is_marker(prefix) ? choose_period(q, prefix, time_us, &p) : 0;

    if (!key_is_marker(prefix)) /* the piece of a long name */
        rec.mode = 0;
    if (got == 0 && p != NULL && p->kind == PERIOD_REMOVED)
        got = could_stat(q, prefix, p);
    if (got >= 0 && p != NULL)
        rec = got > 0 ? dir_period_marker(p) : only_rights(p, &rights);
    if (got == 0)
        rec.mtime_ns = rec.ctime_ns = rec.atime_ns = (int64_t)time_us * 1000;
    if (rec.mode == MODE_SOFT_DELETED)
        rec.mode = 0;
    if (got >= 0 && (got = rights.err) == 0)
        got = remember(s, (struct place){PLACE_DIR, q->host_uid, variant_of(&rec), prefix}, &rec,
                       out);
    buf_fini(&rights);
    return got;
}

/* Finds the attributes of a directory's inode again, which a restart has not handed over. */
static int find_variant(struct inquiry *q, struct place at, struct record_copy *out)
{
    const struct dir_history *h;
    const struct dir_period *p;
    struct buf rights = {0};
    int err = span_has_prefix(at.rest, q->root) ? inquiry_history(q, at.rest, 0, &h) : -ESTALE;
    bool is_found = false;

    for (size_t i = 0; err == 0 && !is_found && (p = dir_history_period(h, i)) != NULL; i++) {
        struct record rec = dir_period_marker(p);

        if (variant_of(&rec) != at.variant)
            rec = only_rights(p, &rights);
        is_found = variant_of(&rec) == at.variant;
        err = is_found ? record_replace(out, &rec) : rights.err;
    }
    buf_fini(&rights);
    return err < 0 ? err : is_found;
}

/* --- lookups ---------------------------------------------------------------------------------- */

static uint64_t memo_hash(const struct inquiry *q, struct span key)
{
    return hash_xxh3(key) ^ q->identity;
}

static void keep_memo(struct trashfs *t, struct memo m)
{
    pthread_mutex_lock(&t->lock);
    t->memos[m.hash % N_MEMOS] = m;
    pthread_mutex_unlock(&t->lock);
}

/* key: of a file, or the prefix of a directory; may be empty. */
static bool recall(struct snapfs *s, const struct inquiry *q, struct span key, struct fs_entry *out)
{
    uint64_t hash = memo_hash(q, key);
    struct snapfs_item it = {0};
    struct memo m;
    bool is_known;

    pthread_mutex_lock(&s->trash->lock);
    m = s->trash->memos[hash % N_MEMOS];
    pthread_mutex_unlock(&s->trash->lock);
    if (key.len == 0 || m.hash != hash || clock_now_us() >= m.until_us)
        return false;
    if (m.thread != 0 && (m.thread != q->who->pid || cache_has_changed(s->fs->inodes, &m.mark)))
        return false;
    is_known = snapfs_item(s, m.id, &it) == 0 &&
               place_of(buf_span(&it.key)).viewer == q->host_uid &&
               snapfs_remember(s, buf_span(&it.key), it.found, out) == 0;
    out->name_s = 0;
    buf_fini(&it.key);
    return is_known;
}

static int look_up_dir(struct snapfs *s, struct inquiry *q, struct span prefix,
                       struct fs_entry *out)
{
    uint64_t time_us;
    int got = trash_find_dir(q, prefix, NULL, &time_us);

    if (got <= 0)
        return got < 0 ? got : -ENOENT;
    got = remember_dir(s, q, prefix, time_us, out);
    if (got == 0)
        keep_memo(s->trash, (struct memo){memo_hash(q, prefix), out->id,
                                          .until_us = clock_now_us() + DIR_MEMO_US});
    return got;
}

/* Either key is empty if nothing of its kind can have the name. A directory hides a file. */
static int look_up(struct snapfs *s, struct inquiry *q, struct span key, struct span prefix,
                   struct fs_entry *out)
{
    struct cache_mark mark = cache_mark(s->fs->inodes, key, prefix);
    struct kept_file file = {0};
    bool may_be_dir = true;
    int has_file = key.len > 0 ? trash_find_file(q, key, false, &file, &may_be_dir) : 0;
    int err = has_file < 0 ? has_file : -ENOENT;

    if (has_file >= 0 && prefix.len > 0 && may_be_dir)
        err = look_up_dir(s, q, prefix, out);
    if (err == -ENOENT && has_file > 0) {
        err = remember(s, place_of_file(q, key, &file), &file.rec.rec, out);
        if (err == 0 && q->who->pid != 0)
            keep_memo(s->trash, (struct memo){memo_hash(q, key), out->id,
                                              clock_now_us() + FILE_MEMO_US, q->who->pid, mark});
    }
    kept_file_fini(&file);
    return err;
}

/* Begins an inquiry in a directory. The caller ends it. -ESTALE: the mount's root has moved. */
static int enter(struct snapfs *s, struct caller *who, struct span inode_key, struct inquiry *q,
                 struct span *prefix)
{
    struct place p = place_of(inode_key);
    int err = inquiry_begin(q, s->fs, s->trash->histories, who);

    *prefix = p.kind == PLACE_TOP ? q->root : p.rest;
    return err == 0 && !span_has_prefix(*prefix, q->root) ? -ESTALE : err;
}

int trashfs_lookup(struct snapfs *s, struct caller *who, struct span parent_key, const char *name,
                   struct fs_entry *out)
{
    struct buf key = {0}, prefix = {0};
    struct inquiry q;
    struct span dir;
    int err;

    if (s->fs->shows_snapshot)
        return -ENOENT;
    err = enter(s, who, parent_key, &q, &dir);
    if (err == 0) {
        (void)subtree_key(q.root, &key, dir, span_str(name), false);
        (void)subtree_key(q.root, &prefix, dir, span_str(name), true);
        err = key.err < 0 ? key.err : prefix.err;
    }
    if (err == 0 && !recall(s, &q, buf_span(&prefix), out) && !recall(s, &q, buf_span(&key), out))
        err = look_up(s, &q, buf_span(&key), buf_span(&prefix), out);
    inquiry_end(&q);
    buf_fini(&key);
    buf_fini(&prefix);
    return err;
}

/* --- listings --------------------------------------------------------------------------------- */

struct lister {
    struct inquiry inquiry;
    struct span prefix;
    struct snapfs_dir *dir;
    struct buf name, key;
};

static int add_file(struct lister *l, struct span name, struct span key, const struct kept_file *f)
{
    uint32_t mode = meta_of_record(&l->inquiry.fs->defaults, &f->rec.rec, false).mode;

    return snapfs_add_name(l->dir, name, mode, st_ino_of(place_of_file(&l->inquiry, key, f)));
}

static int add_name(void *ctx, struct span key, const struct kept_file *file)
{
    struct lister *l = ctx;
    bool is_dir;
    int err;

    buf_clear(&l->name);
    buf_clear(&l->key);
    err = subtree_name(l->inquiry.root, &l->name, l->prefix, key, &is_dir);
    if (err < 0)
        return err == -ENOENT ? 0 : err;
    if (!is_dir)
        return add_file(l, buf_span(&l->name), key, file);
    err = subtree_key(l->inquiry.root, &l->key, l->prefix, buf_span(&l->name), true);
    if (err < 0)
        return err;
    return snapfs_add_name(l->dir, buf_span(&l->name), S_IFDIR,
                           st_ino_of((struct place){PLACE_DIR, .rest = buf_span(&l->key)}));
}

/* Adds the file that this directory hides. */
static int add_shadowed(struct lister *l)
{
    struct span name = span_str(KEY_SHADOWED);
    struct kept_file file = {0};
    int got;

    buf_clear(&l->key);
    got = subtree_key(l->inquiry.root, &l->key, l->prefix, name, false);
    if (got == 0)
        got = trash_find_file(&l->inquiry, buf_span(&l->key), true, &file, &(bool){false});
    if (got > 0)
        got = add_file(l, name, buf_span(&l->key), &file);
    kept_file_fini(&file);
    return got == -EINVAL ? 0 : got;
}

int trashfs_list(struct snapfs *s, struct caller *who, struct span inode_key, struct snapfs_dir *d)
{
    struct lister l = {.dir = d};
    int err;

    if (s->fs->shows_snapshot)
        return 0;
    err = enter(s, who, inode_key, &l.inquiry, &l.prefix);
    if (err == 0)
        err = trash_list(&l.inquiry, l.prefix, add_name, &l);
    if (err == 0)
        err = add_shadowed(&l);
    inquiry_end(&l.inquiry);
    buf_fini(&l.name);
    buf_fini(&l.key);
    return err;
}

/* --- contents --------------------------------------------------------------------------------- */

static int read_value(struct inquiry *q, struct span entry_key, uint64_t length,
                      struct read_result *res)
{
    struct record_copy rec = res->rec;
    struct read_args args = trash_entry_read_args(entry_key, &rec.rec, length);
    int err;

    *res = (struct read_result){0};
    err = core_read(q->fs, q->who, &args, res);
    record_copy_fini(&res->rec);
    res->rec = rec;
    return err;
}

/* Only a scan tells whether the entry still counts: replicas erase it later. */
int trashfs_read_record(struct snapfs *s, struct caller *who, struct span inode_key,
                        struct read_args args, struct read_result *out)
{
    struct place p = place_of(inode_key);
    struct inquiry q;
    int got = inquiry_begin(&q, s->fs, s->trash->histories, who);

    if (got == 0)
        got = p.kind == PLACE_FILE ? trash_find_entry(&q, p.rest, &out->rec)
                                   : find_variant(&q, p, &out->rec);
    if (got > 0)
        got = args.want_value ? read_value(&q, p.rest, args.length, out) : 0;
    else if (got == 0)
        got = -ESTALE;
    inquiry_end(&q);
    return got;
}
