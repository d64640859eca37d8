/*
 * file_store.c - stores an open file: takes a snapshot under the lock, stores it without the lock,
 * and then notes the outcome.
 *
 * A snapshot needs one of three writes:
 *   whole   replaces the value; owner, mode and extended attributes of the record stay.
 *   append  puts the tail behind whatever value is there by then. The end is determined where the
 *           write is decided, so no other mount's append is lost.
 *   create  is for a file that was created, but never written or truncated. It stores an empty
 *           record if there is still none. If another mount has created the file meanwhile, only
 *           the attribute changes that were asked for here go to its record.
 *
 * The store is a job of its own. Its caller may be told to stop (the kernel does so to a dying
 * process whose files it closes), but the job goes on, and its outcome counts.
 *
 * An append of unknown outcome may or may not be in the value that the next one finds. Its
 * operation id tells. Behind many later writes the id is forgotten; the append is then recognized
 * if the value begins with everything that it wanted stored.
 */
#include "fs/file/file.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/limits.h"
#include "common/io/spool.h"
#include "common/proto/roots.h"
#include "fs/core/core.h"
#include "fs/core/dirtime.h"

enum store_kind { STORE_WHOLE, STORE_APPEND, STORE_CREATE };

struct snapshot {
    enum store_kind kind;
    uint64_t gen;
    unsigned n_voided; /* as in struct file */
    struct value data; /* the whole value, or the tail */
    struct buf sums;   /* of a large whole value: summing up would hold up the cluster's thread */
    struct meta meta;
    struct attr_change asked; /* as in struct file */
    bool unprivileged;
    bool theirs; /* create: the last try found another mount's file */
    const struct attr_defaults *defaults;
    bool edits; /* as in struct file */
    uint64_t max_size, size_hint;
    struct appended last; /* append: what the last try wanted stored, */
    struct ballot found;  /* and the version that it built on */
    uint64_t seq;         /* append: seq of the first record that a try found */
    bool tried;
    bool removed;         /* append: all of it was stored before, and the file is gone since */
    struct unsure unsure; /* earlier appends of unknown outcome */
};

/* A store under way, shared by the caller that waits and the cluster's thread. */
struct store_job {
    struct fs *fs;
    struct file *file; /* referenced */
    struct buf key;
    struct follow_mark mark; /* taken before the store began */
    struct snapshot snap;    /* belongs to the job alone until that has finished */
    struct write_args args;
    bool finished, abandoned; /* under the file's lock, as are err and why */
    int err;
    struct err why;
};

/* True if v begins with everything that the append wanted stored. */
static bool starts_with(struct value v, const struct appended *a)
{
    size_t n = a->before.len;

    return n + a->added.len > 0 && v.len >= n + a->added.len &&
           (n == 0 || memcmp(v.data, a->before.data, n) == 0) &&
           (a->added.len == 0 || memcmp(v.data + n, a->added.data, a->added.len) == 0);
}

/* Returns how many bytes of the tail are in the value already. */
static size_t done_before(const struct unsure *u, const struct record *rec, struct value cur)
{
    bool reaches = true; /* the record's list of ids goes back to each of the tries */
    size_t done = 0;

    for (unsigned i = 0; i < u->n; i++) {
        if (record_is_recent(rec, u->tries[i].id) && u->tries[i].tail > done)
            done = u->tries[i].tail;
        reaches &= rec->seq <= u->tries[i].seq + RECENT_MAX;
    }
    if (done == 0 && !reaches && starts_with(cur, &u->last))
        done = u->last.tail;
    return done;
}

static void unsure_add(struct unsure *u, uint64_t id, uint64_t seq, struct appended *last)
{
    if (u->n == UNSURE_MAX)
        memmove(&u->tries[0], &u->tries[1], --u->n * sizeof(u->tries[0]));
    u->tries[u->n].id = id;
    u->tries[u->n].seq = seq;
    u->tries[u->n++].tail = last->tail;
    appended_fini(&u->last);
    u->last = *last;
    *last = (struct appended){0};
}

