/*
 * read_pinned.c - the READ (client_read.c) of a version that is known. A version never changes: the
 * first replica that holds it, and all that is wanted of its value, will do.
 */
#include "common/client/register/read.h"

#include <errno.h>

/* True if the leg brought all that is wanted of the record's value. */
static bool leg_has_wanted(const struct read_op *rd, const struct leg *leg)
{
    uint64_t size = leg->ans.record.size, from = leg->ans.value_offset, left;

    if (!rd->want_value || rd->offset >= size || record_is_tree(&leg->ans.record))
        return true; /* the blocks of a tree can be fetched from any replica */
    left = size - rd->offset;
    return leg->ans.has_value && from <= rd->offset &&
           from + leg->value.len >=
               rd->offset + (rd->first_length < left ? rd->first_length : left);
}

static bool is_pinned_value(const struct read_op *rd, const struct record *rec)
{
    return ballot_cmp(rec->version, rd->pin) == 0 ||
           (rd->pin_value != 0 && record_is_live(rec) && record_value_id(rec) == rd->pin_value);
}

static bool has_met_newer(const struct read_op *rd, const struct round *r)
{
    for (unsigned i = 0; i < r->n_votes; i++)
        if (tally_of(&r->tally, i) == VOTE_YES &&
            ballot_cmp(r->legs[i].ans.record.version, rd->pin) > 0)
            return true;
    return false;
}

void read_adopt_as_fetch(struct op *read, struct op *parent)
{
    read->parent = parent;
    container_of(read, struct read_op, op)->is_fetch = true;
}

static bool is_superseded(const struct read_op *rd, const struct round *r)
{
    return rd->is_fetch && round_heard_quorum(r) && has_met_newer(rd, r);
}

bool read_superseded_wake(struct read_op *rd)
{
    const struct round *r = rd->op.round;

    if (r == NULL || !is_superseded(rd, r))
        return false;
    if (round_is_coming(r))
        op_wake_at(&rd->op, round_hedge_us(r));
    else
        read_finish(rd, -ESTALE);
    return true;
}

/*
 * Called when all calls have ended, and none has brought the value. Returns -ESTALE if it is gone,
 * -EBADMSG if all that may still have it have damaged it, or 0: try again.
 *
 * Where damage is being healed, the only whole copy has a newer version before the others do.
 */
static int pinned_verdict(const struct read_op *rd, const struct round *r)
{
    unsigned n_others = tally_count(&r->tally, VOTE_YES), n_damaged = 0;

    for (unsigned i = 0; i < r->n_votes; i++)
        n_damaged += leg_found_damage(&r->legs[i]);
    if (round_heard_quorum(r))
        return -ESTALE;
    if (n_damaged + n_others < r->n_votes)
        return 0;
    return has_met_newer(rd, r) ? -ESTALE : -EBADMSG;
}

void read_on_pinned_answer(struct round *r, struct leg *leg)
{
    struct read_op *rd = container_of(r->op, struct read_op, op);
    unsigned next = round_next(r);
    int err;

    if (leg->err == 0 && leg->ans.kind == ANS_STATE && is_pinned_value(rd, &leg->ans.record) &&
        leg_has_wanted(rd, leg)) {
        err = record_copy(&leg->ans.record, &rd->res.rec);
        if (err == 0 && leg->ans.has_value) {
            rd->res.value = value_ref(leg->value);
            rd->res.value_offset = leg->ans.value_offset;
        }
        if (err == 0)
            read_settled(rd);
        else
            read_finish(rd, err);
    } else if (next < r->n) {
        read_send(rd, r, next, true);
    } else if (round_pending(r) > 0) {
        op_wake_at(&rd->op, is_superseded(rd, r) ? round_hedge_us(r) : round_slow_us(r));
    } else if ((err = pinned_verdict(rd, r)) < 0) {
        round_explain(r, &rd->res.why);
        read_finish(rd, err);
    } else {
        read_retry(rd);
    }
}

/* --- a part of a pinned value that is flat ---------------------------------------------------- */

static void on_flat(void *arg, struct read_result *got)
{
    struct fetch *f = arg;
    const struct pinned *s = f->args.from;
    int err = got->err;

    if (err == 0 && (got->rec.rec.size != s->size || record_value_id(&got->rec.rec) != s->value_id))
        err = err_set(&got->why, -EBADMSG, "replicas have different values under one version");
    if (err == 0) {
        f->res.value = value_slice(got->value, f->args.offset - got->value_offset, f->args.length);
    } else if (err == -ESTALE && !f->any_version) {
        f->any_version = true;
        err = 0;
    }
    job_resume(&f->job, err, &got->why);
}

void fetch_flat(struct fetch *f)
{
    const struct pinned *s = f->args.from;
    struct read_args args = {
        .key = buf_span(&s->key),
        .want_value = true,
        .offset = f->args.offset,
        .length = f->args.length,
        .pin = s->version,
        .pin_value = f->any_version ? s->value_id : 0,
        .timeout_ms = f->args.timeout_ms,
    };

    op_progress(&f->job.op, args.length);
    job_await(&f->job, read_begin(f->job.op.c, &args, on_flat, f));
}
