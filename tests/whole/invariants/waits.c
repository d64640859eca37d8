/* waits.c - after `kvctl wait repaired`, a node holds all that was chosen before the call. */
#include "tests/whole/invariants/mirror.h"

#include "tests/whole/invariants/findings.h"
#include "tests/whole/machines/nodes.h"
#include "tests/whole/report/tally.h"
#include "tests/whole/workloads/program.h"

/* A node without a record is not sent a tombstone that is old enough to be dropped. */
static unsigned spared(const struct stored_key *k)
{
    unsigned nodes = 0;

    if (k->awaited == NULL || is_live(k->awaited) || world.tombstone_age_s == 0 ||
        vt_now() < k->awaited->proposed_us + world.tombstone_age_s * VT_S)
        return 0;
    for (unsigned node = 0; node < NODES_MAX; node++)
        nodes |= k->copies[node].held == NULL ? NODE_BIT(node) : 0;
    return nodes;
}

static unsigned lacking(const struct stored_key *k)
{
    if (is_transient(k))
        return 0;
    return owners_in(newest_layout(), k) & ~holders_of(k, k->awaited) & ~spared(k);
}

void check_wait_for_repair(void)
{
    unsigned node = (unsigned)draw_between(0, NODES_MAX - 1), lagging = 0, listed = ~0U;
    struct key option = key_of("%s", "");

    for (struct stored_key *k = mirror.keys; k != NULL; k = k->next) {
        k->awaited = k->chosen;
        lagging |= lacking(k);
    }
    for (unsigned i = 0; i < NODES_MAX && !(lagging & NODE_BIT(node)); i++)
        node = (node + 1) % NODES_MAX;
    if (lagging != 0 && chance(500)) {
        listed = NODE_BIT(node);
        option = key_of(" --nodes %s", world.nodes[node].machine->name);
    }
    /* Programs may still write, and disks may still be full. */
    if (kvctl(NULL, "wait repaired --timeout 20%s", option.text) != 0)
        return;
    tally_add(TOPIC_CHECK, "kvctl waits for a node that lacks keys", lagging != 0);
    for (const struct stored_key *k = mirror.keys; k != NULL; k = k->next)
        REQUIRE(SELF_REPAIRING, (lacking(k) & listed) == 0,
                "kvctl wait repaired%s returns, but a node lacks %s of %s", option.text,
                show_ballot(ballot_of(k->awaited)), show_key(k));
}
