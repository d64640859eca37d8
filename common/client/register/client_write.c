/*
 * client_write.c - WRITE (docs/protocol.md): single-register Paxos with a changing value (Rystsov,
 * CASPaxos 2018) and exact retries.
 *
 * One try, with a fresh ballot b:
 *
 *   prepare  sends b to all replicas (if thrifty, to a majority at first), and waits for a majority
 *            of promises. cur is the newest record that they name.
 *   judge    finds out whether an earlier try of this write was stored after all, and whether the
 *            condition holds on cur.
 *   fetch    gets cur's value, if the edit or the settling needs its bytes and they are not at
 *            hand.
 *   build    makes the new value from what the edit describes (write_value.c).
 *   accept   sends the new record under b to all replicas. It is done when a majority stored it.
 *   settle   does the same with cur unchanged, before anything is reported that rests on cur. A
 *            minority may hold something newer than the majority (from an earlier try, or left by
 *            another client), and a later operation could pick that up.
 *
 * A refusal (another client's ballot is higher) leads to the next try, after a random pause.
 *
 * Writes of one key take turns: turns.h. The first try may skip its PREPARE: one_round.c.
 */
#include "common/client/register/write.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/minmax.h"

#define SENT_PAUSE_US 200u
#define GONE_PAUSE_US 10000u
#define LARGE_PAUSE 4u /* the pause is at most this many times as long as the try took */
#define GRACE_AFTER_US 50000u /* of wasted tries */
#define GRACE_FACTOR 4u

static void write_judge(struct write_op *w);
static void write_try(struct write_op *w);

void write_result_fini(struct write_result *r)
{
    record_copy_fini(&r->rec);
    snapshot_unref(r->snapshot);
    r->snapshot = NULL;
    buf_fini(&r->moved_to);
}

void write_result_take(struct write_result *to, struct write_result *from)
{
    write_result_fini(to);
    *to = *from;
    to->n_reports = 0;
    to->reports = NULL;
    *from = (struct write_result){0};
}

void write_turn_over(struct write_op *w)
{
    struct client *c = w->op.c;
    struct turn *next = turns_leave(&c->turns, &w->turn);

    if (next != NULL)
        op_wake_at(&container_of(next, struct write_op, turn)->op,
                   transport_now_us(c->opts.transport));
}

void write_finish(struct write_op *w, int err)
{
    write_turn_over(w);
    w->res.err = err;
    w->res.id = w->id;
    /*
     * That all ACCEPTs were refused proves nothing. A refused one may be the second copy of a
     * message whose first copy was stored, and has led to what is there now.
     */
    w->res.certain = err < 0 && !w->sent;
    w->res.n_reports = w->to.n;
    w->res.reports = w->reports;
    w->done(w->arg, &w->res);
    write_result_fini(&w->res);
    op_fini(&w->op);
    record_copy_fini(&w->cur);
    value_fini(&w->cur_value);
    value_fini(&w->draft.value);
    write_value_fini(w);
    buf_fini(&w->notes);
    lineup_fini(&w->to);
    free(w->reports);
    free(w);
}

void write_finish_with(struct write_op *w, int err, const struct record *rec)
{
    if (record_copy(rec, &w->res.rec) < 0)
        err = -ENOMEM; /* an empty record would mean that there is none */
    w->sent = false;   /* a majority holds something newer */
    write_finish(w, err);
}

void write_finish_unknown(struct write_op *w)
{
    write_result_fini(&w->res);
    w->res.rec_is = WRITE_SUPERSEDED;
    write_finish(w, 0);
}

static void write_end(struct op *op, int err)
{
    struct write_op *w = container_of(op, struct write_op, op);

    if (w->stored && w->sub == NULL) {
        write_finish(w, 0);
        return;
    }
    if (op->round != NULL)
        round_explain(op->round, &w->res.why);
    if (err == -ETIMEDOUT)
        err = -EHOSTDOWN;
    if (w->sub == NULL) {
        write_finish(w, err);
        return;
    }
    w->ending = err;
    op->deadline_us = UINT64_MAX;
    op->cancelled = false;
    op_wake_at(op, UINT64_MAX);
    op_cancel(w->sub);
}

