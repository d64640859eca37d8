/* round_outcome.c - evaluates the responses of a round, and explains why a round has failed. */
#include "common/client/round/op.h"

#include "common/base/minmax.h"

struct headcount round_weight(const struct round *r, unsigned i)
{
    if (r->layout->next == NULL)
        return (struct headcount){.ring = 1};
    return placement_weight(r->layout, buf_span(&r->key), r->legs[i].node);
}

struct headcount round_holders(const struct round *r, struct ballot version)
{
    struct headcount holders = {0};

    for (unsigned i = 0; i < r->n_votes; i++)
        if (tally_of(&r->tally, i) == VOTE_YES &&
            ballot_cmp(r->legs[i].ans.record.version, version) == 0)
            headcount_add(&holders, round_weight(r, i));
    return holders;
}

bool round_is_settled(const struct round *r, struct ballot version)
{
    return placement_is_settled(r->layout, buf_span(&r->key), round_holders(r, version), version);
}

bool round_heard_quorum(const struct round *r)
{
    struct headcount heard = {0};

    for (unsigned i = 0; i < r->n_votes; i++)
        if (tally_of(&r->tally, i) == VOTE_YES)
            headcount_add(&heard, round_weight(r, i));
    return headcount_meets(heard, placement_quorum(r->layout, buf_span(&r->key)));
}

const struct leg *round_newest(const struct round *r)
{
    const struct leg *top = NULL;

    for (unsigned i = 0; i < r->n_votes; i++) {
        const struct leg *leg = &r->legs[i];

        if (tally_of(&r->tally, i) == VOTE_YES &&
            (top == NULL || ballot_cmp(leg->ans.record.version, top->ans.record.version) > 0))
            top = leg;
    }
    return top;
}

const struct leg *round_over_quota(const struct round *r)
{
    for (const struct leg *leg = r->legs; leg < r->legs + r->n; leg++)
        if (leg->ended && leg->err == -EDQUOT)
            return leg;
    return NULL;
}

/* --- explaining failures ---------------------------------------------------------------------- */

/* Returns the node's error message if that is meant for people, or else a text for leg->err. */
static struct span leg_reason(const struct leg *leg)
{
    if (leg->err == -ECHRNG)
        return span_str("it has a newer layout");
    if (leg->body == NULL || leg->ans.kind != ANS_ERROR || leg->ans.text.len == 0)
        return span_str(transport_strerror(leg->err));
    if (leg->err == -EBADE)
        return span_str("it holds another ring");
    return span_of(leg->ans.text.data, leg->ans.text.len > 120 ? 120 : leg->ans.text.len);
}

static void explain_leg(const struct round *r, unsigned i, struct buf *text)
{
    const struct leg *leg = &r->legs[i];

    if (!leg->sent)
        buf_addf(text, "down");
    else if (r->c->hooks->delivery_is_deferred(leg))
        buf_addf(text, "catching up");
    else if (!leg->ended)
        buf_addf(text, "no answer yet");
    else if (leg->err != 0)
        buf_add_span(text, leg_reason(leg));
    else if (i < r->n_votes && tally_of(&r->tally, i) == VOTE_NO)
        buf_addf(text, "refused");
}

struct set_state {
    const struct ring *ring;
    const unsigned *nodes;
    unsigned n_answered;
    bool lost; /* so many of the set's nodes have failed that the rest are no majority */
};

static struct set_state set_state_of(const struct round *r, const struct ring *ring, uint32_t i)
{
    const unsigned *set = ring_set(ring, i);
    struct set_state state = {.ring = ring, .nodes = set};
    unsigned n_failed = 0;

    for (const struct leg *leg = r->legs; leg < r->legs + r->n; leg++) {
        if (!leg->ended || !ring_set_has(set, ring_n_replicas(ring), leg->node))
            continue;
        if (leg->err == 0 && leg->ans.incarnation >= leg->newest)
            state.n_answered++;
        else if (leg->err != -ETIMEDOUT) /* the last try may have had no time left */
            n_failed++;
    }
    state.lost = ring_n_replicas(ring) - n_failed < ring_majority(ring);
    return state;
}

