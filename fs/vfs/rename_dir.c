/*
 * rename_dir.c - moves a directory. First its marker is copied, so that the new name is a directory
 * from then on; then all keys below it, several at a time, and when nothing is left below, the old
 * marker is deleted. dir_claim.h keeps the moves of other mounts out of the way.
 *
 * If the move is interrupted, there are two directories, whose markers tell that they belong
 * together (move_mark.h). Moving the old one to the new name once more moves the rest. So does
 * moving it *into* the new one, under its own name, for that is what mv(1) makes of the same
 * command line once the new name is a directory.
 *
 * What others have stored below the new name meanwhile is never replaced. If it is in the way of a
 * key, both stay, and the move fails with -ENOTEMPTY, as it would on a disk if they had come first.
 */
#include "fs/vfs/impl.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "common/base/limits.h"
#include "fs/file/file.h"
#include "fs/vfs/dir_claim.h"
#include "fs/vfs/move.h"
#include "fs/vfs/move_mark.h"

/* Concurrent renames share requests and syncs. Each has a thread, since it may wait for a file. */
#define MOVE_THREADS_MIN 12u
#define MOVE_THREADS_MAX 128u
#define KEYS_PER_THREAD 8u /* to repay starting one beyond the minimum */
#define MOVE_BYTES_MAX (64u << 20) /* of values being moved at a time; a larger one moves alone */
#define TREE_PASSES_MAX 8          /* over a directory into which others keep writing */

/* --- the keys below --------------------------------------------------------------------------- */

struct moving {
    struct fs *fs;
    struct caller *who;
    const struct tree_move *tree;
    struct span from, to; /* prefixes */
    pthread_mutex_t lock; /* all below */
    pthread_cond_t changed;
    struct cursor entries;    /* the rest of the page */
    uint64_t bytes;           /* being moved */
    unsigned n_moved, n_kept; /* in this pass: keys that moved, and that stay under both names */
    int err;                  /* the first error */
};

/* Takes the next key of the page, once there is room for its value. False: none is left, or
 * something has failed. */
static bool next_key(struct moving *m, struct entry *e)
{
    int got = 0;

    pthread_mutex_lock(&m->lock);
    if (m->err == 0 && caller_stopped(m->who))
        m->err = -EINTR;
    if (m->err == 0) {
        got = entry_next(&m->entries, e);
        if (got < 0)
            m->err = got;
    }
    while (got > 0 && m->bytes > 0 && m->bytes + e->size > MOVE_BYTES_MAX)
        pthread_cond_wait(&m->changed, &m->lock);
    if (got > 0)
        m->bytes += e->size;
    pthread_mutex_unlock(&m->lock);
    return got > 0;
}

static void done_key(struct moving *m, const struct entry *e, int err)
{
    pthread_mutex_lock(&m->lock);
    m->bytes -= e->size;
    m->n_moved += err == 0;
    m->n_kept += err == -EEXIST;
    if (err < 0 && err != -EEXIST && m->err == 0)
        m->err = err;
    pthread_cond_broadcast(&m->changed);
    pthread_mutex_unlock(&m->lock);
}

/*
 * Moves one key, whose files are held: `old` under the old name, and `there` under the new one, if
 * an interrupted move has left a copy. Either is NULL if the kernel does not know it.
 *
 * An open file takes its inode along, for its handles go on under the new name even if the rest of
 * the move fails. All other inodes wait for the end of the move: until then, and after a failure,
 * the kernel believes the old names, and whoever comes by one of them must not reach the new one.
 * If only the copy is open, its handles go on with that; if both are, both stay.
 */
static int move_held(struct fs *fs, struct caller *who, const struct move *m, struct file *old,
                     struct file *there)
{
    struct file_status target = file_status(there);
    bool old_open = file_status(old).in_use, there_open = target.in_use;
    struct move move = *m;
    struct moved result;
    int err;

    if (target.pending)
        return -EEXIST; /* the cluster does not know of it yet */
    if (there_open && old_open && (target.n_writers > 0 || target.dirty))
        return -EEXIST; /* one of the two inodes has to go, and with it what is written there */
    if (there_open && old_open)
        move.over = MOVE_OVER_NOTHING; /* somebody may be about to write there */
    err = key_move(fs, who, &move, &result);
    if (err < 0)
        return err;
    if (old_open)
        err = fs_move_inode(fs, old, m, &result);
    else if (there_open)
        file_moved(fs, there, m->to, &result.file);
    snapshot_unref(result.file.snapshot);
    return err;
}