/* Puts those bytes of the tail that are not in cur yet behind it. */
static int append_value(struct snapshot *s, const struct record *rec, bool live, struct value cur,
                        struct draft *next)
{
    size_t done = done_before(&s->unsure, rec, cur), n;

    assert(done <= s->data.len); /* the tail has only grown since */
    n = s->data.len - done;
    s->removed = !live && n == 0;
    if (s->removed)
        return -ENOENT;
    if (n > s->max_size || cur.len > s->max_size - n)
        return -EFBIG;
    appended_fini(&s->last);
    s->last = (struct appended){.before = value_ref(cur), .added = value_slice(s->data, done, n)};
    s->last.tail = s->data.len;
    s->found = rec->version;
    if (!s->tried || rec->seq < s->seq)
        s->seq = rec->seq;
    s->tried = true;
    next->value = value_ref(s->last.before);
    next->tail = value_ref(s->last.added);
    return 0;
}

/* True if another file has replaced ours. Files stored over HTTP have no inode number
 * to tell by. */
static bool is_another(const struct snapshot *s, const struct record *cur)
{
    return s->meta.ino != 0 && cur->rdev != 0 && s->meta.ino != cur->rdev;
}

static bool is_file(const struct record *r)
{
    uint32_t type = r->mode & S_IFMT;

    return record_is_live(r) && (type == 0 || type == S_IFREG);
}

/*
 * A new file gets its attributes here. Those of one that the cluster has already stay, whoever made
 * it, except for what was asked for here before the first store.
 */
static void store_attributes(const struct snapshot *s, const struct record *cur, bool live,
                             struct record *next)
{
    struct meta m;

    if (!live) {
        meta_to_record(&s->meta, next);
        return;
    }
    if (s->asked.set != 0) {
        m = meta_of_record(s->defaults, cur, false);
        meta_apply(&m, &s->asked, s->meta.ctime_ns);
        meta_to_record(&m, next);
    }
    if (!s->theirs)
        next->mtime_ns = s->meta.mtime_ns;
    if (s->meta.ctime_ns > cur->ctime_ns) /* else they changed while this was under way */
        next->ctime_ns = s->meta.ctime_ns;
    if (s->unprivileged)
        next->mode = attr_drop_privileges(next->mode);
}

/* The edit_fn of the store: called for each try, with the record that this try would replace. */
static int store_edit(void *ctx, const struct record *cur, struct value cur_value,
                      struct draft *next)
{
    struct snapshot *s = (struct snapshot *)ctx;
    bool live = is_file(cur);
    int err = 0;

    s->theirs = s->kind == STORE_CREATE && record_is_live(cur);
    if (s->theirs && (!live || s->asked.set == 0))
        return -EEXIST;
    if (s->kind == STORE_WHOLE && s->edits && (!live || is_another(s, cur)))
        return -ESTALE;
    next->same_value = s->theirs;
    if (s->kind == STORE_APPEND)
        err = append_value(s, cur, live, live ? cur_value : (struct value){0}, next);
    else
        next->value = value_ref(s->data);
    if (s->kind != STORE_APPEND)
        next->sums = buf_span(&s->sums);
    if (err < 0)
        return err;
    store_attributes(s, cur, live, &next->rec);
    if (!live)
        next->rec.attrs = span_of(NULL, 0);
    return 0;
}

static int snapshot_locked(struct fs *fs, struct file *f, struct snapshot *s)
{
    *s = (struct snapshot){
        .gen = f->gen,
        .n_voided = f->n_voided,
        .meta = f->meta,
        .asked = f->asked,
        .unprivileged = f->unprivileged,
        .defaults = &fs->defaults,
        .max_size = fs->max_value_size,
    };
    if (f->whole) {
        s->kind = STORE_WHOLE;
        s->edits = f->edits;
        s->size_hint = content_size(&f->base);
        return content_lend(&f->base, &s->data);
    }
    if (content_size(&f->tail) > 0) {
        s->kind = STORE_APPEND;
        s->size_hint = file_size_locked(f);
        s->unsure = f->unsure;
        s->unsure.last.before = value_ref(f->unsure.last.before);
        s->unsure.last.added = value_ref(f->unsure.last.added);
        return content_lend(&f->tail, &s->data);
    }
    s->kind = STORE_CREATE;
    return 0;
}

