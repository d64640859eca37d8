/* replicas.c - compares each response of a replica with what its disk holds. */
#include "tests/whole/invariants/mirror.h"

#include "common/base/minmax.h"
#include "node/replica/present.h"
#include "node/replica/replica_impl.h"
#include "tests/whole/faults/triggers.h"
#include "tests/whole/sched/replaces.h"

#define QUIET_US (500 * VT_MS) /* by then a running node has counted a change of its disk */

static uint64_t arrival_us(const struct replica_request *rq)
{
    return (uint64_t)((int64_t)rq->arrived_us - vt_process()->machine->uptime_offset_us);
}

/* --- votes --- */

/* Only a late ACCEPT would reveal a forgotten promise, so this looks into the replica's table. */
static void check_promise_kept(unsigned node, const struct replica *r, const struct stored_key *k)
{
    struct ballot kept = promises_get(r->promises, promises_slot(k->name));
    struct ballot owed = k->copies[node].promised, lost = mirror.pasts[node].lost_promise;

    if (mirror.nodes[node].votes && !replica_recovering(r) && is_below(owed, lost))
        owed = lost;
    REQUIRE(CONSISTENT, !is_below(kept, owed), "node%u has forgotten its promise of %s for %s",
            node, show_ballot(owed), show_key(k));
}

static void note_promise(unsigned node, struct stored_key *k, struct ballot b,
                         struct ballot reported)
{
    struct stored_node *n = &mirror.nodes[node];
    struct version *v = version_at(k, b);

    REQUIRE(CONSISTENT, b.counter <= n->floor, "node%u promises %s above its stored floor: %s",
            node, show_ballot(b), show_key(k));
    n->highest_promise = max_u64(n->highest_promise, b.counter);
    if (is_below(k->copies[node].promised, b))
        k->copies[node].promised = b;
    if (v->promisers == 0)
        v->promised_us = vt_now();
    if (!(v->promisers & NODE_BIT(node)) || is_below(reported, v->reported[node]))
        v->reported[node] = reported;
    v->promisers |= NODE_BIT(node);
}

/* With up to four copies, a recovery needs all other replicas, so each must void the lost votes. */
static void check_incarnations(unsigned node, const struct replica_request *rq,
                               const struct stored_key *k, const struct answer *a)
{
    const struct layout *l = layout_at(0);

    if (newest_layout() != l || world.n_replicas > 4)
        return;
    for (unsigned peer = 0; peer < NODES_MAX; peer++) {
        const struct node_past *past = &mirror.pasts[peer];
        unsigned both = NODE_BIT(node) | NODE_BIT(peer);
        uint64_t named = 0;

        if (peer == node || past->recovered_us <= mirror.nodes[node].installed_us ||
            past->recovered_us >= arrival_us(rq) || (replicas_in(l, l->ring, k) & both) != both)
            continue;
        (void)answer_find_known(a, (uint32_t)layout_find(l, world.nodes[peer].machine->name),
                                &named);
        REQUIRE(CONSISTENT, named >= past->incarnation,
                "node%u does not name the new incarnation of node%u", node, peer);
    }
}

static void check_vote(unsigned node, const struct replica_request *rq, const struct answer *a)
{
    const struct message *m = &rq->m;
    struct stored_key *k = key_named(m->key);
    const struct version *v =
        version_at(k, m->kind == MSG_ACCEPT ? m->record.version : a->record.version);

    if (v != NULL && !is_transient(k))
        REQUIRE(DURABLE, v->acceptors & NODE_BIT(node),
                "node%u confirms %s before it has stored it: %s", node, show_ballot(v->ballot),
                show_key(k));
    if (m->kind == MSG_ACCEPT && record_is_tree(&m->record))
        blocks_end_lease(node, m->record.root);
    if (a->kind == ANS_PROMISE || a->promised)
        note_promise(node, k, m->ballot, a->record.version);
    check_promise_kept(node, rq->r, k);
    if (!(m->flags & (MSG_PEEK | MSG_RESTORE)))
        check_incarnations(node, rq, k, a);
}

/* --- blocks --- */

/* A pause between the sync and the response may outlast the lease. */
static void check_staged(unsigned node, const struct replica_request *rq)
{
    bool is_prompt = vt_now() < arrival_us(rq) + VT_S;
    struct block_list list;
    struct block b;

    if (block_list_open(request_body(rq), &list) < 0)
        violate(DURABLE, "node%u confirms a malformed list of blocks", node);
    while (is_prompt && block_list_next(&list, &b)) {
        REQUIRE(DURABLE, block_is_synced(node, b.ref), "node%u confirms blocks before their sync",
                node);
        blocks_note_staged(node, key_named(rq->m.key), b.ref, arrival_us(rq));
    }
}

