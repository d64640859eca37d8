/*
 * replica_delegate.c - DELEGATE, and the checks by which a node guards what it has delegated
 * (docs/internals/delegations.md).
 *
 * Lock order: the flag, all slots, the cuts, the table of grants.
 */
#include <errno.h>

#include "common/base/minmax.h"
#include "common/client/listing/feed.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/key_class.h"
#include "node/replica/replica_impl.h"
#include "node/replica/scan.h"

#define STATE_DELEGATES "delegates" /* not empty: a mount may rely on this node */
#define FLAG_KEPT_US 10000000U      /* after the last delegation, so that the next needs no sync */
#define CUT_RETRY_US 500000U        /* a PAUSE that has failed comes again within this time */
/* The nodes begin in turn, since concurrent replays would spoil each other's writes. */
#define EXPIRY_STAGGER_US 50000U
#define EXPIRY_TURNS 4U

static void announce_recall(void *arg, const struct granted_dir *g, const struct requester *by,
                            bool is_new)
{
    const struct replica_opts *opts = &((struct replica *)arg)->opts;

    if (is_new && opts->observer.recalled != NULL)
        opts->observer.recalled(opts->observer.arg, by->actor);
    if (opts->changes == NULL)
        return;
    changes_add(opts->changes, (struct change){.key = buf_span(&g->prefix),
                                               .cause = CAUSE_RECALL,
                                               .group = feed_holder_tag(g->holder),
                                               .keeps_rights = true});
    (void)changes_flush(opts->changes);
}

int delegating_open(struct replica *r)
{
    struct delegating *d = &r->delegating;
    struct buf flag = {0};
    int err = r->opts.store->ops->state_get(r->opts.store, STATE_DELEGATES, &flag);

    d->is_flagged = d->has_forgotten = flag.len > 0 || err == -EBADMSG;
    d->needed_us = replica_now_us(r);
    buf_fini(&flag);
    if (err < 0 && err != -ENOENT && err != -EBADMSG)
        return err;
    d->grants = grants_new(r->opts.clock, announce_recall, r);
    d->uses = dir_uses_new();
    return d->grants != NULL && d->uses != NULL ? 0 : -ENOMEM;
}

void delegating_close(struct replica *r)
{
    grants_free(r->delegating.grants);
    dir_uses_free(r->delegating.uses);
}

struct grants *replica_grants(struct replica *r)
{
    return r->delegating.grants;
}

/* --- other clients ---------------------------------------------------------------------------- */

static struct requester requester_of(const struct replica_request *rq)
{
    struct requester by = {.actor = rq->actor,
                           .is_trusted = rq->scope == NULL || rq->scope->role == ROLE_ADMIN,
                           .epoch = rq->layout->epoch};

    (void)extension_get(&rq->m.ext, EXT_HOLDER, &by.holder);
    return by;
}

/* True while a mount may still rely on a delegation that this process knows nothing of. */
static bool is_in_grace(const struct replica *r)
{
    return r->delegating.has_forgotten && replica_now_us(r) < r->opened_us + DELEGATION_USABLE_US;
}

static int refuse_in_grace(struct replica_request *rq, int err)
{
    rq->awaits_recall = true;
    return request_fail(rq, err, "starting: write-behind mounts may have to flush first");
}

/* Only admins may know the cluster's clients. */
static int refuse_for(struct replica_request *rq, int err, const struct actor_text *holder)
{
    rq->awaits_recall = true;
    if (!requester_of(rq).is_trusted)
        return request_fail(rq, err, "waiting for a write-behind mount to flush");
    return request_fail(rq, err, "waiting for the write-behind mount %s to flush", holder->text);
}

/* A version never changes, and a record that is restored has been chosen before. */
static bool is_exempt(const struct message *m)
{
    bool is_read = m->kind == MSG_READ || m->kind == MSG_LIST;

    return key_is_internal(m->key) || (m->flags & MSG_RESTORE) ||
           (is_read && (extension_is_set(&m->ext, EXT_PASSIVE) || !ballot_is_none(m->pin)));
}