/*
 * Returns the pause before the next try. Once an ACCEPT has gone out, this write must find its id
 * in the record before too many later writes push it out of there. From then on the pause is only
 * long enough to keep two such writes from spoiling each other's tries forever.
 *
 * It is longer for large values. A replica refuses one only after all of it has arrived. The client
 * that spoilt this try takes as long to send its own value, and our next PREPARE would spoil that.
 *
 * gone: too few replicas are there to answer. Nobody writes the key then, and all writes under way
 * together would keep a processor busy until their timeouts.
 */
static uint64_t write_pause_us(struct write_op *w, bool gone)
{
    uint64_t took_us = transport_now_us(w->op.c->opts.transport) - w->began_us;
    uint64_t n_bytes = record_flat_size(&w->draft.rec) + w->next.tree.unsent.bytes.len;
    uint64_t others_us = n_bytes > INLINE_VALUE_MAX ? LARGE_PAUSE * took_us : 0;

    if (!w->sent)
        return op_backoff_us(&w->op, w->tries++);
    return client_random(w->op.c) % ((gone ? GONE_PAUSE_US : SENT_PAUSE_US) + others_us);
}

/* True if so many replicas failed to answer that the others are no majority. */
static bool are_gone(const struct round *r)
{
    return !tally_suffices(&r->tally, ~VOTES(VOTE_FAILED));
}

/* True if a replica refused the PREPARE for another write's grace period, not for its ballot. */
static bool met_grace(const struct write_op *w, const struct round *r)
{
    for (unsigned i = 0; i < r->n; i++)
        if (tally_of(&r->tally, i) == VOTE_NO && ballot_cmp(r->legs[i].ans.ballot, w->ballot) < 0)
            return true;
    return false;
}

/* Returns the grace period to ask for, without which faster writers would spoil every try. */
static uint32_t grace_ms(const struct write_op *w)
{
    uint64_t us = min_u64(GRACE_FACTOR * w->longest_us, w->op.timeout_us / 2);

    if (w->wasted_us < GRACE_AFTER_US || format1_in_use(w->op.c))
        return 0;
    return (uint32_t)min_u64(us / 1000, GRACE_MS_MAX);
}

/*
 * Damage that is in the way is mended meanwhile, as far as possible. Or perhaps it need not be: the
 * next try takes a record whose value is damaged, too, and starts at once if it is the first such.
 * So what is damaged everywhere can still be replaced and deleted.
 */
void write_retry(struct write_op *w)
{
    struct op *op = &w->op;
    int err = -EHOSTDOWN;
    uint64_t now = transport_now_us(op->c->opts.transport);
    bool gone = false, damaged = false, yields = false;

    if (op->round != NULL) {
        round_explain(op->round, &w->res.why);
        err = round_verdict(op->round);
        gone = are_gone(op->round);
        damaged = w->preparing && round_found_damage(op->round);
        yields = w->preparing && met_grace(w, op->round);
    }
    if (!w->preparing && !gone) {
        w->wasted_us += now - w->began_us;
        w->longest_us = max_u64(w->longest_us, now - w->began_us);
    }
    if (w->preparing && gone)
        w->avoid = 0;
    if (damaged)
        background_mend(op->c, buf_span(&op->key), 0);
    round_drop(op);
    if (damaged && !w->bears_damage) {
        w->bears_damage = true;
        if (!w->bore_damage) {
            write_try(w);
            return;
        }
    }
    if (err != -EHOSTDOWN || w->one_try) {
        write_finish(w, err);
        return;
    }
    op_wake_at(op, now + (yields ? op_backoff_us(op, w->tries++) : write_pause_us(w, gone)));
}

/*
 * True if replicas may still be receiving a large value: to give the try up would waste that. Those
 * that are down, or slower than large values are planned for, do not count.
 */
static bool is_arriving(const struct write_op *w)
{
    const struct round *r = w->op.round;

    return r->body.len + r->blocks.len > INLINE_VALUE_MAX && round_has_time(r);
}

