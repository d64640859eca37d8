/* file.c - an open file: its life, and bringing its view up to date. file_load.c fetches it,
 * file_read.c reads it, file_write.c changes it, file_store.c stores it. */
#include "fs/file/file.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/limits.h"
#include "common/base/log.h"
#include "fs/core/core.h"

#define WAIT_STEP_US 100000u
#define OPEN_TRIES_MAX 16 /* while others keep spoiling the view, see is_good_locked() */

/* --- life ------------------------------------------------------------------------------------- */

void appended_fini(struct appended *a)
{
    value_fini(&a->before);
    value_fini(&a->added);
    a->tail = 0;
}

void unsure_fini(struct unsure *u)
{
    appended_fini(&u->last);
    u->n = 0;
}

static void file_free(struct file *f)
{
    file_drop_window_locked(f);
    content_fini(&f->base);
    content_fini(&f->tail);
    unsure_fini(&f->unsure);
    pthread_cond_destroy(&f->changed);
    pthread_mutex_destroy(&f->lock);
    free(f);
}

static struct file *file_new(struct fs *fs)
{
    struct file *f = calloc(1, sizeof(*f));

    if (f == NULL)
        return NULL;
    list_init(&f->entry.link);
    f->base.pool = f->tail.pool = &fs->pool;
    pthread_mutex_init(&f->lock, NULL);
    pthread_cond_init(&f->changed, NULL);
    return f;
}

int file_get(struct fs *fs, struct inode *in, struct file **out)
{
    struct file *f = inode_file(fs->inodes, in);
    struct file *fresh;

    if (f == NULL) {
        fresh = file_new(fs);
        if (fresh == NULL)
            return -ENOMEM;
        f = inode_attach(fs->inodes, in, fresh);
        if (f != fresh)
            file_free(fresh); /* another thread was first */
    }
    *out = f;
    return 0;
}

void file_put(struct fs *fs, struct file *f)
{
    if (f != NULL && inode_detach(fs->inodes, f))
        file_free(f);
}

/* --- small facts ------------------------------------------------------------------------------ */

uint64_t file_size_locked(const struct file *f)
{
    return (f->loaded ? content_size(&f->base) : f->base_size) + content_size(&f->tail);
}

bool file_is_dirty_locked(const struct file *f)
{
    return f->whole || f->pending || content_size(&f->tail) > 0;
}

void file_drop_window_locked(struct file *f)
{
    for (unsigned i = 0; i < WINDOW_CHUNKS; i++) {
        if (f->window[i].coming)
            continue; /* its fetcher will notice that the version has moved */
        value_fini(&f->window[i].v);
        f->window[i].used = 0;
    }
}

uint64_t file_value_id_locked(const struct file *f)
{
    return ballot_cmp(f->value_of, f->version) == 0 ? f->value_id : 0;
}

static void meta_locked(const struct file *f, struct meta *out)
{
    *out = f->meta;
    out->size = file_size_locked(f);
}

bool file_dirty_meta(struct file *f, struct meta *out)
{
    bool dirty;

    pthread_mutex_lock(&f->lock);
    dirty = file_is_dirty_locked(f);
    if (dirty)
        meta_locked(f, out);
    pthread_mutex_unlock(&f->lock);
    return dirty;
}

int file_last_error(struct file *f)
{
    int err;

    pthread_mutex_lock(&f->lock);
    err = f->failed_gen != 0 && file_is_dirty_locked(f) ? f->failed_err : 0;
    pthread_mutex_unlock(&f->lock);
    return err;
}

bool file_pending(struct file *f)
{
    bool pending;

    pthread_mutex_lock(&f->lock);
    pending = f->pending;
    pthread_mutex_unlock(&f->lock);
    return pending;
}

