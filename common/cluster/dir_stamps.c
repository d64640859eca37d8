/* dir_stamps.c - collects changed directories, and writes their markers in rounds. */
#include "common/cluster/dir_stamps.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/hash.h"
#include "common/base/hash_table.h"
#include "common/base/list.h"
#include "common/base/log.h"
#include "common/base/minmax.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/attrs/ctime.h"
#include "common/proto/attrs/dir_times.h"
#include "common/proto/key_class.h"

#define ROUND_MS 1000U
#define DRAIN_US 500000U
#define STORING_MAX 16U
#define ROUND_MIN 16U       /* directories in a round; */
#define NOTES_PER_STAMP 64U /* more only at this rate, so that requests keep their speed, */
#define BACKLOG_MAX 4096U   /* unless so many are waiting */
#define MEMORY_MAX (16U << 20)

struct stamp {
    struct hash_link by_key; /* until its store begins, as is the next */
    struct list link;
    struct dir_stamps *owner;
    int64_t changed_ns;
    struct read_args read;
    struct write_args write;
    size_t key_len;
    uint8_t key[];
};

struct dir_stamps {
    struct cluster *cluster;
    struct inheritance *inheritance;
    struct delayed_job timer;

    pthread_mutex_t lock; /* guards all below */
    pthread_cond_t round_ended;
    bool is_armed;
    struct hash_table stamps;
    struct list waiting, going; /* for the next round, and in this one */
    unsigned n_storing;
    unsigned n_ending; /* callbacks that will still use this */
    size_t n_notes;    /* since the last round began */
    size_t memory;
    unsigned n_lost; /* since that was last logged */
};

static struct span key_of(const struct stamp *s)
{
    return span_of(s->key, s->key_len);
}

static int64_t now_ns(const struct dir_stamps *d)
{
    return (int64_t)cluster_now(d->cluster).now_us * 1000;
}

/* --- collecting --- */

static void add_locked(struct dir_stamps *d, struct list *to, struct span dir, int64_t changed_ns)
{
    uint64_t hash = hash_xxh3(dir);
    struct stamp *s;

    for (struct hash_link *l = NULL; (l = hash_table_find(&d->stamps, hash, l)) != NULL;) {
        s = container_of(l, struct stamp, by_key);
        if (span_eq(key_of(s), dir)) {
            s->changed_ns = changed_ns > s->changed_ns ? changed_ns : s->changed_ns;
            return;
        }
    }
    s = d->memory < MEMORY_MAX ? malloc(sizeof(*s) + dir.len) : NULL;
    if (s == NULL) {
        d->n_lost++;
        return;
    }
    *s = (struct stamp){.owner = d, .changed_ns = changed_ns, .key_len = dir.len};
    memcpy(s->key, dir.data, dir.len);
    d->memory += sizeof(*s) + dir.len;
    hash_table_add(&d->stamps, &s->by_key, hash);
    list_insert(to, &s->link);
}

static bool is_in_round_locked(const struct dir_stamps *d)
{
    return d->n_storing > 0 || !list_empty(&d->going);
}

static void arm_locked(struct dir_stamps *d)
{
    if (!d->is_armed && !is_in_round_locked(d) && !list_empty(&d->waiting))
        d->is_armed = cluster_post_after(d->cluster, &d->timer, ROUND_MS);
}

void dir_stamps_note(struct dir_stamps *d, struct span key)
{
    struct span dir = key_parent(key);
    int64_t changed_ns;

    if (dir.len == 0 || key_is_internal(key) || inherit_is_unmarked(d->inheritance, dir))
        return;
    changed_ns = now_ns(d);
    pthread_mutex_lock(&d->lock);
    d->n_notes++;
    add_locked(d, &d->waiting, dir, changed_ns);
    arm_locked(d);
    pthread_mutex_unlock(&d->lock);
}

