/* handle.c - open file descriptions: create, open, read, write, close. */
#include "fs/vfs/fs.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "common/base/limits.h"
#include "common/base/log.h"
#include "fs/core/dirtime.h"
#include "fs/vfs/impl.h"

#define COPY_MAX (64u << 20) /* bytes of one call, which can thus be interrupted */
#define SHARE_MAX (1u << 30) /* the same if blocks are shared: the reply has 32 bits */
#define SHARE_MIN (4 * BLOCK_LEN_MAX)
#define REOPEN_STEP_NS 10000000

static struct open_mode open_mode_of(int flags)
{
    int access = flags & O_ACCMODE;

    return (struct open_mode){
        .read = access != O_WRONLY,
        .write = access != O_RDONLY,
        .append = (flags & O_APPEND) != 0,
        .truncate = (flags & O_TRUNC) != 0 && access != O_RDONLY,
        .sync = (flags & O_DSYNC) != 0, /* O_SYNC includes this bit */
    };
}

/* Opens f and takes over the caller's reference to it, even on failure. fresh: what was just
 * created; NULL: the file existed. */
static int handle_new(struct fs *fs, struct caller *who, struct file *f,
                      const struct open_mode *mode, const struct found *fresh, struct handle **out)
{
    struct handle *h = calloc(1, sizeof(*h));
    int err = h == NULL ? -ENOMEM : 0;

    if (err == 0) {
        *h = (struct handle){.file = f, .mode = *mode, .append_now = mode->append};
        h->opener = who->pid;
        err = fresh != NULL ? file_create(fs, who, h, fresh) : file_open(fs, who, h);
    }
    if (err < 0) {
        file_put(fs, f);
        free(h);
        return err;
    }
    pthread_mutex_lock(&fs->open_lock);
    list_insert(&fs->open_files, &h->link);
    pthread_mutex_unlock(&fs->open_lock);
    *out = h;
    return 0;
}

#define AGAIN_US 1000000u /* the kernel looks the name up and tries again well before that */

static struct open_mode begin_open(struct fs *fs, struct caller *who, int flags)
{
    struct open_mode mode = open_mode_of(flags);

    mode.again = looked_is_again(&fs->looked, who->pid, core_now_us());
    return mode;
}

static int end_open(struct fs *fs, struct caller *who, const struct open_mode *mode, int err)
{
    /* Deleted or moved since the lookup: the kernel looks again. The second time a reader hears
     * that it is gone; a writer may have asked for it to be created, which cannot be seen here. */
    if (err == -ENOENT && (mode->write || !mode->again))
        err = -ESTALE;
    if (err == -ESTALE)
        looked_refuse(&fs->looked, who->pid, core_now_us() + AGAIN_US);
    if (err == -ESTALE && who->pid == 0) /* so that its second try can be recognized */
        fs->uncached_until_us = core_now_us() + AGAIN_US;
    return err;
}

bool fs_must_reopen(struct fs *fs, struct caller *who, const struct handle *h)
{
    struct file *f = h->file;
    struct inode *in = file_inode(f);
    uint64_t until_us = core_now_us() + AGAIN_US;
    bool must;

    must = follow_is_short(fs->follow, in, file_status(f).meta.size) &&
           follow_suspend_name(fs->follow, in, AGAIN_US);
    /* After a recent refusal this may be the retry, which must not fail. Wait for the lookup that
     * the refusal causes; none comes for an open through /proc/PID/fd. */
    while (!must && follow_is_short(fs->follow, in, file_status(f).meta.size) &&
           core_now_us() < until_us && !caller_stopped(who))
        (void)nanosleep(&(struct timespec){.tv_nsec = REOPEN_STEP_NS}, NULL);
    return must;
}

int fs_open(struct fs *fs, struct caller *who, uint64_t id, int flags, struct handle **out)
{
    struct open_mode mode = begin_open(fs, who, flags);
    struct inode *in = inode_get(fs->inodes, id);
    struct file *f;
    int err;

    if (in == NULL)
        return -ESTALE;
    err = in->kind == INODE_DIR ? -EISDIR : file_get(fs, in, &f);
    if (err == 0)
        err = handle_new(fs, who, f, &mode, NULL, out);
    if (err < 0) /* the lookup that follows must ask the cluster */
        inode_drop_listed(fs->inodes, id);
    inode_put(fs->inodes, in);
    return end_open(fs, who, &mode, err);
}