/*
 * Replicas thought to be down are not waited for. But when those that were asked take longer than
 * usual, the others are asked as well: one of the former may have frozen, one of the latter may be
 * back. If all were asked, and one has refused, the try is given up instead; but not while a large
 * value is arriving, which is looked at as often as health hears from the nodes.
 */
void write_hedge_later(struct write_op *w)
{
    const struct client *c = w->op.c;
    const struct round *r = w->op.round;
    bool lost = tally_count(&r->tally, VOTE_NO) > 0;
    uint64_t now = transport_now_us(c->opts.transport), wait = 0;

    if (w->n_up == w->to.n && lost && is_arriving(w)) {
        uint64_t slow_us = round_slow_us(r);

        op_wake_at(&w->op, slow_us < now + HEALTH_PROBE_US ? slow_us : now + HEALTH_PROBE_US);
        return;
    }
    for (unsigned i = 0; i < w->n_up; i++) {
        uint64_t usual = health_hedge_us(c->opts.health, w->to.nodes[i]);

        wait = usual > wait ? usual : wait;
    }
    op_wake_at(&w->op, w->n_up < w->to.n || lost ? now + wait : UINT64_MAX);
}

/* --- judge ------------------------------------------------------------------------------------ */

/*
 * Sends cur, unchanged but for this try's ballot, to be accepted. A key never written becomes a
 * tombstone that no write led to.
 */
static void draft_settle(struct write_op *w, enum accept_for purpose)
{
    value_fini(&w->draft.value);
    w->draft = (struct draft){.rec = w->cur.rec, .same_value = true};
    if (ballot_is_none(w->cur.rec.version))
        w->draft.rec.flags = RECORD_TOMBSTONE;
    w->draft.rec.version = w->ballot;
    w->purpose = purpose;
    write_accept(w);
}

/* Completes the draft that the edit has made, and has it accepted. */
static void draft_complete(struct write_op *w)
{
    struct record *rec = &w->draft.rec;
    const struct record *cur = &w->cur.rec;

    rec->version = w->ballot;
    rec->notes = w->notes.len > 0 ? buf_span(&w->notes) : cur->notes;
    record_succeed(rec, cur, w->id, w->last_id);
    if (rec->flags & RECORD_TOMBSTONE) {
        *rec = record_tombstone(rec);
        w->draft.same_value = false;
        value_fini(&w->draft.value);
        write_accept(w);
    } else {
        write_value(w);
    }
}

static void write_judge(struct write_op *w)
{
    const struct record *cur = &w->cur.rec;
    int err;

    if (w->settling) {
        draft_settle(w, FOR_SETTLING);
        return;
    }
    if (w->sent) {
        if (record_is_recent(cur, w->id)) {
            draft_settle(w, FOR_DONE_BEFORE);
            return;
        }
        if (!roots_reach(&w->roots, cur)) {
            err_set(&w->res.why, 0, "later writes hide whether this one was stored");
            write_finish(w, -EHOSTDOWN);
            return;
        }
        /*
         * cur was chosen without this write, and is newer than all that was sent of it: no one will
         * ever pick that up again.
         */
        if (w->agreed && ballot_cmp(cur->version, w->sent_ballot) > 0)
            w->sent = false;
    }
    if (!write_resolve_intent(w))
        return;
    if (w->want_value && record_is_live(cur) && cur->size > 0 && !w->have_cur_value) {
        write_fetch(w, cur->version);
        return;
    }
    value_fini(&w->draft.value);
    buf_clear(&w->notes);
    w->draft = (struct draft){.key = buf_span(&w->op.key), .rec = *cur, .notes = &w->notes};
    w->draft.rec.flags = 0;
    w->draft.rec.generation = record_generation(cur);
    if (!record_is_live(cur))
        w->draft.rec = (struct record){0};
    err = w->edit(w->ctx, cur, w->want_value ? w->cur_value : (struct value){0}, &w->draft);
    if (err < 0) {
        w->condition = err;
        if (w->agreed && w->reserved) /* cur may have been replaced before the write began */
            write_try(w);
        else if (w->agreed && !w->sent) /* otherwise a minority may hold something newer */
            write_finish_with(w, err, cur);
        else
            draft_settle(w, FOR_CONDITION);
        return;
    }
    w->purpose = FOR_WRITE;
    draft_complete(w);
}

