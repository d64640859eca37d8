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
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/base/id_map.h"
#include "common/base/log.h"
#include "common/base/minmax.h"
#include "common/client/blocks/overlay.h"
#include "common/client/journal/steps.h"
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

/* In this order a reader finds no entry without its directory, and no file without a name. */
enum phase {
    PHASE_MARKERS,
    PHASE_NEW,
    PHASE_REPLACE,
    PHASE_ALIASES,
    PHASE_COPIES,
    PHASE_DELETE,
    PHASE_SURVEY, /* lists the directories that are to go */
    PHASE_DELETE_MARKERS,
    PHASE_DONE,
};

/* The progress of one change. */
struct task {
    struct applying *a;
    const struct redo *rd;
    enum phase phase;       /* in which its next step is due */
    uint64_t begun_us;      /* its last step */
    bool occupied;          /* a marker with a rival's keys below it */
    struct buf key;         /* of its conflict copy; in a survey, the last one that was listed */
    struct overlay overlay; /* the value of the copy ... */
    struct patch patch;     /* ... as a patch */
};

struct applying {
    struct job job;
    const struct redo_set *set;
    enum commitment how;
    struct task *tasks;     /* by change */
    struct id_map arrivals; /* by file id: 1 + the index of the change that puts the file */
    enum phase phase;
    size_t next;             /* task */
    uint64_t alone_until_us; /* no replay begins before */
    uint64_t check_us;       /* when the journal must be read again */
    uint64_t renew_us;       /* when it is to be stored again; UINT64_MAX: not without progress */
    struct op *renewal;
    bool cleared;   /* somebody else has completed the batch: only find out what became of it */
    int err;        /* the first failure ... */
    struct err why; /* ... and its reason */
    struct window window;
    unsigned width; /* of the window, at present */
};

static void fail(struct task *t, int err, const struct err *why)
{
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
    struct write_args args = {.key = buf_span(&op->key), .edit = renew_edit, .ctx = a};

    if (now_us(a) >= a->renew_us) {
        a->renew_us = now_us(a) + RENEW_EVERY_US;
        if (a->renewal == NULL && a->err == 0 && !a->cleared)
            a->renewal = write_begin(op->c, &args, on_renewed, a);
    }
    op_wake_at(op, a->renew_us);
}

/* --- outcomes --------------------------------------------------------------------------------- */

/* rec: the result, or what the rival has stored. */
static void conclude(struct task *t, enum mutation_outcome outcome, const struct record *rec)
{
    struct mutation *m = t->rd->report;
    bool is_ours = outcome == MUTATION_STORED || outcome == MUTATION_COPIED;

    t->phase = PHASE_DONE;
    begin_renewing(t->a);
    if (m == NULL)
        return;
    if (record_replace(is_ours ? &m->result : &m->rival, rec) < 0 ||
        (outcome == MUTATION_COPIED && buf_set(&m->copy_key, buf_span(&t->key)) < 0))
        fail(t, -ENOMEM, NULL);
    else
        m->outcome = outcome;
}

static struct op *start_write(struct task *t, struct span key, edit_fn *edit, write_done_fn *done,
                              struct window_slot *slot)
{
    struct write_args args = {.key = key,
                              .edit = edit,
                              .ctx = t,
                              .id = redo_id(t->a->set, t->rd),
                              .exempt = is_journaled(t->a->how),
                              .thrifty = true};

    return write_begin(t->a->job.op.c, &args, done, slot);
}

/* --- the change itself ------------------------------------------------------------------------ */

static enum mutation_outcome judge(const struct task *t, const struct record *cur)
{
    const struct applying *a = t->a;
    bool is_alone = now_us(a) < a->alone_until_us;

    return redo_judge(a->set, t->rd, cur,
                      a->cleared || t->occupied ? APPLIERS_DECIDE
                      : is_alone                ? APPLIERS_NONE
                                                : APPLIERS_MAYBE);
}

/* Lets other mounts' writers follow a file that the batch moves to another key. */
static void add_forward(const struct task *t, const struct record *cur, struct buf *notes)
{
    const struct redo *records = t->a->set->records;
    uint64_t file = t->rd->base.identity;
    uint64_t arrival = file != 0 ? id_map_get(&t->a->arrivals, file) : 0;

    if (arrival != 0 && &records[arrival - 1] != t->rd && !record_is_alias(&t->rd->after))
        notes_add_forward(notes, file, records[arrival - 1].key, cur->notes);
}

static int change_edit(void *ctx, const struct record *cur, struct value cur_value,
                       struct draft *next)
{
    const struct task *t = ctx;

    (void)cur_value;
    if (judge(t, cur) != MUTATION_PENDING)
        return -EALREADY;
    next->rec = t->rd->after;
    next->patch = &t->rd->patch;
    add_forward(t, cur, next->notes);
    return next->notes->err;
}

