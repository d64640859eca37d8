/* clients.c - follows each READ and WRITE of a register, in mounts, nodes and kvctl alike. */
#include "tests/whole/invariants/mirror.h"

#include <stdlib.h>

#include "common/client/register/read.h"
#include "common/client/register/write.h"
#include "common/client/rename/intent.h"
#include "tests/whole/sched/replaces.h"

/* Stands between an operation and its caller. */
struct observer {
    struct stored_key *key;
    struct version *chosen_before;
    struct version *last_attempt;
    read_done_fn *read_done;
    write_done_fn *write_done;
    void *arg;
};

static struct observer *observer_new(struct span key, void *arg)
{
    struct observer *o = calloc(1, sizeof(*o));

    assert(o != NULL);
    o->key = key_named(key);
    o->chosen_before = o->key->chosen;
    o->arg = arg;
    return o;
}

static void check_seen(const struct observer *o, struct ballot seen, const char *how)
{
    struct stored_key *k = o->key;
    struct version *v = version_at(k, seen);

    if (v != NULL)
        rely_on(v, how);
    if (!is_transient(k))
        REQUIRE(CONSISTENT, !is_older(v != NULL ? v : k->purged, o->chosen_before),
                "%s %s, although %s was chosen before it began: %s", how, show_ballot(seen),
                show_ballot(ballot_of(o->chosen_before)), show_key(k));
}

/* --- READ --- */

/* False if the record is that of a single replica, or of a key to which this one has led. */
static bool is_from_quorum(const struct read_op *rd, const struct stored_key *k)
{
    const struct read_result *res = &rd->res;

    return res->err == 0 && !res->lone && ballot_is_none(rd->pin) && res->home.len == 0 &&
           res->moved_to.len == 0 && span_eq(buf_span(&rd->op.key), k->name);
}

static void on_read(void *arg, struct read_result *res)
{
    struct observer o = *(struct observer *)arg;

    free(arg);
    if (is_from_quorum(container_of(res, struct read_op, res), o.key))
        check_seen(&o, res->rec.rec.version, "a read returns");
    o.read_done(o.arg, res);
}

REPLACES(read_begin);
struct op *__wrap_read_begin(struct client *c, const struct read_args *args, read_done_fn *done,
                             void *arg)
{
    struct observer *o = observer_new(args->key, arg);

    o->read_done = done;
    return __real_read_begin(c, args, on_read, o);
}

/* --- WRITE --- */

static void check_attempts(const struct observer *o, const struct write_op *w)
{
    bool is_denied = w->res.err < 0 && w->res.certain;
    bool shares_id = w->args.id != 0 || w->args.resume != NULL;
    unsigned n_applied = 0;

    for (struct version *v = o->last_attempt; v != NULL; v = v->previous_attempt) {
        n_applied += v->effect == EFFECT_TAKEN;
        if (is_denied && v->effect == EFFECT_OPEN)
            v->effect = EFFECT_DENIED;
    }
    REQUIRE(ATOMIC, n_applied <= !is_denied && (n_applied == 1 || w->res.err < 0 || shares_id),
            "a write ends with %d, but has taken effect %u times: %s", w->res.err, n_applied,
            show_key(o->key));
}

static void on_written(void *arg, struct write_result *res)
{
    const struct write_op *w = container_of(res, struct write_op, res);
    struct observer o = *(struct observer *)arg;

    free(arg);
    if (res->err == 0)
        check_seen(&o, w->at.ballot, "a write acknowledges");
    else if (w->at.purpose == FOR_CONDITION && res->err == w->at.condition && res->certain &&
             (!ballot_is_none(res->rec.rec.version) || w->phase == WRITE_DRAFTING))
        check_seen(&o, res->rec.rec.version, "a condition fails on");
    if (!is_transient(o.key))
        check_attempts(&o, w);
    o.write_done(o.arg, res);
}

REPLACES(write_begin);
struct op *__wrap_write_begin(struct client *c, const struct write_args *args, write_done_fn *done,
                              void *arg)
{
    struct observer *o = observer_new(args->key, arg);

    o->write_done = done;
    return __real_write_begin(c, args, on_written, o);
}

static bool meets_every_majority(unsigned nodes, const struct layout *l, const struct stored_key *k)
{
    return !is_majority(~nodes, replicas_in(l, l->ring, k)) &&
           (l->phase != LAYOUT_MOVING || span_eq(k->name, LAYOUT_KEY) ||
            !is_majority(~nodes, replicas_in(l, l->target, k)));
}

