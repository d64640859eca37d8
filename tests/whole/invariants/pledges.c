/*
 * pledges.c - counts a block's holders after each change. A lost disk goes on counting as a *ghost*
 * until the cluster says that it has made up for the loss.
 */
#include "tests/whole/invariants/pledges.h"

#include <jansson.h>
#include <string.h>

#include "common/base/minmax.h"
#include "tests/whole/invariants/changes.h"
#include "tests/whole/invariants/mirror.h"
#include "tests/whole/machines/nodes.h"

#define SHELVES_MAX 64U
#define POLL_US (500 * VT_MS)
#define PROTECTION_LIMIT_US (500 * VT_S) /* after the faults; a ring change may take most of it */

/* The last is the present one. */
static const struct shelf *shelves[NODES_MAX][SHELVES_MAX];
static unsigned n_shelves[NODES_MAX], n_shelf_changes;
static unsigned n_proven; /* the holders that all shards have had; 0: those of the founders' ring */

void observe_shelf(const struct vt_machine *m, const struct shelf *shelf)
{
    unsigned node = node_on(m);

    assert(n_shelves[node] < SHELVES_MAX);
    shelves[node][n_shelves[node]++] = shelf;
    n_shelf_changes++;
}

static const struct shelf *present_shelf(unsigned node)
{
    return shelves[node][n_shelves[node] - 1];
}

static unsigned count_holders(struct block_ref ref)
{
    unsigned n = 0;

    for (unsigned node = 0; node < NODES_MAX; node++) {
        bool holds = false;

        for (unsigned i = 0; i < n_shelves[node]; i++)
            holds |= shelf_flags(shelves[node][i], ref) & IS_PLEDGED;
        n += holds;
    }
    return n;
}

static unsigned holders_needed(void)
{
    n_proven =
        (unsigned)min_u64(n_proven != 0 ? n_proven : world.n_replicas, world.ring.n_replicas);
    return n_proven;
}

static void check_block(unsigned user, struct block_ref ref)
{
    unsigned n = count_holders(ref);

    REQUIRE(DURABLE, n >= holders_needed(), "node%u uses a shard of a block with %u holders", user,
            n);
}

/* An old disk has shards that it will drop before it votes, and nobody asks a removed node. */
static bool relies_on_shards(unsigned node, const struct layout *l)
{
    const struct node *n = &world.nodes[node];

    return n_shelves[node] > 0 && n->age == DISK_LATEST && layout_find(l, n->machine->name) >= 0;
}

static const struct layout *installed_layout(void)
{
    uint32_t epoch = 0;

    for (unsigned node = 0; node < NODES_MAX; node++)
        epoch = (uint32_t)max_u64(epoch, mirror.nodes[node].epoch);
    return layout_at(epoch);
}

void observe_pledge(const struct vt_machine *, struct block_ref ref)
{
    for (unsigned node = 0; world.has_parity && node < NODES_MAX; node++)
        if (relies_on_shards(node, installed_layout()) &&
            shelf_flags(present_shelf(node), ref) == (IS_PLEDGED | IS_SHARD))
            check_block(node, ref);
}

void pledges_check_node(const struct node *n)
{
    unsigned node = (unsigned)(n - world.nodes);
    struct block_ref ref = BLOCK_HOLE;

    vt_forbid_preemption();
    while (layout_find(installed_layout(), n->machine->name) >= 0 &&
           shelf_list_shards(present_shelf(node), ref, &ref, 1) == 1)
        check_block(node, ref);
    vt_allow_preemption();
}

static void check_all(void)
{
    for (unsigned node = 0; node < NODES_MAX; node++)
        if (relies_on_shards(node, installed_layout()))
            pledges_check_node(&world.nodes[node]);
}

void pledges_check_removal(const struct layout *before, const struct layout *l, uint64_t since_us)
{
    /* The cleanup does not wait for a node that has fallen silent. */
    for (const struct node *n = world.nodes; n < world.nodes + NODES_MAX; n++)
        if (n->role == NODE_MEMBER && layout_find(l, n->machine->name) >= 0 &&
            episode_touches(&n->impaired, since_us))
            return;
    for (unsigned node = 0; node < NODES_MAX; node++)
        if (n_shelves[node] > 0 && layout_find(before, world.nodes[node].machine->name) >= 0 &&
            layout_find(l, world.nodes[node].machine->name) < 0)
            n_shelves[node] = 0;
    if (world.has_parity && layout_n_members(l) < layout_n_members(before))
        check_all();
}

/* --- after a loss --- */

static bool is_reported_protected(void)
{
    const json_t *node;
    struct span said;
    json_t *root;
    bool is_protected;
    size_t i;

    (void)kvctl(&said, "--json status");
    root = json_loadb((const char *)said.data, said.len, 0, nullptr);
    is_protected = json_is_false(json_object_get(json_object_get(root, "parity"), "unprotected"));
    json_array_foreach(json_object_get(root, "nodes"), i, node) is_protected &=
        strcmp(json_string_value(json_object_get(node, "state")), "up") == 0;
    json_decref(root);
    return is_protected;
}

static bool is_only_loser(const struct node *n)
{
    for (const struct node *other = world.nodes; other < world.nodes + NODES_MAX; other++)
        if (other->n_losses > (other == n ? 1U : 0U))
            return false;
    return true;
}

static void lay_ghosts(const struct layout *l)
{
    for (unsigned node = 0; node < NODES_MAX; node++) {
        if (n_shelves[node] == 0 || world.nodes[node].role == NODE_WAITING)
            continue;
        shelves[node][0] = present_shelf(node);
        n_shelves[node] = world.nodes[node].role != NODE_RETIRED;
    }
    if (l->phase == LAYOUT_STABLE)
        n_proven = ring_n_replicas(l->ring);
}

void pledges_await_protection(const struct node *n)
{
    uint64_t since_us = vt_now();
    unsigned n_changes;
    uint32_t epoch;

    if (!world.has_parity)
        return;
    for (;; vt_sleep(POLL_US)) {
        n_changes = n_shelf_changes;
        epoch = installed_layout()->epoch;
        if (is_reported_protected() && n_changes == n_shelf_changes &&
            epoch == installed_layout()->epoch)
            break;
        if (world.phase == PHASE_FAULTS)
            since_us = vt_now();
        REQUIRE(SELF_REPAIRING, vt_now() < since_us + PROTECTION_LIMIT_US,
                "shards stay unprotected");
    }
    if (!is_only_loser(n))
        return;
    lay_ghosts(installed_layout());
    check_all();
}
