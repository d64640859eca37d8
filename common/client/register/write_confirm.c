/*
 * write_confirm.c - lets a write whose condition has failed leave the version as it is.
 *
 * A failure may be reported only for a chosen record. The promises do not show that if one is from
 * a replica that lags. Settling would choose the record under a new version, and fail the clients
 * that hold the right ETag. So the write first asks all replicas whether a majority has it.
 */
#include "common/client/register/write.h"

static void end_confirming(struct write_op *w)
{
    round_drop(&w->op);
    op_wake_at(&w->op, UINT64_MAX);
    write_enter(w, WRITE_DRAFTING);
    write_report_condition(w);
}

void write_check_confirmation(struct write_op *w)
{
    const struct round *r = w->op.round;

    w->at.agreed = round_is_settled(r, w->at.cur.rec.version);
    if (!w->at.agreed && round_has_time(r))
        op_wake_at(&w->op, round_slow_us(r));
    else
        end_confirming(w);
}

static void on_answer(struct round *r, struct leg *leg)
{
    (void)leg;
    write_check_confirmation(container_of(r->op, struct write_op, op));
}

bool write_may_confirm(const struct write_op *w)
{
    bool has_etag = w->args.as_keys && record_is_live(&w->at.cur.rec);
    bool clears_intent = w->at.resolved_to.len > 0;

    return has_etag && !clears_intent && !w->at.agreed && w->trace->fate == FATE_UNSENT;
}

void write_confirm(struct write_op *w)
{
    struct round *r = round_of_quorum(&w->op, &w->to, on_answer);

    if (r == NULL) {
        write_finish(w, -ENOMEM);
        return;
    }
    write_enter(w, WRITE_CONFIRMING);
    for (unsigned i = 0; i < w->at.n_asked; i++)
        round_send(r, i, &(struct message){.kind = MSG_READ});
    op_wake_at(&w->op, round_slow_us(r));
}