static int recall_for(struct replica_request *rq, struct span key, bool is_use)
{
    struct delegating *d = &rq->r->delegating;
    struct requester by = requester_of(rq);
    struct actor_text holder;
    bool waits = grants_recall(d->grants, &by, key, &holder);

    if (is_use || waits)
        dir_uses_note(d->uses, key, by.holder, rq->arrived_us);
    return waits ? refuse_for(rq, -EAGAIN, &holder) : 0;
}

int delegating_check(struct replica_request *rq)
{
    const struct message *m = &rq->m;
    bool reads_marker = m->kind == MSG_READ && key_is_marker(m->key);

    if (is_exempt(m))
        return 0;
    if (is_in_grace(rq->r) && !extension_is_set(&m->ext, EXT_FLUSH))
        return refuse_in_grace(rq, -EAGAIN);
    /*
     * A holder writes its directory's own marker through, so a lookup of that need not wait.
     * Markers are also read for what happens elsewhere, such as moves, so that is no use.
     */
    return recall_for(rq, reads_marker && (m->flags & MSG_LOOKUP) ? key_parent(m->key) : m->key,
                      !reads_marker);
}

int delegating_check_pause(struct replica_request *rq)
{
    struct delegating *d = &rq->r->delegating;
    struct requester by = requester_of(rq);
    struct actor_text holder;

    d->closed_until_us = replica_now_us(rq->r) + CUT_RETRY_US;
    if (is_in_grace(rq->r))
        return refuse_in_grace(rq, -ECANCELED);
    return grants_recall_all(d->grants, &by, &holder) ? refuse_for(rq, -ECANCELED, &holder) : 0;
}

/* Keeps the entries up to the delegation's own marker. */
static void cut_page(struct buf *entries, struct span last, struct answer *a)
{
    struct cursor c = cursor_of(buf_span(entries));
    size_t whole_len = entries->len;
    struct entry e;

    a->more = true;
    a->n_entries = 0;
    for (entries->len = 0; entry_next(&c, &e) > 0 && span_cmp(e.key, last) <= 0; a->n_entries++)
        entries->len = whole_len - cursor_left(&c);
}

/* Many who list all keys below a directory need only the first, so only the next page recalls. */
int delegating_list(struct replica_request *rq, struct buf *entries, struct answer *a)
{
    const struct message *m = &rq->m;
    struct requester by = requester_of(rq);
    struct buf next = {0};
    int err;

    if (!(m->flags & MSG_DELIMITER) && !is_exempt(m))
        grants_find_next(rq->r->delegating.grants, &by, m->key, m->start_after, &next);
    err = next.err < 0 ? next.err : scan_list(rq, entries, &a->n_entries, &a->more);
    if (err == 0 && next.len > 0) {
        cut_page(entries, buf_span(&next), a);
        if (a->n_entries == 0 && (err = recall_for(rq, buf_span(&next), true)) == 0)
            err = refuse_for(rq, -EAGAIN, &(struct actor_text){"that has just returned it"});
    }
    buf_fini(&next);
    return err;
}

/* --- the stored flag -------------------------------------------------------------------------- */

static int set_flag_locked(struct replica *r, bool is_flagged)
{
    struct store *s = r->opts.store;
    int err;

    if (r->delegating.is_flagged == is_flagged)
        return 0;
    if (!is_flagged) /* a put that fails may be stored all the same */
        r->delegating.is_flagged = false;
    err = s->ops->state_put(s, STATE_DELEGATES, span_str(is_flagged ? "1" : ""));
    if (err == 0)
        r->delegating.is_flagged = is_flagged;
    return err;
}