bool file_only_emptied(struct file *f)
{
    bool emptied;

    pthread_mutex_lock(&f->lock);
    emptied =
        f->emptied && f->n_writers == 1 && file_is_dirty_locked(f) && content_size(&f->tail) == 0;
    pthread_mutex_unlock(&f->lock);
    return emptied;
}

bool file_left_to_readers(struct file *f)
{
    bool left;

    pthread_mutex_lock(&f->lock);
    left = f->n_writers == 0 && f->pending;
    pthread_mutex_unlock(&f->lock);
    return left;
}

bool file_known_meta(struct file *f, struct meta *out)
{
    bool known;

    pthread_mutex_lock(&f->lock);
    known = f->known;
    if (known)
        meta_locked(f, out);
    pthread_mutex_unlock(&f->lock);
    return known;
}

void file_meta(struct file *f, struct meta *out)
{
    pthread_mutex_lock(&f->lock);
    meta_locked(f, out);
    pthread_mutex_unlock(&f->lock);
}

static bool is_fresh_locked(const struct file *f)
{
    return f->pending || (f->fresh && file_is_dirty_locked(f));
}

bool file_is_fresh(struct file *f)
{
    bool fresh;

    pthread_mutex_lock(&f->lock);
    fresh = is_fresh_locked(f);
    pthread_mutex_unlock(&f->lock);
    return fresh;
}

int file_change_fresh(struct caller *who, struct file *f, const struct attr_change *ch, bool *done)
{
    int err = 0;

    pthread_mutex_lock(&f->lock);
    if (is_fresh_locked(f))
        err = file_wait_idle_locked(who, f);
    *done = err == 0 && is_fresh_locked(f);
    if (*done) {
        meta_apply(&f->meta, ch, attr_now_ns());
        attr_change_add(&f->asked, ch);
        if (ch->set & CHANGE_MODE)
            f->unprivileged = false; /* the mode was set after those writes */
        f->gen++;
    }
    pthread_mutex_unlock(&f->lock);
    return err;
}

/* The version changed, but not the value. Either version may be none: not known. */
static void renumber_locked(struct fs *fs, struct file *f, struct ballot from, struct ballot to)
{
    if (ballot_is_none(from) || ballot_is_none(to) || ballot_cmp(f->version, from) != 0)
        return;
    if (ballot_cmp(f->value_of, from) == 0)
        f->value_of = to;
    f->version = to;
    f->unlike = BALLOT_NONE;
    follow_renumber_pages(fs->follow, f->entry.inode, from, to);
}

void file_set_meta(struct fs *fs, struct file *f, const struct attr_change *ch,
                   const struct meta *m, struct ballot prev, struct ballot next)
{
    int64_t written_ns;

    pthread_mutex_lock(&f->lock);
    written_ns = f->meta.mtime_ns;
    f->meta = *m;
    if (file_is_dirty_locked(f) && !(ch->set & CHANGE_MTIME))
        f->meta.mtime_ns = written_ns;
    if (ch->set & CHANGE_MODE)
        f->unprivileged = false; /* the mode was set after those writes */
    renumber_locked(fs, f, prev, next);
    pthread_mutex_unlock(&f->lock);
}

/* --- exclusive work --------------------------------------------------------------------------- */

void file_wait_step_locked(struct file *f)
{
    struct timespec until = clock_after_us(WAIT_STEP_US);

    pthread_cond_clockwait(&f->changed, &f->lock, CLOCK_MONOTONIC, &until);
}

int file_wait_idle_locked(struct caller *who, struct file *f)
{
    while (f->busy) {
        if (caller_stopped(who))
            return -EINTR;
        file_wait_step_locked(f);
    }
    return 0;
}

int file_hold(struct caller *who, struct file *f)
{
    int err;

    pthread_mutex_lock(&f->lock);
    err = file_wait_idle_locked(who, f);
    if (err == 0)
        f->busy = true;
    pthread_mutex_unlock(&f->lock);
    return err;
}

