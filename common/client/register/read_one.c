/*
 * read_one.c - the READ (client_read.c) that takes one replica's word. It is cheap, and possible
 * while a majority is out of reach; but its answer may be old, or may never have been settled.
 *
 *   ask      the nearest replica that is up and whole; the next one, if that has
 *            nothing (or only an older version than the caller knows), fails, or is slow. Replicas
 *            whose store does not work come last: they may still be able to read.
 *   peek     asks all nodes that are up what is below the key, since a replica of the key need not
 *            hold that.
 *   believe  the newest answer so far. If that is a deletion, a replica that missed it cannot bring
 *            the key back.
 *   decide   if no replica has the key, only a majority can say that there is none.
 */
#include <errno.h>

#include "common/client/register/read.h"

/* --- decide ----------------------------------------------------------------------------------- */

static void on_decided(void *arg, struct read_result *got)
{
    struct read_op *rd = arg;
    int err = rd->ending != 0 ? rd->ending : got->err;

    rd->sub = NULL;
    if (got->moved_to.len == 0) {
        got->moved_to = rd->res.moved_to;
        rd->res.moved_to = (struct buf){0};
    }
    read_result_fini(&rd->res);
    rd->res = *got;
    *got = (struct read_result){0};
    read_finish(rd, err);
}

/* Starts a READ of a majority, which waits no longer than any other without a quorum. */
static void ask_majority(struct read_op *rd)
{
    struct read_args args = {
        .key = buf_span(&rd->op.key),
        .want_value = rd->want_pinned,
        .offset = rd->offset,
        .length = rd->length,
        .held_value = rd->held_value,
        .peek = rd->peek,
        .raw = rd->raw,
        .file = rd->file,
        .scope = rd->alias.args.scope,
        .group = rd->group,
        .timeout_ms = op_left_ms(&rd->op),
    };

    if (above(&rd->op)->read_seek_home(rd))
        return;
    round_drop(&rd->op);
    op_wake_at(&rd->op, UINT64_MAX);
    rd->sub = above(&rd->op)->client_read(rd->op.c, &args, on_decided, rd);
    if (rd->sub == NULL)
        op_fail_soon(&rd->op, -ENOMEM);
    else
        rd->sub->parent = &rd->op;
}

/* --- ask -------------------------------------------------------------------------------------- */

/* Returns the replicas' newest answer, if possible one with the value; NULL: there is none yet. */
static const struct leg *newest_answer(const struct round *r)
{
    const struct leg *newest = NULL;

    for (unsigned i = 0; i < r->n_votes; i++) {
        const struct leg *leg = &r->legs[i];
        int cmp;

        if (!read_leg_counts(r, i))
            continue;
        cmp = newest == NULL ? 1 : ballot_cmp(leg->ans.record.version, newest->ans.record.version);
        if (cmp > 0 || (cmp == 0 && leg->ans.has_value && !newest->ans.has_value))
            newest = leg;
    }
    return newest;
}

/* Notes whether a replica is damaged, or older than what is believed: it is mended afterwards. */
static void note_others(struct read_op *rd, const struct round *r, struct ballot version)
{
    for (unsigned i = 0; i < r->n_votes; i++)
        rd->mend |= r->legs[i].ended && background_is_behind(&r->legs[i], version);
}

static int take_record(struct read_op *rd, const struct leg *leg)
{
    int err;

    record_copy_fini(&rd->res.rec);
    err = record_copy(&leg->ans.record, &rd->res.rec);
    value_fini(&rd->res.value);
    if (err == 0 && leg->ans.has_value) {
        rd->res.value = value_ref(leg->value);
        rd->res.value_offset = leg->ans.value_offset;
    }
    return err;
}

/* Takes the first live key below, in key order, that any node names. Returns 0 or -ENOMEM. */
static int take_child(struct read_op *rd, const struct round *r)
{
    for (unsigned i = 0; i < r->n; i++) {
        const struct leg *leg = &r->legs[i];

        if (!leg->ended || leg->err != 0 || leg->ans.kind != ANS_STATE || !leg->ans.has_peek ||
            leg->ans.peek.flags != 0 ||
            (rd->res.has_child && span_cmp(leg->ans.peek.key, buf_span(&rd->res.child_key)) >= 0))
            continue;
        if (buf_set(&rd->res.child_key, leg->ans.peek.key) < 0)
            return -ENOMEM;
        rd->res.child = leg->ans.peek;
        rd->res.child.key = buf_span(&rd->res.child_key);
        rd->res.has_child = true;
    }
    return 0;
}

/* An ETag has no epoch. The counters of a key rise across epochs, so they can decide alone. */
static bool is_at_least(struct ballot version, struct ballot least)
{
    if (least.epoch == 0)
        version.epoch = 0;
    return ballot_cmp(version, least) >= 0;
}

