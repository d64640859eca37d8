/* dirtime.c - the times of directories in which this mount makes and removes names. */
#include "fs/core/dirtime.h"

#include <stdlib.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/hash.h"
#include "common/base/log.h"
#include "common/base/minmax.h"
#include "fs/core/marker.h"

#define STORING_MAX 16u
#define RETRY_MS 5000u    /* while some cannot be stored */
#define LAST_TRY_MS 3000u /* for each store when the mount ends */
#define N_SLOTS 8u        /* see compare_wait_ms() */
#define SLOT_READS 4u     /* a slot is as long as so many reads, which is enough for a write */
#define SLOT_MIN_MS (DIRTIME_MS / 2 / N_SLOTS)
#define SLOT_MAX_MS 500u
#define ROUND_MIN_MS (SLOT_MIN_MS / 2) /* between rounds, each of which visits all that wait */

struct dirtimes {
    struct fs *fs;
    pthread_mutex_t lock; /* all below, and `time` of all inodes */
    pthread_cond_t changed;
    struct list waiting;      /* for the next round */
    struct list going;        /* in this round, not begun yet */
    unsigned n_storing;       /* under way */
    struct delayed_job round; /* the next one */
    uint32_t armed_ms;        /* the delay with which it was posted; 0: it is not */
    bool failing;             /* a store of this round or the last has failed, and was logged */
    unsigned n_failed;        /* in this round */
    unsigned n_syncs;         /* calls of dirtimes_sync() under way */
    bool ending;              /* the mount ends: there is no next round */
    unsigned n_lost;          /* times that could not be stored then */
};

/* A store under way: one write or one read of the marker. */
struct storing {
    struct fs *fs;
    struct inode *in; /* referenced */
    struct buf key;
    struct cache_mark mark; /* from before it began */
    struct write_args args;
    struct dirtime_joined joined;
    struct read_args read;
    int64_t changed_ns; /* the directory's, when it began */
    uint64_t begun_us;
};

static void store_next(struct dirtimes *d);

/* --- what is to be stored --------------------------------------------------------------------- */

static bool is_pending(const struct dirtime *t)
{
    return t->changed_ns != 0 && ballot_is_none(t->stored_in) && !t->kept_here;
}

static void arm_locked(struct dirtimes *d, uint32_t wait_ms)
{
    d->armed_ms =
        d->failing ? RETRY_MS : (uint32_t)min_u64(max_u64(wait_ms, ROUND_MIN_MS), DIRTIME_MS);
    if (!cluster_post_after(d->fs->cluster, &d->round, d->armed_ms))
        d->armed_ms = 0;
}

static void on_round(struct delayed_job *job)
{
    struct dirtimes *d = container_of(job, struct dirtimes, round);
    uint32_t next_ms = UINT32_MAX;

    pthread_mutex_lock(&d->lock);
    for (struct list *l = d->waiting.next, *next; l != &d->waiting; l = next) {
        struct dirtime *t = container_of(l, struct dirtime, link);

        next = l->next;
        if (t->wait_ms > d->armed_ms) {
            t->wait_ms -= d->armed_ms;
            next_ms = t->wait_ms < next_ms ? t->wait_ms : next_ms;
        } else {
            list_remove(l);
            list_insert(&d->going, l);
        }
    }
    d->armed_ms = 0;
    if (!list_empty(&d->waiting))
        arm_locked(d, next_ms);
    pthread_mutex_unlock(&d->lock);
    store_next(d);
}

/* wait_ms: the time until its round, from when the timer was set. */
static void queue_locked(struct dirtimes *d, struct inode *in, uint32_t wait_ms)
{
    if (in->time.queued || d->ending)
        return;
    in->time.queued = true;
    in->time.wait_ms = wait_ms;
    inode_ref(d->fs->inodes, in);
    list_insert(&d->waiting, &in->time.link);
    if (d->armed_ms == 0)
        arm_locked(d, wait_ms);
}