/* Tries again, without the replicas whose value is damaged: its bytes are needed after all. */
static void write_try_whole(struct write_op *w)
{
    w->bears_damage = false;
    w->bore_damage = true;
    write_retry(w);
}

static void on_fetched(void *arg, struct read_result *got)
{
    struct write_op *w = arg;
    int err = got->err;

    w->sub = NULL;
    if (err == 0 && !record_same_value(&got->rec.rec, &w->cur.rec))
        err = err_set(&got->why, -EBADMSG, "replicas have different values under one version");
    if (err < 0)
        w->res.why = got->why;
    if (w->ending != 0 || (w->stored && err < 0)) {
        write_finish(w, w->stored ? 0 : w->ending);
        return;
    }
    if (err < 0) {
        if (err == -ESTALE && ballot_cmp(w->fetch_pin, w->cur.rec.version) != 0)
            write_fetch(w, w->cur.rec.version); /* no replica took the message */
        else if (err == -EBADMSG && record_is_tree(&w->cur.rec))
            write_value_lost(w, err);
        else if (w->bears_damage) /* an older record may be the one that a majority holds whole */
            write_try_whole(w);
        else if (err == -ESTALE) /* another client was faster: this ballot is lost, too */
            write_retry(w);
        else
            write_finish(w, err);
        return;
    }
    value_fini(&w->cur_value);
    w->cur_value = got->value;
    got->value = (struct value){0};
    w->have_cur_value = true;
    if (w->stored)
        settle_bring_value(w);
    else if (ballot_cmp(w->draft.rec.version, w->ballot) == 0)
        write_accept(w); /* the draft was complete but for its value */
    else
        write_judge(w);
}

void write_plan(struct write_op *w, uint64_t size)
{
    if (size <= w->planned || (size <= MEMORY_BLOB_MAX && !w->settling))
        return;
    op_add_bytes(&w->op, size - w->planned);
    w->planned = size;
}

void write_fetch(struct write_op *w, struct ballot pin)
{
    struct read_args args = {
        .key = buf_span(&w->op.key),
        .want_value = true,
        .length = w->cur.rec.size,
        .pin = pin,
        .timeout_ms = op_left_ms(&w->op),
    };

    write_plan(w, w->planned + 2 * w->cur.rec.size); /* here, and to the replicas that lack them */
    w->fetch_pin = pin;
    round_drop(&w->op);
    op_wake_at(&w->op, UINT64_MAX);
    w->sub = client_read(w->op.c, &args, on_fetched, w);
    if (w->sub == NULL)
        write_finish(w, -ENOMEM);
}

/* --- prepare ---------------------------------------------------------------------------------- */

/*
 * True if the value that an earlier try fetched is still the present one. Fetching a large value
 * again would also keep it in memory twice, as long as the earlier try is being sent to a slow
 * replica.
 */
static bool keeps_cur_value(const struct write_op *w, const struct record *now)
{
    return w->want_value && w->have_cur_value && record_is_live(now) &&
           now->size == w->cur_value.len && record_same_value(&w->cur.rec, now);
}

