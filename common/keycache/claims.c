/*
 * claims.c - takes, renews and returns the mount's delegations, and keeps track of their guards.
 *
 * It runs on the loop, and never waits for the kernel or for a call of the mount: two mounts that
 * recall from each other would deadlock.
 */
#include "common/keycache/impl.h"

#include <stdlib.h>

#include "common/base/log.h"
#include "common/base/minmax.h"
#include "common/client/round/job.h"
#include "common/proto/keypath.h"
#include "common/proto/release.h"

#define RENEW_US 500000U
#define IDLE_US 300000000U /* a person pauses for minutes between commands */
#define FEED_POLL_US 100U  /* a node sends the changes together with its response */
#define REGROW_US 2000000U /* a node that does not grant costs the cache at most so often */
#define CLOSING_MS 1000U
#define CLOSING_POLL_US 500U

/* One DELEGATE to all nodes. */
struct exchange {
    struct job job;
    struct keycache *kc;
    enum claim_action action;
    struct buf claims;
    uint64_t sent_us;
    uint64_t taken; /* the serial of the last claim */
    bool has_recaller;
};

static struct health *health_of(const struct keycache *kc)
{
    return client_health(kc->opts.client);
}

/* --- guards --- */

static bool has_guards(const struct delegations *t)
{
    return t->guarding == GUARDED || t->guarding == GUARDS_OUTDATED;
}

static void set_guard(struct keycache *kc, unsigned node, uint64_t until_us)
{
    kc->delegations.guards[node].until_us = until_us;
    health_shun(health_of(kc), node, max_u64(until_us, 1));
}

/* True if every quorum has a guard that lasts beyond this time. */
static bool guards_cover(struct delegations *t, uint64_t beyond_us)
{
    for (unsigned i = 0; i < t->layout->n_nodes; i++)
        t->scratch[i] = t->guards[i].until_us > beyond_us;
    return layout_covered(t->layout, t->scratch);
}

/* What was loaded without a node may lack a write that only this node has. */
static void release_guards(struct keycache *kc, enum guarding next)
{
    struct delegations *t = &kc->delegations;
    bool has_shunned = false;

    for (unsigned i = 0; has_guards(t) && i < t->layout->n_nodes; i++) {
        has_shunned |= layout_has_keys(t->layout, i) && t->guards[i].until_us <= batches_now_us(kc);
        health_shun(health_of(kc), i, 0);
    }
    if (has_shunned)
        trie_doubt_all(kc, (struct span){0});
    t->guarding = next;
    t->usable_until_us = 0;
}

static bool begin_guarding(struct keycache *kc, const struct layout *l)
{
    struct delegations *t = &kc->delegations;

    free(t->guards);
    t->guards = calloc(l->n_nodes, sizeof(*t->guards) + sizeof(bool));
    if (t->guards == NULL)
        return false;
    t->scratch = (bool *)(t->guards + l->n_nodes);
    t->layout = l;
    t->guarding = GUARDED;
    t->guarded_us = batches_now_us(kc);
    return true;
}

static bool may_guard(const struct keycache *kc, unsigned node)
{
    struct health_info info = health_get(health_of(kc), node);

    return health_alive(&info) && !info.recovering && info.followed_us != 0;
}

/* Drops the guards whose feed or time has ended, and finds out whether the others will do. */
static void review_guards(struct keycache *kc, uint64_t now_us)
{
    struct delegations *t = &kc->delegations;
    bool is_short = false;

    for (unsigned i = 0; i < t->layout->n_nodes; i++) {
        if (t->guards[i].until_us <= now_us || health_get(health_of(kc), i).followed_us == 0)
            set_guard(kc, i, 0);
        is_short |= t->guards[i].until_us == 0 && may_guard(kc, i);
    }
    if (t->layout != client_layout(kc->opts.client) || !guards_cover(t, now_us)) {
        kc->status.n_lapses += t->usable_until_us != 0;
        release_guards(kc, GUARDS_LOST);
    } else if (is_short && now_us >= t->guarded_us + REGROW_US) {
        t->guarding = GUARDS_OUTDATED;
    }
}