static void touch_locked(struct dirtimes *d, struct inode *in, const struct meta *seen,
                         int64_t now_ns)
{
    struct dirtime *t = &in->time;

    t->seen_ns = seen->mtime_ns;
    if (!is_pending(t)) {
        t->shown_ns = 0;
        t->step = DIRTIME_BEGIN;
        t->wait_ms = DIRTIME_MS; /* it may still be queued */
        in->is_shared = false;
    }
    t->changed_ns = now_ns > t->changed_ns ? now_ns : t->changed_ns + 1;
    t->stored_in = BALLOT_NONE;
    t->kept_here = in->id == INODE_ROOT && fs_subdir(d->fs).len == 0;
    if (!t->storing && !t->kept_here)
        queue_locked(d, in, DIRTIME_MS);
}

void dirtime_touch(struct fs *fs, struct inode *in)
{
    struct meta seen = inode_attrs(fs->inodes, in).meta;
    int64_t now_ns = attr_now_ns();

    /* It has to move on even if another mount, whose clock is ahead, changed something here
     * before. */
    if (meta_mtime_origin(&seen) == MTIME_OF_ENTRY && seen.mtime_ns >= now_ns &&
        seen.mtime_ns < INT64_MAX)
        now_ns = seen.mtime_ns + 1;
    pthread_mutex_lock(&fs->dirtimes->lock);
    touch_locked(fs->dirtimes, in, &seen, now_ns);
    pthread_mutex_unlock(&fs->dirtimes->lock);
}

void dirtime_appeared(struct fs *fs, struct span key)
{
    const uint8_t *slash = (const uint8_t *)memrchr(key.data, '/', key.len);
    struct span prefix = span_of(key.data, slash != NULL ? (size_t)(slash + 1 - key.data) : 0);
    struct inode *in = inode_find(fs->inodes, prefix, INODE_DIR);
    bool told;

    if (in == NULL)
        return;
    pthread_mutex_lock(&fs->dirtimes->lock);
    told = in->time.changed_ns != 0 && in->time.changed_ns == in->time.sent_ns;
    pthread_mutex_unlock(&fs->dirtimes->lock);
    if (told)
        dirtime_touch(fs, in);
    inode_put(fs->inodes, in);
}

void dirtime_show(struct fs *fs, struct inode *in, struct ballot version, struct meta *m)
{
    struct dirtime *t = &in->time;

    pthread_mutex_lock(&fs->dirtimes->lock);
    if (t->changed_ns != 0 &&
        (ballot_is_none(t->stored_in) || ballot_cmp(version, t->stored_in) < 0) &&
        meta_touch(m, t->seen_ns, t->changed_ns) && m->mtime_ns > t->shown_ns)
        t->shown_ns = m->mtime_ns;
    pthread_mutex_unlock(&fs->dirtimes->lock);
    unstamped_show(fs->inodes, in, m);
}

bool dirtime_join(struct fs *fs, struct inode *in, struct ballot version, struct meta *m,
                  struct dirtime_joined *joined)
{
    struct dirtime *t = &in->time;
    bool moved = false;

    pthread_mutex_lock(&fs->dirtimes->lock);
    *joined = (struct dirtime_joined){.version = version};
    if (is_pending(t)) {
        joined->changed_ns = t->sent_ns = t->changed_ns;
        moved = meta_touch(m, t->seen_ns, t->changed_ns);
    }
    pthread_mutex_unlock(&fs->dirtimes->lock);
    return moved;
}

static void joined_locked(struct dirtime *t, const struct dirtime_joined *joined,
                          struct ballot version)
{
    if (joined->changed_ns != 0 && t->changed_ns == joined->changed_ns)
        t->stored_in = version;
}

void dirtime_joined(struct fs *fs, struct inode *in, const struct dirtime_joined *joined,
                    struct ballot version)
{
    pthread_mutex_lock(&fs->dirtimes->lock);
    joined_locked(&in->time, joined, version);
    pthread_mutex_unlock(&fs->dirtimes->lock);
}