/* Called when a majority has promised. */
static void write_promised(struct write_op *w, struct round *r)
{
    const struct leg *top = round_newest(r);

    if (!keeps_cur_value(w, &top->ans.record)) {
        value_fini(&w->cur_value);
        w->have_cur_value = false;
    }
    for (unsigned i = 0; i < r->n; i++) {
        const struct leg *leg = &r->legs[i];

        if (tally_of(&r->tally, i) != VOTE_YES ||
            ballot_cmp(leg->ans.record.version, top->ans.record.version) != 0)
            continue;
        if (leg->ans.has_value && leg->value.len == leg->ans.record.size && !w->have_cur_value &&
            record_same_value(&leg->ans.record, &top->ans.record)) {
            w->cur_value = value_ref(leg->value);
            w->have_cur_value = true;
        }
    }
    w->agreed = round_is_settled(r, top->ans.record.version);
    record_copy_fini(&w->cur);
    if (record_copy(&top->ans.record, &w->cur) < 0) {
        write_finish(w, -ENOMEM);
        return;
    }
    round_drop(&w->op);
    op_wake_at(&w->op, UINT64_MAX);
    w->preparing = false;
    if (w->n_up < w->to.n_fit)
        w->n_up = w->to.n_fit;
    w->avoid = 0;
    w->prepared = w->ahead;
    if (!w->prepared)
        write_judge(w);
}

static void prepare_send(struct write_op *w, struct round *r, unsigned i)
{
    struct message m = {.kind = MSG_PREPARE, .ballot = w->ballot, .grace_ms = grace_ms(w)};

    /*
     * All replicas send a small value, so that the first answer has it. Of a larger one, a single
     * copy is enough. What takes long to transfer is fetched afterwards, by a bulk call and with a
     * deadline that fits. A settling fetches a value only if a replica turns out to lack it.
     */
    if (w->bears_damage) {
        m.flags = MSG_RECORD_ONLY;
    } else if (w->want_value || w->patches || w->settling) {
        m.flags = MSG_WANT_VALUE;
        m.length = i == 0 && w->want_value ? CHUNK_SIZE : INLINE_VALUE_MAX;
    }
    if (m.grace_ms > 0)
        m.flags |= MSG_GRACE;
    round_send(r, i, &m);
}

/* Also asks the replicas that were not asked yet. */
static void prepare_others(struct write_op *w)
{
    while (w->n_up < w->to.n)
        prepare_send(w, w->op.round, w->n_up++);
}

static void on_prepare_answer(struct round *r, struct leg *leg)
{
    struct write_op *w = container_of(r->op, struct write_op, op);

    /* Any majority will do, also one without the replicas whose newer value cannot be read. */
    if (w->avoid != 0 && leg->err == 0 && record_is_recent(&leg->ans.record, w->avoid))
        r->tally.votes[leg - r->legs] = VOTE_FAILED;
    /* Replicas that were left out are asked after all if the others do not suffice. */
    while (tally_is_short(&r->tally) && w->n_up < w->to.n)
        prepare_send(w, r, w->n_up++);
    switch (tally_state(&r->tally)) {
    case TALLY_MET:
        write_promised(w, r);
        break;
    case TALLY_LOST:
        if (!round_verdict_awaited(r))
            write_retry(w);
        break;
    case TALLY_WAIT:
        write_hedge_later(w);
        break;
    }
}

/* Takes the newest layout for a try. 0 or -ENOMEM. */
static int write_line_up(struct write_op *w)
{
    struct op *op = &w->op;
    struct span key = buf_span(&op->key);

    if (w->reports == NULL || op_is_outdated(op)) {
        op->layout = client_layout(op->c);
        free(w->reports);
        w->reports = calloc(layout_replicas_max(op->layout), sizeof *w->reports);
        w->to.n = 0;
        if (w->reports == NULL || lineup_replicas(&w->to, op->layout, key, NULL) < 0)
            return -ENOMEM;
        for (unsigned i = 0; i < w->to.n; i++)
            w->reports[i].node = w->to.nodes[i];
    }
    return lineup_replicas(&w->to, op->layout, key, op->c->opts.health);
}

static void write_prepare(struct write_op *w)
{
    struct op *op = &w->op;
    struct round *r = round_of_quorum(op, &w->to, on_prepare_answer);

    if (r == NULL) {
        op_fail_soon(op, -ENOMEM);
        return;
    }
    w->ballot = client_ballot(op->c, op->layout->epoch);
    w->prepared_us = w->began_us;
    w->preparing = true;
    w->n_up = 0;
    while (w->n_up < w->to.n_fit && (!w->thrifty || tally_is_short(&r->tally)))
        prepare_send(w, r, w->n_up++);
    if (tally_is_short(&r->tally))
        prepare_others(w);
    w->thrifty = false; /* a retry asks all */
    write_hedge_later(w);
}

