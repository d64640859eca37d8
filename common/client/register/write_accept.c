/*
 * write_accept.c - the second round of a WRITE (client_write.c): ACCEPT, and the report of which
 * replicas stored it.
 */
#include "common/client/register/write.h"

#include <assert.h>
#include <errno.h>
#include <string.h>

#include "common/base/minmax.h"
#include "common/client/register/seals.h"
#include "common/client/round/client_fence.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/key_class.h"
#include "common/proto/usage/usage.h"

#define OMITTED_LEN_MIN 1024U /* fewer bytes cost next to nothing, and serve a stale replica */

static struct report *report_of(struct write_op *w, unsigned node)
{
    for (unsigned i = 0; i < w->to.n; i++)
        if (w->reports[i].node == node)
            return &w->reports[i];
    assert(!"a leg of the round is a replica of the key");
    return NULL;
}

void write_report_leg(struct write_op *w, const struct leg *leg)
{
    struct report *rep = report_of(w, leg->node);

    if (leg->err == 0 && leg->ans.kind == ANS_ACCEPTED) {
        bool first = true;

        for (unsigned i = 0; i < w->to.n; i++)
            first &= w->reports[i].state != REPORT_OK;
        if (first)
            w->res.primary = leg->node;
        rep->state = REPORT_OK;
        rep->err = 0;
    } else {
        rep->state = REPORT_FAILED;
        rep->err = leg->err != 0                     ? leg->err
                   : leg->ans.kind == ANS_NEED_VALUE ? -ENODATA
                                                     : -ECANCELED;
    }
}

/* Keeps the record for the result of a success. Returns 0 or -ENOMEM. */
static int keep_record(struct write_op *w)
{
    const struct record *rec = &w->at.draft.rec;

    /* A write that builds on this one puts its own id first; a settling adds none. */
    if (w->at.purpose == FOR_DONE_BEFORE)
        w->res.rec_is = rec->recent[0] == w->trace->id ? WRITE_AS_EARLIER : WRITE_SUPERSEDED;
    return write_value_pinned(w) < 0 ? -ENOMEM : record_copy(rec, &w->res.rec);
}

/* Returns for how long other writers may not know yet that this directory hands something down. */
static uint64_t reliance_us(const struct write_op *w, const struct round *r)
{
    uint64_t longest_us = 0, left_us;

    /* After an earlier attempt, cur no longer tells what the marker was. */
    if (w->args.inherited || !key_is_marker(w->args.key) ||
        !marker_is_inheritable(&w->at.draft.rec) ||
        (w->at.purpose == FOR_WRITE && marker_is_inheritable(&w->at.cur.rec)))
        return 0;
    for (const struct leg *leg = r->legs; leg < r->legs + r->n; leg++)
        if (leg->ended && leg->err == 0 && extension_get(&leg->ans.ext, EXT_RELIANCE, &left_us))
            longest_us = max_u64(longest_us, left_us);
    return min_u64(longest_us, RELIANCE_US);
}

/* Ends a successful write, unless it waits for the other replicas or for readers. */
static void write_linger(struct write_op *w, struct round *r)
{
    uint64_t reports_us = round_awaits(r) ? 1000ull * w->args.report_wait_ms : 0;
    uint64_t readers_us = reliance_us(w, r);

    if (keep_record(w) < 0) {
        write_finish_unknown(w);
    } else if (reports_us == 0 && readers_us == 0) {
        write_finish(w, 0);
    } else {
        write_enter(w, WRITE_STORED);
        w->outwaits_readers = readers_us > 0;
        op_wake_at(&w->op,
                   transport_now_us(w->op.c->opts.transport) + max_u64(reports_us, readers_us));
        write_turn_over(w, true);
    }
}

/* Settling changes no more than any reader may, and leases must be renewed while overdue. */
static bool is_fenced(const struct write_op *w)
{
    enum key_class class = key_class_of(buf_span(&w->op.key));

    if (w->at.purpose == FOR_CONDITION)
        return w->args.fences_condition;
    return (w->at.purpose == FOR_WRITE || w->at.purpose == FOR_DONE_BEFORE) &&
           class != KEY_TENANCY && class != KEY_LEASE;
}

bool write_pass_fence(struct write_op *w)
{
    const struct client_opts *opts = &w->op.c->opts;
    enum fence_state state = FENCE_VALID;

    if (opts->fence != NULL && is_fenced(w))
        state = client_fence_state(opts->fence, transport_now_us(opts->transport));
    w->setbacks.met_fence = state == FENCE_OVERDUE;
    if (state == FENCE_OVERDUE)
        write_await_lease(w);
    else if (state == FENCE_NO_SPACE)
        write_finish(w, err_set(&w->res.why, -ENOSPC, "no space to renew the tree's lease"));
    else if (state == FENCE_ENDED)
        write_finish(w, err_set(&w->res.why, -ENOLCK, "the mount no longer holds its tree"));
    return state == FENCE_VALID;
}

