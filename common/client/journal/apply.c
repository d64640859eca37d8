/*
 * apply.c - stores the changes of a batch, phase by phase, each as a conditional write.
 *
 * Any number of clients may apply one batch at once: a change has the same operation id for all, so
 * each sees what the others did. One of them may also wake up after the journal was cleared and
 * later batches have changed the keys. Its writes then fail their conditions, which looks like a
 * conflict. So it reads the journal between finding conflicts and making their copies.
 *
 * Appliers also refuse each other's ballots, so a slow batch would get slower with each replay. One
 * that makes progress therefore *renews* the journal, by storing it again, and the nodes wait.
 */
#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/log.h"
#include "common/base/minmax.h"
#include "common/client/journal/applying.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/key_class.h"
#include "common/proto/rename_note.h"
#include "common/proto/roots.h"

#define WINDOW_BYTES_MAX (8U << 20)
/* The window grows while writes are quick, so that slow nodes answer within the timeout. */
#define WIDTH_FIRST 64U
#define WIDTH_MIN 16U
#define QUICK_WRITE_US 500000U
#define CHECK_EVERY_US 1000000U /* far less than tombstones, and the ids in them, are kept */
#define RENEW_EVERY_US (JOURNAL_ABANDONED_US / 4)

/* Blocks that have expired since the commit are still in the journal, where a replay finds them. */
static bool has_lost_data(const struct task *t, int err)
{
    return t->rd->report != NULL && t->rd->report->outcome == MUTATION_PENDING &&
           !redo_deletes(t->rd) && !t->rd->same_value &&
           (err == -EBADMSG || (err == -ESTALE && !is_journaled(t->a->how)));
}

void task_fail(struct task *t, int err, const struct err *why)
{
    if (has_lost_data(t, err)) {
        t->rd->report->outcome = MUTATION_LOST;
        err = -ENODATA;
    }
    if (t->a->err == 0)
        t->a->err =
            err_set(&t->a->why, err, "%.200s: %s", log_quote(t->rd->key.data, t->rd->key.len),
                    why != NULL && why->msg[0] != '\0' ? why->msg : strerror(-err));
}

static uint64_t now_us(const struct applying *a)
{
    return transport_now_us(a->job.op.c->opts.transport);
}

/* --- renewing the journal --------------------------------------------------------------------- */

static void begin_renewing(struct applying *a)
{
    if (is_journaled(a->how) && a->renew_us == UINT64_MAX)
        a->renew_us = now_us(a) + RENEW_EVERY_US;
}

static int renew_edit(void *ctx, const struct record *cur, struct value cur_value,
                      struct draft *next)
{
    const struct applying *a = ctx;

    (void)cur_value;
    next->same_value = true;
    return journal_holds(cur, a->set->id) ? 0 : -EALREADY;
}

/* A failure only lets a replay begin. */
static void on_renewed(void *arg, struct write_result *res)
{
    (void)res;
    ((struct applying *)arg)->renewal = NULL;
}

/* Also sets the job's timer for the next time. */
static void renew_if_due(struct applying *a)
{
    struct op *op = &a->job.op;
    struct write_args args = {.key = buf_span(&op->key),
                              .edit = renew_edit,
                              .ctx = a,
                              .timeout_ms = op->c->opts.timeout_ms};

    if (now_us(a) >= a->renew_us) {
        a->renew_us = now_us(a) + RENEW_EVERY_US;
        if (a->renewal == NULL && a->err == 0 && !a->cleared)
            a->renewal = write_begin(op->c, &args, on_renewed, a);
    }
    op_wake_at(op, a->renew_us);
}

/* --- outcomes --------------------------------------------------------------------------------- */

/* Returns the task that stores t's file under another key, or NULL. */
static struct task *arrival_of(const struct task *t)
{
    uint64_t file = t->rd->base.identity;
    uint64_t place = file != 0 ? id_map_get(&t->a->arrivals, file) : 0;

    return place != 0 && &t->a->tasks[place - 1] != t ? &t->a->tasks[place - 1] : NULL;
}

/* True if another client has renamed what the writer deletes, which therefore still exists. */
static bool has_escaped(const struct task *t, const struct record *theirs)
{
    const struct mutation *m = t->rd->report;
    const struct task *arrival = arrival_of(t);
    struct span to;

    return m != NULL && redo_deletes(t->rd) && record_is_live(m->before) &&
           !record_is_recent(theirs, redo_id(t->a->set, t->rd)) && !record_is_live(theirs) &&
           record_forward(theirs, record_file_id(m->before), &to) &&
           (arrival == NULL || !span_eq(to, arrival->rd->key));
}

