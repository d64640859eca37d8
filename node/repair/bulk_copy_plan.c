/*
 * bulk_copy_plan.c - RESTORE ignores promises, so only a chosen version may be copied: one that a
 * majority of the key's replicas names. During a move these are the replicas in the old ring.
 * Only a recovery that has sent a fencing PREPARE may copy the newest version instead.
 */
#include "node/repair/bulk_copy_plan.h"

#include "common/base/minmax.h"
#include "common/ring/move.h"
#include "node/store/lending.h"

#define NO_SOURCE UINT32_MAX

static const struct key_plan keep = {.action = KEY_KEEP};

static bool is_damaged(const struct entry *e)
{
    return e->flags & ENTRY_DAMAGED;
}

static bool is_newer(const struct entry *a, const struct entry *b)
{
    return ballot_cmp(a->version, b->version) > 0;
}

/* Counts the key's replicas among the first n sources; with `like`, those with that version. */
static unsigned count_replicas(const struct ring *ring, const struct listed_key *k, unsigned n,
                               const struct entry *like)
{
    unsigned count = 0;

    for (unsigned i = 0; i < n; i++) {
        const struct entry *e = &k->entries[i];

        if (like == NULL || (!is_damaged(e) && ballot_cmp(e->version, like->version) == 0))
            count += ring_is_replica(ring, k->key, k->sources[i].node);
    }
    return count;
}

/* Returns the peer with the newest record, or NO_SOURCE if none lists the key. */
static unsigned newest_source(const struct listed_key *k)
{
    unsigned best = NO_SOURCE;

    for (unsigned i = 0; i < k->n_peers; i++)
        if (k->entries[i].key.len > 0 &&
            (best == NO_SOURCE || is_newer(&k->entries[i], &k->entries[best])))
            best = i;
    return best;
}

/* Returns a source with a chosen record, or NO_SOURCE. Different nodes prefer different sources. */
static unsigned chosen_source(const struct bulk_copy_opts *o, const struct listed_key *k)
{
    const struct ring *ring = o->layout->ring;
    unsigned n = k->n_peers + 1;

    for (unsigned turn = 0; turn < n; turn++) {
        unsigned i = (o->part->opts->self + turn) % n;

        if (!ballot_is_none(k->entries[i].version) &&
            count_replicas(ring, k, n, &k->entries[i]) >= ring_majority(ring))
            return i;
    }
    return NO_SOURCE;
}

static uint64_t data_len(const struct entry *e)
{
    return e->size - min_u64(e->hole_len, e->size);
}

/* A value that was only patched shares most of its blocks with this node's version. */
static uint64_t room_needed(const struct listed_key *k, const struct entry *e)
{
    const struct entry *own = &k->entries[k->n_peers];
    uint64_t len = data_len(e);

    if (lending_favors(k->key))
        return 0;
    if (!entry_may_be_tree(e) || e->generation != own->generation)
        return len;
    return max_u64(len - min_u64(len, data_len(own)), min_u64(len, BLOCK_LEN_MAX));
}

static struct key_plan copy(const struct listed_key *k, unsigned source, enum rescue_way way)
{
    const struct entry *e = &k->entries[source];

    return (struct key_plan){
        .action = KEY_COPY,
        .rescue = {way, k->sources[source].node, e->version, repair_planned_size(e),
                   entry_may_be_tree(e)},
        .n_bytes = data_len(e),
        .n_new_bytes = room_needed(k, e),
    };
}

/* --- recovery --------------------------------------------------------------------------------- */

/* Returns how many other replicas stand in for a majority while this node does not vote. */
static unsigned peers_needed(const struct bulk_copy_opts *o, const struct ring *ring,
                             struct span key)
{
    unsigned n_peers = ring_n_replicas(ring) - ring_is_replica(ring, key, o->part->opts->self);

    return (unsigned)min_u64(ring_majority(ring), n_peers);
}

static bool quorum_needs_self(const struct bulk_copy_opts *o, const struct ring *ring,
                              struct span key)
{
    return ring != NULL && peers_needed(o, ring, key) < ring_majority(ring);
}