/* Returns the time until that is worth another try. */
static uint64_t clear_flag_if_unused(struct replica *r, uint64_t for_us)
{
    struct delegating *d = &r->delegating;
    bool is_flagged;

    pthread_mutex_lock(&d->flag_lock);
    if (grants_counts(d->grants).n_held > 0 || is_in_grace(r))
        d->needed_us = replica_now_us(r);
    else if (replica_now_us(r) >= d->needed_us + for_us)
        (void)set_flag_locked(r, false); /* or else the next start takes longer */
    is_flagged = d->is_flagged;
    pthread_mutex_unlock(&d->flag_lock);
    return is_flagged ? for_us : BG_UNTIL_WOKEN;
}

void delegating_prepare_restart(struct replica *r)
{
    (void)clear_flag_if_unused(r, 0);
}

/* --- holders ---------------------------------------------------------------------------------- */

static int grant(struct replica_request *rq, const struct requester *by, struct claim claim)
{
    struct replica *r = rq->r;
    struct delegating *d = &r->delegating;
    uint64_t now_us = replica_now_us(r);
    int err;

    if (now_us < d->closed_until_us ||
        dir_uses_quiet_us(d->uses, claim.prefix, by->holder, now_us) < r->opts.quiet_us)
        return -EBUSY;
    pthread_mutex_lock(&d->flag_lock);
    d->needed_us = now_us;
    err = set_flag_locked(r, true);
    if (err == 0)
        err = grants_take(d->grants, by, claim, rq->m.key);
    pthread_mutex_unlock(&d->flag_lock);
    if (r->opts.on_grant != NULL)
        r->opts.on_grant(r->opts.on_damage_arg);
    if (err < 0)
        return err;
    promises_lock_all(r->promises); /* waits for the ACCEPTs that have passed their check */
    err = replica_settle_doubts(r);
    promises_unlock_all(r->promises);
    return err;
}

int replica_delegate(struct replica_request *rq, struct reply *out)
{
    struct grants *grants = rq->r->delegating.grants;
    struct requester by = requester_of(rq);
    struct cursor c = cursor_of(rq->m.claims);
    struct answer a = {.kind = ANS_DELEGATE};
    struct actor_text recaller = {""};
    uint8_t states[CLAIMS_MAX] = {CLAIM_ENDED};
    struct claim claim;
    size_t n = 0;

    if (by.holder == 0)
        return request_fail(rq, -EINVAL, "the request names no holder");
    if (is_in_grace(rq->r))
        return refuse_in_grace(rq, -EAGAIN);
    for (; claim_next(&c, &claim); n++) {
        int err = rq->m.claim == CLAIM_TAKE && cursor_left(&c) == 0 ? grant(rq, &by, claim) : 0;

        if (err < 0 && err != -EBUSY) /* no denial: the other nodes may do without this one */
            return request_fail(rq, -ECANCELED, "cannot delegate: %s", strerror(-err));
        if (rq->m.claim == CLAIM_RETURN)
            grants_return(grants, &by, claim, &recaller);
        else if (err == 0)
            states[n] = (uint8_t)grants_renew(grants, &by, claim);
    }
    a.states = span_of(states, n);
    a.text = span_str(recaller.text);
    return replica_answer(rq, (struct span){0}, &a, out);
}

/* Those who wait must not get in before a batch that the holder has committed is whole. */
uint64_t replica_expire_delegations(struct replica *r, settle_journal_fn *settle, void *arg)
{
    uint64_t delay_us = (uint64_t)(r->opts.self % EXPIRY_TURNS) * EXPIRY_STAGGER_US, due_us;
    struct buf journal = {0};
    uint64_t holder = grants_expire(r->delegating.grants, delay_us, &journal, &due_us);
    uint64_t pause_us;

    if (holder != 0) {
        settle(arg, buf_span(&journal), holder);
        grants_drop_expired(r->delegating.grants, holder, buf_span(&journal));
    }
    buf_fini(&journal);
    pause_us = clear_flag_if_unused(r, FLAG_KEPT_US);
    return due_us != UINT64_MAX ? due_us - min_u64(due_us, replica_now_us(r)) : pause_us;
}