/* Call with the record that has made a conflict of t. */
static void note_twin(const struct task *t, const struct record *theirs)
{
    struct task *arrival = arrival_of(t);
    bool has_stayed = record_is_live(theirs) && record_file_id(theirs) == t->rd->base.identity;

    if (arrival != NULL && (has_stayed || has_escaped(t, theirs)))
        arrival->has_twin = true;
}

void task_conclude(struct task *t, enum mutation_outcome outcome, const struct record *rec)
{
    struct mutation *m = t->rd->report;
    bool is_ours = outcome != MUTATION_SUPERSEDED && outcome != MUTATION_SKIPPED;

    assert(outcome != MUTATION_PENDING && t->phase == t->a->phase);
    t->phase = PHASE_DONE;
    begin_renewing(t->a);
    if (m == NULL)
        return;
    if (record_replace(is_ours ? &m->result : &m->theirs, rec) < 0 ||
        (is_ours && t->a->phase == PHASE_COPIES && buf_set(&m->copy_key, buf_span(&t->key)) < 0))
        task_fail(t, -ENOMEM, NULL);
    else
        m->outcome = outcome;
}

/* The mount has checked the quotas before it accepted the change. */
struct op *task_write(struct task *t, struct write_args args, write_done_fn *done,
                      struct window_slot *slot)
{
    struct op *op;

    args.ctx = t;
    args.exempt = args.thrifty = args.fences_condition = true;
    args.unqueued = is_journaled(t->a->how); /* it rests on a recent read of the journal */
    op = write_begin(t->a->job.op.c, &args, done, slot);
    if (op != NULL)
        op->reserve = t->a->job.op.reserve;
    return op;
}

/* --- the change itself ------------------------------------------------------------------------ */

static enum appliers other_appliers(const struct task *t)
{
    if (t->a->cleared || t->occupied)
        return APPLIERS_DECIDE;
    return now_us(t->a) < t->a->alone_until_us ? APPLIERS_NONE : APPLIERS_MAYBE;
}

static enum mutation_outcome evaluate(const struct task *t, const struct record *cur)
{
    return redo_outcome(t->a->set, t->rd, cur, other_appliers(t));
}

static void state_removal(const struct task *t, const struct task *arrival, struct draft *next)
{
    const struct removal *stated = &t->rd->removal;

    next->by = (struct authorship){.who = stated->who, .is_other = t->rd->report == NULL};
    next->removes.stamp = stated->stamp;
    next->removes.repeated = stated->repeated;
    if (arrival != NULL && !record_is_alias(&t->rd->after))
        next->removes.kind = REMOVAL_RENAMED;
    else if (stated->kind != REMOVAL_RENAMED) /* otherwise its new name has gone too */
        next->removes.kind = stated->kind;
}

static int change_edit(void *ctx, const struct record *cur, struct value cur_value,
                       struct draft *next)
{
    struct task *t = ctx;
    const struct task *arrival = arrival_of(t);

    (void)cur_value;
    if (evaluate(t, cur) != MUTATION_PENDING)
        return -EALREADY;
    next->rec = t->rd->after;
    state_removal(t, arrival, next);
    next->patch = &t->rd->patch;
    /* The forward lets other mounts' writers follow a file that moves to another key. */
    if (arrival != NULL && !record_is_alias(&t->rd->after))
        notes_add_forward(next->notes, t->rd->base.identity, arrival->rd->key, cur->notes);
    else
        buf_add_span(next->notes, cur->notes);
    /* Once a file that has come back is deleted, its old forward would lead in a circle. */
    if (!redo_deletes(t->rd) && !record_is_alias(&t->rd->after))
        notes_drop_forwards(next->notes, record_file_id(&t->rd->after));
    next->replaces_notes = true;
    return next->notes->err;
}

static void take_verdict(struct task *t, const struct record *rec)
{
    enum mutation_outcome outcome = has_escaped(t, rec) ? MUTATION_SKIPPED : evaluate(t, rec);
    struct mutation *m = t->rd->report;

    if (outcome == MUTATION_SKIPPED || outcome == MUTATION_COPIED)
        note_twin(t, rec);
    if (outcome != MUTATION_COPIED) {
        task_conclude(t, outcome, rec);
        return;
    }
    assert(t->phase < PHASE_COPIES);
    t->phase = PHASE_COPIES;
    if (m != NULL && record_replace(&m->theirs, rec) < 0)
        task_fail(t, -ENOMEM, NULL);
}

static void adapt_width(struct applying *a, const struct task *t)
{
    if (now_us(a) < t->begun_us + QUICK_WRITE_US)
        a->width += a->width < WINDOW_SIZE_MAX;
    else
        a->width -= a->width > WIDTH_MIN;
}