void dir_stamps_note_write(struct dir_stamps *d, struct span key, const struct write_result *res)
{
    bool is_known = res->err == 0 && res->rec_is != WRITE_SUPERSEDED;

    if (is_known ? !res->existed || !record_is_live(&res->rec.rec) : res->err == 0 || !res->certain)
        dir_stamps_note(d, key);
}

/* --- storing --- */

static void store_next(struct dir_stamps *d);

/* -ENOENT: the directory has no marker. -EALREADY: its times stay. -EBUSY: it is being renamed. */
static int check_marker(const struct stamp *s, const struct record *marker)
{
    int64_t present_ns = now_ns(s->owner);
    bool was_set_since =
        dir_mtime_origin(marker->mtime_ns, marker->ctime_ns) == MTIME_SET &&
        marker->ctime_ns >= s->changed_ns &&
        !ctime_is_postdated(marker->ctime_ns, (struct change_time){present_ns, present_ns});

    if (!record_is_live(marker) || key_is_soft_deleted(key_of(s), marker->mode))
        return -ENOENT;
    if (marker_is_moving(key_of(s), marker))
        return -EBUSY;
    return was_set_since || marker->mtime_ns == INT64_MAX ? -EALREADY : 0;
}

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    const struct stamp *s = ctx;
    int64_t mtime_ns = s->changed_ns;

    (void)cur_value;
    if (dir_mtime_origin(cur->mtime_ns, cur->ctime_ns) == MTIME_OF_ENTRY)
        mtime_ns = ctime_after(cur->mtime_ns, 1, mtime_ns); /* even if a clock was ahead */
    next->rec.mtime_ns = mtime_ns;
    next->rec.ctime_ns = dir_ctime_showing(MTIME_OF_ENTRY, mtime_ns,
                                           cur->ctime_ns > mtime_ns ? cur->ctime_ns : mtime_ns);
    next->same_value = true;
    return check_marker(s, cur);
}

static void finish(struct stamp *s, int err)
{
    struct dir_stamps *d = s->owner;
    struct span parent = key_parent(key_of(s));

    pthread_mutex_lock(&d->lock);
    d->memory -= sizeof(*s) + s->key_len;
    if (err == -ENOENT && parent.len > 0)
        add_locked(d, &d->going, parent, s->changed_ns);
    else if (err == -EBADMSG)
        d->n_lost++;
    else if (err < 0 && err != -ENOENT && err != -EALREADY && err != -EACCES)
        add_locked(d, &d->waiting, key_of(s), s->changed_ns);
    d->n_storing--;
    arm_locked(d);
    pthread_cond_broadcast(&d->round_ended);
    pthread_mutex_unlock(&d->lock);
    free(s);
}

static void finish_and_go_on(struct stamp *s, int err)
{
    struct dir_stamps *d = s->owner;

    pthread_mutex_lock(&d->lock);
    d->n_ending++;
    pthread_mutex_unlock(&d->lock);
    finish(s, err);
    store_next(d);
    pthread_mutex_lock(&d->lock);
    d->n_ending--;
    pthread_cond_broadcast(&d->round_ended);
    pthread_mutex_unlock(&d->lock);
}

static void on_written(void *arg, struct write_result *res)
{
    finish_and_go_on(arg, res->err);
}

/* The read spares the replicas a promise for each directory that has no marker. */
static void on_read(void *arg, struct read_result *res)
{
    struct stamp *s = arg;
    struct dir_stamps *d = s->owner;
    int err = res->err < 0 ? res->err : check_marker(s, &res->rec.rec);

    s->write = (struct write_args){.key = key_of(s), .edit = edit, .ctx = s, .exempt = true};
    if (err == 0)
        err = cluster_write_async(d->cluster, &s->write, on_written, s);
    if (err < 0)
        finish_and_go_on(s, err);
}

static struct stamp *take_next(struct dir_stamps *d)
{
    struct stamp *s = NULL;