int64_t dirtime_clear(struct fs *fs, struct inode *in)
{
    struct dirtime *t = &in->time;
    int64_t pending_ns;

    unstamped_clear(fs->inodes, in);
    pthread_mutex_lock(&fs->dirtimes->lock);
    pending_ns = is_pending(t) ? t->changed_ns : 0;
    t->changed_ns = 0;
    pthread_mutex_unlock(&fs->dirtimes->lock);
    return pending_ns;
}

void dirtime_give_back(struct fs *fs, struct inode *in, int64_t changed_ns)
{
    struct meta seen = inode_attrs(fs->inodes, in).meta;

    pthread_mutex_lock(&fs->dirtimes->lock);
    if (changed_ns != 0 && in->time.changed_ns == 0)
        touch_locked(fs->dirtimes, in, &seen, changed_ns);
    pthread_mutex_unlock(&fs->dirtimes->lock);
}

/* --- storing ---------------------------------------------------------------------------------- */

/* Changes only the times. If nobody has set an owner and mode, the defaults of each mount still
 * apply. */
static int time_edit(void *ctx, const struct record *cur, struct value cur_value,
                     struct draft *next)
{
    struct storing *s = (struct storing *)ctx;
    struct meta m;

    (void)cur_value;
    if (dir_check_marker(s->fs, s->in, next->key, cur) < 0)
        return -ESTALE;
    if (!record_is_live(cur) || core_is_beyond_tree(s->fs, next->key))
        return -ENOENT;
    m = meta_of_record(&s->fs->defaults, cur, true);
    if (!dirtime_join(s->fs, s->in, cur->version, &m, &s->joined))
        return -EALREADY;
    next->rec.mtime_ns = m.mtime_ns;
    next->rec.ctime_ns = m.ctime_ns;
    next->rec.atime_ns = m.atime_ns;
    next->same_value = true;
    return 0;
}

/* -ENOENT: there is nothing to store, for the directory is gone, or can have no record. */
static int storing_begin(struct fs *fs, struct inode *in, struct storing *s)
{
    int err;

    *s = (struct storing){.fs = fs, .in = in, .begun_us = clock_now_us()};
    err = inode_key(fs->inodes, in, &s->key);
    if (err == 0 && !key_is_marker(buf_span(&s->key)))
        err = -ENOENT;
    s->args = (struct write_args){.key = buf_span(&s->key), .edit = time_edit, .ctx = s};
    if (err == 0)
        s->mark = cache_mark(fs->inodes, s->args.key, s->args.key);
    pthread_mutex_lock(&fs->dirtimes->lock);
    if (fs->dirtimes->ending)
        s->args.timeout_ms = LAST_TRY_MS;
    s->changed_ns = in->time.changed_ns;
    pthread_mutex_unlock(&fs->dirtimes->lock);
    return err;
}

/*
 * True if the directory's record still is where the store looked for it. While the directory moves
 * that is unknown: its record may have been copied before the store. A directory that is gone has
 * no record anywhere else.
 */
static bool is_there(const struct storing *s)
{
    struct buf key = {0};
    bool moves = dir_moves_has(&s->fs->moves, s->args.key); /* before the key is looked at */
    int err = inode_key(s->fs->inodes, s->in, &key);
    bool there = err == -ENOENT || (err == 0 && !moves && span_eq(buf_span(&key), s->args.key));

    buf_fini(&key);
    return there;
}

/* Notes the outcome of a store. there: see is_there(). */
static void settle_locked(struct dirtimes *d, const struct storing *s,
                          const struct write_result *res, bool there)
{
    struct dirtime *t = &s->in->time;
    int err = res->err;

    if (err < 0 && err != -EALREADY && err != -ENOENT && err != -ESTALE) {
        if (!d->failing)
            log_event(EVENT_DIR_TIME_NOT_STORED, "key=%s error=%s reason=%s",
                      log_quote(s->key.data, s->key.len), strerrorname_np(-err),
                      log_text(res->why.msg));
        d->failing = true;
        d->n_failed++;
    }
    if (there && err == 0 && res->rec_is == WRITE_AS_DRAFTED)
        joined_locked(t, &s->joined, res->rec.rec.version);
    else if (there && err == -EALREADY)
        joined_locked(t, &s->joined, s->joined.version);
    else if (there && (err == -ENOENT || err == -EBADMSG))
        t->kept_here = true;
    if (d->ending && is_pending(t) && err < 0 && err != -EALREADY && err != -ESTALE)
        d->n_lost++;
}