static void on_changed(void *arg, struct write_result *res)
{
    struct window_slot *slot = arg;
    struct task *t = slot->item;
    const struct record *rec = &res->rec.rec;

    adapt_width(t->a, t);
    if (res->err == 0 && ballot_is_none(rec->version))
        task_fail(t, -ENOMEM, NULL);
    else if (res->err < 0 && res->err != -EALREADY)
        task_fail(t, res->err, &res->why);
    else if (evaluate(t, rec) == MUTATION_PENDING) /* later writes have undone it, and hide it */
        task_conclude(t, MUTATION_SUPERSEDED, rec);
    else
        take_verdict(t, rec);
    job_slot_ended(slot);
}

static struct op *start_change(struct task *t, struct window_slot *slot)
{
    struct write_args args = {
        .key = t->rd->key, .edit = change_edit, .id = redo_id(t->a->set, t->rd)};

    return task_write(t, args, on_changed, slot);
}

/* --- the survey of a directory that is to go -------------------------------------------------- */

static struct task *task_of(const struct applying *a, struct span key)
{
    const struct redo *rd = redo_set_find(a->set, key);

    return rd != NULL ? &a->tasks[rd - a->set->records] : NULL;
}

/* The markers above a key that stays must stay, or their directories would lose their rights. */
static void note_entry(struct applying *a, struct span top, const struct entry *e)
{
    struct task *t = task_of(a, e->key);

    if (t != NULL && t->phase == PHASE_DELETE_MARKERS &&
        t->rd->base.identity == marker_identity(e->mode, e->uid, e->gid, e->rdev))
        return;
    for (struct span dir = key_parent(e->key); dir.len >= top.len; dir = key_parent(dir)) {
        t = task_of(a, dir);
        if (t != NULL && t->phase == PHASE_DELETE_MARKERS)
            t->occupied = true;
    }
}

static struct op *start_survey(struct task *t, struct window_slot *slot);

static void on_surveyed(void *arg, struct list_result *res)
{
    struct window_slot *slot = arg;
    struct task *t = slot->item;
    struct entry e;

    if (res->err < 0)
        task_fail(t, res->err, &res->why);
    for (struct cursor c = cursor_of(buf_span(&res->entries)); entry_next(&c, &e) == 1;)
        note_entry(t->a, t->rd->key, &e);
    if (t->a->err == 0 && res->more && !t->a->job.ending) {
        slot->op = buf_set(&t->key, buf_span(&res->next)) == 0 ? start_survey(t, slot) : NULL;
        if (slot->op != NULL)
            return;
        task_fail(t, -ENOMEM, NULL);
    }
    job_slot_ended(slot);
}

static struct op *start_survey(struct task *t, struct window_slot *slot)
{
    struct list_args args = {.prefix = t->rd->key,
                             .start_after = buf_span(&t->key),
                             .may_pause = true,
                             .limit = LIST_LIMIT_DEFAULT};

    t->phase = PHASE_DELETE_MARKERS;
    return client_list(t->a->job.op.c, &args, on_surveyed, slot);
}

/* --- the job ---------------------------------------------------------------------------------- */

static void on_checked(void *arg, struct read_result *res)
{
    struct applying *a = arg;

    a->check_us = now_us(a) + CHECK_EVERY_US;
    a->cleared = res->err == 0 && !journal_holds(&res->rec.rec, a->set->id);
    job_resume(a, res->err, &res->why);
}

static bool is_check_due(const struct applying *a)
{
    return is_journaled(a->how) && !a->cleared && now_us(a) >= a->check_us;
}

static void start_task(struct applying *a, struct task *t)
{
    struct window_slot *slot = window_enter(&a->window, t, min_u64(t->rd->patch.size, CHUNK_SIZE));
    struct op *op;

    if (a->phase == PHASE_COPIES)
        op = conflict_copy(t, COPY_WHOLE, slot);
    else if (a->phase == PHASE_RENUMBER)
        op = conflict_renumber(t, slot);
    else if (a->phase == PHASE_SURVEY)
        op = start_survey(t, slot);
    else
        op = start_change(t, slot);
    t->begun_us = now_us(a);
    if (window_begun(slot, op) < 0)
        task_fail(t, -ENOMEM, NULL);
}

static void begin_next_phase(struct applying *a)
{
    assert(a->window.n == 0 && a->phase < PHASE_DONE);
    a->phase++;
    a->next = 0;
    if (a->phase != PHASE_COPIES && a->phase != PHASE_RENUMBER)
        return;
    for (struct task *t = a->tasks; t < a->tasks + a->set->n; t++) {
        if (a->phase == PHASE_RENUMBER && t->has_twin)
            t->phase = PHASE_RENUMBER;
        if (t->phase ==
            a->phase) /* its conflict is real only if the batch is still the journal's */
            a->check_us = 0;
    }
}