/* The view was written to or truncated while it was being stored. */
static void stay_dirty_locked(struct file *f, const struct snapshot *s, const struct meta *stored)
{
    struct meta written = f->meta;

    f->meta = *stored;
    f->meta.mtime_ns = written.mtime_ns;
    f->meta.ctime_ns = written.ctime_ns;
    if (f->unprivileged)
        f->meta.mode = attr_drop_privileges(f->meta.mode);
    if (f->emptied_gen <= s->gen)
        f->edits = true;
}

/* Extends the loaded base, of version prev, by what was appended. False if that cannot be done, or
 * would keep the cluster's thread busy for long: the base is then fetched when it is needed. */
static bool extend_base_locked(struct fs *fs, struct file *f, const struct snapshot *s,
                               struct ballot prev, const struct record *rec)
{
    const struct appended *a = &s->last;

    if (a->before.len + a->added.len != rec->size || a->added.len > fs->pool.each_max)
        return false;
    if (ballot_cmp(prev, s->found) != 0) { /* others have appended, too */
        if (rec->size > fs->pool.each_max)
            return false;
        content_set(&f->base, value_ref(a->before));
    }
    return content_size(&f->base) == a->before.len &&
           content_write(&f->base, a->before.len, value_span(a->added)) == 0;
}

/* The appended data is in the value now, behind whatever others appended before it. */
static void appended_locked(struct fs *fs, struct file *f, struct snapshot *s, struct ballot prev,
                            const struct write_result *res)
{
    const struct record *rec = &res->rec.rec;

    content_drop_front(&f->tail, s->data.len);
    unsure_fini(&f->unsure);
    file_drop_window_locked(f);
    f->clock = 0;
    follow_mix_pages(fs->follow, f->entry.inode);
    f->base_size = rec->size;
    if (f->loaded &&
        (res->rec_is != WRITE_AS_DRAFTED || !extend_base_locked(fs, f, s, prev, rec))) {
        content_fini(&f->base);
        f->loaded = false;
    }
}

/* The base is the value of this record from now on. */
static void base_is_locked(struct file *f, const struct record *rec)
{
    f->version = f->value_of = rec->version;
    f->value_id = record_value_id(rec);
}

/* Another client has replaced the value already. The view follows unless it is dirty. */
static void superseded_locked(struct fs *fs, struct file *f, const struct record *rec)
{
    follow_mix_pages(fs->follow, f->entry.inode);
    if (f->whole || !record_is_live(rec))
        return;
    file_set_base_locked(fs, f, rec->version, rec->size, &(struct value){0});
    base_is_locked(f, rec);
}

/* The cluster has the snapshot, or had it. Whatever has not changed since is clean. */
static void stored_locked(struct fs *fs, struct file *f, struct snapshot *s,
                          const struct write_result *res)
{
    const struct record *rec = &res->rec.rec;
    struct meta stored = record_is_live(rec) ? meta_of_record(&fs->defaults, rec, false) : f->meta;
    struct ballot prev = f->version;

    inode_drop_seen(fs->inodes, f->entry.inode);
    base_is_locked(f, rec);
    f->lone = false;
    f->failed_gen = 0;
    f->pending = f->emptied = f->fresh = false;
    f->asked.set = 0;
    if (s->kind == STORE_APPEND && !f->whole) /* else it was merged into the whole view */
        appended_locked(fs, f, s, prev, res);
    if (f->gen == s->gen) {
        f->whole = f->unprivileged = false;
        f->meta = stored;
    } else {
        stay_dirty_locked(f, s, &stored);
    }
    if (res->rec_is == WRITE_SUPERSEDED)
        superseded_locked(fs, f, rec);
}

/* Another mount created the file first, and we had nothing to add. From now on it is as if theirs
 * had been opened here. */