static void finish(struct storing *s, const struct write_result *res)
{
    struct dirtimes *d = s->fs->dirtimes;
    bool there = is_there(s);

    if (res->err == 0)
        dir_stored(s->fs, s->in, s->args.key, res, &s->mark);
    else if (res->err == -ESTALE && there) /* the time is stored once the directory is found */
        inode_doubt_place(s->fs->inodes, s->in);
    pthread_mutex_lock(&d->lock);
    settle_locked(d, s, res, there);
    pthread_mutex_unlock(&d->lock);
    buf_fini(&s->key);
}

/* --- in the background ------------------------------------------------------------------------ */

/* Ends a store, and drops its reference. DIRTIME_WRITE stays in this round. */
static void leave_locked(struct dirtimes *d, struct inode *in, uint32_t wait_ms)
{
    in->time.storing = false;
    d->n_storing--;
    if (is_pending(&in->time) && in->time.step == DIRTIME_WRITE) {
        in->time.queued = true;
        list_insert(&d->going, &inode_ref(d->fs->inodes, in)->time.link);
    } else if (is_pending(&in->time)) {
        queue_locked(d, in, wait_ms);
    }
    if (d->n_storing == 0 && list_empty(&d->going)) {
        d->failing = d->n_failed > 0;
        d->n_failed = 0;
    }
    pthread_cond_broadcast(&d->changed);
    inode_put(d->fs->inodes, in);
}

static void end_storing(struct storing *s, const struct write_result *res)
{
    struct dirtimes *d = s->fs->dirtimes;
    struct dirtime *t = &s->in->time;

    if (s->args.key.len > 0) /* not the root, or a removed directory */
        core_wrote(s->fs, s->args.key, res);
    finish(s, res);
    pthread_mutex_lock(&d->lock);
    /* When the mount ends, no later round stores what has changed during this write. */
    if (d->ending && (res->err == 0 || res->err == -EALREADY) && t->changed_ns != s->changed_ns)
        t->step = DIRTIME_WRITE;
    else
        t->step = DIRTIME_BEGIN;
    leave_locked(d, s->in, DIRTIME_MS);
    pthread_mutex_unlock(&d->lock);
}

static void on_stored(void *arg, struct write_result *res)
{
    struct storing *s = (struct storing *)arg;
    struct dirtimes *d = s->fs->dirtimes;

    end_storing(s, res);
    free(s);
    store_next(d);
}

/* True if somebody waits for the times, so that none is left to another mount. */
static bool is_urgent_locked(const struct dirtimes *d)
{
    return d->ending || d->n_syncs > 0;
}

/* Notes what a read has found in the directory's marker. False: this mount has to write. */
static bool compare_locked(const struct storing *s, struct ballot version, int64_t mtime_ns)
{
    struct dirtime *t = &s->in->time;

    if (t->step == DIRTIME_COMPARE) {
        if (mtime_ns <= t->last_read.mtime_ns || mtime_ns < t->last_read.changed_ns)
            return false;
        if (is_pending(t) && t->changed_ns == t->last_read.changed_ns) {
            if (mtime_ns < t->shown_ns) /* the time would go back on this mount */
                return false;
            t->stored_in = version;
        }
    }
    t->step = DIRTIME_COMPARE;
    t->last_read.changed_ns = s->changed_ns;
    t->last_read.mtime_ns = mtime_ns;
    return true;
}

/*
 * Returns a random time until the next read. Half of the mounts choose the last slot, a quarter the
 * one before, and so on. However many they are, the first slot in use then has one or two, and the
 * others find their write.
 */