void file_unhold(struct file *f)
{
    pthread_mutex_lock(&f->lock);
    f->gen += f->leaving; /* what opens have read meanwhile may be gone */
    f->busy = f->leaving = false;
    pthread_cond_broadcast(&f->changed);
    pthread_mutex_unlock(&f->lock);
}

bool file_leave(struct file *f)
{
    bool known;

    pthread_mutex_lock(&f->lock);
    f->leaving = true;
    known = f->known;
    pthread_mutex_unlock(&f->lock);
    return known;
}

void file_moved(struct fs *fs, struct file *f, struct ballot from, struct ballot to)
{
    pthread_mutex_lock(&f->lock);
    f->gen++;
    renumber_locked(fs, f, from, to);
    pthread_mutex_unlock(&f->lock);
}

/* --- bringing the view up to date ------------------------------------------------------------- */

/* A view that rests on one replica's word gives way to a majority's, whichever version is newer.
 * One replica's word never replaces a view while the file is open for writing. */
static bool may_install_locked(const struct file *f, const struct found *found)
{
    if (f->leaving || file_is_dirty_locked(f))
        return false;
    if (!f->known || (f->lone && !found->lone))
        return true;
    return ballot_cmp(found->version, f->version) >= 0 && !(found->lone && f->n_writers > 0);
}

void file_install(struct fs *fs, struct file *f, uint64_t gen, const struct found *found,
                  struct value *v, bool have_value)
{
    pthread_mutex_lock(&f->lock);
    if (f->gen == gen && may_install_locked(f, found)) {
        if (!f->known || have_value || ballot_cmp(found->version, f->version) != 0)
            file_set_base_locked(fs, f, found->version, found->meta.size, v);
        f->value_of = found->version;
        f->value_id = found->meta.value_id;
        f->meta = found->meta;
        f->lone = found->lone;
        f->known = true;
    }
    pthread_mutex_unlock(&f->lock);
}

/* One read for file_refresh(). If the lookup has just seen a version, the read is pinned to it,
 * which takes only one replica. */
static int read_base(struct fs *fs, struct caller *who, struct inode *in, struct span key,
                     bool want, bool one, const struct found *seen, struct read_result *out)
{
    struct read_args args = {.key = key,
                             .want_value = want,
                             .length = want ? CHUNK_SIZE : 0,
                             .from = one ? READ_ONE : READ_MAJORITY,
                             .at_least = follow_told(fs->follow, in, key)};
    int err;

    if (seen != NULL) {
        args.pin = seen->version;
        err = core_read(fs, who, &args, out);
        if (err != -ESTALE)
            return err;
        read_result_fini(out);
        args.pin = BALLOT_NONE;
    }
    args.peek = follow_is_named(fs->follow, in);
    err = core_read(fs, who, &args, out);
    if (err == 0 && out->has_child) { /* hidden by a directory now: the kernel must look again */
        follow_set_named(fs->follow, in, 0);
        err = -ESTALE;
    }
    return err;
}

/* Keeps what was read. mark NULL: the version was known before the read. */
static void keep_read(struct fs *fs, struct inode *in, struct span key, const struct found *found,
                      const struct follow_mark *mark)
{
    if (found->lone)
        return;
    follow_saw(fs->follow, in, key, found->version);
    if (mark != NULL)
        follow_keep(fs->follow, in, key, found, mark);
}

/* Returns what this caller's previous step has just heard of the file. With `one`, what is
 * remembered or kept of it serves as well. looked: that step was a LOOKUP for this very open. */
static bool recall(struct fs *fs, struct caller *who, struct inode *in, bool one, bool looked,
                   struct found *out)
{
    /* Where the kernel walks over names without asking, the note may stem from an earlier system
     * call. */
    bool there = (looked || !follow_is_named(fs->follow, in)) &&
                 inode_take_seen(fs->inodes, in, who->pid, looked ? 0 : core_now_us(),
                                 one ? SEEN_TOLD : SEEN_ASKED, out);

