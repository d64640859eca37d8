/* append.c - finds out where each appending system call ends. */
#include "fs/file/internal.h"

#include <limits.h>
#include <sys/param.h>
#include <unistd.h>

#include "common/base/transition.h"
#include "fs/base/inspect.h"

#define PAUSE_MS 1500U        /* how long the next piece is waited for */
#define PIECES_MS_MAX 2000U   /* and all pieces, without their waits for the cluster, */
#define LATE_MS 500U          /* and before that limit, */
#define LATE_PAUSE_US 100000U /* so short a pause is taken for the end, to spare the next append */
#define LONG_PAUSE_MS 10000U  /* replaces those four if /proc shows when the call returns */

static const unsigned transitions[] = {
    [APPEND_ENDED] = TO(APPEND_IN_PIECE),
    [APPEND_IN_PIECE] = TO(APPEND_ENDED) | TO(APPEND_PAUSED),
    [APPEND_PAUSED] = TO(APPEND_ENDED) | TO(APPEND_IN_PIECE),
};

static uint64_t tick_after(const struct file *f, uint32_t ms)
{
    return writeback_tick_after(f->fs->writeback, ms);
}

/* Returns the batch that would take the next piece, or NULL. */
static struct batch *batch_of_locked(const struct file *f)
{
    struct batch *b = file_top_locked(f);

    return b != NULL && b->serial == f->append.serial ? b : NULL;
}

static bool may_go_on_locked(const struct file *f)
{
    const struct append *a = &f->append;

    if (a->state == APPEND_ENDED || batch_of_locked(f) == NULL)
        return false;
    if (a->state == APPEND_IN_PIECE)
        return true;
    /* A stopping mount reads no further piece. */
    return tick_after(f, 0) <
           (a->number != 0 && !f->fs->is_stopping ? a->limit_tick : a->until_tick);
}

bool append_is_open_locked(const struct file *f)
{
    if (!may_go_on_locked(f))
        return false;
    if (f->append.number != 0)
        inode_track(f->fs->inodes, f->entry.inode);
    return true;
}

bool append_delays_commit_locked(const struct file *f)
{
    return f->n_batches == 1 && append_is_open_locked(f);
}

bool append_excludes_locked(const struct caller *who, const struct file *f)
{
    return who->proxy != f->append.proxy && (who->pid == 0 || who->pid != f->append.thread) &&
           append_is_open_locked(f);
}

/* --- the end of a call --- */

enum ending { END_PROVEN, END_ASSUMED };

/* A wanted commit starts here, since no other thread would hit the gap between two calls. */
static void end_locked(struct file *f, enum ending ending)
{
    struct batch *b = batch_of_locked(f);

    if (f->append.state == APPEND_ENDED)
        return;
    if (ending == END_PROVEN && b != NULL && b->kind == BATCH_APPEND)
        batch_note_call_end(b);
    TRANSITION(transitions, f->append.state, APPEND_ENDED);
    flushes_resume_locked(f);
    writeback_start_if_due_locked(f);
    pthread_cond_broadcast(&f->changed);
}

/* A flush from within a write must not wait for the rest of that write. */
void append_note_call_locked(const struct caller *who, struct file *f)
{
    if (who->pid != f->append.thread)
        return;
    if (who->call == CALL_WRITE)
        end_locked(f, END_ASSUMED);
    else if (who->pid != 0)
        end_locked(f, END_PROVEN);
}

/* A pool of threads may close a descriptor in another thread than the one that wrote. */
void file_note_sync(const struct handle *h, enum loss_report by)
{
    struct file *f = h->file;

    file_lock(f);
    if (f->append.state != APPEND_IN_PIECE && f->append.proxy == h->proxy &&
        (by == REPORT_BY_FSYNC || (f->append.handle == h && f->append.number == 0)))
        TRANSITION(transitions, f->append.state, APPEND_ENDED);
    file_unlock(f);
}

void append_inspect(struct file *f)
{
    struct append seen;

    file_lock(f);
    seen = f->append;
    file_unlock(f);
    if (seen.state != APPEND_PAUSED || seen.number == 0 ||
        !inspect_write_has_returned(seen.thread, seen.number))
        return;
    file_lock(f);
    if (f->append.state == APPEND_PAUSED && f->append.paused_us == seen.paused_us)
        end_locked(f, END_PROVEN);
    file_unlock(f);
}

/* --- requests --- */