static uint32_t compare_wait_ms(uint64_t read_us)
{
    uint64_t slot_ms = min_u64(max_u64(SLOT_READS * read_us / 1000, SLOT_MIN_MS), SLOT_MAX_MS);
    uint64_t bits = hash_fmix64((uint64_t)attr_now_ns());
    unsigned slot = N_SLOTS - 1;

    for (; slot > 0 && (bits & 1) != 0; bits >>= 1)
        slot--;
    return (uint32_t)(DIRTIME_MS / 2 + slot * slot_ms + (bits >> 1) % slot_ms);
}

/* Errors, and markers that are not in their place, are left to the write. */
static void on_read(void *arg, struct read_result *res)
{
    struct storing *s = (struct storing *)arg;
    struct dirtimes *d = s->fs->dirtimes;
    const struct record *marker = &res->rec.rec;
    bool may_wait = res->err == 0 && record_is_live(marker) && is_there(s) &&
                    dir_check_marker(s->fs, s->in, s->read.key, marker) == 0;

    pthread_mutex_lock(&d->lock);
    if (!may_wait || !compare_locked(s, marker->version, marker->mtime_ns) || is_urgent_locked(d))
        s->in->time.step = DIRTIME_WRITE;
    leave_locked(d, s->in, d->armed_ms + compare_wait_ms(clock_now_us() - s->begun_us));
    pthread_mutex_unlock(&d->lock);
    buf_fini(&s->key);
    free(s);
    store_next(d);
}

/* With write-behind a change may reach the cluster after the read, which then proves nothing. */
static bool chooses_to_read(struct dirtimes *d, const struct storing *s)
{
    struct dirtime *t = &s->in->time;
    bool is_shared = atomic_exchange(&s->in->is_shared, false), reads;
    bool is_owned = core_owns_key(d->fs, s->args.key);

    pthread_mutex_lock(&d->lock);
    reads = !is_urgent_locked(d) && !is_owned &&
            (t->step == DIRTIME_COMPARE || (t->step == DIRTIME_BEGIN && is_shared));
    if (reads)
        t->sent_ns = t->changed_ns;
    pthread_mutex_unlock(&d->lock);
    return reads;
}

static void store_one(struct dirtimes *d, struct inode *in)
{
    struct storing *s = (struct storing *)calloc(1, sizeof(*s));
    struct storing none = {.fs = d->fs, .in = in};
    int err = s != NULL ? storing_begin(d->fs, in, s) : -ENOMEM;

    if (err == 0 && chooses_to_read(d, s)) {
        s->read = (struct read_args){.key = s->args.key, .raw = true, .caching = CACHE_NEVER};
        err = cluster_read_async(d->fs->cluster, &s->read, on_read, s);
    } else if (err == 0) {
        err = cluster_write_async(d->fs->cluster, &s->args, on_stored, s);
    }
    if (err < 0) {
        end_storing(s != NULL ? s : &none, &(struct write_result){.err = err, .certain = true});
        free(s);
    }
}

/* Returns the next directory to store, with the reference of the queue; NULL: there is none now. */
static struct inode *take_next(struct dirtimes *d)
{
    struct inode *in = NULL;

    pthread_mutex_lock(&d->lock);
    while (in == NULL && !list_empty(&d->going) && d->n_storing < STORING_MAX &&
           !(d->ending && d->failing)) {
        in = container_of(d->going.next, struct inode, time.link);
        list_remove(&in->time.link);
        in->time.queued = false;
        if (is_pending(&in->time)) {
            in->time.storing = true;
            d->n_storing++;
        } else {
            inode_put(d->fs->inodes, in);
            in = NULL;
        }
    }
    pthread_mutex_unlock(&d->lock);
    return in;
}

static void store_next(struct dirtimes *d)
{
    struct inode *in;

    while ((in = take_next(d)) != NULL)
        store_one(d, in);
}

/* --- blocking --------------------------------------------------------------------------------- */