/* --- responses --- */

static struct delegation *find_claimed(struct keycache *kc, uint64_t serial)
{
    FOR_EACH_DELEGATION (d, kc)
        if (d->serial == serial)
            return d;
    return NULL;
}

static void take_renewal(struct exchange *x, const struct leg *leg)
{
    struct keycache *kc = x->kc;
    struct delegations *t = &kc->delegations;
    struct cursor c = cursor_of(buf_span(&x->claims));
    uint64_t until_us = x->sent_us + DELEGATION_USABLE_US;
    bool has_ended = false;
    struct claim claim;

    for (size_t i = 0; claim_next(&c, &claim); i++) {
        struct delegation *d = find_claimed(kc, claim.serial);
        enum claim_state state = i < leg->ans.states.len ? leg->ans.states.data[i] : CLAIM_ENDED;

        if (d != NULL && state == CLAIM_RECALLED)
            delegation_recall(kc, d);
        has_ended |= d != NULL && d->held != 0 && state == CLAIM_ENDED;
    }
    if (!has_guards(t) || x->sent_us < t->guarded_us || leg->round->layout != t->layout ||
        t->guards[leg->node].until_us <= batches_now_us(kc))
        return;
    set_guard(kc, leg->node, has_ended ? 0 : max_u64(until_us, t->guards[leg->node].until_us));
    if (guards_cover(t, until_us - 1))
        t->usable_until_us = max_u64(t->usable_until_us, until_us);
}

static bool has_granted(const struct round *r, unsigned i)
{
    struct span states = r->legs[i].ans.states;

    return tally_of(&r->tally, i) == VOTE_YES && states.len > 0 &&
           states.data[states.len - 1] != CLAIM_ENDED;
}

static bool is_denied(const struct round *r)
{
    for (unsigned i = 0; i < r->n; i++)
        if (tally_of(&r->tally, i) == VOTE_YES && !has_granted(r, i))
            return true;
    return false;
}

/* Only the nodes that have granted this delegation too stay guards. True if they cover the ring. */
static bool choose_guards(struct exchange *x, const struct round *r)
{
    struct keycache *kc = x->kc;
    struct delegations *t = &kc->delegations;
    bool is_first = t->guarding == UNGUARDED;
    uint64_t now_us = batches_now_us(kc), until_us = x->sent_us + DELEGATION_USABLE_US;

    if (is_first ? !begin_guarding(kc, r->layout) : t->guarding != GUARDED)
        return false;
    if (t->layout != r->layout)
        return false;
    for (unsigned node = 0, i = 0; node < t->layout->n_nodes; node++) {
        bool was_asked = i < r->n && r->legs[i].node == node;
        bool stays = was_asked && has_granted(r, i) &&
                     extension_get(&r->legs[i].ans.ext, EXT_FEED, &t->guards[node].stamp) &&
                     (is_first || t->guards[node].until_us > now_us);

        set_guard(kc, node, stays ? until_us : 0);
        i += was_asked;
    }
    if (guards_cover(t, now_us))
        t->usable_until_us = until_us;
    return guards_cover(t, now_us);
}

static void decide_take(struct exchange *x)
{
    struct keycache *kc = x->kc;
    struct delegation *d = find_claimed(kc, x->taken);
    const struct round *r = x->job.op.round;

    if (d == NULL || d->state != DELEGATION_ASKED)
        return;
    if (r != NULL && !is_denied(r) && choose_guards(x, r))
        delegation_grant(d);
    else
        delegation_deny(kc, d);
}

/* --- exchanges --- */

static void exchange_conclude(struct exchange *x)
{
    struct keycache *kc = x->kc;

    if (x->action == CLAIM_RETURN && op_is_outdated(&x->job.op)) {
        (void)op_restart(&x->job.op);
        return;
    }
    pthread_mutex_lock(&kc->lock);
    if (x->action == CLAIM_TAKE)
        decide_take(x);
    trie_unlock(kc);
    job_finish(&x->job, 0);
}

