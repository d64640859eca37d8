/*
 * writeback.c - decides when dirty data is committed: on a flush, by a timer, or from the queue of
 * files whose last close failed. The timer runs on the cluster's thread while it has work.
 */
#include "fs/file/internal.h"

#include <stdlib.h>
#include <sys/param.h>

#include "common/base/log.h"
#include "common/host/budgets.h"
#include "fs/base/inspect.h"

#define TICK_MIN_MS 10u
#define TICK_MAX_MS 250u
#define RETRY_MS 500u
#define RETRY_REFUSED_MS 5000u
#define REST_FACTOR 2u      /* a background commit is followed by a pause this many times as long */
#define NEXT_PIECE_MS 1500u /* how long the next piece of an append is waited for */
#define PIECES_MS_MAX 2000u /* and all pieces of one, */
#define CALL_MS_MAX 10000u  /* unless they are known to come from one system call */
#define LATE_MS 500u        /* before that limit, */
#define LATE_PAUSE_US 100000u /* so short a pause is taken for the end, to spare the next append */
#define KEPT_MS 5000u
#define WITHHELD_WARN_MS 10000u
#define FLUSH_TIMEOUT_MIN_MS 100u

struct writeback {
    struct fs *fs;
    struct writeback_opts opts;
    uint32_t tick_ms;
    struct delayed_job timer;
    atomic_bool armed;
    _Atomic uint64_t now; /* in ticks */
    atomic_size_t memory; /* of all dirty data */
    _Atomic uint64_t n_commits;

    pthread_mutex_t lock; /* guards all below; taken after a file's */
    struct list queue, dirty;
    size_t n_queued, queued_memory;
};

enum dirty_level writeback_level(const struct writeback *wb, enum memory_use budget)
{
    uint64_t used = wb->memory, max = memory_budget(budget);

    if (used < max)
        return DIRTY_WITHIN_BUDGET;
    return used < max + memory_budget(MEMORY_DIRTY) ? DIRTY_OVER_BUDGET : DIRTY_FAR_OVER_BUDGET;
}

static bool is_over_budget(const struct writeback *wb)
{
    return writeback_level(wb, MEMORY_DIRTY) != DIRTY_WITHIN_BUDGET;
}

uint32_t writeback_timeout_ms(const struct writeback *wb)
{
    return wb->opts.timeout_ms;
}

bool writeback_has_room_for_pages(const struct writeback *wb)
{
    return wb->memory < memory_budget(MEMORY_DIRTY_PAGES);
}

uint64_t writeback_n_commits(const struct writeback *wb)
{
    return wb->n_commits;
}

enum overwrite_mode writeback_overwrite_mode(const struct writeback *wb)
{
    return wb->opts.overwrite;
}

uint64_t writeback_delay_us(const struct writeback *wb)
{
    return (uint64_t)wb->opts.delay_ms * 1000;
}

/* --- the queue --- */

unsigned file_n_queued_locked(const struct file *f)
{
    unsigned n = 0;

    while (n < f->n_batches && f->batches[n]->policy == BATCH_QUEUED)
        n++;
    return n;
}

bool writeback_enqueue_locked(struct file *f)
{
    struct writeback *wb = f->fs->writeback;
    size_t share = MAX(f->wb.memory, 1);
    bool is_new = f->wb.queued_memory == 0, fits;

    pthread_mutex_lock(&wb->lock);
    fits = wb->n_queued + is_new <= QUEUE_FILES_MAX &&
           wb->queued_memory - f->wb.queued_memory + share <= QUEUE_MEMORY_MAX;
    if (fits) {
        wb->n_queued += is_new;
        wb->queued_memory += share - f->wb.queued_memory;
        f->wb.queued_memory = share;
        f->wb.due_tick = wb->now;
        if (is_new)
            list_insert(&wb->queue, &file_ref(wb->fs, f)->wb.queue_link);
    }
    pthread_mutex_unlock(&wb->lock);
    return fits;
}

static void dequeue(struct writeback *wb, struct file *f)
{
    pthread_mutex_lock(&wb->lock);
    list_remove(&f->wb.queue_link);
    wb->n_queued--;
    wb->queued_memory -= f->wb.queued_memory;
    f->wb.queued_memory = 0;
    pthread_mutex_unlock(&wb->lock);
    file_put(wb->fs, f);
}

/* --- the timer --- */

static void arm(struct writeback *wb)
{
    if (!atomic_exchange(&wb->armed, true))
        (void)cluster_post_after(wb->fs->cluster, &wb->timer, wb->tick_ms);
}

static bool wants_timer_locked(const struct file *f)
{
    return f->n_batches > 0 && f->batches[0]->policy != BATCH_WITHHELD &&
           (failure_error_locked(f) != -ESTALE || f->batches[0]->policy == BATCH_QUEUED);
}

