/* on_ring.c - adds and removes nodes as docs/operations/resizing.md says, under load. */
#include "tests/whole/faults/internal.h"

#include "common/base/minmax.h"
#include "tests/whole/checks/verdict.h"
#include "tests/whole/invariants/pledges.h"
#include "tests/whole/machines/nodes.h"
#include "tests/whole/report/tally.h"
#include "tests/whole/report/trace.h"

#define CHANGES_MAX 3U
#define POLL_US (500 * VT_MS)
#define END_LIMIT_US (400 * VT_S) /* after the faults; the cleanup waits up to 300 s for readers */

static struct node *find_spare(struct node *from)
{
    for (struct node *n = from; n < world.nodes + NODES_MAX; n++)
        if (n->role == NODE_UNUSED || n->role == NODE_WAITING)
            return n;
    return NULL;
}

static bool is_any_clock_wrong(void)
{
    for (const struct node *n = world.nodes; n < world.nodes + NODES_MAX; n++)
        if (n->role == NODE_MEMBER && n->machine->wall_offset_us != 0)
            return true;
    return false;
}

/* False if the faults under way are too many for that ring. Otherwise later ones respect it. */
static bool shrink_to(unsigned n_members, unsigned n_replicas)
{
    if (!losses_allow(n_replicas) || (n_members < REPLICAS_USUAL && is_any_clock_wrong()))
        return false;
    faults_note_ring((struct ring_size){(unsigned)min_u64(n_members, world.ring.n_members),
                                        (unsigned)min_u64(n_replicas, world.ring.n_replicas)});
    return true;
}

static bool set_copies(void)
{
    unsigned n_members = world.ring.n_members;
    unsigned n = (unsigned)draw_between(world.replicas_min, min_u64(n_members, REPLICAS_MAX));

    return shrink_to(n_members, n) &&
           kvctl(NULL, "ring set replication_factor=%u --yes --no-wait", n) == 0;
}

static bool reshape(void)
{
    if (world.ring.n_members > world.replicas_min && chance(400))
        return set_copies();
    if (chance(300))
        return kvctl(NULL, "ring set hash=fnv1a --yes --no-wait") == 0;
    if (chance(300))
        return kvctl(NULL, "node set %s,weight=4 --yes --no-wait",
                     node_draw_member()->machine->name) == 0;
    return kvctl(NULL, "ring set virtual_nodes=%u --yes --no-wait",
                 (unsigned)draw_between(17, 200)) == 0;
}

/* A mount that is cut off while all its nodes are replaced would need a restart. */
static bool is_last_founder(const struct node *n)
{
    for (const struct node *other = world.nodes; other < world.nodes + world.n_founders; other++)
        if (other != n && other->role == NODE_MEMBER)
            return false;
    return !n->has_joined_later;
}

static bool remove_node(void)
{
    const struct node *n = node_draw_member();
    unsigned n_members = world.ring.n_members - 1;
    unsigned n_replicas = (unsigned)min_u64(world.ring.n_replicas, n_members);

    return !is_last_founder(n) && shrink_to(n_members, n_replicas) &&
           kvctl(NULL, "node remove %s --replication-factor %u --yes --no-wait", n->machine->name,
                 n_replicas) == 0;
}

/* A cluster with fewer than three copies often gains one with each node. */
static bool add_nodes(struct node *spare)
{
    unsigned n_replicas = world.ring.n_replicas;
    bool adds_copies = n_replicas < REPLICAS_USUAL && chance(600);
    struct buf names = {0};
    int code;

    do {
        if (spare->role == NODE_UNUSED)
            node_prepare(spare);
        node_await_health(spare);
        buf_addf(&names, " %s=%s", spare->machine->name, spare->addr);
        n_replicas += adds_copies;
        spare = find_spare(spare + 1);
    } while (adds_copies && n_replicas < REPLICAS_USUAL && spare != NULL && chance(600));
    code = kvctl(NULL, "node add%.*s --replication-factor %u --yes --no-wait", (int)names.len,
                 (const char *)names.data, n_replicas);
    buf_fini(&names);
    return code == 0;
}

