/*
 * on_copies.c - wiped, damaged and reverted disks. They hit one node in any combination, but only
 * as many nodes at once as the manual promises to survive.
 */
#include "tests/whole/faults/internal.h"

#include "common/base/minmax.h"
#include "tests/whole/invariants/pledges.h"
#include "tests/whole/machines/damage.h"
#include "tests/whole/machines/disk.h"
#include "tests/whole/machines/nodes.h"
#include "tests/whole/report/tally.h"
#include "tests/whole/report/trace.h"

#define MARKS_SPREAD_US (3 * VT_S) /* by then its peers know that a node has stored something */
#define DETECTION_US (10 * VT_S)
#define POLL_US (100 * VT_MS)

enum loss { LOSS_WIPE = 1, LOSS_DAMAGE = 2, LOSS_REVERT = 4, LOSS_ALL = 7 };

/* --- how much may be lost --- */

/* A recovery needs a majority without the lost copies, or the other one of two. */
static unsigned losses_max(unsigned n_replicas)
{
    return n_replicas == 2 ? 1 : (n_replicas - 1) / 2;
}

static unsigned count_losers(void)
{
    unsigned count = 0;

    for (const struct node *n = world.nodes; n < world.nodes + NODES_MAX; n++)
        count += n->n_losses > 0;
    return count;
}

bool losses_allow(unsigned n_replicas)
{
    return count_losers() <= losses_max(n_replicas);
}

static bool may_lose_copies(const struct node *n)
{
    return n->n_losses > 0 || count_losers() < losses_max(world.ring.n_replicas);
}

static struct node *draw_victim(void)
{
    for (unsigned i = 0; i < NODES_MAX; i++) {
        struct node *n = fault_draw_node();

        if (n != NULL && may_lose_copies(n))
            return n;
    }
    return NULL;
}

static void begin_loss(struct node *n, enum loss kind)
{
    static unsigned kinds;

    kinds |= kind;
    n->n_losses++;
    node_impair(&n->impaired);
    tally_add(TOPIC_WORLD, "a wiped, a reverted and a damaged disk", kinds == LOSS_ALL);
    tally_add(TOPIC_WORLD, "a loss of one of two copies", world.ring.n_replicas == 2);
    tally_add(TOPIC_TOTAL, "losses on two nodes at once", count_losers() > 1);
}

static void end_loss(struct node *n)
{
    n->n_losses--;
    node_restore(&n->impaired);
}

/* --- an empty disk --- */

static void replace_disk(struct node *n)
{
    node_kill(n);
    n->disk = disk_install(n->machine, world.sync_us);
    n->age = DISK_LATEST;
}

/* A node that is back at once meets rounds that still count the votes of its lost disk. */
bool wipe_disk(void)
{
    struct node *n = draw_victim();
    bool is_back_at_once;

    if (n == NULL)
        return false;
    trace(TRACE_CALLS, "FAULT: %s loses its disk", n->machine->name);
    n->is_manipulated = true;
    begin_loss(n, LOSS_WIPE);
    is_back_at_once = chance(400) && let_node_accept_first(n);
    replace_disk(n);
    episode_begin(&n->wiped);
    if (!is_back_at_once)
        fault_last();
    node_start(n);
    trace(TRACE_CALLS, "FAULT ENDS: %s runs again", n->machine->name);
    n->is_manipulated = false;
    node_await_health(n);
    episode_end(&n->wiped);
    pledges_await_protection(n);
    end_loss(n);
    return true;
}

/* --- a flipped bit --- */

static void await_intact_disk(const struct node *n)
{
    while (world.phase == PHASE_FAULTS && n->role == NODE_MEMBER && damage_remains(n))
        world_sleep(5 * POLL_US);
}

bool damage_data(void)
{
    struct node *n = draw_victim();

    if (n == NULL || !damage_disk(n))
        return false;
    trace(TRACE_CALLS, "FAULT: a bit flips on the disk of %s", n->machine->name);
    begin_loss(n, LOSS_DAMAGE);
    episode_begin(&world.damage);
    await_intact_disk(n);
    episode_end(&world.damage);
    end_loss(n);
    return true;
}

/* --- an old copy of a disk --- */

struct image {
    struct node *node;
    struct disk *disk;
    uint64_t taken_us;
    struct layout *layout;
};