static void note_held(unsigned node, const struct replica_request *rq, const struct answer *a)
{
    for (unsigned i = 0; i < a->states.len; i++)
        if (a->states.data[i] == BLOCK_PRESENT)
            blocks_note_lease(node, block_ref_at(rq->m.refs, i), arrival_us(rq));
}

/* --- cuts --- */

static void note_pause(unsigned node, const struct replica_request *rq)
{
    struct stored_node *n = &mirror.nodes[node];

    n->pause.cut = rq->m.cut;
    n->pause.epoch = rq->m.epoch;
    n->pause.broken_us = VT_NEVER;
    for (const struct stored_key *k = mirror.keys; k != NULL; k = k->next)
        if (k->class == KEY_JOURNAL && k->changed_us < arrival_us(rq) &&
            (owners_in(rq->layout, k) & NODE_BIT(node)))
            REQUIRE(SNAPSHOTS, !is_live(k->copies[node].held),
                    "node%u pauses for a cut amid the batch %s", node, show_key(k));
}

static void check_resume(unsigned node, const struct replica_request *rq)
{
    struct stored_node *n = &mirror.nodes[node];

    if (n->pause.cut != rq->m.cut)
        return;
    n->pause.cut = 0;
    if (rq->m.view != 0 && rq->m.epoch == n->pause.epoch)
        REQUIRE(SNAPSHOTS, n->pause.broken_us >= arrival_us(rq),
                "node%u confirms a pause in which it has stored a file", node);
}

/* --- counters --- */

static void audit_digests(unsigned node, const struct digests *d, const struct layout *l)
{
    uint64_t roots[NODES_MAX] = {0};

    for (const struct stored_key *k = mirror.keys; k != NULL; k = k->next) {
        const struct version *held = k->copies[node].held;
        unsigned replicas = held != NULL ? replicas_in(l, l->ring, k) : 0;

        for (unsigned peer = 0; (replicas & NODE_BIT(node)) && peer < NODES_MAX; peer++)
            if (replicas & NODE_BIT(peer))
                roots[peer] ^= digest_of_hash(k->link.hash, ballot_of(held));
    }
    for (unsigned peer = 0; peer < NODES_MAX; peer++)
        if (peer != node && (members_of(l) & NODE_BIT(peer)))
            REQUIRE(SELF_REPAIRING,
                    digests_root(d, (unsigned)layout_find(l, world.nodes[peer].machine->name)) ==
                        roots[peer],
                    "the digest of node%u for node%u does not match its records", node, peer);
}

static struct usage recount(unsigned node, const struct layout *l, struct span prefix)
{
    struct usage sum = {0};
    struct span subject;

    for (const struct stored_key *k = mirror.keys; k != NULL; k = k->next) {
        const struct version *held = k->copies[node].held;

        if (is_live(held) && usage_subject(k->name, &subject) && span_has_prefix(subject, prefix) &&
            (replicas_in(l, l->ring, k) & NODE_BIT(node))) {
            sum.bytes += usage_of(k->name, &held->rec).bytes;
            sum.keys += usage_of(k->name, &held->rec).keys;
        }
    }
    return sum;
}

static void audit_usage(unsigned node, struct quotas *q, const struct layout *l)
{
    struct usage_table share = {0};
    bool is_counted = quotas_get_share(q, quotas_serial(q), l->ring, (struct span){0}, &share);

    for (size_t i = 0; is_counted && i < share.n; i++) {
        const struct usage_row *row = &share.rows[i];
        struct usage stored = recount(node, l, row->prefix);

        REQUIRE(QUOTAS, row->used.bytes == stored.bytes && row->used.keys == stored.keys,
                "node%u counts %lld bytes in %lld keys, but stores %lld in %lld", node,
                (long long)row->used.bytes, (long long)row->used.keys, (long long)stored.bytes,
                (long long)stored.keys);
    }
    usage_table_fini(&share);
}

/* This walks all keys, but only once after each burst of changes. */
static void audit_if_quiet(unsigned node, struct replica *r)
{
    struct stored_node *n = &mirror.nodes[node];

    if (n->audited_us > n->changed_us || vt_now() < n->changed_us + QUIET_US ||
        episode_touches(&world.nodes[node].impaired, vt_now()) || replica_digests(r) == NULL ||
        replica_index_needed(r) || r->fresh != NULL || n->n_unreadable > 0)
        return;
    n->audited_us = vt_now();
    vt_forbid_preemption();
    audit_digests(node, replica_digests(r), replica_layout(r));
    audit_usage(node, replica_quotas(r), replica_layout(r));
    vt_allow_preemption();
}

