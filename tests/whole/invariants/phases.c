/*
 * phases.c - rules 6 and 7 of membership.md, for each single node. The check of quorums would miss
 * one node's false report as long as the others have done their part.
 */
#include "tests/whole/invariants/mirror.h"

#include "tests/whole/report/tally.h"

/* Later versions are their writers' task, who need a majority of both rings. */
static const struct version *chosen_before_epoch(const struct stored_key *k, uint32_t epoch)
{
    const struct version *v = k->chosen;

    while (v != NULL && v->ballot.epoch >= epoch)
        v = v->chosen_before;
    return v;
}

unsigned holders_of(const struct stored_key *k, const struct version *v)
{
    bool is_dropped = v != NULL && !is_live(v) && !is_older(k->purged, v);
    unsigned nodes = 0;

    for (unsigned node = 0; node < NODES_MAX; node++) {
        const struct version *held = k->copies[node].held;

        /* Each attempt of a snapshot stores the same copy, under another ballot. */
        if (!is_older(held, v) || (is_dropped && !is_live(held)) ||
            (k->class == KEY_SNAPSHOT && held != NULL))
            nodes |= NODE_BIT(node);
    }
    return nodes;
}

/*
 * operating.md, A full disk: "writes succeed with two copies". So a full node may skip the keys
 * that it had before. The check of quorums covers those.
 */
static bool may_skip(unsigned node, const struct layout *l, const struct stored_key *k)
{
    return (replicas_in(l, l->ring, k) & NODE_BIT(node)) &&
           episode_touches(&world.nodes[node].full,
                           earlier_by(epoch_begun_us(l->epoch), FULL_AFTERMATH_US));
}

static void check_copied(unsigned node, const struct layout *l, const struct stored_key *k)
{
    unsigned old = replicas_in(l, l->ring, k), target = replicas_in(l, l->target, k);
    const struct version *due = chosen_before_epoch(k, l->epoch), *held = k->copies[node].held;

    if (!(target & NODE_BIT(node)) || target == old || may_skip(node, l, k))
        return;
    REQUIRE(RESIZABLE, holders_of(k, due) & NODE_BIT(node),
            "node%u reports the move of epoch %u as done, but lacks %s of %s", node, l->epoch,
            show_ballot(ballot_of(due)), show_key(k));
    if (is_live(held) && held->ballot.epoch < l->epoch && k->class != KEY_SNAPSHOT)
        REQUIRE(RESIZABLE, held == due || is_majority(held->acceptors, old),
                "node%u reports the move of epoch %u as done, but keeps a minority's record of %s",
                node, l->epoch, show_key(k));
}

static void check_erased(unsigned node, const struct layout *l, const struct stored_key *k)
{
    if (!(owners_in(l, k) & NODE_BIT(node)))
        REQUIRE(RESIZABLE, k->copies[node].held == NULL,
                "node%u reports the cleanup of epoch %u as done, but has %s", node, l->epoch,
                show_key(k));
}

void check_phase_done(unsigned node, uint32_t epoch)
{
    struct stored_node *n = &mirror.nodes[node];
    const struct layout *l = layout_at(n->epoch);

    if (epoch != n->epoch || epoch == n->done_epoch)
        return;
    n->done_epoch = epoch;
    tally_add(TOPIC_WORLD, "a node that reports a move as done", l->phase == LAYOUT_MOVING);
    for (const struct stored_key *k = mirror.keys; k != NULL; k = k->next) {
        if (l->phase == LAYOUT_MOVING && !is_transient(k))
            check_copied(node, l, k);
        else if (l->phase == LAYOUT_CLEANUP && !is_transient(k))
            check_erased(node, l, k);
    }
}