static void exchange_go_on(struct exchange *x)
{
    const struct round *r = x->job.op.round;

    if (x->action == CLAIM_TAKE ? !round_has_time(r) : round_pending(r) == 0)
        exchange_conclude(x);
    else if (x->action == CLAIM_TAKE)
        op_wake_at(&x->job.op, round_slow_us(r));
}

static void on_response(struct round *r, struct leg *leg)
{
    struct exchange *x = (struct exchange *)r->op;
    struct keycache *kc = x->kc;

    pthread_mutex_lock(&kc->lock);
    if (leg->err == 0 && x->action != CLAIM_RETURN) {
        take_renewal(x, leg);
        batches_wake(kc);
    } else if (leg->err == 0 && leg->ans.text.len > 0 && !x->has_recaller) {
        x->has_recaller = true;
        delegations_note_recaller(kc, leg->ans.text);
    }
    trie_unlock(kc);
    exchange_go_on(x);
}

static struct round *line_up(struct exchange *x)
{
    struct op *op = &x->job.op;
    const struct layout *l = op->layout = client_layout(op->c);
    unsigned *nodes = calloc(l->n_nodes, sizeof(*nodes)), n = 0;
    struct round *r = NULL;

    for (unsigned i = 0; nodes != NULL && i < l->n_nodes; i++) {
        struct health_info info = health_get(health_of(x->kc), i);

        /* Only for 0.11.0: it knows no such message. */
        if (layout_has_keys(l, i) && release_is_at_least(info.release, RELEASE(0, 12)))
            nodes[n++] = i;
    }
    if (n > 0)
        r = round_new(op, buf_span(&op->key), nodes, n, n, 1, on_response);
    free(nodes);
    return r;
}

static void exchange_step(struct job *job)
{
    struct exchange *x = (struct exchange *)job;
    struct round *r = job->op.round;

    if (r == NULL && (r = line_up(x)) == NULL) {
        job_finish(job, -EHOSTDOWN);
        return;
    }
    for (unsigned i = round_next(r); i < r->n; i++) {
        struct message m = {
            .kind = MSG_DELEGATE, .claim = x->action, .claims = buf_span(&x->claims)};

        extension_require(&m.ext, EXT_HOLDER, client_options(job->op.c)->holder);
        round_send(r, i, &m);
    }
    if (job->op.failed == 0)
        exchange_go_on(x);
}

static void exchange_finish(struct job *job, int err)
{
    struct exchange *x = (struct exchange *)job;
    struct keycache *kc = x->kc;

    pthread_mutex_lock(&kc->lock);
    if (x->action == CLAIM_TAKE && err < 0)
        decide_take(x);
    kc->delegations.n_exchanges--;
    batches_wake(kc);
    trie_unlock(kc);
    buf_fini(&x->claims);
}

/* Takes over the claims. False: out of memory. */
static bool exchange_begin(struct keycache *kc, enum claim_action action, struct buf *claims)
{
    static const struct job_type type = {sizeof(struct exchange), OP_OF_NODE, exchange_step,
                                         exchange_finish};
    struct exchange *x = NULL;
    struct buf journal = {0};

    key_of_journal(&journal, kc->opts.tree, keycache_writer(kc));
    if (journal.err == 0 && claims->err == 0)
        x = job_new(&type, kc->opts.client, buf_span(&journal), DELEGATION_USABLE_US / 1000);
    buf_fini(&journal);
    if (x == NULL) {
        buf_fini(claims);
        return false;
    }
    x->kc = kc;
    x->action = action;
    x->claims = *claims;
    x->sent_us = batches_now_us(kc);
    x->taken = kc->delegations.last_serial;
    x->job.op.firm_deadline = true;
    x->job.op.on_restart = NULL;
    job_in_background(&x->job);
    kc->delegations.n_exchanges++;
    return true;
}

/* If this gets lost, the next recall repeats it. */
static void send_return(struct keycache *kc, struct claim claim)
{
    struct buf claims = {0};

    claim_add(&claims, claim);
    (void)exchange_begin(kc, CLAIM_RETURN, &claims);
}