static void lost_creation_locked(struct fs *fs, struct file *f, const struct snapshot *s,
                                 const struct record *theirs)
{
    f->emptied = false;
    if (f->gen != s->gen || ballot_is_none(theirs->version))
        return; /* there is something to store by now, or nothing is known of theirs */
    f->pending = f->fresh = false;
    f->asked.set = 0;
    base_is_locked(f, theirs);
    if (is_file(theirs)) { /* else ours is gone already */
        f->meta = meta_of_record(&fs->defaults, theirs, false);
        file_set_base_locked(fs, f, theirs->version, theirs->size, &(struct value){0});
    }
}

static void failed_locked(struct file *f, uint64_t gen, int err)
{
    f->failed_gen = gen;
    f->failed_err = err;
    f->n_failed++;
}

/* Ends the exclusive work and notes its outcome. */
static void finish_locked(struct fs *fs, struct file *f, struct snapshot *s,
                          const struct write_result *res)
{
    f->busy = false;
    pthread_cond_broadcast(&f->changed);
    if (s->n_voided != f->n_voided)
        return; /* the view was discarded meanwhile */
    if (res->err == 0 && !s->theirs) {
        stored_locked(fs, f, s, res);
    } else if (s->theirs && (res->err == 0 || res->err == -EEXIST)) {
        lost_creation_locked(fs, f, s, &res->rec.rec);
    } else {
        failed_locked(f, s->gen, res->err);
    }
    if (res->err < 0 && !res->certain && s->kind == STORE_APPEND && !f->whole)
        unsure_add(&f->unsure, res->id, s->seq, &s->last);
}

/* The file has no name any more, so there is nothing to store; its handles keep the view. */
static void keep_to_ourselves_locked(struct file *f)
{
    f->whole = f->pending = f->emptied = false;
    unsure_fini(&f->unsure);
    if (f->loaded && content_append(&f->base, &f->tail) == 0)
        content_fini(&f->tail);
}

static void job_free(struct store_job *j)
{
    file_put(j->fs, j->file);
    value_fini(&j->snap.data);
    appended_fini(&j->snap.last);
    unsure_fini(&j->snap.unsure);
    buf_fini(&j->snap.sums);
    buf_fini(&j->key);
    free(j);
}

/* Updates what this mount keeps of the key to what it has just stored. */
static void keep_stored(struct store_job *j, const struct write_result *res)
{
    struct found found = {.kind = INODE_FILE};

    core_wrote(j->fs, buf_span(&j->key), res);
    if (res->err < 0 || res->rec_is == WRITE_SUPERSEDED)
        return;
    found.meta = meta_of_record(&j->fs->defaults, &res->rec.rec, false);
    found.version = res->rec.rec.version;
    follow_keep_own(j->fs->follow, j->file->entry.inode, buf_span(&j->key), &found, &j->mark);
    if (!res->existed)
        dirtime_appeared(j->fs, buf_span(&j->key));
}

/* The write has ended. Runs on the cluster's thread. */
static void job_done(void *arg, struct write_result *res)
{
    struct store_job *j = arg;
    struct file *f = j->file;
    bool abandoned;

    if (res->err == -ENOENT && j->snap.removed) {
        res->err = 0;
        res->rec_is = WRITE_SUPERSEDED;
    }
    keep_stored(j, res);
    pthread_mutex_lock(&f->lock);
    finish_locked(j->fs, f, &j->snap, res);
    j->err = res->err == -EEXIST && j->snap.kind == STORE_CREATE ? 0 : res->err;
    j->why = res->why;
    j->finished = true;
    abandoned = j->abandoned;
    pthread_mutex_unlock(&f->lock);
    if (abandoned)
        job_free(j);
}

/* Makes a job that stores what is dirty now. Nothing changes its key and snapshot afterwards. */
static int job_new_locked(struct fs *fs, struct file *f, struct store_job **out)
{
    struct store_job *j = calloc(1, sizeof(*j));
    int err;

    if (j == NULL)
        return -ENOMEM;
    j->fs = fs;
    j->file = inode_file(fs->inodes, f->entry.inode); /* f, with another reference */
    err = inode_key(fs->inodes, f->entry.inode, &j->key);
    if (err == 0)
        err = snapshot_locked(fs, f, &j->snap);
    if (err < 0) {
        pthread_mutex_unlock(&f->lock); /* job_free() may need it */
        job_free(j);
        pthread_mutex_lock(&f->lock);
        return err;
    }
    j->args = (struct write_args){.key = buf_span(&j->key),
                                  .edit = store_edit,
                                  .ctx = &j->snap,
                                  .want_value = j->snap.kind == STORE_APPEND,
                                  .size_hint = j->snap.size_hint};
    j->mark = follow_mark(fs->follow, buf_span(&j->key), buf_span(&j->key));
    *out = j;
    return 0;
}