/* Called when a majority has stored it. */
static void write_accepted(struct write_op *w, struct round *r)
{
    const struct client_opts *opts = &w->op.c->opts;

    if (w->phase != WRITE_STORED && !write_pass_fence(w))
        return;
    seals_add(opts->seals, buf_span(&w->op.key), &w->at.draft.rec,
              transport_now_us(opts->transport));
    above(&w->op)->write_intent_chosen(w);
    if (w->at.purpose == FOR_RESTART) {
        w->trace->fate = FATE_UNSENT;
        round_drop(&w->op);
        write_pause(w, 0);
        return;
    }
    if (w->phase != WRITE_STORED)
        write_reserve_next(w);
    if (w->at.purpose == FOR_SETTLING) {
        settle_stored(w);
        return;
    }
    if (w->at.purpose == FOR_HIDDEN) {
        write_finish_hidden(w);
        return;
    }
    if (w->at.purpose == FOR_CONDITION) {
        if (w->at.condition == -EDQUOT)
            w->res.why = w->setbacks.over_quota;
        write_finish_with(w, w->at.condition, &w->at.draft.rec);
        return;
    }
    w->res.existed = w->trace->replaces_live;
    if (w->phase != WRITE_STORED)
        write_linger(w, r);
    else if (!w->outwaits_readers && !round_awaits(r))
        write_finish(w, 0);
}

static bool anyone_needs_value(const struct round *r)
{
    for (unsigned i = 0; i < r->n; i++)
        if (r->legs[i].ended && r->legs[i].err == 0 && r->legs[i].ans.kind == ANS_NEED_VALUE)
            return true;
    return false;
}

/*
 * Other replicas may have stored the record. The next attempt settles the key, if possible without
 * them, so that the caller learns for certain whether the old value stays.
 */
static void settle_over_quota(struct write_op *w)
{
    const struct round *r = w->op.round;
    struct headcount refusers = {0};

    for (unsigned i = 0; i < r->n_votes; i++)
        if (r->legs[i].ended && r->legs[i].err == -EDQUOT)
            headcount_add(&refusers, round_weight(r, i));
    if (headcount_meets(refusers, r->tally.need))
        w->setbacks.avoid = w->trace->id;
    round_explain(r, &w->setbacks.over_quota);
    round_drop(&w->op);
    write_pause(w, 0);
}

static bool has_timed_out_with_blocks(const struct round *r)
{
    for (unsigned i = 0; r->blocks.len > 0 && i < r->n; i++)
        if (r->legs[i].ended && r->legs[i].err == -ETIMEDOUT)
            return true;
    return false;
}

/* A deletion must not fail for a value that a minority has, and that the others have refused. */
static bool may_need_less_room(const struct write_op *w)
{
    return round_verdict(w->op.round) == -ENOSPC && !w->at.agreed && w->at.purpose == FOR_WRITE &&
           w->at.cur.rec.n_recent > 0 && w->setbacks.n_no_room < w->to.n &&
           op_reserve_claim(&w->op) == RESERVE_FOR_ACCESS;
}

static void retry_on_older_value(struct write_op *w)
{
    w->setbacks.n_no_room++;
    w->setbacks.avoid = w->at.cur.rec.recent[0];
    round_drop(&w->op);
    write_pause(w, 0);
}

void write_accept_lost(struct write_op *w)
{
    /*
     * Replicas that lack the value get it under the same ballot: it is the same message, with its
     * value written out. A replica that took the message holds these very bytes under its version.
     */
    if (w->op.round->adds_usage && round_over_quota(w->op.round) != NULL)
        settle_over_quota(w);
    else if (write_omits_value(w) && anyone_needs_value(w->op.round))
        write_fetch(w, w->at.ballot);
    else if (delivery_lost_blocks(w->op.round) < 0)
        write_value_lost(w, delivery_lost_blocks(w->op.round));
    else if (has_timed_out_with_blocks(w->op.round))
        write_value_restage(w);
    else if (may_need_less_room(w))
        retry_on_older_value(w);
    else
        write_retry(w);
}

/*
 * True if the next ACCEPT goes beyond the quorum, or clears a rename in the background. In a turn
 * none does: the next writer and the readers would find that replica behind.
 */
static bool is_spare(const struct write_op *w, const struct round *r)
{
    if (w->args.report_wait_ms > 0 || write_is_settling(w) || w->queue.state == QUEUE_HOLDING)
        return false;
    return w->args.one_try || !tally_is_short(&r->tally);
}

static size_t common_prefix_len(struct value a, struct value b)
{
    size_t n = min_u64(a.len, b.len), i = 0;

    if (n == 0 || memcmp(a.data, b.data, n) == 0)
        return n;
    while (a.data[i] == b.data[i])
        i++;
    return i;
}

/* Returns how many of the first bytes of the draft's value a majority is likely to have. */
static size_t stored_prefix_len(const struct write_op *w)
{
    const struct draft *d = &w->at.draft;
    size_t len = 0;

    if (w->at.purpose != FOR_WRITE || record_is_tree(&d->rec) || d->value.len > INLINE_VALUE_MAX ||
        w->setbacks.damage != DAMAGE_NOT_MET)
        return 0;
    if (w->args.donor.len > 0)
        len = d->value.len;
    else if (w->at.agreed)
        len = common_prefix_len(w->at.cur_value, d->value);
    return len >= OMITTED_LEN_MIN ? len : 0;
}