    if (one)
        there = there || follow_recall(fs->follow, in, out);
    if (there && one)
        out->lone = true;
    return there;
}

/*
 * Asks the cluster for the version, the attributes and, if `want`, the value (the first chunk of a
 * large one). The answer becomes the view unless that is dirty. one: a single replica's word will
 * do.
 */
static int file_refresh(struct fs *fs, struct caller *who, struct file *f, bool want, bool one,
                        bool looked)
{
    struct read_result res = {0};
    struct buf key = {0};
    struct found seen;
    struct follow_mark mark = {0};
    bool have, was_seen;
    uint64_t gen;
    int err;

    pthread_mutex_lock(&f->lock);
    gen = f->gen; /* not after recall(): what that finds may be out of date by then */
    was_seen = recall(fs, who, f->entry.inode, one, looked, &seen);
    have = f->known && f->loaded;
    if (have && was_seen && ballot_cmp(f->version, seen.version) == 0)
        want = false;
    pthread_mutex_unlock(&f->lock);
    if (was_seen && (!want || seen.meta.size == 0)) {
        file_install(fs, f, gen, &seen, &res.value, seen.meta.size == 0);
        return 0;
    }
    err = inode_last_key(fs->inodes, f->entry.inode, &key);
    if (err == 0) {
        mark = follow_mark(fs->follow, buf_span(&key), buf_span(&key));
        err = read_base(fs, who, f->entry.inode, buf_span(&key), want, one, was_seen ? &seen : NULL,
                        &res);
    }
    if (err == 0 && !record_is_live(&res.rec.rec))
        err = -ENOENT;
    if (err == 0) {
        struct found found = {.kind = INODE_FILE,
                              .meta = meta_of_record(&fs->defaults, &res.rec.rec, false),
                              .version = res.rec.rec.version,
                              .followed = res.followed,
                              .lone = res.lone || (was_seen && seen.lone)};

        if (S_ISREG(found.meta.mode)) {
            keep_read(fs, f->entry.inode, buf_span(&key), &found, was_seen ? NULL : &mark);
            file_install(fs, f, gen, &found, &res.value, want);
        } else
            err = -ESTALE; /* replaced by something else: the kernel walks the path again */
    }
    read_result_fini(&res);
    buf_fini(&key);
    return err;
}

/* --- opening ---------------------------------------------------------------------------------- */

static bool must_refresh(struct fs *fs, struct file *f, bool truncate)
{
    bool gone = inode_is_gone(fs->inodes, f->entry.inode);
    bool must;

    pthread_mutex_lock(&f->lock);
    must = !f->known || (!gone && !truncate && !file_is_dirty_locked(f));
    pthread_mutex_unlock(&f->lock);
    return must;
}

/* True if all pages that the kernel has of the file are of the version that is open now. */
static bool pages_serve(struct fs *fs, struct file *f)
{
    struct ballot pages = follow_pages(fs->follow, f->entry.inode).version;
    bool serve;

    pthread_mutex_lock(&f->lock);
    serve = !ballot_is_none(pages) && f->known && ballot_cmp(f->version, pages) == 0;
    pthread_mutex_unlock(&f->lock);
    return serve;
}

/* True if the open need not fetch the value, because the kernel may have pages of it. A small file
 * is always fetched whole, so that its readers can reach its end whatever replaces it. */
static bool may_serve(struct fs *fs, struct file *f)
{
    struct found found;

    return !ballot_is_none(follow_pages(fs->follow, f->entry.inode).version) &&
           follow_recall(fs->follow, f->entry.inode, &found) && found.meta.size > CHUNK_SIZE;
}

static bool is_loaded(struct file *f)
{
    bool loaded;

    pthread_mutex_lock(&f->lock);
    loaded = f->known && f->loaded;
    pthread_mutex_unlock(&f->lock);
    return loaded;
}