/* fuse_direct_io() ends a piece when its pages are used up. Each buffer may waste two. */
static bool may_be_full(size_t len, size_t n_buffers)
{
    size_t page_len = (size_t)getpagesize(), n_pages = FILE_WRITE_MAX / page_len;

    if (n_buffers <= 1)
        return len > FILE_WRITE_MAX - page_len;
    return len >= n_pages && len / page_len + 2 * n_buffers >= n_pages;
}

/* After F_SETFL an append goes through the pages, and fuse_fill_write_pages() may stop at any. */
static bool may_continue(const struct piece *piece, size_t n_buffers)
{
    if (piece->appender->page_use != PAGES_BYPASS && !piece->appender->mode.append &&
        (piece->offset + piece->data.len) % (size_t)getpagesize() == 0)
        return true;
    return may_be_full(piece->data.len, n_buffers);
}

static enum append_state state_after(const struct caller *who, const struct piece *piece)
{
    if (piece->appender == NULL)
        return APPEND_ENDED;
    if (may_continue(piece, 1))
        return APPEND_PAUSED;
    if (who->pid == 0 || !may_continue(piece, IOV_MAX))
        return APPEND_ENDED;
    return may_continue(piece, inspect_write_buffers(who->pid)) ? APPEND_PAUSED : APPEND_ENDED;
}

static bool is_overdue_locked(const struct caller *who, const struct file *f)
{
    bool has_paused = f->append.number == 0 && who->begun_us > f->append.paused_us + LATE_PAUSE_US;

    return tick_after(f, has_paused ? LATE_MS : 0) >= f->append.limit_tick;
}

/* The kernel lets one thread write at a time, and counts its calls when they return. */
static bool continue_locked(const struct caller *who, struct file *f, const struct piece *piece)
{
    struct append *a = &f->append;

    if (piece->appender != a->handle || who->pid != a->thread ||
        (piece->number != 0 && a->number != 0 && piece->number != a->number))
        end_locked(f, END_PROVEN);
    else if (a->state != APPEND_ENDED && (batch_of_locked(f) == NULL || is_overdue_locked(who, f)))
        end_locked(f, END_ASSUMED);
    if (a->state != APPEND_ENDED)
        TRANSITION(transitions, a->state, APPEND_IN_PIECE);
    return a->state != APPEND_ENDED;
}

void append_begin_piece(const struct caller *who, struct file *f, struct piece *piece)
{
    piece->begun_tick = tick_after(f, 0);
    piece->next = state_after(who, piece);
    piece->number = piece->next == APPEND_PAUSED ? inspect_write_call(who->pid) : 0;
    file_lock(f);
    piece->continues_call = !append_excludes_locked(who, f) && continue_locked(who, f, piece);
    file_unlock(f);
}

void append_note_piece_locked(const struct caller *who, struct file *f, const struct piece *piece)
{
    struct append *a = &f->append;

    if (piece->appender == NULL)
        return;
    if (a->state == APPEND_ENDED || a->number != piece->number)
        a->limit_tick = tick_after(f, PIECES_MS_MAX);
    a->serial = f->batches[f->n_batches - 1]->serial;
    a->handle = piece->appender;
    a->proxy = who->proxy;
    a->thread = who->pid;
    a->number = piece->number;
    TRANSITION(transitions, a->state, APPEND_IN_PIECE);
    if (piece->next == APPEND_ENDED)
        end_locked(f, END_PROVEN);
}

void append_end_piece(const struct caller *who, struct file *f, const struct piece *piece, int err)
{
    struct append *a = &f->append;

    if (piece->appender == NULL || (err == 0 && piece->next == APPEND_ENDED))
        return;
    file_lock(f);
    if (a->state == APPEND_IN_PIECE && a->handle == piece->appender && a->thread == who->pid) {
        a->paused_us = clock_now_us();
        if (a->number != 0)
            a->limit_tick = tick_after(f, LONG_PAUSE_MS);
        else if (piece->continues_call && list_empty(&f->flushes)) /* or a stream would starve it */
            a->limit_tick += tick_after(f, 0) - piece->begun_tick;
        a->until_tick = MIN(tick_after(f, PAUSE_MS), a->limit_tick);
        if (err < 0)
            end_locked(f, END_PROVEN);
        else
            TRANSITION(transitions, a->state, piece->next);
        writeback_arm(f->fs->writeback);
    }
    file_unlock(f);
}