/* Leaves out of an ACCEPT what its node is likely to have. The round has the rest at hand. */
static void abridge(const struct write_op *w, unsigned node, struct message *m)
{
    struct span source = w->args.donor.len > 0 ? w->args.donor : buf_span(&w->op.key);

    if (write_omits_value(w) || (w->at.draft.same_value && w->at.stored_len > 0)) {
        m->flags = MSG_SAME_VALUE;
        m->pin = w->at.cur.rec.version;
    } else if (w->at.stored_len > 0 && layout_is_replica(w->op.layout, source, node)) {
        m->flags = MSG_SPLICE;
        m->source_key = source;
        m->spliced_len = (uint32_t)w->at.stored_len;
    }
}

static void accept_send(struct write_op *w, struct round *r, unsigned i)
{
    struct message m = {.kind = MSG_ACCEPT, .record = w->at.draft.rec};

    abridge(w, r->legs[i].node, &m);
    m.flags |= w->args.unstamped ? MSG_UNSTAMPED : 0;
    if (w->at.authored != 0)
        extension_set(&m.ext, EXT_AUTHOR, w->at.authored);
    if (w->at.authored != 0 && w->at.author.relayed_len > 0) {
        extension_set(&m.ext, EXT_RELAYED, 0);
        m.ext.relayed = span_of(w->at.author.relayed, w->at.author.relayed_len);
    }
    if (i < w->to.n_fit) /* a hedge does not hide that a replica is down */
        report_of(w, r->legs[i].node)->state = REPORT_PENDING;
    r->legs[i].call.spare = is_spare(w, r);
    round_send(r, i, &m);
}

static void on_accept_answer(struct round *r, struct leg *leg)
{
    struct write_op *w = container_of(r->op, struct write_op, op);

    write_report_leg(w, leg);
    write_note_refusal(r, leg);
    while (tally_is_short(&r->tally) && w->at.n_asked < w->to.n)
        accept_send(w, r, w->at.n_asked++);
    if (w->phase == WRITE_STORED && write_is_settling(w)) {
        settle_stored(w);
        return;
    }
    switch (w->phase == WRITE_STORED ? TALLY_MET : tally_state(&r->tally)) {
    case TALLY_MET:
        write_accepted(w, r);
        break;
    case TALLY_LOST:
        write_accept_lost(w);
        break;
    case TALLY_WAIT:
        write_hedge_later(w);
        break;
    }
}

void write_accept_others(struct write_op *w)
{
    while (w->at.n_asked < w->to.n)
        accept_send(w, w->op.round, w->at.n_asked++);
}

static bool adds_usage(const struct write_op *w)
{
    return w->at.purpose == FOR_WRITE && !w->op.exempt &&
           !usage_is_zero(usage_demand(w->args.key, &w->at.cur.rec, &w->at.draft.rec).more);
}

void write_accept(struct write_op *w)
{
    struct op *op = &w->op;
    uint64_t flat_size = record_flat_size(&w->at.draft.rec);
    struct round *r;

    if (!write_pass_fence(w) || !above(&w->op)->write_has_parents(w))
        return;
    if (write_omits_value(w) && w->setbacks.damage == DAMAGE_TOLERATED) {
        /* too few replicas may be able to keep theirs */
        write_fetch(w, w->at.cur.rec.version);
        return;
    }
    if (op_try_has_expired(op, w->at.prepared_us)) {
        write_pause(w, 0);
        return;
    }
    if (w->at.purpose == FOR_WRITE)
        trace_note_sent(w->trace, &w->at.cur.rec, w->at.ballot);
    if (w->at.draft.same_value) {
        value_fini(&w->at.draft.value);
        w->at.draft.value = value_ref(w->at.cur_value);
    }
    if (!write_omits_value(w))
        write_plan(w, flat_size);
    r = round_of_quorum(op, &w->to, on_accept_answer);
    if (r == NULL || (!write_omits_value(w) && write_value_attach(w, r) < 0)) {
        write_finish(w, -ENOMEM);
        return;
    }
    write_enter(w, WRITE_ACCEPTING);
    w->at.stored_len = stored_prefix_len(w);
    r->adds_usage = adds_usage(w);
    r->credits_flat_value = w->setbacks.n_credited < CREDITED_ATTEMPTS_MAX;
    r->late_version = w->at.ballot;
    r->on_late = write_note_refusal;
    r->deadline_us = op_message_deadline_us(op, w->at.prepared_us);
    for (unsigned i = 0; i < w->to.n; i++) {
        w->reports[i].state = REPORT_FAILED;
        w->reports[i].err = -EHOSTDOWN; /* until it is pending, or responds */
    }
    for (unsigned i = 0; i < w->at.n_asked; i++) {
        if (w->args.transient && !tally_is_short(&r->tally))
            w->at.n_asked = i;
        else
            accept_send(w, r, i);
    }
    w->args.transient = false; /* a retry asks all */
    write_hedge_later(w);
}