/* False also if kvctl has failed, which leaves open whether the change has begun. */
static bool propose(void)
{
    struct node *spare = find_spare(world.nodes);

    if (world.ring.n_members > world.replicas_min && chance(350))
        return remove_node();
    if (spare == NULL || chance(world.ring.n_members > world.ring.n_replicas ? 600 : 200))
        return reshape();
    return add_nodes(spare);
}

static bool is_in(const struct layout *l, const struct node *n)
{
    return n->machine != NULL && layout_find(l, n->machine->name) >= 0;
}

/* A node closes its port while it turns into a member. Faults may hit it from then on. */
static void enlist(struct node *n, const struct layout *l)
{
    n->joined_epoch = l->epoch;
    n->role = NODE_MEMBER;
    episode_begin(&n->impaired);
    node_await_health(n);
    episode_end(&n->impaired);
}

static void retire(struct node *n)
{
    n->role = NODE_WAITING; /* so no new fault hits it */
    while (n->is_manipulated || n->impaired.depth > 0)
        vt_sleep(POLL_US);
    trace(TRACE_CALLS, "%s has been removed, and is switched off", n->machine->name);
    n->role = NODE_RETIRED;
    episode_begin(&n->impaired);
    net_set_power(n->machine, false);
    node_kill(n);
}

/* The only node that has answered may be one that has missed the change. */
static bool do_all_agree(const struct layout *l)
{
    bool agree = true;

    for (const struct node *n = world.nodes; agree && n < world.nodes + NODES_MAX; n++) {
        struct layout *own = is_in(l, n) ? node_fetch_layout(n) : NULL;

        agree = !is_in(l, n) || (own != NULL && own->epoch == l->epoch);
        layout_free(own);
    }
    return agree;
}

/* All machines share one cluster.json, so a node must be off before that file drops it. */
static bool has_ended(const struct layout *l)
{
    for (struct node *n = world.nodes; n < world.nodes + NODES_MAX; n++)
        if (n->role == NODE_WAITING && is_in(l, n))
            enlist(n, l);
    if (l->phase != LAYOUT_STABLE || !do_all_agree(l))
        return false;
    for (struct node *n = world.nodes; n < world.nodes + NODES_MAX; n++)
        if (n->role == NODE_MEMBER && !is_in(l, n))
            retire(n);
    return kvctl(NULL, "config --write") == 0;
}

static void await_end(void)
{
    bool is_done = false;

    for (uint64_t since_us = vt_now(); !is_done; vt_sleep(POLL_US)) {
        struct layout *l = nodes_fetch_layout();

        is_done = l != NULL && has_ended(l);
        if (is_done)
            faults_note_ring((struct ring_size){layout_n_members(l), ring_n_replicas(l->ring)});
        if (world.phase == PHASE_FAULTS)
            since_us = vt_now();
        REQUIRE(RESIZABLE, is_done || vt_now() < since_us + END_LIMIT_US,
                "the ring change does not end: %s",
                l != NULL ? layout_phase_name(l->phase) : "no node has a layout");
        layout_free(l);
    }
}

bool change_ring(void)
{
    static unsigned n_begun, n_ended;
    bool has_begun;

    if (n_begun > n_ended || n_begun == CHANGES_MAX)
        return false;
    n_begun++;
    world.has_changed_ring = true;
    has_begun = propose();
    if (has_begun && chance(200)) {
        world_sleep(draw_scale(VT_MS, 2 * VT_S));
        tally_add(TOPIC_WORLD, "an aborted ring change",
                  kvctl(NULL, "ring abort --yes --no-wait") == 0);
    }
    await_end();
    pledges_await_protection(NULL);
    n_ended++;
    return has_begun;
}
