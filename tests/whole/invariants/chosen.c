/*
 * chosen.c - the main invariant: every quorum that could now form yields the newest chosen version
 * of a key, or one that derives from it. blocks.c adds that whoever has a record has its value.
 *
 * A version counts as chosen once a quorum's disks hold it together, or anybody relies on it.
 * Nodes that are down count too, since they may return.
 */
#include "tests/whole/invariants/mirror.h"

#include "common/proto/snapshot/catalog.h"

static struct catalog catalog; /* the chosen one */

bool is_transient(const struct stored_key *k)
{
    if (k->class != KEY_SNAPSHOT)
        return k->class == KEY_TRASH || span_eq(k->name, LAYOUT_KEY);
    return key_number(k->name) <= catalog.last_number &&
           catalog_find_number(&catalog, key_number(k->name)) == NULL;
}

/* --- no quorum misses it --- */

/* Once a tombstone is being dropped, the absence of a record stands for it. */
static bool derives_from_chosen(const struct stored_key *k, const struct version *v)
{
    if (k->class == KEY_SNAPSHOT) /* each attempt stores the same copy, without a PREPARE */
        return v != NULL;
    while (is_older(k->chosen, v))
        v = v->parent;
    return v == k->chosen ||
           (!is_live(v) && !is_live(k->chosen) && !is_older(k->purged, k->chosen));
}

static unsigned nodes_up_to(uint32_t epoch)
{
    unsigned nodes = 0;

    for (unsigned node = 0; node < NODES_MAX; node++)
        if (mirror.nodes[node].epoch <= epoch && world.nodes[node].role != NODE_RETIRED)
            nodes |= NODE_BIT(node);
    return nodes;
}

static void check_quorums(const struct stored_key *k)
{
    const struct layout *l = newest_layout();
    unsigned lacking = 0;

    for (unsigned node = 0; node < NODES_MAX; node++) {
        const struct version *held = k->copies[node].held;

        if (!mirror.nodes[node].votes || derives_from_chosen(k, held))
            continue;
        lacking |= NODE_BIT(node);
        if (is_older(k->chosen, held) && (owners_in(l, k) & NODE_BIT(node)))
            violate(DURABLE, "node%u has a record that undoes the chosen one of %s", node,
                    show_key(k));
    }
    /* A move may end with either ring. */
    REQUIRE(DURABLE, !is_majority(lacking, replicas_in(l, l->ring, k)),
            "a majority in epoch %u lacks %s", l->epoch, show_key(k));
    if (l->phase == LAYOUT_MOVING && k->chosen->ballot.epoch == l->epoch)
        REQUIRE(RESIZABLE, !is_majority(lacking, replicas_in(l, l->target, k)),
                "a majority of the new ring lacks %s", show_key(k));
    for (uint32_t epoch = l->epoch; epoch-- > 0 && (lacking &= nodes_up_to(epoch)) != 0;)
        REQUIRE(RESIZABLE, !is_quorum(lacking, layout_at(epoch), k),
                "a quorum can still form in epoch %u, and lacks %s", epoch, show_key(k));
}

static void check_no_revival(const struct stored_key *k)
{
    for (unsigned node = 0; node < NODES_MAX; node++) {
        const struct version *held = k->copies[node].held;

        if (is_live(held) && mirror.nodes[node].votes &&
            (members_of(newest_layout()) & NODE_BIT(node)))
            REQUIRE(DURABLE, !is_older(held, k->purged),
                    "the tombstone %s was dropped, but node%u has an older value of %s",
                    show_ballot(k->purged->ballot), node, show_key(k));
    }
}

/* --- choosing --- */

/* Completing a snapshot acknowledges all its copies. */
static void adopt_catalog(const struct version *v)
{
    catalog_fini(&catalog);
    REQUIRE(SNAPSHOTS, catalog_decode(v->value, &catalog) == 0, "a malformed catalog is chosen");
    for (struct stored_key *k = mirror.keys; k != NULL; k = k->next) {
        const struct snap *s =
            k->class == KEY_SNAPSHOT ? catalog_find_number(&catalog, key_number(k->name)) : NULL;

        for (unsigned node = 0; s != NULL && s->state == SNAP_COMPLETE && node < NODES_MAX;
             node++) {
            if (k->chosen == NULL && is_live(k->copies[node].held)) {
                k->chosen = k->copies[node].held;
                check_quorums(k);
            }
        }
    }
}

static void take_effect(struct version *v)
{
    if (!is_older(v->key->chosen, v))
        return;
    if (v->parent != NULL)
        take_effect(v->parent);
    REQUIRE(ATOMIC, v->effect != EFFECT_DENIED,
            "the write %s takes effect after it has failed for certain: %s", show_ballot(v->ballot),
            show_key(v->key));
    v->effect = EFFECT_TAKEN;
    check_effect(v);
}

static void choose(struct version *v)
{
    struct stored_key *k = v->key;

    REQUIRE(DURABLE, derives_from_chosen(k, v), "%s is chosen, but builds on %s of %s",
            show_ballot(v->ballot), show_ballot(ballot_of(v->parent)), show_key(k));
    take_effect(v);
    v->chosen_before = k->chosen;
    k->chosen = v;
    k->changed_us = vt_now();
    if (k->class == KEY_CATALOG)
        adopt_catalog(v);
}

/* In a later epoch than its own, the old ring's majority will do. */
static bool had_quorum(const struct version *v)
{
    bool had = is_quorum(v->acceptors, layout_at(v->ballot.epoch), v->key);

    for (uint32_t epoch = v->ballot.epoch + 1; !had && epoch <= newest_layout()->epoch; epoch++)
        had = is_majority(v->acceptors,
                          replicas_in(layout_at(epoch), layout_at(epoch)->ring, v->key));
    return had;
}

void rely_on(struct version *v, const char *how)
{
    struct stored_key *k = v->key;

    if (v == k->chosen || (k->class == KEY_SNAPSHOT && is_transient(k)))
        return;
    REQUIRE(DURABLE, had_quorum(v), "%s %s, which no quorum has stored, of %s", how,
            show_ballot(v->ballot), show_key(k));
    if (is_transient(k))
        return;
    if (is_older(k->chosen, v)) {
        choose(v);
        check_quorums(k);
    }
    REQUIRE(DURABLE,
            v->effect == EFFECT_TAKEN || k->class == KEY_SNAPSHOT ||
                (!is_live(v) && !is_older(k->purged, v)),
            "%s %s, on which later versions do not build, of %s", how, show_ballot(v->ballot),
            show_key(k));
}

static bool is_held_by_quorum(const struct version *v)
{
    unsigned holders = 0;

    for (unsigned node = 0; node < NODES_MAX; node++)
        if (mirror.nodes[node].votes && v->key->copies[node].held == v)
            holders |= NODE_BIT(node);
    return v->ballot.epoch == newest_layout()->epoch && is_quorum(holders, newest_layout(), v->key);
}

void review_key(struct stored_key *k)
{
    if (is_transient(k))
        return;
    for (const struct key_copy *c = k->copies; c < k->copies + NODES_MAX; c++)
        if (is_older(k->chosen, c->held) && is_held_by_quorum(c->held))
            choose(c->held);
    if (k->chosen != NULL)
        check_quorums(k);
    if (k->purged != NULL)
        check_no_revival(k);
}

void review_all_keys(void)
{
    for (struct stored_key *k = mirror.keys; k != NULL; k = k->next)
        review_key(k);
}