bool writeback_will_commit_locked(const struct file *f)
{
    return wants_timer_locked(f) && !inode_is_gone(f->entry.inode);
}

static bool is_withheld_locked(const struct file *f)
{
    return f->n_batches > 0 && f->batches[0]->policy == BATCH_WITHHELD;
}

static void list_if_dirty_locked(struct writeback *wb, struct file *f)
{
    bool is_dirty = wb->fs->policy.orders_changes && f->n_batches > 0 &&
                    (!inode_is_gone(f->entry.inode) || conflict_needs_copy_locked(f));

    if (is_dirty == (f->wb.id != 0))
        return;
    pthread_mutex_lock(&wb->lock);
    list_remove(&f->wb.dirty_link);
    if (is_dirty)
        list_insert(&wb->dirty, &f->wb.dirty_link);
    f->wb.id = is_dirty ? f->entry.inode->id : 0;
    pthread_mutex_unlock(&wb->lock);
}

int writeback_list_dirty(struct writeback *wb, const struct inode *except, struct buf *ids)
{
    pthread_mutex_lock(&wb->lock);
    for (struct list *l = wb->dirty.next; l != &wb->dirty; l = l->next) {
        uint64_t id = container_of(l, struct file, wb.dirty_link)->wb.id;

        if (except == NULL || id != except->id)
            buf_u64(ids, id);
    }
    pthread_mutex_unlock(&wb->lock);
    return ids->err;
}

void writeback_update_locked(struct fs *fs, struct file *f)
{
    struct writeback *wb = fs->writeback;
    size_t memory = 0;

    for (unsigned i = 0; i < f->n_batches; i++)
        memory += f->batches[i]->memory;
    wb->memory += memory - f->wb.memory;
    if (memory > f->wb.memory && is_over_budget(wb))
        arm(wb);
    f->wb.memory = memory;
    room_update_locked(f);
    list_if_dirty_locked(wb, f);
    file_save_if_dirtier_locked(f);
    if (f->n_batches == 0)
        f->wb.due_tick = 0;
    else if (f->wb.due_tick == 0) /* a tick early, to leave time for the commit */
        f->wb.due_tick = wb->now + MAX(wb->opts.delay_ms / wb->tick_ms, 2) - 1;
    if (!is_withheld_locked(f))
        f->wb.warn_tick = 0;
    else if (f->wb.warn_tick == 0)
        f->wb.warn_tick = wb->now + WITHHELD_WARN_MS / wb->tick_ms;
    if (wants_timer_locked(f) || (f->wb.warn_tick != 0 && f->wb.warn_tick != UINT64_MAX))
        arm(wb);
    if (f->wb.queued_memory > 0 && file_n_queued_locked(f) == 0)
        dequeue(wb, f);
}

bool writeback_awaits_piece_locked(const struct file *f)
{
    return f->n_batches > 0 && f->fs->writeback->now < f->piece.until_tick;
}

void writeback_start_locked(struct fs *fs, struct file *f)
{
    struct inode *in = f->entry.inode;

    if (f->state == FILE_IDLE && wants_timer_locked(f) && !writeback_awaits_piece_locked(f) &&
        !inode_is_gone(in) && !fs_is_moving(fs, &(struct caller){0}, in))
        commit_start_locked(fs, f, COMMIT_BACKGROUND, CALL_NONE, 0);
}

static void start_if_due_locked(struct writeback *wb, struct file *f)
{
    if (wb->now >= f->wb.rest_tick && (wb->now >= f->wb.due_tick || is_over_budget(wb)))
        writeback_start_locked(wb->fs, f);
}

static void note_call_end_locked(struct file *f)
{
    struct batch *b = file_top_locked(f);

    if (b != NULL && b->kind == BATCH_APPEND)
        batch_note_call_end(b);
}

/* The timer would rarely hit the gap between two large appends. Unlocks. */
static void end_append_locked(struct file *f)
{
    f->piece = (struct piece){0};
    start_if_due_locked(f->fs->writeback, f);
}

void writeback_begin_write_locked(const struct caller *who, struct file *f)
{
    const struct writeback *wb = f->fs->writeback;
    uint64_t late_ms = who->begun_us > f->piece.ended_us + LATE_PAUSE_US ? LATE_MS : 0;
    bool is_next_call;

    if (f->piece.until_tick == 0)
        return;
    /* The kernel lets one thread append at a time, and counts its calls when they return. */
    is_next_call = who->pid != f->piece.thread ||
                   (f->piece.call != 0 && inspect_write_call(who->pid) != f->piece.call);
    if (is_next_call)
        note_call_end_locked(f);
    if (is_next_call || wb->now + late_ms / wb->tick_ms >= f->piece.limit_tick)
        end_append_locked(f);
    else
        f->piece.until_tick = UINT64_MAX;
}