/* --- creating --------------------------------------------------------------------------------- */

/*
 * Decides what open(O_CREAT) does with a name. *isnew: the file is created; *found then has its
 * version if it is stored already. With O_EXCL the cluster decides, and at once. Otherwise the
 * first flush stores the file, and only a handle that can read needs to know whether another mount
 * has just created it, which the LOOKUP of this system call normally tells.
 */
static int create_key(struct fs *fs, struct caller *who, const struct name *n, int flags,
                      struct found *found, bool *isnew)
{
    struct open_mode mode = open_mode_of(flags);
    struct found there;
    int err;

    *isnew = true;
    if (flags & O_EXCL) {
        err = fs_find_pending(fs, n, &there) ? -EEXIST
                                             : key_create(fs, who, buf_span(&n->file), &found->meta,
                                                          span_of(NULL, 0), &found->version);
        found->made = err == 0;
        return err;
    }
    if (fs_find_pending(fs, n, &there))
        err = 0;
    else if (mode.truncate || (mode.append && !mode.read) ||
             looked_take(&fs->looked, who->pid, buf_span(&n->file), core_now_us(), &there.kind) ==
                 -ENOENT)
        return 0;
    else
        err = name_find(fs, who, n, READ_MAJORITY, &there);
    if (err == -ENOENT)
        return 0;
    if (err == 0 && there.kind == INODE_DIR)
        err = -EISDIR;
    if (err == 0) {
        *isnew = false;
        *found = there;
    }
    return err;
}

/* Returns in *out the inode of what create_key() found or created. Tries again if a directory above
 * is renamed meanwhile. */
static int create_inode(struct fs *fs, struct caller *who, uint64_t parent, const char *text,
                        int flags, struct found *found, bool *isnew, struct fs_entry *out)
{
    bool done = false, asked;
    uint64_t moves;
    struct name n;
    int err;

    do {
        moves = inode_moves(fs->inodes);
        err = name_resolve(fs, who, parent, text, &n);
        if (err < 0)
            return err;
        err = n.file_err; /* set if only a directory can have this name */
        if (err == 0 && !done)
            err = fs_check_dir(fs, who, n.dir);
        if (err == 0 && !done) {
            found->meta.gid = fs_inherit(fs, n.dir, &found->meta);
            err = create_key(fs, who, &n, flags, found, isnew);
        }
        done = err == 0;
        asked = !*isnew && !ballot_is_none(found->version); /* not one of ours that is unstored */
        if (err == 0)
            err = fs_entry_of(fs, who, buf_span(&n.file), found, moves,
                              &(struct origin){.by = asked ? SEEN_ASKED : SEEN_TOLD,
                                               .until_us = core_now_us() + SEEN_US},
                              out);
        if (err == 0 && *isnew && n.subdir.len > 0) /* an ordinary name */
            fs_hold_created(fs, out);
        if (err == 0 && *isnew)
            dirtime_touch(fs, n.dir);
        name_fini(fs, &n);
    } while (err == -EAGAIN && done);
    return err;
}

int fs_create(struct fs *fs, struct caller *who, uint64_t parent, const char *text, uint32_t mode,
              int flags, struct fs_entry *entry, struct handle **out)
{
    struct found found = {
        .kind = INODE_FILE,
        .meta = meta_new(S_IFREG | (mode & 07777u), 0, who->uid, who->gid, attr_now_ns())};
    struct open_mode how = begin_open(fs, who, flags);
    struct inode *in;
    struct file *f;
    bool isnew = false;
    int err;

    err = create_inode(fs, who, parent, text, flags, &found, &isnew, entry);
    if (err < 0)
        return err;
    if (isnew)
        looked_created(&fs->looked, who->pid, core_now_us());
    in = inode_get(fs->inodes, entry->id);
    err = file_get(fs, in, &f);
    if (err == 0)
        err = handle_new(fs, who, f, &how, isnew ? &found : NULL, out);
    inode_put(fs->inodes, in);
    if (err < 0)
        inode_forget(fs->inodes, entry->id, 1); /* the kernel will not hear of it */
    return end_open(fs, who, &how, err);
}

/* --- using ------------------------------------------------------------------------------------ */

int fs_read(struct fs *fs, struct caller *who, struct handle *h, uint64_t off, size_t len,
            struct value *out)
{
    file_confirm_pages(fs, h);
    return file_read(fs, who, h, off, len, out);
}