/* Returns the next task that may start now, or NULL. */
static struct task *next_task(struct applying *a)
{
    bool has_room = a->window.n < a->width && window_has_room(&a->window, 0);

    while (a->err == 0 && a->phase != PHASE_DONE) {
        for (; a->next < a->set->n; a->next++)
            if (a->tasks[a->next].phase == a->phase)
                return has_room ? &a->tasks[a->next] : NULL;
        if (a->window.n > 0)
            break;
        begin_next_phase(a);
    }
    return NULL;
}

static void applying_step(struct job *job)
{
    struct applying *a = (struct applying *)job;
    struct read_args check = {.key = buf_span(&job->op.key), .raw = true};
    struct task *t;

    renew_if_due(a);
    if (job->child != NULL)
        return;
    while ((t = next_task(a)) != NULL && (!a->cleared || t->rd->report != NULL)) {
        if (is_check_due(a)) {
            job_await(job, read_begin(job->op.c, &check, on_checked, a));
            return;
        }
        a->next++;
        start_task(a, t);
    }
    job->why = a->why;
    if (a->window.n == 0)
        job_finish(job, a->err);
}

static void applying_finish(struct job *job, int err)
{
    struct applying *a = (struct applying *)job;

    (void)err;
    op_end_now(a->renewal);
    for (size_t i = 0; a->tasks != NULL && i < a->set->n; i++) {
        buf_fini(&a->tasks[i].key);
        buf_fini(&a->tasks[i].attrs);
        overlay_fini(&a->tasks[i].overlay);
    }
    free(a->tasks);
    id_map_fini(&a->arrivals);
}

static enum phase phase_of(const struct redo *rd)
{
    if (rd->report != NULL && rd->report->outcome != MUTATION_PENDING)
        return PHASE_DONE;
    if (redo_deletes(rd))
        return key_is_marker(rd->key) ? PHASE_DELETE_MARKERS : PHASE_DELETE;
    if (key_is_marker(rd->key))
        return PHASE_MARKERS;
    if (record_is_alias(&rd->after))
        return PHASE_ALIASES;
    return rd->base.state == 0 ? PHASE_NEW : PHASE_REPLACE;
}

static int plan(struct applying *a)
{
    enum phase first = PHASE_DELETE_MARKERS;
    struct span surveyed = {0};

    for (size_t i = 0; i < a->set->n; i++) {
        const struct redo *rd = &a->set->records[i];
        struct task *t = &a->tasks[i];

        *t = (struct task){.a = a, .rd = rd, .phase = phase_of(rd)};
        if (t->phase < first && !redo_is_touch(rd))
            first = t->phase;
        if (t->phase == PHASE_DELETE_MARKERS &&
            (surveyed.len == 0 || !span_has_prefix(rd->key, surveyed))) {
            t->phase = PHASE_SURVEY;
            surveyed = rd->key;
        }
        if (!redo_deletes(rd) && !key_is_marker(rd->key) && !record_is_alias(&rd->after) &&
            id_map_set(&a->arrivals, record_file_id(&rd->after), i + 1) < 0)
            return -ENOMEM;
    }
    for (struct task *t = a->tasks; t < a->tasks + a->set->n; t++) {
        const struct mutation *m = t->rd->report;

        if (m != NULL && (m->outcome == MUTATION_SKIPPED || mutation_is_copied(m)))
            note_twin(t, &m->theirs.rec); /* found by an earlier attempt */
        /* The times of a directory are not worth a phase of their own. */
        if (t->phase == PHASE_MARKERS && redo_is_touch(t->rd))
            t->phase = first;
    }
    return 0;
}

struct op *redo_apply(struct job *parent, const struct redo_set *set, enum commitment how,
                      op_done_fn *done)
{
    static const struct job_type type = {sizeof(struct applying), OP_OF_NODE, applying_step,
                                         applying_finish};
    struct client *c = parent->op.c;
    struct applying *a = job_new_untimed(&type, c, buf_span(&parent->op.key), done, parent);

    if (a == NULL)
        return NULL;
    a->set = set;
    a->how = how;
    a->job.op.reserve = parent->op.reserve;
    a->job.window = &a->window;
    window_init(&a->window, a, WINDOW_SIZE_MAX, WINDOW_BYTES_MAX);
    a->width = WIDTH_FIRST;
    a->renew_us = UINT64_MAX;
    if (how == SINGLE)
        a->alone_until_us = UINT64_MAX;
    if (how == JUST_COMMITTED) {
        a->alone_until_us = a->check_us = now_us(a) + CHECK_EVERY_US;
        begin_renewing(a);
    }
    a->tasks = calloc(set->n + 1, sizeof(*a->tasks));
    if (a->tasks == NULL || plan(a) < 0)
        a->err = -ENOMEM;
    return &a->job.op;
}