/* Renews all, and asks for `wanted` unless that is NULL. */
static void send_claims(struct keycache *kc, struct delegation *wanted)
{
    struct buf claims = {0};

    FOR_EACH_DELEGATION (d, kc)
        if (d->state != DELEGATION_WANTED && !d->is_forsaken)
            claim_add(&claims, (struct claim){d->serial, buf_span(&d->prefix)});
    kc->delegations.renew_us = batches_now_us(kc) + RENEW_US;
    if (wanted == NULL) {
        if (claims.len > 0)
            (void)exchange_begin(kc, CLAIM_RENEW, &claims);
        return;
    }
    delegation_ask(kc, wanted);
    claim_add(&claims, (struct claim){wanted->serial, buf_span(&wanted->prefix)});
    kc->delegations.take_us = batches_now_us(kc);
    if (!exchange_begin(kc, CLAIM_TAKE, &claims))
        delegation_deny(kc, wanted);
}

/* --- what is due --- */

/* Only for 0.11.0: such a node could neither guard a delegation, nor tell that it has forgotten. */
static bool has_old_node(struct keycache *kc)
{
    const struct layout *l = client_layout(kc->opts.client);

    for (unsigned i = 0; i < l->n_nodes; i++) {
        unsigned release = health_get(health_of(kc), i).release;

        if (!layout_has_keys(l, i) || release == RELEASE_UNKNOWN ||
            release_is_at_least(release, RELEASE(0, 12)))
            continue;
        if (!kc->delegations.has_met_old_node)
            log_event(EVENT_NOT_DELEGATED,
                      "node=%s effect=\"every change waits for the cluster\" "
                      "remedy=\"upgrade all nodes\"",
                      log_text(l->nodes[i].id));
        return kc->delegations.has_met_old_node = true;
    }
    return kc->delegations.has_met_old_node = false;
}

/* True once the cache has heard of all that the guards had stored before their grant. */
static bool feed_has_caught_up(const struct keycache *kc)
{
    const struct delegations *t = &kc->delegations;

    for (unsigned i = 0; i < t->layout->n_nodes; i++)
        if (t->guards[i].until_us != 0 &&
            !change_stamp_reaches(health_get(health_of(kc), i).feed_stamp, t->guards[i].stamp))
            return false;
    return true;
}

static void review_delegation(struct keycache *kc, struct delegation *d, uint64_t now_us)
{
    struct delegations *t = &kc->delegations;

    if (t->is_closing || t->guarding > GUARDED || !kc->live ||
        (d->state == DELEGATION_HELD && now_us > d->used_us + IDLE_US))
        delegation_begin_return(kc, d);
    else if (d->state == DELEGATION_GRANTED && now_us > t->take_us + DELEGATION_USABLE_US)
        delegation_deny(kc, d);
}

/* Others must get in even if the flush fails: they may have to free the disks. */
static void return_if_flushed(struct keycache *kc, struct delegation *d)
{
    if (d->state != DELEGATION_RETURNING)
        return;
    if (kc->cleared_serial >= d->batch) {
        send_return(kc, (struct claim){d->serial, buf_span(&d->prefix)});
        delegation_free(kc, d);
    } else if (d->is_recalled && kc->status.err < 0) {
        d->is_forsaken = true;
    }
}

static struct delegation *find_in_state(struct keycache *kc, enum delegation_state state)
{
    FOR_EACH_DELEGATION (d, kc)
        if (d->state == state)
            return d;
    return NULL;
}

static bool has_claims(struct keycache *kc)
{
    FOR_EACH_DELEGATION (d, kc)
        if (d->state != DELEGATION_WANTED)
            return true;
    return false;
}

/* Returns when more is due. A renewal that lacks an undecided take would not prolong that. */
static uint64_t claim_due(struct keycache *kc, uint64_t now_us)
{
    struct delegations *t = &kc->delegations;
    bool awaits_feed = find_in_state(kc, DELEGATION_GRANTED) != NULL;
    struct delegation *wanted;

    if (find_in_state(kc, DELEGATION_ASKED) != NULL)
        return now_us + RENEW_US;
    while ((wanted = find_in_state(kc, DELEGATION_WANTED)) != NULL && has_old_node(kc))
        delegation_free(kc, wanted);
    if (wanted != NULL && !awaits_feed)
        send_claims(kc, wanted);
    else if (t->n > 0 && now_us >= t->renew_us)
        send_claims(kc, NULL);
    if (awaits_feed)
        return now_us + FEED_POLL_US + (now_us - t->take_us) / 8;
    return t->n > 0 ? t->renew_us : UINT64_MAX;
}

