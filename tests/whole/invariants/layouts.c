/* layouts.c - the layout of each epoch, its quorums, and the rules for entering the next. */
#include "tests/whole/invariants/mirror.h"
#include "tests/whole/invariants/pledges.h"

#include <stdlib.h>
#include <string.h>

#include "common/ring/config.h"

#define EPOCHS_MAX 128U

static struct epoch {
    const struct layout *layout; /* NULL: no node has stored it */
    struct buf encoded;
    uint64_t begun_us;
} epochs[EPOCHS_MAX];
static uint32_t newest;

/* The file is first needed long before a ring change rewrites it. */
static const struct layout *load_founding_layout(void)
{
    struct config *config;
    struct err why;

    if (config_load(CONFIG_FILE, &config, &why) < 0)
        vt_fail("%s", why.msg);
    return config->layout;
}

const struct layout *layout_at(uint32_t epoch)
{
    assert(epoch < EPOCHS_MAX);
    if (epochs[0].layout == NULL)
        epochs[0].layout = load_founding_layout();
    return epochs[epoch].layout;
}

const struct layout *newest_layout(void)
{
    return layout_at(newest);
}

uint64_t epoch_begun_us(uint32_t epoch)
{
    return epochs[epoch].begun_us;
}

/* --- quorums --- */

static unsigned node_numbered(const struct layout *l, unsigned number)
{
    return (unsigned)(l->nodes[number].id[strlen("node")] - '0');
}

unsigned members_of(const struct layout *l)
{
    unsigned nodes = 0;

    for (unsigned i = 0; i < l->n_nodes; i++)
        if (l->nodes[i].state != MEMBER_REMOVED)
            nodes |= NODE_BIT(node_numbered(l, i));
    return nodes;
}

unsigned replicas_in(const struct layout *l, const struct ring *ring, const struct stored_key *k)
{
    const unsigned *numbers = ring_replicas(ring, k->name);
    unsigned nodes = 0;

    for (unsigned i = 0; i < ring_n_replicas(ring); i++)
        nodes |= NODE_BIT(node_numbered(l, numbers[i]));
    if ((unsigned)__builtin_popcount(nodes) != ring_n_replicas(ring))
        violate(DURABLE, "epoch %u places two copies of a key on one node", l->epoch);
    return nodes;
}

unsigned owners_in(const struct layout *l, const struct stored_key *k)
{
    return replicas_in(l, l->ring, k) |
           (l->phase == LAYOUT_MOVING ? replicas_in(l, l->target, k) : 0);
}

bool is_majority(unsigned nodes, unsigned of)
{
    return __builtin_popcount(nodes & of) > __builtin_popcount(~nodes & of);
}

bool is_quorum(unsigned nodes, const struct layout *l, const struct stored_key *k)
{
    if (l == NULL || !is_majority(nodes, replicas_in(l, l->ring, k)))
        return false;
    return l->phase != LAYOUT_MOVING || span_eq(k->name, LAYOUT_KEY) ||
           is_majority(nodes, replicas_in(l, l->target, k));
}

/* --- a new epoch --- */

static void check_joined(const struct layout *l)
{
    for (unsigned i = 0; i < l->n_nodes; i++)
        if (l->nodes[i].state == MEMBER_JOINING)
            REQUIRE(RESIZABLE, mirror.pasts[node_numbered(l, i)].incarnation != 0,
                    "keys move before %s votes", l->nodes[i].id);
}

static void check_cleaned(const struct layout *l)
{
    for (const struct stored_key *k = mirror.keys; k != NULL; k = k->next) {
        unsigned others = is_transient(k) ? 0 : members_of(l) & ~owners_in(l, k);

        for (unsigned node = 0; node < NODES_MAX; node++)
            if (others & NODE_BIT(node))
                REQUIRE(RESIZABLE, k->copies[node].held == NULL,
                        "the cleanup ends before node%u has erased %s", node, show_key(k));
    }
}

static void enter_epoch(const struct layout *l)
{
    const struct layout *before = newest_layout();

    REQUIRE(RESIZABLE, l->epoch == newest + 1, "epoch %u follows epoch %u", l->epoch, newest);
    REQUIRE(RESIZABLE,
            ring_fingerprint(l->ring) == ring_fingerprint(before->ring) ||
                before->phase == LAYOUT_MOVING,
            "epoch %u has a new ring, to which no keys have moved", l->epoch);
    newest = l->epoch;
    if (l->phase == LAYOUT_MOVING)
        check_joined(l);
    else if (l->phase == LAYOUT_STABLE)
        check_cleaned(l);
    if (l->phase == LAYOUT_STABLE && before->phase == LAYOUT_CLEANUP)
        pledges_check_removal(before, l, epochs[before->epoch].begun_us);
    review_all_keys();
}

void layouts_note_stored(unsigned node, struct span encoded)
{
    struct layout *l;
    struct epoch *e;
    struct err why;

    REQUIRE(RESIZABLE, layout_decode(encoded, &l, &why) == 0, "node%u stores a bad layout: %s",
            node, why.msg);
    REQUIRE(RESIZABLE, l->epoch >= mirror.nodes[node].epoch, "node%u goes back to epoch %u", node,
            l->epoch);
    mirror.nodes[node].epoch = l->epoch;
    e = &epochs[l->epoch];
    if (layout_at(l->epoch) == NULL) {
        e->layout = l;
        e->begun_us = vt_now();
        buf_add_span(&e->encoded, encoded);
        enter_epoch(l);
        return;
    }
    REQUIRE(RESIZABLE, span_eq(buf_span(&e->encoded), encoded), "epoch %u has two layouts",
            l->epoch);
    layout_free(l);
}