static void note_conflict(struct task *t, const struct record *rival)
{
    struct mutation *m = t->rd->report;

    t->phase = PHASE_COPIES;
    if (m != NULL && record_replace(&m->rival, rival) < 0)
        fail(t, -ENOMEM, NULL);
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
        fail(t, -ENOMEM, NULL);
    else if (res->err < 0 && res->err != -EALREADY)
        fail(t, res->err, &res->why);
    else if (judge(t, rec) == MUTATION_COPIED)
        note_conflict(t, rec);
    else
        conclude(t, judge(t, rec), rec);
    job_slot_ended(slot);
}

/* --- its conflict copy ------------------------------------------------------------------------ */

/* An alias keeps its link id, which its home counts. Any other copy is a new file. */
static int copy_edit(void *ctx, const struct record *cur, struct value cur_value,
                     struct draft *next)
{
    const struct task *t = ctx;
    uint64_t id = redo_id(t->a->set, t->rd);

    (void)cur_value;
    if (t->a->cleared || record_is_live(cur) || record_is_recent(cur, id))
        return -EALREADY;
    next->rec = t->rd->after;
    next->patch = &t->patch;
    if (record_is_alias(&next->rec))
        return 0;
    next->rec.links = (struct links){0};
    next->rec.generation = hash_fmix64(id) | 1;
    next->rec.rdev = record_renumbered(&next->rec, next->rec.generation);
    return 0;
}

static struct op *start_copy(struct task *t, bool with_base, struct window_slot *slot);

static void on_copied(void *arg, struct write_result *res)
{
    struct window_slot *slot = arg;
    struct task *t = slot->item;
    const struct record *rec = &res->rec.rec;
    bool lost = res->err == -ESTALE || res->err == -EBADMSG;

    /* The rival's write has ended the base's lease. Our bytes over zeros are better than none. */
    if (lost && !block_is_hole(t->overlay.base) && !t->a->job.ending) {
        slot->op = start_copy(t, false, slot);
        if (slot->op != NULL)
            return;
        fail(t, -ENOMEM, NULL);
    } else if (res->err < 0 && res->err != -EALREADY) {
        fail(t, res->err, &res->why);
    } else if (record_is_live(rec) || record_is_recent(rec, redo_id(t->a->set, t->rd))) {
        conclude(t, MUTATION_COPIED, rec);
    } else if (t->rd->report != NULL) { /* the replay met no conflict, and later writes hide that */
        conclude(t, MUTATION_SUPERSEDED, &t->rd->report->rival.rec);
    }
    job_slot_ended(slot);
}

static struct op *start_copy(struct task *t, bool with_base, struct window_slot *slot)
{
    const struct redo *rd = t->rd;
    struct pinned *base = NULL;
    int err = 0;

    overlay_fini(&t->overlay);
    buf_clear(&t->key);
    redo_copy_key(t->a->set, rd, &t->key);
    if (with_base && rd->patch.keep > 0 && rd->base.tree_size > 0)
        err = pinned_of_tree(t->a->job.op.c, rd->key, rd->base.root, rd->base.tree_size, &base);
    if (err == 0)
        err = overlay_init(&t->overlay, &rd->patch, base);
    pinned_unref(base);
    if (err < 0 || t->key.err < 0)
        return NULL;
    t->patch = (struct patch){0, t->overlay.size, t->overlay.extents, t->overlay.n};
    return start_write(t, buf_span(&t->key), copy_edit, on_copied, slot);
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
        fail(t, res->err, &res->why);
    for (struct cursor c = cursor_of(buf_span(&res->entries)); entry_next(&c, &e) == 1;)
        note_entry(t->a, t->rd->key, &e);
    if (t->a->err == 0 && res->more && !t->a->job.ending) {
        slot->op = buf_set(&t->key, buf_span(&res->next)) == 0 ? start_survey(t, slot) : NULL;
        if (slot->op != NULL)
            return;
        fail(t, -ENOMEM, NULL);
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
    struct op *op = a->phase == PHASE_COPIES ? start_copy(t, true, slot)
                    : a->phase == PHASE_SURVEY
                        ? start_survey(t, slot)
                        : start_write(t, t->rd->key, change_edit, on_changed, slot);

    t->begun_us = now_us(a);
    if (window_begun(slot, op) < 0)
        fail(t, -ENOMEM, NULL);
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
        a->phase++;
        a->next = 0;
        for (size_t i = 0; a->phase == PHASE_COPIES && i < a->set->n; i++)
            if (a->tasks[i].phase == PHASE_COPIES)
                a->check_us = 0;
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
    /* The times of a directory are not worth a phase of their own. */
    for (struct task *t = a->tasks; t < a->tasks + a->set->n; t++)
        if (t->phase == PHASE_MARKERS && redo_is_touch(t->rd))
            t->phase = first;
    return 0;
}

struct op *redo_apply(struct job *parent, const struct redo_set *set, enum commitment how)
{
    static const struct job_type type = {sizeof(struct applying), OP_OF_NODE, applying_step,
                                         applying_finish};
    struct client *c = parent->op.c;
    struct applying *a = job_new_untimed(&type, c, buf_span(&parent->op.key), job_resume, parent);

    if (a == NULL)
        return NULL;
    a->set = set;
    a->how = how;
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