static void on_timer(struct timer *timer)
{
    claims_run(container_of(timer, struct keycache, delegations.timer));
}

void claims_run(struct keycache *kc)
{
    struct transport *transport = client_options(kc->opts.client)->transport;
    struct delegations *t = &kc->delegations;
    uint64_t now_us = batches_now_us(kc), due_us;
    struct delegation *granted;

    pthread_mutex_lock(&kc->lock);
    if (kc->stopped || (t->n == 0 && t->guarding == UNGUARDED)) {
        pthread_mutex_unlock(&kc->lock);
        return;
    }
    if (has_guards(t))
        review_guards(kc, now_us);
    FOR_EACH_DELEGATION (d, kc)
        review_delegation(kc, d, now_us);
    granted = find_in_state(kc, DELEGATION_GRANTED);
    if (granted != NULL && feed_has_caught_up(kc))
        delegation_hold(kc, granted);
    FOR_EACH_DELEGATION (d, kc)
        return_if_flushed(kc, d);
    if (!has_claims(kc))
        release_guards(kc, UNGUARDED);
    due_us = claim_due(kc, now_us);
    trie_unlock(kc);
    t->timer.fire = on_timer;
    if (due_us != UINT64_MAX)
        transport->ops->timer_set(transport, &t->timer, due_us);
}

/* --- recalls --- */

static bool may_be_claimed(const struct keycache *kc, struct span prefix)
{
    return key_check(prefix) == 0 && key_is_marker(prefix) && keycache_covers(kc, prefix) &&
           prefix.len <= CLAIM_PREFIX_LEN_MAX;
}

/* Each guard recalls, so a line that follows the return closely is no sign that this was lost. */
void keycache_note_recall(struct keycache *kc, uint64_t tag, struct span prefix)
{
    struct delegation *d;

    if (!kc->opts.defers_changes || !may_be_claimed(kc, prefix) ||
        tag != feed_holder_tag(client_options(kc->opts.client)->holder))
        return;
    pthread_mutex_lock(&kc->lock);
    d = delegations_find(kc, prefix);
    if (d != NULL && d->state != DELEGATION_WANTED)
        delegation_recall(kc, d);
    else if (!kc->stopped && !delegations_ban_lasts(kc, prefix))
        send_return(kc, (struct claim){kc->delegations.last_serial, prefix});
    batches_wake(kc);
    trie_unlock(kc);
}

/* --- closing --- */

struct closing {
    struct job job;
    struct keycache *kc;
};

static void closing_step(struct job *job)
{
    struct keycache *kc = ((struct closing *)job)->kc;
    struct delegations *t = &kc->delegations;
    bool is_done;

    pthread_mutex_lock(&kc->lock);
    t->is_closing = true;
    pthread_mutex_unlock(&kc->lock);
    claims_run(kc);
    pthread_mutex_lock(&kc->lock);
    is_done = t->n == 0 && t->n_exchanges == 0;
    pthread_mutex_unlock(&kc->lock);
    if (is_done)
        job_finish(job, 0);
    else
        op_wake_at(&job->op, batches_now_us(kc) + CLOSING_POLL_US);
}

struct op *keycache_return_all(struct keycache *kc, struct client *c, op_done_fn *done, void *arg)
{
    static const struct job_type type = {sizeof(struct closing), OP_OF_NODE, closing_step, NULL};
    struct closing *closing = job_new(&type, c, (struct span){0}, CLOSING_MS);

    if (closing == NULL)
        return NULL;
    closing->kc = kc;
    closing->job.done = done;
    closing->job.arg = arg;
    return &closing->job.op;
}