    pthread_mutex_lock(&d->lock);
    if (!list_empty(&d->going) && d->n_storing < STORING_MAX) {
        s = container_of(d->going.next, struct stamp, link);
        list_remove(&s->link);
        hash_table_remove(&d->stamps, &s->by_key);
        d->n_storing++;
    }
    pthread_mutex_unlock(&d->lock);
    return s;
}

static void store_next(struct dir_stamps *d)
{
    for (struct stamp *s; (s = take_next(d)) != NULL;) {
        int err;

        s->read = (struct read_args){.key = key_of(s)};
        err = cluster_read_async(d->cluster, &s->read, on_read, s);
        if (err < 0)
            finish(s, err);
    }
}

/* --- rounds --- */

static void report_lost_locked(struct dir_stamps *d)
{
    if (d->n_lost > 0)
        log_event(EVENT_DIR_TIMES_NOT_STORED, "directories=%u", d->n_lost);
    d->n_lost = 0;
}

static void on_timer(struct delayed_job *job)
{
    struct dir_stamps *d = container_of(job, struct dir_stamps, timer);
    size_t n;

    pthread_mutex_lock(&d->lock);
    n = max_u64(ROUND_MIN, d->n_notes / NOTES_PER_STAMP);
    if (d->n_notes <= ROUND_MIN || d->stamps.n > BACKLOG_MAX)
        n = d->stamps.n;
    for (; n > 0 && !list_empty(&d->waiting); n--)
        list_move(&d->going, d->waiting.next);
    d->n_notes = 0;
    d->is_armed = false;
    report_lost_locked(d);
    pthread_mutex_unlock(&d->lock);
    store_next(d);
}

void dir_stamps_drain(struct dir_stamps *d)
{
    struct timespec until = clock_after_us(DRAIN_US);

    if (d == NULL)
        return;
    pthread_mutex_lock(&d->lock);
    list_splice(&d->going, &d->waiting);
    pthread_mutex_unlock(&d->lock);
    store_next(d);
    pthread_mutex_lock(&d->lock);
    while (is_in_round_locked(d) &&
           pthread_cond_clockwait(&d->round_ended, &d->lock, CLOCK_MONOTONIC, &until) == 0)
        continue;
    pthread_mutex_unlock(&d->lock);
}

struct dir_stamps *dir_stamps_new(struct cluster *cluster, struct inheritance *inheritance)
{
    struct dir_stamps *d = calloc(1, sizeof(*d));

    if (d == NULL)
        return NULL;
    d->cluster = cluster;
    d->inheritance = inheritance;
    d->timer.fn = on_timer;
    pthread_mutex_init(&d->lock, NULL);
    pthread_cond_init(&d->round_ended, NULL);
    list_init(&d->waiting);
    list_init(&d->going);
    return d;
}

void dir_stamps_free(struct dir_stamps *d)
{
    if (d == NULL)
        return;
    list_splice(&d->waiting, &d->going);
    for (struct list *l = d->waiting.next, *next; l != &d->waiting; l = next) {
        next = l->next;
        free(container_of(l, struct stamp, link));
        d->n_lost++;
    }
    report_lost_locked(d);
    hash_table_fini(&d->stamps);
    pthread_cond_destroy(&d->round_ended);
    pthread_mutex_destroy(&d->lock);
    free(d);
}

size_t dir_stamps_store(struct cluster *cluster, struct span dirs)
{
    struct dir_stamps *d = dir_stamps_new(cluster, NULL);
    size_t n_failed;

    if (d == NULL)
        return 1;
    d->is_armed = true; /* so there is no second round */
    for (struct cursor c = cursor_of(dirs); cursor_left(&c) > 0;)
        add_locked(d, &d->going, cursor_bytes16(&c), now_ns(d));
    store_next(d);
    pthread_mutex_lock(&d->lock);
    while (is_in_round_locked(d) || d->n_ending > 0)
        pthread_cond_wait(&d->round_ended, &d->lock);
    n_failed = d->stamps.n + d->n_lost;
    pthread_mutex_unlock(&d->lock);
    dir_stamps_free(d);
    return n_failed;
}