static void write_try(struct write_op *w)
{
    struct op *op = &w->op;

    if (write_line_up(w) < 0) {
        op_fail_soon(op, -ENOMEM);
        return;
    }
    lineup_prefer(&w->to, op->layout, buf_span(&op->key), op->c->opts.self_id);
    w->resolved = BALLOT_NONE;
    w->began_us = transport_now_us(op->c->opts.transport);
    if (!write_take_reservation(w)) {
        write_prepare(w);
        return;
    }
    w->n_up = w->to.n_fit;
    w->prepared = true;
    op_wake_at(op, w->ahead ? UINT64_MAX : w->began_us);
}

static bool write_outdated(struct op *op)
{
    return !container_of(op, struct write_op, op)->stored && op_restart(op);
}

static void write_wake(struct op *op)
{
    struct write_op *w = container_of(op, struct write_op, op);

    if (w->stored && w->settling) {
        settle_stored(w);
    } else if (w->stored) {
        write_finish(w, 0); /* the other replicas took too long to report */
    } else if (w->prepared) {
        w->prepared = false;
        write_judge(w);
    } else if (op->round == NULL) {
        w->turn.waiting = false;
        write_try(w);
    } else if (w->n_up < w->to.n) {
        if (w->preparing)
            prepare_others(w);
        else
            write_accept_others(w);
        write_hedge_later(w);
    } else if (w->preparing) {
        write_retry(w);
    } else if (is_arriving(w)) {
        write_hedge_later(w);
    } else {
        write_accept_lost(w);
    }
}

/*
 * Waits for its turn for half of its timeout at most: the write before it may be stuck. Does not
 * wait if too few replicas are up: the write will fail, and must tell which ones did not answer.
 */
void write_start(struct write_op *w)
{
    struct op *op = &w->op;
    struct span key = buf_span(&op->key);
    uint64_t now = transport_now_us(op->c->opts.transport), left = op->deadline_us - now;
    bool enough = client_quorum_is_fit(op->c, key);

    if (w->out_of_turn)
        list_init(&w->turn.link);
    else
        turns_join(&op->c->turns, &w->turn, key, enough);
    if (w->turn.waiting)
        op_wake_at(op, now + (left < op->timeout_us ? left : op->timeout_us) / 2);
    else
        write_try(w);
}

struct write_op *write_new(struct client *c, struct span key, uint32_t timeout_ms, uint64_t size,
                           write_done_fn *done, void *arg)
{
    struct write_op *w = calloc(1, sizeof *w);

    if (w == NULL || op_init(&w->op, c, key, OP_OF_KEY, timeout_ms, size) < 0) {
        free(w);
        return NULL;
    }
    w->planned = size;
    w->done = done;
    w->arg = arg;
    w->id = client_random(c);
    w->op.on_end = write_end;
    w->op.on_wake = write_wake;
    w->op.on_outdated = write_outdated;
    return w;
}

struct op *write_begin(struct client *c, const struct write_args *args, bool ahead,
                       write_done_fn *done, void *arg)
{
    uint64_t size = format1_in_use(c) ? args->size_hint : 0;
    struct write_op *w = write_new(c, args->key, args->timeout_ms, size, done, arg);

    if (w == NULL)
        return NULL;
    w->edit = args->edit;
    w->ctx = args->ctx;
    w->want_value = args->want_value;
    w->patches = args->patches;
    w->raw = args->raw;
    w->out_of_turn = args->out_of_turn;
    w->one_try = args->one_try;
    w->thrifty = args->thrifty || c->opts.thrifty;
    w->reserve = args->reserve;
    w->report_wait_ms = args->report_wait_ms;
    w->ahead = ahead;
    write_start(w);
    return &w->op;
}

struct op *client_write(struct client *c, const struct write_args *args, write_done_fn *done,
                        void *arg)
{
    if (args->file != 0)
        return write_following(c, args, done, arg);
    return write_begin(c, args, false, done, arg);
}
