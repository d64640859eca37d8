/*
 * write_intent.c - a WRITE that finds its key being renamed. It needs the outcome, which it reads
 * from the target; if none comes in time, it writes an abort note there. The write then
 * builds on the resolved record, and so removes the intent in passing.
 */
#include "common/base/minmax.h"
#include "common/client/register/write.h"
#include "common/client/rename/intent.h"
#include "common/client/round/delegate.h"
#include "common/proto/key_class.h"

#define GRACE_US 500000u /* for a renamer to write its target */

static struct rename_ref intent_of(const struct write_op *w)
{
    return intent_in(&w->op, &w->at.cur.rec);
}

static void resume(struct write_op *w, int err, const struct err *why, const struct record *target)
{
    struct rename_ref intent = intent_of(w);
    enum rename_outcome outcome = record_outcome(target, intent.id);

    w->sub = NULL;
    if (w->ending != 0 || err < 0) {
        err_set(&w->res.why, 0, "the key is being renamed; its new name: %s", why->msg);
        write_finish(w, w->ending != 0 ? w->ending : err);
        return;
    }
    intent_decided(w->op.c, intent, outcome);
    write_pause(w, outcome == RENAME_PENDING ? op_backoff_us(&w->op, w->setbacks.n_pauses++) : 0);
}

static void on_delegated(void *arg, int err, const struct err *why)
{
    resume(arg, err, why, &(struct record){0}); /* the next try finds no intent */
}

static void on_target(struct write_op *w, int err, const struct err *why, const struct record *rec)
{
    if (err != -EACCES || w->ending != 0) {
        resume(w, err, why, rec);
        return;
    }
    w->sub = delegate_resolve(&w->op, on_delegated, w);
    if (w->sub == NULL)
        write_finish(w, -ENOMEM);
}

static void on_probed(void *arg, struct read_result *res)
{
    on_target(arg, res->err, &res->why, &res->rec.rec);
}

static void on_abort_written(void *arg, struct write_result *res)
{
    on_target(arg, res->err == -EALREADY ? 0 : res->err, &res->why, &res->rec.rec);
}

/* Leaves the target's own intent alone, so that aborting never recurses along a chain. */
static int abort_edit(void *ctx, const struct record *cur, struct value cur_value,
                      struct draft *next)
{
    struct note n = {.kind = NOTE_ABORT, .id = intent_of(ctx).id};

    (void)cur_value;
    if (record_outcome(cur, n.id) != RENAME_PENDING)
        return -EALREADY;
    note_add(next->notes, &n);
    for (struct cursor c = cursor_of(cur->notes); note_next(&c, &n);) {
        if (n.kind != NOTE_ABORT)
            note_add(next->notes, &n);
    }
    next->same_value = true;
    if (!record_is_live(cur))
        next->rec.flags = RECORD_TOMBSTONE;
    return next->notes->err;
}

static void ask_target(struct write_op *w, struct span target, bool aborts)
{
    struct read_args read = {.key = target, .raw = true, .timeout_ms = op_left_ms(&w->op)};
    /* The write whose turn it is there may be waiting for this key. */
    struct write_args write = {.key = target,
                               .edit = abort_edit,
                               .ctx = w,
                               .raw = true,
                               .out_of_turn = true,
                               .for_deletion = !w->args.out_of_turn, /* w may turn out to be one */
                               .timeout_ms = read.timeout_ms};

    write_give_turn_back(w);
    w->sub = aborts ? write_begin(w->op.c, &write, on_abort_written, w)
                    : read_begin(w->op.c, &read, on_probed, w);
    if (w->sub == NULL)
        write_finish(w, -ENOMEM);
    else
        w->sub->parent = &w->op;
}

/* A home that moves to or from its internal key keeps its names, and so is no removal. */
static enum removal_kind kind_of_effect(struct span key, const struct record *old,
                                        const struct record *left, struct span to)
{
    if (record_effect(old).kind == EFFECT_RELINK)
        return record_is_live(left) ? REMOVAL_NONE : REMOVAL_DELETED;
    if (key_is_internal(key) || key_is_internal(to) ||
        (record_is_live(left) && record_file_id(left) == record_file_id(old)))
        return REMOVAL_NONE;
    return REMOVAL_RENAMED;
}

/* Gives cur the effect of its committed intent, with the removal that this is. 0 or -ENOMEM. */
static int resolve_committed(struct write_op *w, struct rename_ref intent)
{
    struct record_copy old = w->at.cur;
    struct authorship by = outcomes_get_author(w->op.c->opts.outcomes, rename_author_id(intent.id));
    struct removal removal = {0};
    struct buf notes = {0};
    int err = record_copy(&old.rec, &w->at.cur);

    if (err < 0)
        return err;
    err = record_resolve(&w->at.cur, true);
    if (err == 0)
        removal.kind = kind_of_effect(intent.from, &old.rec, &w->at.cur.rec, intent.to);
    if (removal.kind != REMOVAL_NONE) {
        struct record left = w->at.cur.rec;

        removal = write_removal_of(w, &old.rec, &by, removal);
        notes_with_removal(&notes, left.notes, &removal);
        left.notes = buf_span(&notes);
        left.generation += left.generation == 0; /* notes need one */
        err = notes.err < 0 ? notes.err : record_replace(&w->at.cur, &left);
    }
    buf_fini(&notes);
    record_copy_fini(&old);
    return err;
}

bool write_resolve_intent(struct write_op *w)
{
    enum rename_outcome outcome;
    struct rename_ref intent = intent_of(w);
    uint64_t age_us;

    if (ballot_is_none(intent.id))
        return true;
    outcome = intent_meet(w->op.c, intent, &age_us);
    if (outcome == RENAME_PENDING) {
        /* Wound-wait: a rename waits only for older ones, so crossing renames form no cycle. */
        bool wounds = !ballot_is_none(w->args.rename) && ballot_cmp(w->args.rename, intent.id) < 0;

        if (w->args.raw)
            return true;
        ask_target(w, intent.to, wounds || age_us >= min_u64(GRACE_US, w->op.timeout_us / 4));
        return false;
    }
    buf_add_span(&w->at.resolved_to, intent.to);
    if (w->at.resolved_to.err < 0 ||
        (w->at.reserved && record_copy(&w->at.cur.rec, &w->at.unresolved) < 0) ||
        (outcome == RENAME_COMMITTED ? resolve_committed(w, intent)
                                     : record_resolve(&w->at.cur, false)) < 0) {
        write_finish(w, -ENOMEM);
        return false;
    }
    w->at.agreed = false; /* so that it is stored even if the condition fails */
    if (outcome == RENAME_COMMITTED)
        w->at.resolved = intent.id;
    if (w->at.cur.rec.size == 0)
        value_fini(&w->at.cur_value);
    return true;
}

void write_intent_chosen(struct write_op *w)
{
    struct rename_ref ref = {w->at.resolved, buf_span(&w->op.key), buf_span(&w->at.resolved_to)};

    if (!ballot_is_none(ref.id))
        intent_cleared(w->op.c, ref);
}
