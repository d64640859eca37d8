/* reach.c - derives a mount's reach from the faults' episodes, and from the state of the wire. */
#include "tests/whole/checks/reach.h"

#include "common/base/minmax.h"
#include "common/ring/ring.h"
#include "tests/whole/machines/disk.h"

#define SAMPLE_US (5 * VT_MS)

/* Sets of nodes, by index. */
struct sample {
    unsigned connected; /* even a node that has died since may have responses under way */
    unsigned reached, fit;
};

static struct reach {
    struct timeline in_doubt, lost, gains;
    struct sample last;
} reaches[SEATS_MAX + 1];

bool may_have_lacked_quorum(const struct seat *s, uint64_t since_us)
{
    return episode_touches(&world.outage, since_us) || episode_touches(&s->cut_off, since_us);
}

static const struct ring *founders_ring(void)
{
    static struct ring *ring;
    struct ring_node nodes[FOUNDERS_MAX];

    if (ring != NULL)
        return ring;
    for (unsigned i = 0; i < world.n_founders; i++)
        nodes[i] = (struct ring_node){world.nodes[i].machine->name, .weight = RING_WEIGHT_ONE};
    if (ring_build(&(struct ring_spec){nodes, world.n_founders, FOUNDING_VIRTUAL_NODES,
                                       RING_FNV1A_MIX, world.n_replicas},
                   &ring) < 0)
        vt_fail("cannot build the founders' ring");
    return ring;
}

bool may_lack_quorum_of(const struct seat *s, struct span key)
{
    const unsigned *replicas;
    unsigned n_affected = 0;

    if (!may_have_lacked_quorum(s, vt_now()))
        return false;
    if (world.has_changed_ring || episode_touches(&world.disruption, vt_now()) ||
        episode_touches(&s->cut_off, vt_now()))
        return true;
    replicas = ring_replicas(founders_ring(), key);
    for (unsigned i = 0; i < world.n_replicas; i++) {
        const struct node *n = &world.nodes[replicas[i]];

        n_affected +=
            episode_touches(&n->impaired, vt_now()) || episode_touches(&n->full, vt_now());
    }
    return 2 * n_affected >= world.n_replicas;
}

static bool is_below_every_quorum(unsigned n_nodes)
{
    return n_nodes <= min_u64(world.replicas_min, 2) / 2;
}

bool were_disks_known_full(uint64_t since_us)
{
    uint64_t filled_by_us = earlier_by(since_us, EPISODE_AFTERMATH_US);
    unsigned n_with_room = 0;

    for (const struct node *n = world.nodes; n < world.nodes + NODES_MAX; n++)
        n_with_room += n->role != NODE_UNUSED && disk_filled_us(n->disk) > filled_by_us;
    return is_below_every_quorum(n_with_room) && !episode_touches(&world.outage, filled_by_us);
}

static struct sample take_sample(const struct seat *s)
{
    struct sample now = {0};

    for (unsigned i = 0; i < NODES_MAX; i++) {
        const struct node *n = &world.nodes[i];

        if (n->machine == NULL || !net_connects(s->machine, n->machine))
            continue;
        now.connected |= 1U << i;
        if (n->process == NULL || n->process->state != VT_RUNNING)
            continue;
        now.reached |= 1U << i;
        now.fit |= (unsigned)(n->impaired.depth + n->full.depth == 0) << i;
    }
    return now;
}

static bool lacks_every_quorum(struct sample s)
{
    return is_below_every_quorum((unsigned)__builtin_popcount(s.reached));
}

/* A step that a late response completes is followed by another, with its own timeout. */
static bool has_heard_straggler(const struct seat *s, struct sample now, uint64_t since_us)
{
    for (unsigned i = 0; i < NODES_MAX; i++) {
        const struct vt_machine *node = world.nodes[i].machine;

        if (node != NULL && !(now.reached >> i & 1) && net_response_us(s->machine, node) > since_us)
            return true;
    }
    return false;
}

static bool has_gained(struct sample before, struct sample now)
{
    return ((now.connected & ~before.connected) | (now.reached & ~before.reached) |
            (now.fit & ~before.fit)) != 0;
}

uint64_t reach_sample(void)
{
    static uint64_t sampled_us;
    uint64_t previous_us = sampled_us;

    if (vt_now() < previous_us + SAMPLE_US)
        return 0;
    sampled_us = vt_now();
    for (unsigned i = 0; i <= world.n_seats; i++) {
        struct sample now = take_sample(&world.seats[i]);
        struct reach *r = &reaches[i];
        bool has_heard = has_heard_straggler(&world.seats[i], now, previous_us);

        if (may_have_lacked_quorum(&world.seats[i], previous_us))
            timeline_add(&r->in_doubt, previous_us);
        if (lacks_every_quorum(now) && lacks_every_quorum(r->last) && !has_heard)
            timeline_add(&r->lost, previous_us);
        /* A node that responds although both samples find it out of reach was back between them. */
        if (has_gained(r->last, now) || (has_heard && now.reached == r->last.reached) ||
            world.node_started_us > previous_us)
            timeline_add(&r->gains, vt_now());
        r->last = now;
    }
    return previous_us;
}

const struct timeline *reach_in_doubt(const struct seat *s)
{
    return &reaches[s - world.seats].in_doubt;
}

const struct timeline *reach_lost(const struct seat *s)
{
    return &reaches[s - world.seats].lost;
}

const struct timeline *reach_gains(const struct seat *s)
{
    return &reaches[s - world.seats].gains;
}