int dirtime_store(struct fs *fs, struct caller *who, struct inode *in)
{
    struct write_result res = {0};
    struct storing s;
    bool pending;

    pthread_mutex_lock(&fs->dirtimes->lock);
    pending = is_pending(&in->time);
    pthread_mutex_unlock(&fs->dirtimes->lock);
    if (!pending)
        return 0;
    res.err = storing_begin(fs, in, &s);
    if (res.err == 0)
        (void)core_write(fs, who, &s.args, &res);
    if (res.err != -EINTR)
        finish(&s, &res);
    else
        buf_fini(&s.key);
    write_result_fini(&res);
    return res.err == -EINTR ? -EINTR : 0;
}

static void begin_round_now_locked(struct dirtimes *d)
{
    d->failing = false;
    d->n_failed = 0;
    list_splice(&d->going, &d->waiting);
}

/* Runs a round and waits for its end. False: a store has failed, or the caller is to stop. */
static bool run_round(struct dirtimes *d, struct caller *who)
{
    bool is_complete;

    pthread_mutex_lock(&d->lock);
    begin_round_now_locked(d);
    pthread_mutex_unlock(&d->lock);
    store_next(d);
    pthread_mutex_lock(&d->lock);
    while ((d->n_storing > 0 || !list_empty(&d->going)) && !d->failing && !caller_stopped(who))
        caller_wait_step(&d->changed, &d->lock);
    is_complete = !d->failing && !caller_stopped(who);
    pthread_mutex_unlock(&d->lock);
    return is_complete;
}

int dirtimes_sync(struct fs *fs, struct caller *who)
{
    struct dirtimes *d = fs->dirtimes;

    pthread_mutex_lock(&d->lock);
    d->n_syncs++;
    pthread_mutex_unlock(&d->lock);
    /* A directory that changed during its last store is queued again only when that store ends. */
    if (run_round(d, who))
        (void)run_round(d, who);
    pthread_mutex_lock(&d->lock);
    d->n_syncs--;
    pthread_mutex_unlock(&d->lock);
    return caller_stopped(who) ? -EINTR : 0;
}

/* Empties the list. Returns how many of its directories had a time that was not stored yet. */
static unsigned drop_locked(struct dirtimes *d, struct list *list)
{
    unsigned n = 0;

    while (!list_empty(list)) {
        struct inode *in = container_of(list->next, struct inode, time.link);

        list_remove(&in->time.link);
        in->time.queued = false;
        n += is_pending(&in->time);
        inode_put(d->fs->inodes, in);
    }
    return n;
}

void dirtimes_store_all(struct fs *fs, struct caller *who)
{
    struct dirtimes *d = fs->dirtimes;

    pthread_mutex_lock(&d->lock);
    d->ending = true;
    d->n_lost = 0;
    begin_round_now_locked(d);
    pthread_mutex_unlock(&d->lock);
    if (!caller_stopped(who))
        store_next(d);
    pthread_mutex_lock(&d->lock);
    while ((d->n_storing > 0 || (!list_empty(&d->going) && !d->failing)) && !caller_stopped(who))
        caller_wait_step(&d->changed, &d->lock);
    d->n_lost += d->n_storing + drop_locked(d, &d->going);
    if (d->n_lost > 0)
        log_event(EVENT_DIR_TIMES_NOT_STORED, "directories=%u", d->n_lost);
    d->ending = false;
    pthread_mutex_unlock(&d->lock);
}

int dirtimes_new(struct fs *fs, struct dirtimes **out)
{
    struct dirtimes *d = (struct dirtimes *)calloc(1, sizeof(*d));

    if (d == NULL)
        return -ENOMEM;
    d->fs = fs;
    d->round.fn = on_round;
    list_init(&d->waiting);
    list_init(&d->going);
    pthread_mutex_init(&d->lock, NULL);
    pthread_cond_init(&d->changed, NULL);
    *out = d;
    return 0;
}

void dirtimes_free(struct dirtimes *d)
{
    if (d == NULL)
        return;
    (void)drop_locked(d, &d->going);
    (void)drop_locked(d, &d->waiting);
    pthread_cond_destroy(&d->changed);
    pthread_mutex_destroy(&d->lock);
    free(d);
}