void writeback_end_write_locked(const struct caller *who, struct file *f, bool may_continue)
{
    struct writeback *wb = f->fs->writeback;

    if (may_continue && f->piece.until_tick == 0) {
        f->piece = (struct piece){.thread = who->pid, .call = inspect_write_call(who->pid)};
        f->piece.limit_tick =
            wb->now + (f->piece.call != 0 ? CALL_MS_MAX : PIECES_MS_MAX) / wb->tick_ms;
    }
    f->piece.ended_us = clock_now_us();
    if (!may_continue)
        note_call_end_locked(f);
    if (may_continue)
        f->piece.until_tick = MIN(wb->now + NEXT_PIECE_MS / wb->tick_ms, f->piece.limit_tick);
    else if (f->piece.until_tick != 0)
        end_append_locked(f);
}

void writeback_ended_locked(struct fs *fs, struct file *f, enum commit_cause cause,
                            uint64_t took_us)
{
    struct writeback *wb = fs->writeback;
    bool flush = cause == COMMIT_FLUSH;
    int err = failure_error_locked(f);

    if (err == 0 && f->n_batches > 0 && f->batches[0]->is_remainder) {
        f->wb.rest_tick = f->wb.due_tick = wb->now;
        wb->n_commits++;
    } else if (err == 0) {
        /* In format 1 each commit rewrites the whole value. */
        f->wb.rest_tick = flush ? 0 : wb->now + REST_FACTOR * took_us / 1000 / wb->tick_ms;
        wb->n_commits++;
    } else if (failure_on_commit_locked(f, cause)) {
        bool refused = err == -ENOSPC || err == -EDQUOT || !failure_is_temporary(err);

        f->wb.rest_tick = wb->now + (refused ? RETRY_REFUSED_MS : RETRY_MS) / wb->tick_ms;
    }
    writeback_update_locked(fs, f);
}

/* The output of `server > existing.log` would otherwise be missed without a word. */
static void warn_withheld_locked(struct writeback *wb, struct file *f)
{
    struct buf key = {0};

    if (inode_last_key(wb->fs->inodes, f->entry.inode, &key) == 0)
        log_event(EVENT_OVERWRITE_WITHHELD,
                  "key=%s effect=\"not stored until it is synced or closed\" "
                  "remedy=\"append to it, or mount with overwrite=inplace\"",
                  log_quote(key.data, key.len));
    buf_fini(&key);
    f->wb.warn_tick = UINT64_MAX;
}

void writeback_keep_locked(struct fs *fs, struct file *f)
{
    if (f->kept_tick == 0)
        (void)file_ref(fs, f);
    f->kept_tick = fs->writeback->now + KEPT_MS / fs->writeback->tick_ms;
    arm(fs->writeback);
}

static void unkeep_locked(struct fs *fs, struct file *f)
{
    if (f->kept_tick != 0)
        file_put(fs, f);
    f->kept_tick = 0;
}

void file_unkeep(struct fs *fs, struct file *f)
{
    if (f == NULL)
        return;
    pthread_mutex_lock(&f->lock);
    unkeep_locked(fs, f);
    pthread_mutex_unlock(&f->lock);
}

static void visit(struct writeback *wb, struct file *f)
{
    struct inode *in = f->entry.inode;

    pthread_mutex_lock(&f->lock);
    if (wb->now < f->kept_tick || (f->kept_tick != 0 && f->n_opening > 0))
        arm(wb);
    else if (in->state != INODE_UNLINKED)
        unkeep_locked(wb->fs, f);
    if (conflict_needs_copy_locked(f)) {
        inode_track(wb->fs->inodes, in); /* making the copy blocks */
        arm(wb);
    } else if (inode_is_gone(in)) {
        if (f->state == FILE_IDLE && in->state == INODE_STALE)
            failure_on_replaced_locked(f);
        else if (f->wb.queued_memory > 0 && in->state == INODE_UNLINKED)
            dequeue(wb, f);
    } else if (wants_timer_locked(f)) {
        start_if_due_locked(wb, f);
        arm(wb);
    } else if (f->wb.warn_tick != 0 && wb->now >= f->wb.warn_tick) {
        warn_withheld_locked(wb, f);
    } else {
        writeback_update_locked(wb->fs, f);
    }
    pthread_mutex_unlock(&f->lock);
}