/* Moves a key as another mount would: files that are open here follow it by themselves. */
static int move_unheld(struct fs *fs, struct caller *who, const struct move *move)
{
    struct moved result = {0};
    int err = key_move(fs, who, move, &result);

    snapshot_unref(result.file.snapshot);
    return err;
}

static int move_file(struct moving *m, struct caller *who, const struct move *move)
{
    struct file *old = NULL, *there = NULL;
    int err;

    if (m->tree->depth > 0)
        return move_unheld(m->fs, who, move);
    /* These waits end when the original caller is told to stop. */
    err = fs_hold_key(m->fs, m->who, move->from, &old);
    if (err == 0)
        err = fs_hold_key(m->fs, m->who, move->to, &there);
    if (err == 0)
        err = move_held(m->fs, who, move, old, there);
    fs_unhold(m->fs, there);
    fs_unhold(m->fs, old);
    return err;
}

static int move_below(struct moving *m, struct caller *who, const struct entry *e)
{
    struct move move = {.from = e->key,
                        .over = MOVE_OVER_COPY,
                        .version = e->version,
                        .size = e->size,
                        .only_version = m->tree->claim_id != 0};
    struct buf to = {0};
    int err;

    buf_add_span(&to, m->to);
    buf_add(&to, e->key.data + m->from.len, e->key.len - m->from.len);
    err = to.err;
    if (err == 0 && to.len > KEY_LEN_MAX)
        err = -ENAMETOOLONG;
    move.to = buf_span(&to);
    if (err == 0)
        err = move_file(m, who, &move);
    if (err == -ECANCELED) { /* written since it was listed, perhaps after the move had ended */
        move.only_version = false;
        err = dir_claim_check(m->fs, who, m->tree);
        if (err == 0)
            err = move_file(m, who, &move);
    }
    if (err == -ENOENT)
        err = 0; /* gone since it was listed */
    buf_fini(&to);
    return err;
}

static void *move_some(void *arg)
{
    struct moving *m = (struct moving *)arg;
    struct caller mine;
    struct entry e;

    /* A waiter serves one wait at a time, so this thread has a caller of its own. Whether the
     * original caller was told to stop is checked between keys. */
    caller_begin(m->who->callers, CALL_NONE, m->who->uid, m->who->gid, 0, &mine);
    while (next_key(m, &e)) {
        bool marker = e.key.len == m->from.len; /* deleted last */

        done_key(m, &e, marker ? 1 : move_below(m, &mine, &e));
    }
    pthread_mutex_lock(&m->lock);
    if (mine.why.msg[0] != 0)
        m->who->why = mine.why;
    pthread_mutex_unlock(&m->lock);
    caller_end(&mine);
    return NULL;
}

/* Checks that the page was listed under the claim, and ends the moves of its subdirectories. */
static int check_claims(struct moving *m, const struct list_result *page)
{
    struct cursor c = cursor_of(buf_span(&page->entries));
    int err = dir_claim_check(m->fs, m->who, m->tree);
    struct entry e;

    while (err == 0 && entry_next(&c, &e) > 0) {
        if (prefix_is_marker(e.key) && !e.no_xattrs && e.key.len > m->from.len)
            err = dir_claim_settle(m->fs, m->who, e.key, m->tree->depth);
    }
    return err;
}

static unsigned threads_for(unsigned n_keys)
{
    return MAX(MIN(n_keys, MOVE_THREADS_MIN), MIN(n_keys / KEYS_PER_THREAD, MOVE_THREADS_MAX));
}

static int move_page(struct moving *m, const struct list_result *page)
{
    pthread_t threads[MOVE_THREADS_MAX];
    unsigned n = 0, want = threads_for(page->n);
    int err = m->tree->claim_id != 0 ? check_claims(m, page) : 0;

    if (err < 0)
        return err;
    m->entries = cursor_of(buf_span(&page->entries));
    while (n < want && pthread_create(&threads[n], NULL, move_some, m) == 0)
        n++;
    if (n == 0 && want > 0)
        return -EAGAIN;
    for (unsigned i = 0; i < n; i++)
        pthread_join(threads[i], NULL);
    return m->err;
}

/* Calls look() for each page of the keys below the old prefix, until it fails. */
static int each_page(struct moving *m,
                     int (*look)(struct moving *m, const struct list_result *page))
{
    struct buf position = {0};
    bool more = true;
    int err = 0;

    while (err == 0 && more) {
        struct list_args args = {.prefix = m->from,
                                 .start_after = buf_span(&position),
                                 .may_pause = true,
                                 .limit = LIST_LIMIT_DEFAULT};
        struct list_result page = {0};

        err = core_list(m->fs, m->who, &args, &page);
        if (err == 0)
            err = look(m, &page);
        if (err == 0) {
            more = page.more;
            buf_clear(&position);
            buf_add_span(&position, buf_span(&page.next));
            err = position.err;
        }
        list_result_fini(&page);
    }
    buf_fini(&position);
    return err;
}