static void find_worse_set(const struct round *r, const struct ring *ring, struct set_state *worst)
{
    for (uint32_t i = 0; ring != NULL && i < ring_n_sets(ring); i++) {
        struct set_state set = set_state_of(r, ring, i);

        if (set.lost != worst->lost ? set.lost : set.n_answered < worst->n_answered)
            *worst = set;
    }
}

/* Returns the replica set that is furthest from a quorum, and describes it in *text. */
static struct set_state explain_worst_set(const struct round *r, struct buf *text)
{
    struct set_state worst = set_state_of(r, r->layout->ring, 0);

    find_worse_set(r, r->layout->ring, &worst);
    find_worse_set(r, r->layout->next, &worst);
    buf_addf(text, "%u of %u replicas needed, %u answered in replica set {",
             ring_majority(worst.ring), ring_n_replicas(worst.ring), worst.n_answered);
    for (unsigned i = 0; i < ring_n_replicas(worst.ring); i++)
        buf_addf(text, "%s%s", i > 0 ? ", " : "", client_node_name(r->c, worst.nodes[i]));
    buf_add_str(text, "}");
    return worst;
}

/* Retries go on until the deadline, so the last one may time out on healthy nodes. */
static bool is_short_try(uint64_t begun_us, uint64_t deadline_us, uint64_t timeout_us)
{
    return deadline_us < begun_us + timeout_us / 4;
}

static bool lacked_time(const struct round *r)
{
    for (const struct leg *leg = r->legs; leg < r->legs + r->n; leg++) {
        if (leg->sent && (!leg->ended || leg->err == -ETIMEDOUT) &&
            is_short_try(leg->sent_us, r->deadline_us, r->timeout_us))
            return round_verdict(r) == -EHOSTDOWN;
    }
    return false;
}

void op_explain_child(const struct op *op, const struct op *child, int err,
                      const struct err *reason, struct err *why)
{
    /* -EINTR counts as a timeout, because op cancels its child at the deadline. */
    bool has_timed_out = err == -EHOSTDOWN || err == -EINTR;

    if (why->msg[0] == '\0' || !has_timed_out || !is_short_try(0, child->limit_us, op->timeout_us))
        *why = *reason;
}

void round_explain(const struct round *r, struct err *why)
{
    const struct leg *refused = round_over_quota(r);
    struct set_state set = {0};
    struct buf text = {0}, of_leg = {0};

    if (refused != NULL) {
        err_set(why, 0, "%.*s", (int)refused->ans.text.len, (const char *)refused->ans.text.data);
        return;
    }
    if (why->msg[0] != '\0' && lacked_time(r))
        return;
    if (r->whole_ring && !placement_is_full(r->layout))
        set = explain_worst_set(r, &text);
    else if (r->tally.need.next > 0)
        buf_addf(&text, "%u old and %u new replicas needed, %u of %u answered", r->tally.need.ring,
                 r->tally.need.next, tally_count(&r->tally, VOTE_YES), r->n_votes);
    else if (r->n > 1)
        buf_addf(&text, "%u of %u replicas needed, %u answered", r->tally.need.ring, r->n_votes,
                 tally_count(&r->tally, VOTE_YES));
    for (unsigned i = 0; i < r->n; i++) {
        if (set.nodes != NULL &&
            !ring_set_has(set.nodes, ring_n_replicas(set.ring), r->legs[i].node))
            continue;
        buf_clear(&of_leg);
        explain_leg(r, i, &of_leg);
        if (of_leg.len > 0)
            buf_addf(&text, "%s%s: %.*s", text.len > 0 ? "; " : "",
                     client_node_name(r->c, r->legs[i].node), (int)of_leg.len,
                     (const char *)of_leg.data);
    }
    err_set(why, 0, "%.*s", (int)text.len, text.data != NULL ? (const char *)text.data : "");
    buf_fini(&text);
    buf_fini(&of_leg);
}

bool round_errors_prevent_quorum(const struct round *r)
{
    struct headcount usable = {0};
    bool has_error = false;

    for (unsigned i = 0; i < r->n_votes; i++) {
        const struct leg *leg = &r->legs[i];

        if (leg->err == -ENOSPC || (leg->ans.kind == ANS_ERROR && leg->err != -ETIMEDOUT))
            has_error = true;
        else if (health_fit(r->c->opts.health, leg->node))
            headcount_add(&usable, round_weight(r, i));
    }
    return has_error && !headcount_meets(usable, placement_quorum(r->layout, buf_span(&r->key)));
}

