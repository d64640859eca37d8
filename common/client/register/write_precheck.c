/*
 * write_precheck.c - lets a compare-and-swap that has already lost end with a READ.
 *
 * Of the writers that expect one version, all but one fail. Each would otherwise wait for a turn,
 * and send a PREPARE that can spoil the winner's attempt.
 */
#include "common/client/register/write.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/rename_note.h"

/* True if the edit gets the record as it is: no layer above resolves or follows it. */
static bool is_plain_file(struct span key, const struct record *rec)
{
    return record_is_live(rec) && !record_is_alias(rec) && !record_is_home(rec) &&
           !record_intent(rec, &(struct note){0}) && !key_is_marker(key);
}

static bool fails_condition(const struct write_op *w, const struct record *rec)
{
    struct buf notes = {0};
    struct draft draft = write_draft_of(w->args.key, rec, &notes);
    int err = w->args.edit(w->args.ctx, rec, (struct value){0}, &draft);

    value_fini(&draft.value);
    buf_fini(&notes);
    return err == -ECANCELED;
}

/* After a failed read, the attempt finds out for itself. */
static void on_read(void *arg, struct read_result *res)
{
    struct write_op *w = arg;
    const struct record *rec = &res->rec.rec;

    if (!write_end_sub(w, w->ending != 0 ? res->err : 0, &res->why))
        return;
    if (res->err == 0 && is_plain_file(w->args.key, rec) && fails_condition(w, rec))
        write_finish_with(w, -ECANCELED, rec);
    else
        write_pause(w, 0);
}

bool write_prechecks(struct write_op *w)
{
    struct read_args args = {.key = w->args.key,
                             .raw = true,
                             .resort = RESORT_TO_NOTHING,
                             .timeout_ms = op_left_ms(&w->op) / 2 + 1};

    if (!w->args.expects_version || w->trace->fate != FATE_UNSENT)
        return false;
    w->args.expects_version = false; /* once is enough */
    op_wake_at(&w->op, UINT64_MAX);
    w->sub = read_begin(w->op.c, &args, on_read, w);
    return w->sub != NULL;
}