/* Ends the read with what has come. False: no node has anything so far. */
static bool take_any(struct read_op *rd, struct round *r)
{
    const struct leg *leg = newest_answer(r);
    bool has_key = leg != NULL && record_is_live(&leg->ans.record) &&
                   is_at_least(leg->ans.record.version, rd->at_least);
    int err = rd->peek ? take_child(rd, r) : 0;

    if (err == 0 && has_key) {
        note_others(rd, r, leg->ans.record.version);
        err = take_record(rd, leg);
    }
    if (err < 0) {
        read_finish(rd, err);
        return true;
    }
    if (!has_key && !rd->res.has_child)
        return false;
    op_wake_at(&rd->op, UINT64_MAX);
    rd->res.lone = true;
    read_settled(rd);
    return true;
}

void read_hedge_later(struct read_op *rd, struct round *r)
{
    uint64_t slow_us = round_slow_us(r), now = transport_now_us(rd->op.c->opts.transport);

    if (rd->from == READ_MAJORITY || round_next(r) < r->n)
        round_hedge_later(r);
    else
        op_wake_at(&rd->op, slow_us > now ? slow_us : now + HEALTH_SLOW_MIN_US);
}

static void on_one_answer(struct round *r, struct leg *leg)
{
    struct read_op *rd = container_of(r->op, struct read_op, op);
    unsigned next = round_next(r);

    (void)leg;
    if (rd->peek && round_pending(r) > 0)
        return;
    if (take_any(rd, r))
        return;
    if (next < r->n) {
        read_send(rd, r, next, true);
        read_hedge_later(rd, r);
    } else if (round_pending(r) == 0) {
        ask_majority(rd);
    } else {
        read_hedge_later(rd, r);
    }
}

bool read_one_wake(struct read_op *rd)
{
    struct round *r = rd->op.round;
    unsigned next;

    if (r == NULL || r->on_answer != on_one_answer)
        return false;
    next = round_next(r);
    if (next < r->n) {
        read_hedge(rd, r);
        read_hedge_later(rd, r);
    } else if (take_any(rd, r)) { /* with peek: without the slow ones */
        return true;
    } else if (round_pending(r) > 0 && !client_quorum_is_fit(rd->op.c, buf_span(&rd->op.key))) {
        read_hedge_later(rd, r); /* there is no one else to ask */
    } else {
        ask_majority(rd);
    }
    return true;
}

/* True if the node answers, though it does not vote now because its store does not work. */
static bool is_ailing(const struct client *c, unsigned node)
{
    struct health_info info = health_get(c->opts.health, node);

    return info.up && info.ailing && !info.recovering;
}

/*
 * Narrows the lineup to the nodes to ask. First the key's replicas, nearest first, with those whose
 * store does not work at the end; during a migration only the old ones. With peek, which waits for
 * all, the ailing are left out unless there are no others, and all other fit nodes follow.
 */
static void narrow(struct read_op *rd)
{
    const struct client *c = rd->op.c;
    const struct ring *ring = rd->op.layout->ring;
    struct span key = buf_span(&rd->op.key);
    const unsigned *replicas = ring_replicas(ring, key);
    struct lineup *to = &rd->to;

    to->n = 0;
    for (unsigned i = 0; i < ring_n_replicas(ring); i++)
        if (health_fit(c->opts.health, replicas[i]))
            to->nodes[to->n++] = replicas[i];
    to->n_fit = to->n;
    for (unsigned i = 0, fit = 0; (to->n_fit == 0 || !rd->peek) && i < ring_n_replicas(ring); i++) {
        if (fit < to->n_fit && to->nodes[fit] == replicas[i])
            fit++;
        else if (is_ailing(c, replicas[i]))
            to->nodes[to->n++] = replicas[i];
    }
    to->n_replicas = to->n;
    lineup_nearest_first(to, rd->op.layout, key, c->opts.health);
    for (unsigned i = 0; rd->peek && i < rd->op.layout->n_nodes; i++)
        if (layout_has_keys(rd->op.layout, i) && !ring_is_replica(ring, key, i) &&
            health_fit(c->opts.health, i))
            to->nodes[to->n++] = i;
}

void read_one(struct read_op *rd)
{
    struct op *op = &rd->op;
    struct lineup *to = &rd->to;
    struct round *r = NULL;

    rd->from = READ_ONE;
    rd->value_leg = rd->n_left = 0;
    rd->apart = rd->mend = rd->res.followed = rd->res.has_child = false;
    record_copy_fini(&rd->res.rec); /* of a majority's round that led to nothing */
    value_fini(&rd->res.value);
    if (op_line_up(op, to) == 0) {
        narrow(rd);
        if (to->n_replicas == 0) {
            ask_majority(rd);
            return;
        }
        r = round_new(op, buf_span(&op->key), to->nodes, to->n, to->n_replicas, 1, on_one_answer);
    }
    if (r == NULL) {
        op_fail_soon(op, -ENOMEM);
        return;
    }
    do
        read_send(rd, r, round_next(r), false);
    while (rd->peek && round_next(r) < r->n);
    read_hedge_later(rd, r);
}