static enum rescue_way recovery_way(const struct bulk_copy_opts *o, struct span key,
                                    unsigned *source)
{
    unsigned needed = peers_needed(o, o->layout->ring, key);
    unsigned n_voting = census_count_whole(o->census, key, source);

    if (n_voting < needed)
        return n_voting > 0 && o->part->opts->reinstate ? RESCUE_NEWEST : RESCUE_NOBODY;
    if (quorum_needs_self(o, o->layout->ring, key))
        return needed > 0 ? RESCUE_NEWEST : RESCUE_FENCE;
    return quorum_needs_self(o, o->layout->next, key) ? RESCUE_FENCE : RESCUE_SETTLE;
}

/* A fencing PREPARE must reach every other replica. */
static bool can_fence(const struct bulk_copy_opts *o, struct span key)
{
    const struct ring *ring = o->layout->ring;
    unsigned first, n_others = ring_n_replicas(ring) - ring_is_replica(ring, key, o->census->self);

    return n_others >= ring_majority(ring) &&
           census_count_whole(o->census, key, &first) == n_others;
}

/* True if a READ could not settle the key, by what the peers that lack `top` report. */
static bool peer_lacks_room(const struct bulk_copy_opts *o, const struct listed_key *k,
                            const struct entry *top)
{
    for (unsigned i = 0; i < k->n_peers; i++) {
        unsigned node = k->sources[i].node;
        struct health_info peer;

        if (!is_newer(top, &k->entries[i]) || !layout_is_replica(o->layout, k->key, node))
            continue;
        peer = health_get(client_health(o->part->opts->client), node);
        if (o->part->peers[node].full || (peer.disk_total > 0 && peer.disk_room <= data_len(top)))
            return true;
    }
    return false;
}

/* True if this node's record may be one that the cluster has overwritten or deleted since. */
static bool is_suspect(const struct bulk_copy_opts *o, const struct listed_key *k)
{
    const struct repair_opts *opts = o->part->opts;

    return k->entries[k->n_peers].key.len > 0 && replica_was_reverted(opts->replica) &&
           !opts->accept_data_loss && peers_needed(o, o->layout->ring, k->key) > 0;
}

static bool peers_are_majority(const struct ring *ring, const struct listed_key *k,
                               const struct entry *like)
{
    return ring == NULL || count_replicas(ring, k, k->n_peers, like) >= ring_majority(ring);
}

/*
 * A new key that was chosen without this node is left to catching up: if new keys came faster than
 * they are copied, the recovery would never end.
 */
static bool can_wait(const struct bulk_copy_opts *o, const struct listed_key *k,
                     const struct entry *top)
{
    return k->is_new && k->entries[k->n_peers].key.len == 0 &&
           peers_are_majority(o->layout->ring, k, top) &&
           peers_are_majority(o->layout->next, k, top);
}

static struct key_plan plan_copy(const struct bulk_copy_opts *o, const struct listed_key *k)
{
    const struct ring *ring = o->layout->ring;
    const struct entry *own = &k->entries[k->n_peers], *top;
    unsigned best = newest_source(k), needed = peers_needed(o, ring, k->key);
    struct key_plan plan;

    if (best == NO_SOURCE || can_wait(o, k, &k->entries[best]))
        return keep;
    top = &k->entries[best];
    if (needed > 0 && !is_damaged(top) && count_replicas(ring, k, k->n_peers, top) >= needed) {
        /* The record of a tree may have outlived some of its blocks. */
        bool here = ballot_cmp(own->version, top->version) == 0 && !entry_may_be_tree(own);

        return here ? keep : copy(k, best, RESCUE_PINNED);
    }
    /* Too few peers are listed only if the operator has accepted that. */
    plan = copy(k, best, RESCUE_NEWEST);
    if (count_replicas(ring, k, k->n_peers, NULL) >= needed)
        plan.rescue.way = recovery_way(o, k->key, &plan.rescue.source);
    if (plan.rescue.way == RESCUE_SETTLE && can_fence(o, k->key) && peer_lacks_room(o, k, top))
        plan.rescue.way = RESCUE_FENCE;
    return plan;
}