/* Moves keys until none is left that can be moved. -ENOTEMPTY: some have to stay. */
static int move_all(struct moving *m)
{
    int err = 0;

    m->n_moved = 1;
    for (int i = 0; i < TREE_PASSES_MAX && err == 0 && m->n_moved > 0; i++) {
        m->n_moved = m->n_kept = 0;
        err = each_page(m, move_page);
    }
    if (err == 0 && m->n_moved > 0)
        err = -EBUSY;
    if (err == 0 && m->n_kept > 0)
        err = -ENOTEMPTY;
    return err;
}

int move_keys(struct fs *fs, struct caller *who, const struct tree_move *tree)
{
    struct moving m = {.fs = fs, .who = who, .tree = tree, .from = tree->from, .to = tree->to};
    int err;

    pthread_mutex_init(&m.lock, NULL);
    pthread_cond_init(&m.changed, NULL);
    err = move_all(&m);
    pthread_cond_destroy(&m.changed);
    pthread_mutex_destroy(&m.lock);
    return err;
}

static int check_page(struct moving *m, const struct list_result *page)
{
    struct cursor c = cursor_of(buf_span(&page->entries));
    struct entry e;
    int got;

    while ((got = entry_next(&c, &e)) > 0) {
        if (e.key.len - m->from.len + m->to.len > KEY_LEN_MAX)
            return -ENAMETOOLONG;
    }
    return got;
}

/* Checks, before anything moves, that no key becomes too long under the new prefix. */
static int check_lengths(struct moving *m)
{
    return m->to.len > m->from.len ? each_page(m, check_page) : 0;
}

static int move_tree(struct fs *fs, struct caller *who, struct span from, struct span to,
                     bool noreplace)
{
    struct moving m = {.fs = fs, .who = who, .from = from, .to = to};
    int err = check_lengths(&m);

    if (err < 0)
        return err;
    return (format1_moves(fs) ? format1_tree_move : dir_claim_and_move)(fs, who, from, to,
                                                                        noreplace);
}

/* --- open files ------------------------------------------------------------------------------- */

/* Stores all open files below prefix, so that the records that move have what is seen here. */
static int store_tree(struct fs *fs, struct caller *who, struct span prefix, struct file ***files,
                      size_t *n_files)
{
    int err = inode_files_below(fs->inodes, prefix, files, n_files);

    for (size_t i = 0; err == 0 && i < *n_files; i++) {
        err = file_flush(fs, who, (*files)[i]);
        if (err == -ESTALE) /* one that cannot be stored does not stop the others */
            err = 0;
    }
    return err;
}

int fs_rename_dir(struct fs *fs, struct caller *who, struct inode *parent, struct span old,
                  struct span new, bool noreplace, bool into)
{
    struct file **files = NULL;
    size_t n_files = 0;
    struct dir_move move;
    int err;

    if (new.len == 0 || span_has_prefix(new, old))
        return -EINVAL;
    if (old.data[old.len - 1] != '/' || new.data[new.len - 1] != '/')
        return -EPERM; /* a piece of a long name has no name of its own */
    err = dir_keep(fs, who, parent);
    if (err < 0)
        return err;
    err = dir_moves_begin(&fs->moves, who, &move, old);
    if (err < 0)
        return err;
    who->moves = true;
    err = store_tree(fs, who, old, &files, &n_files);
    if (err == 0)
        err = move_tree(fs, who, old, new, noreplace);
    if (err == 0)
        err = inode_move_tree(fs->inodes, old, new, into);
    for (size_t i = 0; i < n_files; i++)
        file_put(fs, files[i]);
    who->moves = false;
    dir_moves_end(&fs->moves, &move);
    free(files);
    return err;
}

int fs_rename_is_resumed(struct fs *fs, struct caller *who, const struct name *from,
                         const struct name *to)
{
    struct span old = buf_span(&from->subdir), rest = buf_span(&to->prefix);

    if (old.len == 0 || rest.len == 0 || old.data[old.len - 1] != '/' ||
        rest.data[rest.len - 1] != '/' || span_has_prefix(rest, old))
        return 0;
    return move_mark_is_rest(fs, who, old, rest);
}