int fs_write(struct fs *fs, struct caller *who, struct handle *h, uint64_t off, struct span data,
             bool writeback)
{
    int err = file_write(fs, who, h->file, off, data, h->append_now && !writeback);

    if (err == 0)
        follow_extend(fs->follow, file_inode(h->file), off + data.len);
    else if (writeback) /* the kernel keeps the page as if it had been written */
        follow_mix_pages(fs->follow, file_inode(h->file));
    return err;
}

void handle_set_append(struct handle *h, bool append)
{
    h->append_now = append;
}

int fs_fallocate(struct fs *fs, struct caller *who, struct handle *h, int mode, uint64_t off,
                 uint64_t len)
{
    bool keep_size = (mode & FALLOC_FL_KEEP_SIZE) != 0;
    int what = mode & ~FALLOC_FL_KEEP_SIZE;
    uint64_t size = file_status(h->file).meta.size;
    int err = 0;

    /* The cluster cannot reserve space, so plain fallocate() only sets the size. */
    if (what != 0 && what != FALLOC_FL_ZERO_RANGE && !(what == FALLOC_FL_PUNCH_HOLE && keep_size))
        return -EOPNOTSUPP;
    if (what == FALLOC_FL_PUNCH_HOLE && off >= fs->max_value_size)
        return 0;
    if (what == FALLOC_FL_PUNCH_HOLE && len > fs->max_value_size - off)
        len = fs->max_value_size - off; /* no file is longer */
    if (off > fs->max_value_size || len > fs->max_value_size - off)
        return -EFBIG;
    if (what != 0 && off < size && len > 0)
        err = file_splice(fs, who, h->file,
                          (struct extent){.offset = off, .length = MIN(len, size - off)});
    if (err == 0 && !keep_size)
        err = file_extend(fs, who, h->file, off + len);
    if (err == 0 && !keep_size)
        follow_extend(fs->follow, file_inode(h->file), off + len);
    return err == 0 && h->mode.sync ? fs_fsync(fs, who, h) : err;
}

int fs_lseek(struct fs *fs, struct caller *who, struct handle *h, uint64_t off, bool hole,
             uint64_t *out)
{
    return file_seek(fs, who, h->file, off, hole, out);
}

/* True if a commit can place the range at `to_off` without moving its bytes through the mount. */
static bool is_shareable(const struct extent *e, uint64_t to_off)
{
    struct value bytes;

    return e->source == NULL ||
           (e->length >= SHARE_MIN && (e->source_offset - to_off) % BLOCK_LEN_MAX == 0 &&
            !snapshot_bytes(e->source, &bytes) && snapshot_is_retained(e->source));
}

/* Copies a prefix of the range. Returns its length (0 at the end of the file) or -errno. */
static int copy_some(struct fs *fs, struct caller *who, struct handle *from, uint64_t from_off,
                     struct handle *to, uint64_t to_off, uint64_t len)
{
    struct extent e = {0};
    struct value v = {0};
    int err = file_map(fs, who, from->file, from_off, MIN(len, SHARE_MAX), &e);

    if (err < 0 || e.length == 0)
        return err;
    if (is_shareable(&e, to_off)) {
        e.offset = to_off;
        err = file_splice(fs, who, to->file, e);
    } else {
        err = file_read(fs, who, from, from_off, MIN(e.length, CHUNK_SIZE), &v);
        if (err == 0)
            err = file_write(fs, who, to->file, to_off, value_span(v), false);
        e.length = v.len;
    }
    value_fini(&v);
    snapshot_unref(e.source);
    return err < 0 ? err : (int)e.length;
}

int fs_copy_range(struct fs *fs, struct caller *who, struct handle *from, uint64_t from_off,
                  struct handle *to, uint64_t to_off, uint64_t len, uint64_t *done)
{
    uint64_t n = 0;
    int got = 1;

    while (got > 0 && n < MIN(len, COPY_MAX)) {
        got = copy_some(fs, who, from, from_off + n, to, to_off + n, len - n);
        n += (uint64_t)MAX(got, 0);
    }
    if (got < 0 && n == 0)
        return got;
    if (n > 0)
        follow_extend(fs->follow, file_inode(to->file), to_off + n);
    *done = n;
    return to->mode.sync ? fs_fsync(fs, who, to) : 0;
}

