/*
 * client_settle.c - a WRITE that changes nothing (client_write.c). It is done for its fresh ballot,
 * and for each single replica: it ends when all that are up have stored the record, not just a
 * majority.
 *
 * Like a plain copy of the record, it is refused by a replica that has promised a higher ballot, or
 * whose own record is damaged. Unlike a copy, it can be repeated with a ballot above that.
 */
#include "common/client/register/write.h"

#include <errno.h>
#include <stdlib.h>

/* True if the replica got the message without the value, and has none that it could keep. */
static bool report_lacks_value(const struct report *rep)
{
    return rep->state == REPORT_FAILED && rep->err == -ENODATA;
}

/*
 * True while replicas that are up have yet to answer. Looks again when they count as slow: a frozen
 * one is known to be down by then.
 */
static bool settle_waits(struct write_op *w)
{
    const struct round *r = w->op.round;

    if (!round_awaits(r))
        return false;
    op_wake_at(&w->op, round_has_time(r) ? round_slow_us(r) : UINT64_MAX);
    return true;
}

static void settle_finish(struct write_op *w)
{
    if (w->op.round != NULL)
        round_explain(w->op.round, &w->res.why);
    write_finish(w, 0);
}

void settle_stored(struct write_op *w)
{
    bool lacking = false;

    if (w->phase != WRITE_STORED) {
        write_enter(w, WRITE_STORED); /* its outcome is clear */
        if (record_copy(&w->at.draft.rec, &w->res.rec) < 0)
            w->res.rec = (struct record_copy){0};
        w->res.existed = record_is_live(&w->at.draft.rec);
        write_turn_over(w, false); /* it is no progress of the writers */
    }
    if (settle_waits(w))
        return;
    for (unsigned i = 0; i < w->to.n; i++)
        lacking |= report_lacks_value(&w->reports[i]);
    if (lacking && write_omits_value(w))
        write_fetch(w, w->at.ballot);
    else
        settle_finish(w);
}

static void on_value_brought(struct round *r, struct leg *leg)
{
    struct write_op *w = container_of(r->op, struct write_op, op);

    write_report_leg(w, leg);
    settle_stored(w);
}

/* Sends the same message again, now with the value, to the replicas that lack it. */
void settle_bring_value(struct write_op *w)
{
    struct message m = {.kind = MSG_ACCEPT, .record = w->at.draft.rec};
    unsigned n = 0;
    struct round *r;

    for (unsigned i = 0; i < w->to.n; i++)
        if (report_lacks_value(&w->reports[i]))
            w->to.nodes[n++] = w->reports[i].node;
    r = round_new(&w->op, buf_span(&w->op.key), w->to.nodes, n, n, n, on_value_brought);
    if (r == NULL) {
        write_finish(w, 0);
        return;
    }
    r->body = value_ref(w->at.cur_value);
    for (unsigned i = 0; i < n; i++)
        round_send(r, i, &m);
    op_wake_at(&w->op, round_slow_us(r));
}

struct op *client_settle(struct client *c, const struct settle_args *args, write_done_fn *done,
                         void *arg)
{
    struct write_op *w = write_new(c, args->key, args->timeout_ms, done, arg);

    if (w == NULL)
        return NULL;
    w->at_most = args->at_most;
    client_saw(c, (struct ballot){args->above, 0, 0});
    write_start(w);
    return &w->op;
}