static struct key_plan plan_recovery(const struct bulk_copy_opts *o, const struct listed_key *k)
{
    struct key_plan plan = plan_copy(o, k);

    if (!is_suspect(o, k))
        return plan;
    if (newest_source(k) == NO_SOURCE) {
        plan = (struct key_plan){.action = KEY_COPY};
        plan.rescue.way = recovery_way(o, k->key, &plan.rescue.source);
    }
    plan.suspect = &k->entries[k->n_peers];
    return plan;
}

/* --- voting nodes ----------------------------------------------------------------------------- */

static struct key_plan plan_migration(const struct bulk_copy_opts *o, const struct listed_key *k)
{
    const struct entry *own = &k->entries[k->n_peers];
    unsigned source;

    if (!move_concerns(o->layout, k->key, o->part->opts->self))
        return keep;
    source = chosen_source(o, k);
    if (source != NO_SOURCE && is_newer(&k->entries[source], own))
        return copy(k, source, RESCUE_PINNED);
    if (source != NO_SOURCE && !is_newer(own, &k->entries[source]))
        return keep;
    /* A write of this epoch was prepared in both rings, so it builds on all earlier ones. */
    if (own->version.epoch == o->layout->epoch)
        return keep;
    source = newest_source(k);
    return copy(k, source != NO_SOURCE ? source : k->n_peers, RESCUE_SETTLE);
}

static struct key_plan plan_catch_up(const struct bulk_copy_opts *o, const struct listed_key *k)
{
    const struct entry *own = &k->entries[k->n_peers];
    unsigned source = chosen_source(o, k);

    if (source != NO_SOURCE && repair_is_behind(o->part, own, &k->entries[source]))
        return copy(k, source, RESCUE_PINNED);
    for (unsigned i = 0; i < k->n_peers; i++)
        if (k->sources[i].node == o->peer && repair_is_behind(o->part, own, &k->entries[i]))
            return (struct key_plan){.action = KEY_UNDECIDED,
                                     .rescue.size = repair_planned_size(&k->entries[i]),
                                     .n_new_bytes = room_needed(k, &k->entries[i])};
    return keep;
}

/* An entry of the trash never changes, and may have begun with one copy. So any copy will do. */
static struct key_plan plan_entry(const struct bulk_copy_opts *o, const struct listed_key *k)
{
    unsigned source = newest_source(k);

    if (source == NO_SOURCE ||
        !repair_is_behind(o->part, &k->entries[k->n_peers], &k->entries[source]) ||
        (o->purpose == COPY_MIGRATION && !move_concerns(o->layout, k->key, o->part->opts->self)))
        return keep;
    return copy(k, source, RESCUE_NEWEST);
}

struct key_plan bulk_copy_plan(const struct bulk_copy_opts *o, const struct listed_key *k)
{
    if (key_class_of(k->key) == KEY_TRASH)
        return plan_entry(o, k);
    if (o->purpose == COPY_RECOVERY)
        return plan_recovery(o, k);
    return o->purpose == COPY_MIGRATION ? plan_migration(o, k) : plan_catch_up(o, k);
}

void bulk_copy_plan_retry(const struct bulk_copy_opts *o, struct span key, unsigned tries,
                          struct rescue_plan *plan)
{
    if (key_class_of(key) == KEY_TRASH)
        return;
    if (o->purpose != COPY_RECOVERY)
        plan->way = RESCUE_SETTLE;
    else if (plan->way == RESCUE_SETTLE && can_fence(o, key)) /* a peer may be unable to store */
        plan->way = RESCUE_FENCE;
    else if (tries >= STUCK_TRIES && o->part->opts->accept_data_loss)
        plan->way = RESCUE_SEARCH;
    else
        plan->way = recovery_way(o, key, &plan->source);
}