static bool has_writers(struct file *f)
{
    bool has;

    pthread_mutex_lock(&f->lock);
    has = f->n_writers > 0;
    pthread_mutex_unlock(&f->lock);
    return has;
}

/* Nearly every program asks for the attributes of the file that it has just opened: leave them for
 * it. */
static void tell_opener_locked(struct fs *fs, struct caller *who, struct file *f)
{
    struct found found = {.kind = INODE_FILE, .version = f->version, .lone = f->lone};

    meta_locked(f, &found.meta);
    inode_set_seen(fs->inodes, f->entry.inode, who->pid, core_now_us() + SEEN_US, SEEN_TOLD,
                   &found);
}

/* Brings the view up to date for an open. A reader whose file lost its name between lookup and open
 * gets whatever has the name now. */
static int renew(struct fs *fs, struct caller *who, struct file *f, const struct open_mode *mode,
                 bool truncate)
{
    bool want = !truncate && (mode->read || (mode->write && !mode->append));
    bool one = fs->read_one && !mode->write && !has_writers(f);
    bool fetch = want && !is_loaded(f) && !may_serve(fs, f);
    /* The file was there a moment ago, and none of its contents are needed: nobody is asked whether
     * it still is. */
    bool was_there = mode->again && !want;
    int err;

    if (!must_refresh(fs, f, truncate))
        return 0;
    if (mode->write && inode_is_gone(fs->inodes, f->entry.inode))
        return -ESTALE; /* what is written to it would be lost */
    err = file_refresh(fs, who, f, fetch, one, was_there);
    /* The loaded view, or the kernel's pages, may turn out to be old. */
    if (err == 0 && want && !fetch && !is_loaded(f) && !pages_serve(fs, f) &&
        must_refresh(fs, f, truncate))
        err = file_refresh(fs, who, f, true, one, false);
    return err;
}

/* False if the view cannot be opened as it is: the file is just losing its name, a failed close has
 * discarded the view, or another open has taken one replica's word for a file that this one may
 * change. */
static bool is_good_locked(struct fs *fs, struct file *f, bool to_change)
{
    if (f->leaving || !f->known)
        return false;
    return !f->lone || !to_change || file_is_dirty_locked(f) ||
           inode_is_gone(fs->inodes, f->entry.inode);
}

/*
 * A view that could not be stored is discarded with its last handle, but the kernel releases that
 * handle only after close() has reported the failure. Anyone who opens the file in between would
 * read contents that are about to vanish. So store the view first; if that fails, so does the open,
 * which needs a majority anyway.
 */
static int store_failed(struct fs *fs, struct caller *who, struct file *f)
{
    return file_last_error(f) == -EHOSTDOWN ? file_store(fs, who, f) : 0;
}

/* *n_voided: as in struct file, before the view is looked at. */
static int wait_until_left(struct caller *who, struct file *f, unsigned *n_voided)
{
    int err;

    pthread_mutex_lock(&f->lock);
    err = f->leaving ? file_wait_idle_locked(who, f) : 0;
    *n_voided = f->n_voided;
    pthread_mutex_unlock(&f->lock);
    return err;
}

int file_open(struct fs *fs, struct caller *who, struct file *f, const struct open_mode *mode)
{
    bool truncate = mode->truncate && mode->write;
    unsigned n_voided;
    int err;

    for (unsigned tries = 0;; tries++) {
        if (tries == OPEN_TRIES_MAX)
            return -ESTALE; /* the kernel looks again */
        err = wait_until_left(who, f, &n_voided);
        if (err == 0 && !truncate)
            err = store_failed(fs, who, f);
        if (err == 0)
            err = renew(fs, who, f, mode, truncate);
        if (err < 0)
            return err;
        pthread_mutex_lock(&f->lock);
        if (f->n_voided == n_voided && is_good_locked(fs, f, mode->write && !truncate))
            break;
        pthread_mutex_unlock(&f->lock);
    }
    /* Or copies of what others have just appended would end where the kernel thinks it ends. */
    if (mode->read && !truncate && !mode->again && who->pid != 0 &&
        follow_is_short(fs->follow, f->entry.inode, file_size_locked(f))) {
        pthread_mutex_unlock(&f->lock);
        return -ESTALE;
    }
    f->n_open++;
    f->n_writers += mode->write;
    if (truncate)
        file_empty_locked(fs, who, f);
    tell_opener_locked(fs, who, f);
    pthread_mutex_unlock(&f->lock);
    return 0;
}

