/*
 * check.c - reads all markers, waits for each that is in a move, and repeats that until none is. A
 * marker that stays the same through a wait is left over from a move that was withdrawn.
 */
#include "common/client/move/check.h"

#include <stdlib.h>

#include "common/client/move/steps.h"
#include "common/client/round/delegate.h"

#define WINDOW 64U

enum verdict { VERDICT_AT_REST = 1, VERDICT_MET };
enum phase { PHASE_READ, PHASE_AWAIT };
enum dir_state { DIR_OPEN, DIR_MOVING, DIR_AWAITED };

struct dir {
    struct checked_dir is;
    enum dir_state state;
};

struct checking {
    struct job job;
    struct move_check *mc;
    uint64_t until_us;
    enum phase phase;
    struct dir *dirs;
    size_t n_dirs, next;
    struct window reads;
    int err;         /* of a read */
    bool is_denied;  /* a marker is beyond the token, and no node has vouched for it since */
    bool has_waited; /* in this pass */
    struct record_copy verdict;
};

struct record move_check_verdict(bool met)
{
    return (struct record){.version = {.counter = met ? VERDICT_MET : VERDICT_AT_REST, 1},
                           .flags = RECORD_TOMBSTONE};
}

/* --- reading ---------------------------------------------------------------------------------- */

static void judge(struct checking *ch, struct dir *d, const struct record *marker)
{
    bool is_leftover = d->state == DIR_AWAITED && ballot_cmp(marker->version, d->is.seen) == 0;

    if (ch->mc->saw != NULL)
        ch->mc->saw(ch->mc, d->is.key, marker);
    ch->mc->met |= checked_dir_has_changed(&d->is, marker);
    if (marker_is_moving(d->is.key, marker) && !is_leftover) {
        d->state = DIR_MOVING;
        d->is.seen = marker->version;
    }
}

static void on_read(void *arg, struct read_result *res)
{
    struct window_slot *slot = arg;
    struct checking *ch = slot->window->owner;

    if (res->err == 0)
        judge(ch, slot->item, &res->rec.rec);
    else if (res->err == -EACCES)
        ch->is_denied = true;
    else if (ch->err == 0 && !ch->job.ending && !(res->err == -EHOSTDOWN && ch->mc->is_lenient))
        ch->err = err_set(&ch->job.why, res->err, "a directory's marker: %s", res->why.msg);
    job_slot_ended(slot);
}

static int read_some(struct checking *ch)
{
    /* The caller's own work needs the rest. */
    uint32_t timeout_ms = ch->mc->is_lenient ? op_timeout_ms(&ch->job.op) / 4 + 1 : 0;
    int err = ch->err;

    while (err == 0 && ch->next < ch->n_dirs && window_has_room(&ch->reads, 0)) {
        struct dir *d = &ch->dirs[ch->next++];
        struct window_slot *slot = window_enter(&ch->reads, d, 0);
        const struct read_args read = {.key = d->is.key, .timeout_ms = timeout_ms};

        err = window_begun(slot, client_read(ch->job.op.c, &read, on_read, slot));
    }
    return err;
}

/* --- waiting ---------------------------------------------------------------------------------- */

static void on_verdict(void *arg, int err, const struct err *why)
{
    struct checking *ch = arg;
    enum verdict verdict = ch->verdict.rec.version.counter;
    struct err too_old;

    if (err == -EOPNOTSUPP) { /* Only for 0.11.0: it reads no extensions. */
        err = err_set(&too_old, -EOPNOTSUPP,
                      "a node is too old to tell whether a directory above the token's prefix is "
                      "being renamed; finish the upgrade, or use a token without a prefix");
        why = &too_old;
    }
    ch->is_denied = verdict == VERDICT_MET;
    ch->mc->met |= verdict == VERDICT_MET;
    job_resume(ch, err, why);
}

static void wait_for(struct checking *ch, struct op *child)
{
    op_wake_at(&ch->job.op, ch->until_us);
    job_await(&ch->job, child);
}

static void await_next(struct checking *ch)
{
    struct job *job = &ch->job;

    while (ch->next < ch->n_dirs && ch->dirs[ch->next].state != DIR_MOVING)
        ch->next++;
    if (ch->next < ch->n_dirs) {
        struct dir *d = &ch->dirs[ch->next];
        const struct await_args args = {d->is.key, ch->mc->role};

        d->state = DIR_AWAITED;
        ch->has_waited = true;
        wait_for(ch, client_await_move(job->op.c, &args, job_resume, ch));
    } else if (ch->has_waited) {
        ch->phase = PHASE_READ;
        ch->next = 0;
        ch->has_waited = false;
        job_yield(job);
    } else if (ch->is_denied && job->op.key.len > 0) {
        wait_for(ch, delegate_moves(&job->op, MOVE_ABANDONED_US, &ch->verdict, on_verdict, ch));
    } else {
        job_finish(job, 0);
    }
}

static void lose_patience(struct job *job)
{
    job->ending = true;
    op_end_now(job->child);
    job_finish(job, err_set(&job->why, -EAGAIN, "a directory is being renamed; try again"));
}

/* --- the job ---------------------------------------------------------------------------------- */

static void checking_step(struct job *job)
{
    struct checking *ch = container_of(job, struct checking, job);

    if (job->child != NULL) {
        lose_patience(job);
        return;
    }
    if (ch->phase == PHASE_READ) {
        int err = read_some(ch);

        if (err < 0)
            job_finish(job, err);
        if (err < 0 || ch->reads.n > 0)
            return;
        ch->phase = PHASE_AWAIT;
        ch->next = 0;
    }
    await_next(ch);
}

static void checking_finish(struct job *job, int err)
{
    struct checking *ch = container_of(job, struct checking, job);

    (void)err;
    free(ch->dirs);
    record_copy_fini(&ch->verdict);
    move_check_fini(ch->mc);
}

static int take_dirs(struct checking *ch)
{
    const struct move_check *mc = ch->mc;
    size_t n = 0;

    if (mc->dirs.err < 0 || mc->path.err < 0)
        return -ENOMEM;
    for (struct cursor c = cursor_of(buf_span(&mc->dirs)); cursor_left(&c) > 0; n++)
        (void)move_check_next(&c);
    ch->dirs = calloc(n + 1, sizeof(*ch->dirs));
    if (ch->dirs == NULL)
        return -ENOMEM;
    for (struct cursor c = cursor_of(buf_span(&mc->dirs)); ch->n_dirs < n;)
        ch->dirs[ch->n_dirs++].is = move_check_next(&c);
    return 0;
}

struct op *client_check_moves(struct client *c, struct move_check *mc, op_done_fn *done, void *arg)
{
    static const struct job_type type = {sizeof(struct checking), OP_OF_NODE, checking_step,
                                         checking_finish};
    struct checking *ch = job_new_untimed(&type, c, buf_span(&mc->path), done, arg);
    uint64_t patience_us = mc->patience_ms * UINT64_C(1000);

    if (ch == NULL)
        return NULL;
    ch->job.window = &ch->reads;
    window_init(&ch->reads, ch, WINDOW, 0);
    ch->mc = mc;
    ch->until_us = patience_us > 0 ? transport_now_us(c->opts.transport) + patience_us : UINT64_MAX;
    ch->err = take_dirs(ch);
    mc->met = false;
    return &ch->job.op;
}