static bool are_all_nodes_well(void)
{
    for (const struct node *n = world.nodes; n < world.nodes + NODES_MAX; n++)
        if (n->role != NODE_RETIRED &&
            (episode_touches(&n->impaired, vt_now()) || episode_touches(&n->full, vt_now())))
            return false;
    return !episode_touches(&world.outage, vt_now());
}

/* Returns the members that share keys with the node in a layout, which may be NULL. */
static unsigned peers_in(const struct layout *l, const struct node *n)
{
    int self = l != NULL ? layout_find(l, n->machine->name) : -1;
    unsigned peers = 0;

    for (unsigned i = 0; self >= 0 && i < NODES_MAX; i++) {
        const struct node *other = &world.nodes[i];
        int peer = other->role == NODE_MEMBER ? layout_find(l, other->machine->name) : -1;

        if (peer >= 0 && peer != self && layout_shares(l, (unsigned)self, (unsigned)peer))
            peers |= 1U << i;
    }
    return peers;
}

static unsigned fetch_peers(const struct node *n)
{
    struct layout *l = node_fetch_layout(n);
    unsigned peers = peers_in(l, n);

    layout_free(l);
    return peers;
}

/* The manual promises to detect it only if the peers are up, and have seen a later state. */
static bool await_witness(const struct image *im)
{
    const struct node *n = im->node;
    unsigned witnesses;

    while (world.phase == PHASE_FAULTS && n->role == NODE_MEMBER &&
           (!are_all_nodes_well() ||
            disk_stored_us(n->disk) <= max_u64(im->taken_us, world.node_started_us)))
        world_sleep(POLL_US);
    witnesses = fetch_peers(n);
    world_sleep(MARKS_SPREAD_US);
    witnesses &= fetch_peers(n);
    return (witnesses & peers_in(im->layout, n)) != 0 && world.phase == PHASE_FAULTS &&
           n->role == NODE_MEMBER && are_all_nodes_well() && may_lose_copies(n);
}

/* A node that has been rebuilt since refuses its old disk. The manual's remedy is an empty one. */
static void start_on(const struct image *im)
{
    struct node *n = im->node;
    uint64_t until_us = vt_now() + DETECTION_US, incarnation;

    node_kill(n);
    n->age = n->disk == im->disk ? DISK_REVERTED : DISK_SUPERSEDED;
    n->disk = im->disk;
    disk_revert(n->disk);
    incarnation = disk_incarnation(n->disk);
    node_start(n);
    while (vt_now() < until_us && disk_incarnation(n->disk) == incarnation &&
           !node_is_superseded(n))
        vt_sleep(POLL_US);
    if (n->age == DISK_SUPERSEDED) {
        world_sleep(draw_scale(POLL_US, 2 * VT_S));
        trace(TRACE_CALLS, "%s gets an empty disk", n->machine->name);
        replace_disk(n);
        node_start(n);
    }
}

/* Other faults go on as soon as the node has noticed, and so meet its recovery. */
static void revert(const struct image *im)
{
    struct node *n = im->node;
    struct layout *l;

    trace(TRACE_CALLS, "FAULT: the disk of %s is put back to %.6f s", n->machine->name,
          (double)im->taken_us / 1e6);
    n->is_manipulated = true;
    begin_loss(n, LOSS_REVERT);
    episode_begin(&n->wiped);
    start_on(im);
    n->is_manipulated = false;
    faults_hold_back(false);
    node_await_health(n);
    if (n->age == DISK_REVERTED && n->n_losses == 1)
        pledges_check_node(n);
    n->age = DISK_LATEST;
    episode_end(&n->wiped);
    l = node_fetch_layout(n);
    tally_add(TOPIC_WORLD, "a disk reverted across a ring change",
              l != NULL && l->epoch != im->layout->epoch);
    layout_free(l);
    await_intact_disk(n); /* the image may have had damage */
    pledges_await_protection(n);
    end_loss(n);
}

bool revert_disk(void)
{
    static bool has_image;
    struct node *n = node_draw_member();
    struct image im = {n, n->disk, vt_now(), NULL};
    bool is_due = false;

    if (has_image)
        return false;
    has_image = true;
    disk_take_image(n->disk);
    nodes_save_config();
    im.layout = node_fetch_layout(n);
    if (im.layout != NULL) {
        world_sleep(draw_between(0, world.duration_us / 2));
        faults_hold_back(true);
        is_due = world.ring.n_replicas > 1 && await_witness(&im);
    }
    if (is_due)
        revert(&im);
    faults_hold_back(false);
    layout_free(im.layout);
    has_image = false;
    return is_due;
}