static uint64_t handle_st_ino(struct fs *fs, struct handle *h)
{
    uint64_t shown = file_status(h->file).shown_ino;

    return shown != 0 ? shown : inode_hash(fs->inodes, file_inode(h->file), attr_st_ino);
}

/*
 * For `cmd > file` a shell opens the file, duplicates the descriptor and closes the original before
 * anything is written. That close must not replace the stored value with an empty one.
 *
 * FLUSH does not say whether other descriptors remain. If /proc does not either, the first close of
 * a truncated file is assumed to be the shell's; the next close or RELEASE stores the file. A new
 * file has no value to protect, and is stored at once.
 */
static bool is_redirection(struct fs *fs, struct caller *who, struct handle *h)
{
    bool first = !atomic_exchange(&h->flushed, true);
    struct file_status status = file_status(h->file);
    int held;

    if (!status.blank || status.n_writers != 1)
        return false;
    held = caller_holds_open(who, fs->device, handle_st_ino(fs, h));
    return held >= 0 ? held : first && !h->mode.sync && !status.pending;
}

int fs_flush(struct fs *fs, struct caller *who, struct handle *h)
{
    struct file_status status = file_status(h->file);

    file_confirm_pages(fs, h);
    /* A reader stores only a file that it has created itself, as flock(1) does. */
    if (!h->mode.write && (!status.pending || status.n_writers > 0))
        return 0;
    return is_redirection(fs, who, h) ? 0 : fs_fsync(fs, who, h);
}

int fs_fsync(struct fs *fs, struct caller *who, struct handle *h)
{
    int err = file_flush(fs, who, h->file);

    return atomic_exchange(&h->lost_data, false) ? -ENOLCK : err;
}

int fs_release(struct fs *fs, struct caller *who, struct handle *h)
{
    int err = file_close(fs, who, h);

    pthread_mutex_lock(&fs->open_lock);
    list_remove(&h->link);
    pthread_mutex_unlock(&fs->open_lock);
    file_put(fs, h->file);
    free(h);
    return err;
}

void fs_close_files(struct fs *fs)
{
    while (!list_empty(&fs->open_files)) {
        struct handle *h = container_of(fs->open_files.next, struct handle, link);

        list_remove(&h->link);
        file_put(fs, h->file);
        free(h);
    }
}

int fs_flush_all(struct fs *fs, struct caller *who)
{
    struct file **files = NULL;
    size_t n = 0;
    int result = inode_files_below(fs->inodes, span_of(NULL, 0), &files, &n);

    if (result < 0)
        log_event(LOG_LEVEL_ERROR, "not_stored",
                  "error=ENOMEM reason=\"no memory for the list of open files\"");
    for (size_t i = 0; i < n; i++) {
        struct buf key = {0};
        int err = file_flush(fs, who, files[i]);
        const char *why = caller_stopped(who) ? "there was no time left" : who->why.msg;

        if (err < 0)
            result = err;
        if (err < 0 && inode_key(fs->inodes, file_inode(files[i]), &key) == 0)
            log_event(LOG_LEVEL_ERROR, "not_stored", "key=%s error=%s reason=%s",
                      log_quote(key.data, key.len), strerrorname_np(-err),
                      log_quote(why, strlen(why)));
        buf_fini(&key);
        file_put(fs, files[i]);
    }
    free(files);
    dirtimes_store_all(fs, who);
    return result;
}

void fs_get_usage(struct fs *fs,
                  void (*dirty)(void *arg, struct span key, const struct file_status *s), void *arg,
                  struct fs_usage *out)
{
    struct file **files;
    size_t n;

    *out = (struct fs_usage){.n_inodes = inode_count(fs->inodes),
                             .feed_live = follow_is_live(fs->follow)};
    if (inode_files_below(fs->inodes, span_of(NULL, 0), &files, &n) < 0)
        return;
    out->n_open = n;
    for (size_t i = 0; i < n; i++) {
        struct buf key = {0};
        struct file_status status = file_status(files[i]);

        if (status.dirty) {
            out->n_queued += status.queued;
            out->n_dirty++;
            out->dirty_bytes += status.meta.size;
            if (dirty != NULL && inode_key(fs->inodes, file_inode(files[i]), &key) == 0)
                dirty(arg, buf_span(&key), &status);
        }
        buf_fini(&key);
        file_put(fs, files[i]);
    }
    free(files);
}