/* Computes the checksums of a large value here. If memory runs out, the client
 * will compute them. */
static void sum_up(struct snapshot *s)
{
    if (s->kind == STORE_APPEND || s->data.len <= CHUNK_SIZE)
        return;
    for (size_t at = 0; at < s->data.len; at += CHUNK_SIZE) {
        size_t len = s->data.len - at < CHUNK_SIZE ? s->data.len - at : CHUNK_SIZE;

        record_sums(&s->sums, span_of(s->data.data + at, len));
        spool_pass(s->data, at, at + len);
    }
    if (s->sums.err < 0)
        buf_fini(&s->sums);
}

/* Runs the job and waits for it until the caller is told to stop. busy is set, and is cleared when
 * the job ends. */
static int job_run_locked(struct caller *who, struct file *f, struct store_job *j)
{
    int err;

    pthread_mutex_unlock(&f->lock);
    sum_up(&j->snap);
    err = cluster_write_async(j->fs->cluster, &j->args, job_done, j);
    if (err < 0) /* it did not begin */
        job_done(j, &(struct write_result){.err = err, .certain = true});
    pthread_mutex_lock(&f->lock);
    while (!j->finished && !caller_stopped(who))
        file_wait_step_locked(f);
    if (!j->finished) {
        j->abandoned = true; /* job_done() will free it */
        return -EINTR;
    }
    err = j->err;
    if (err < 0)
        who->why = j->why;
    pthread_mutex_unlock(&f->lock);
    job_free(j);
    pthread_mutex_lock(&f->lock);
    return err;
}

/* Waits until no exclusive work is under way, nor a move of the directory that the file is in: what
 * was stored there now would stay behind. 0 or -EINTR. */
static int wait_turn_locked(struct fs *fs, struct caller *who, struct file *f)
{
    uint64_t n_ended;
    int err = 0;

    while (err == 0) {
        err = file_wait_idle_locked(who, f);
        n_ended = dir_moves_ended(&fs->moves);
        if (err < 0 || !fs_is_moving(fs, who, f->entry.inode))
            break;
        pthread_mutex_unlock(&f->lock);
        dir_moves_wait_step(&fs->moves, n_ended);
        pthread_mutex_lock(&f->lock);
        err = caller_stopped(who) ? -EINTR : 0;
    }
    return err;
}

int file_store(struct fs *fs, struct caller *who, struct file *f)
{
    struct store_job *j;
    unsigned n_failed;
    uint64_t need, gen;
    int err;

    who->why.msg[0] = 0; /* of an earlier failure */
    pthread_mutex_lock(&f->lock);
    need = f->gen;
    n_failed = f->n_failed;
    err = wait_turn_locked(fs, who, f);
    /* Do not retry what another caller has tried in vain while this one waited: waiters would
     * otherwise fail only one after another. */
    if (err == 0 && f->n_failed != n_failed && f->failed_gen >= need)
        err = f->failed_err;
    if (err == 0 && file_is_dirty_locked(f)) {
        gen = f->gen;
        err = job_new_locked(fs, f, &j);
        if (err == -ENOENT && f->entry.inode->ousted)
            err = -ESTALE; /* the program must not take it for stored */
        if (err == -ENOENT) {
            keep_to_ourselves_locked(f);
            err = 0;
        } else if (err < 0) {
            failed_locked(f, gen, err);
        } else {
            f->busy = true;
            err = job_run_locked(who, f, j);
        }
    } else if (err == 0) {
        f->fresh = false; /* closed as it was created: no longer fresh */
    }
    pthread_mutex_unlock(&f->lock);
    return err;
}