static void on_tick(struct delayed_job *timer)
{
    struct writeback *wb = container_of(timer, struct writeback, timer);
    struct file_list all;

    wb->now++;
    wb->armed = false;
    all = file_list(wb->fs, NULL);
    if (all.err < 0 || is_over_budget(wb))
        arm(wb);
    if (all.err == 0 && is_over_budget(wb))
        reclaim_dirty_memory(&all);
    for (struct file *f; (f = file_next(&all)) != NULL;)
        visit(wb, f);
}

struct writeback *writeback_new(struct fs *fs, const struct writeback_opts *opts)
{
    struct writeback *wb = calloc(1, sizeof(*wb));

    if (wb == NULL)
        return NULL;
    wb->fs = fs;
    wb->opts = *opts;
    if (opts->delay_ms == 0)
        wb->opts.delay_ms = WRITEBACK_DEFAULT_MS;
    wb->tick_ms = MAX(wb->opts.delay_ms / 4, TICK_MIN_MS);
    wb->tick_ms = MIN(wb->tick_ms, TICK_MAX_MS);
    wb->timer.fn = on_tick;
    wb->now = 1;
    pthread_mutex_init(&wb->lock, NULL);
    list_init(&wb->queue);
    list_init(&wb->dirty);
    return wb;
}

void writeback_free(struct writeback *wb)
{
    if (wb == NULL)
        return;
    while (!list_empty(&wb->queue))
        dequeue(wb, container_of(wb->queue.next, struct file, wb.queue_link));
    pthread_mutex_destroy(&wb->lock);
    free(wb);
}

/* --- flushing --- */

/* Waits a moment if the file's directory is moving: a commit now would stay behind. Unlocks. */
static bool waited_for_move_locked(struct fs *fs, struct caller *who, struct file *f)
{
    uint64_t n_ended = dir_moves_ended(&fs->moves);

    if (!fs_is_moving(fs, who, f->entry.inode))
        return false;
    pthread_mutex_unlock(&f->lock);
    dir_moves_wait_step(&fs->moves, n_ended);
    pthread_mutex_lock(&f->lock);
    return true;
}

/* Time spent waiting for a background commit that failed counts against a flush's timeout. */
static uint32_t timeout_left_ms(const struct writeback *wb, uint64_t begun_us)
{
    uint64_t spent_ms = (clock_now_us() - begun_us) / 1000;

    if (spent_ms + FLUSH_TIMEOUT_MIN_MS > wb->opts.timeout_ms)
        return FLUSH_TIMEOUT_MIN_MS;
    return wb->opts.timeout_ms - (uint32_t)spent_ms;
}

int file_flush_oldest_locked(struct fs *fs, struct caller *who, struct file *f, unsigned n)
{
    uint64_t serial = n < f->n_batches ? f->batches[n - 1]->serial : f->last_serial;
    uint64_t begun_us = clock_now_us();
    unsigned n_flushes = failure_n_flushes_locked(f);
    bool awaits_earlier = f->state != FILE_IDLE;
    struct inode *in = f->entry.inode;
    int err = 0;

    who->why.msg[0] = 0;
    while (err == 0) {
        /* An earlier flush may have failed for an outage that was over before this one began. */
        if (awaits_earlier && (f->state == FILE_IDLE || failure_n_flushes_locked(f) != n_flushes)) {
            awaits_earlier = false;
            if (error_is_outage(failure_error_locked(f)) && file_has_quorum(f))
                n_flushes = failure_n_flushes_locked(f);
        }
        /* Concurrent flushes share a failure, or they would time out one after another. */
        if (failure_n_flushes_locked(f) != n_flushes && failure_error_locked(f) < 0)
            return failure_report_locked(who, f, serial);
        /* A later truncation may have dropped the awaited batches, and then stands in for them. */
        if (f->n_batches == 0 || f->committed_serial >= serial)
            break;
        if (f->state != FILE_IDLE)
            err = file_wait_locked(who, f);
        else if (in->state == INODE_UNLINKED)
            break;
        else if (conflict_needs_copy_locked(f))
            err = conflict_copy_locked(who, f);
        else if (waited_for_move_locked(fs, who, f))
            err = caller_stopped(who) ? -EINTR : 0;
        else
            commit_start_locked(fs, f, COMMIT_FLUSH, who->call,
                                error_is_outage(failure_error_locked(f))
                                    ? timeout_left_ms(fs->writeback, begun_us)
                                    : 0);
    }
    if (f->n_batches == 0)
        f->fresh = false;
    return err;
}

int file_flush_locked(struct fs *fs, struct caller *who, struct file *f)
{
    return file_flush_oldest_locked(fs, who, f, f->n_batches);
}

int file_flush(struct fs *fs, struct caller *who, struct file *f)
{
    int err;

    pthread_mutex_lock(&f->lock);
    err = file_flush_locked(fs, who, f);
    pthread_mutex_unlock(&f->lock);
    return err;
}