/* --- all responses --- */

static void check_admitted(unsigned node, const struct replica_request *rq)
{
    const struct message *m = &rq->m;
    struct stored_node *n = &mirror.nodes[node];
    bool is_for_recovery = (m->flags & MSG_RESTORE) || m->kind == MSG_SHARDS ||
                           (m->kind == MSG_KEYS && m->node == rq->r->opts.self);

    REQUIRE(CONSISTENT, n->votes || is_for_recovery,
            "node%u serves a request of kind %u before it has recovered", node, m->kind);
    REQUIRE(CONSISTENT, m->deadline_ms == 0 || rq->arrived_us / 1000 <= m->deadline_ms,
            "node%u serves a request of kind %u that came after its deadline", node, m->kind);
    if (m->kind == MSG_FETCH || m->kind == MSG_HOLD || m->kind == MSG_SHARDS)
        return;
    REQUIRE(RESIZABLE, m->epoch <= n->epoch && m->epoch == rq->layout->epoch,
            "node%u has stored epoch %u, but serves epoch %u", node, n->epoch, m->epoch);
    n->served_epoch = (uint32_t)max_u64(n->served_epoch, m->epoch);
    if ((m->kind == MSG_DROP && !is_for_recovery) || (m->flags & MSG_DROPS))
        REQUIRE(RESIZABLE, layout_at(m->epoch)->phase == LAYOUT_STABLE,
                "node%u drops tombstones during a ring change", node);
}

static void check_response(unsigned node, const struct replica_request *rq, const struct answer *a)
{
    enum message_kind kind = rq->m.kind;

    check_admitted(node, rq);
    trigger_note("a response to a request of kind", kind);
    if (a->kind == ANS_PROMISE || (a->kind == ANS_STATE && !(rq->m.flags & MSG_SETTLE)) ||
        (a->kind == ANS_ACCEPTED && kind == MSG_ACCEPT))
        check_vote(node, rq, a);
    else if (a->kind == ANS_ACCEPTED && kind == MSG_STAGE)
        check_staged(node, rq);
    else if (kind == MSG_HOLD)
        note_held(node, rq, a);
    else if (kind == MSG_PAUSE)
        note_pause(node, rq);
    else if (kind == MSG_RESUME)
        check_resume(node, rq);
    else if (kind == MSG_DELEGATE)
        check_grant(node, &rq->m, a->states, arrival_us(rq));
}

/* This is the last step before any response is encoded. */
REPLACES(known_fill);
int __wrap_known_fill(const struct replica_request *rq, struct span key, struct answer *a,
                      struct buf *own)
{
    unsigned node = node_on(vt_process()->machine);
    int err = __real_known_fill(rq, key, a, own);

    if (a->kind == ANS_HELLO && a->phase_done) {
        check_phase_done(node, rq->m.epoch);
        check_no_older_delegation(rq);
    }
    if (a->kind == ANS_HELLO)
        audit_if_quiet(node, rq->r);
    else if (a->kind != ANS_ERROR && a->kind != ANS_LAYOUT)
        check_response(node, rq, a);
    return err;
}

static const struct message *message_behind(const struct present_put *put)
{
    return (const void *)((const char *)put->rec - offsetof(struct message, record));
}

/* The disk does not see the request behind a put, which stores.c needs. */
REPLACES(present_put_begin);
void __wrap_present_put_begin(struct replica *r, const struct present *before,
                              struct present_put *put)
{
    if (key_class_of(put->store.key) != KEY_TRASH) { /* which may have none */
        const struct message *m = message_behind(put);
        struct version *v = version_at(key_named(m->key), m->record.version);
        unsigned node = node_on(vt_process()->machine);

        v->requests[node].epoch = m->epoch;
        v->requests[node].restores = m->flags & MSG_RESTORE;
        note_put_begun(node, m);
    }
    __real_present_put_begin(r, before, put);
}

REPLACES(present_put_end);
void __wrap_present_put_end(struct replica *r, const struct present *before,
                            struct present_put *put)
{
    if (key_class_of(put->store.key) != KEY_TRASH)
        note_put_ended(node_on(vt_process()->machine), message_behind(put));
    __real_present_put_end(r, before, put);
}