void file_open_new(struct fs *fs, const struct caller *who, struct file *f,
                   const struct found *fresh, const struct open_mode *mode)
{
    pthread_mutex_lock(&f->lock);
    f->n_open++;
    f->n_writers += mode->write;
    if (!f->known || !file_is_dirty_locked(f)) {
        file_drop_window_locked(f);
        content_fini(&f->base);
        f->known = f->loaded = f->fresh = f->emptied = true;
        f->lone = false;
        f->meta = fresh->meta;
        f->asked.set = 0;
        f->version = fresh->version;
        f->pending = !fresh->made;
        f->whole = f->pending && mode->truncate;
        f->edits = f->unprivileged = false;
        unsure_fini(&f->unsure);
        f->gen++;
        follow_mix_pages(fs->follow, f->entry.inode);
    } else if (mode->truncate) {
        file_empty_locked(fs, who, f);
    }
    pthread_mutex_unlock(&f->lock);
}

/* Discards a view that could not be stored, unless somebody can still change the file. Whoever only
 * reads it goes on with what is stored. */
static void discard(struct fs *fs, struct file *f, int why)
{
    struct buf key = {0};
    bool lost;

    pthread_mutex_lock(&f->lock);
    lost = f->n_writers == 0 && file_is_dirty_locked(f) &&
           (f->n_open == 0 || !inode_is_gone(fs->inodes, f->entry.inode));
    if (lost) {
        f->known = f->n_open > 0;
        if (f->whole) { /* else the base is still what is stored */
            file_set_base_locked(fs, f, f->version, ballot_is_none(f->version) ? 0 : f->meta.size,
                                 &(struct value){0});
            f->clock = 1; /* some of it may have been read */
        }
        f->whole = f->pending = false;
        f->fresh = f->emptied = f->unprivileged = false;
        f->asked.set = 0;
        content_fini(&f->tail);
        unsure_fini(&f->unsure);
        f->gen++;
        f->n_voided++;
        follow_mix_pages(fs->follow, f->entry.inode);
    }
    pthread_mutex_unlock(&f->lock);
    if (lost && inode_key(fs->inodes, f->entry.inode, &key) == 0)
        log_event(LOG_LEVEL_ERROR, "not_stored", "key=%s error=%s", log_quote(key.data, key.len),
                  strerrorname_np(-why));
    buf_fini(&key);
}

int file_close(struct fs *fs, struct caller *who, struct file *f, bool writer)
{
    bool last, dirty, tried;
    int err;

    pthread_mutex_lock(&f->lock);
    f->n_open--;
    f->n_writers -= writer;
    /* Readers may keep the file open for long, and have nothing to store. */
    last = f->n_open == 0 || (writer && f->n_writers == 0 && file_is_dirty_locked(f));
    if (last) /* a store that another close left under way may still succeed */
        (void)file_wait_idle_locked(who, f);
    dirty = file_is_dirty_locked(f);
    tried = f->failed_gen == f->gen;
    err = dirty && tried ? f->failed_err : 0;
    pthread_mutex_unlock(&f->lock);
    if (!last || !dirty)
        return 0;
    /* After a failed close the program believes that nothing was stored, so do not store it now. */
    if (!tried)
        err = file_store(fs, who, f);
    if (err < 0)
        discard(fs, f, err);
    return err;
}