/* Without a response, -EIO is a failure of this machine. */
bool leg_found_damage(const struct leg *leg)
{
    return leg->ended && (leg->err == -EBADMSG || (leg->err == -EIO && leg->body != NULL));
}

bool round_found_damage(const struct round *r)
{
    for (unsigned i = 0; i < r->n_votes; i++)
        if (leg_found_damage(&r->legs[i]))
            return true;
    return false;
}

bool round_verdict_awaited(const struct round *r)
{
    for (unsigned i = 0; i < r->n_votes; i++)
        if (r->legs[i].ended && r->legs[i].err == -EACCES)
            return r->in_flight > 0 && round_verdict(r) == -EHOSTDOWN;
    for (unsigned i = 0; i < r->n_votes; i++)
        if (!r->legs[i].sent || (r->legs[i].ended && !leg_found_damage(&r->legs[i])))
            return false;
    return r->in_flight > 0;
}

/* Returns the error of leg i if a retry cannot help, or else 0. */
static int lasting_err(const struct round *r, unsigned i)
{
    static const int lasting[] = {-ENOSPC, -EBADE, -EFBIG, -EINVAL, -ENAMETOOLONG, -EACCES};
    const struct leg *leg = &r->legs[i];

    for (size_t k = 0; k < sizeof lasting / sizeof lasting[0]; k++)
        if (leg->ended && leg->err == lasting[k])
            return leg->err;
    return 0;
}

/* True if the leg got no response, or a 503. */
static bool is_transient(const struct leg *leg)
{
    return leg->err == -EHOSTDOWN || (leg->err < 0 && leg->body == NULL);
}

/*
 * True if the leg has made no progress for half a timeout. A transfer of blocks that its node lacks
 * shows only in the operation's credit. A message that is still queued is not late.
 */
static bool is_overdue(const struct leg *leg)
{
    const struct round *r = leg->round;
    uint64_t moved_us = max_u64(max_u64(leg->sent_us, leg->came_us),
                                max_u64(leg->pacing.moved_us, r->op->credited_us));

    return leg->sent_us != 0 && transport_now_us(r->c->opts.transport) >=
                                    moved_us + flat_allowance_us(leg->n_bytes) + r->timeout_us / 2;
}

/*
 * True if one replica has answered 503, as in a snapshot's pause, and the missing responses are
 * overdue. A node still counts as up if one message is lost, or its disk lags.
 */
static bool has_waited_since_refusal(const struct round *r)
{
    bool was_refused = false;

    for (const struct leg *leg = r->legs; leg < r->legs + r->n; leg++) {
        was_refused |= leg->ended && leg->err == -EHOSTDOWN && leg->body != NULL;
        if (leg->sent && !leg->ended && !is_overdue(leg))
            return false;
    }
    return was_refused;
}

bool round_is_stalled(const struct round *r)
{
    if (r->in_flight == 0 || (round_awaits(r) && !has_waited_since_refusal(r)))
        return false;
    for (unsigned i = 0; i < r->n; i++) {
        const struct leg *leg = &r->legs[i];

        if (leg->ended && is_transient(leg) && health_fit(r->c->opts.health, leg->node))
            return true;
    }
    return false;
}

int round_verdict(const struct round *r)
{
    struct headcount usable = {0};
    unsigned n_damaged = 0;
    int first = -EHOSTDOWN;

    for (unsigned i = 0; i < r->n_votes; i++) {
        int err = lasting_err(r, i);

        n_damaged += leg_found_damage(&r->legs[i]);
        if (err == 0)
            headcount_add(&usable, r->tally.weights[i]);
        else if (first == -EHOSTDOWN)
            first = err;
    }
    if (n_damaged == r->n_votes)
        return -EBADMSG;
    return headcount_meets(usable, r->tally.need) ? -EHOSTDOWN : first;
}

int round_ring_verdict(const struct round *r, bool *usable)
{
    int first = 0;

    for (unsigned i = 0; i < r->n; i++) {
        int err = lasting_err(r, i);

        usable[r->legs[i].node] = err == 0;
        first = first != 0 ? first : err;
    }
    return layout_covered(r->layout, usable) ? -EHOSTDOWN : first;
}