/* A replica whose record is damaged promises without reporting it. */
static bool do_promises_suffice(unsigned backers, const struct version *v)
{
    const struct layout *l = layout_at(v->ballot.epoch);

    return is_quorum(backers | v->key->damaged, l, v->key) &&
           meets_every_majority(backers, l, v->key);
}

/* A ballot needs the promises of a quorum that had nothing newer, or its previous step chosen. */
static void check_prepared(struct version *v)
{
    struct ballot previous = v->ballot;
    unsigned backers = 0;

    if (v->ballot.proposer & BALLOT_STEP_MAX) {
        previous.proposer--;
        REQUIRE(CONSISTENT, is_same_ballot(ballot_of(v->parent), previous),
                "%s is proposed without a PREPARE, on %s of %s", show_ballot(v->ballot),
                show_ballot(ballot_of(v->parent)), show_key(v->key));
        rely_on(v->parent, "a write in one round builds on");
        v->promised_us = v->parent->promised_us;
        return;
    }
    for (unsigned node = 0; node < NODES_MAX; node++) {
        if (!(v->promisers & NODE_BIT(node)) || is_below(ballot_of(v->parent), v->reported[node]))
            continue;
        backers |= NODE_BIT(node);
        if (is_below(mirror.pasts[node].used_promise, v->ballot))
            mirror.pasts[node].used_promise = v->ballot;
    }
    REQUIRE(CONSISTENT, is_older(v->parent, v) && do_promises_suffice(backers, v),
            "%s is proposed on %s, which no quorum's promises allow, of %s", show_ballot(v->ballot),
            show_ballot(ballot_of(v->parent)), show_key(v->key));
}

static void note_proposal(const struct write_op *w)
{
    struct stored_key *k = key_named(buf_span(&w->op.key));
    struct buf encoded = {0};
    struct version *v;

    record_encode(&encoded, k->name, &w->at.draft.rec);
    v = version_with(k, buf_span(&encoded));
    buf_fini(&encoded);
    if (v->proposer != NULL) /* it is sent again, with its value */
        return;
    v->proposer = vt_process();
    v->proposed_us = vt_now();
    v->parent = version_at(k, w->at.cur.rec.version);
    v->write_id = w->at.purpose == FOR_WRITE ? w->trace->id : 0;
    if (v->write_id != 0 && w->done == on_written) {
        struct observer *o = w->arg;

        v->previous_attempt = o->last_attempt;
        o->last_attempt = v;
    }
    check_prepared(v);
    check_proposal(v);
    check_expiry(v);
    check_statement(v);
    if (k->class == KEY_JOURNAL && is_live(v) && v->write_id != 0 && w->op.c->opts.seals == NULL &&
        !w->at.draft.same_value) /* as when a replay renews it */
        check_journal_owner(v);
}

REPLACES(write_enter);
void __wrap_write_enter(struct write_op *w, enum write_phase phase)
{
    if (phase == WRITE_ACCEPTING)
        note_proposal(w);
    __real_write_enter(w, phase);
}

/* Every write calls this as soon as it counts a quorum, even one that then starts again. */
REPLACES(write_intent_chosen);
void __wrap_write_intent_chosen(struct write_op *w)
{
    rely_on(version_at(key_named(buf_span(&w->op.key)), w->at.ballot), "a write counts on");
    __real_write_intent_chosen(w);
}

/* Lock fencing and the dropping of tombstones rely on this deadline. Transfers extend it later. */
static void check_deadline(const struct round *r, struct version *v)
{
    int64_t deadline_us = (int64_t)r->deadline_us - vt_process()->machine->uptime_offset_us;

    v->is_sent = true;
    REQUIRE(CONSISTENT,
            deadline_us <= (int64_t)(v->promised_us + r->op->timeout_us + r->op->allowance_us),
            "the ACCEPT of %s outlives its promise by more than a timeout: %s",
            show_ballot(v->ballot), show_key(v->key));
}

REPLACES(round_send);
void __wrap_round_send(struct round *r, unsigned i, struct message *m)
{
    struct version *v =
        m->kind == MSG_ACCEPT ? version_at(key_named(buf_span(&r->key)), m->record.version) : NULL;

    if (v != NULL && v->proposer == vt_process() && !v->is_sent)
        check_deadline(r, v);
    __real_round_send(r, i, m);
}
