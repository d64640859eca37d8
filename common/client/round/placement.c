/* placement.c - replicas and quorums of a key, in one ring or two. */
#include "common/client/round/placement.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/minmax.h"

#define NEAR_MARGIN_US 2000U

struct headcount placement_weight(const struct layout *l, struct span key, unsigned node)
{
    return (struct headcount){ring_is_replica(l->ring, key, node),
                              l->next != NULL && ring_is_replica(l->next, key, node)};
}

struct headcount placement_quorum(const struct layout *l, struct span key)
{
    bool joint = l->next != NULL && !span_eq(key, LAYOUT_KEY);

    return (struct headcount){ring_majority(l->ring), joint ? ring_majority(l->next) : 0};
}

bool placement_is_settled(const struct layout *l, struct span key, struct headcount holders,
                          struct ballot version)
{
    struct headcount need = placement_quorum(l, key);

    if (version.epoch < l->epoch)
        need.next = 0;
    return headcount_meets(holders, need);
}

static bool has_majority(const struct ring *ring, struct span key, const struct health *h,
                         bool (*test)(const struct health *h, unsigned node))
{
    const unsigned *replicas = ring_replicas(ring, key);
    unsigned n = 0;

    for (unsigned i = 0; i < ring_n_replicas(ring); i++)
        n += test(h, replicas[i]);
    return n >= ring_majority(ring);
}

static bool leaves_majority(const struct ring *ring, unsigned n_without)
{
    return ring != NULL && n_without + ring_majority(ring) <= ring_n_replicas(ring);
}

bool placement_may_be_chosen(const struct layout *l, struct headcount without)
{
    return leaves_majority(l->ring, without.ring) || leaves_majority(l->next, without.next);
}

bool placement_has_quorum(const struct layout *l, struct span key, const struct health *h,
                          bool (*test)(const struct health *h, unsigned node))
{
    return has_majority(l->ring, key, h, test) &&
           (placement_quorum(l, key).next == 0 || has_majority(l->next, key, h, test));
}

bool placement_covers(const struct layout *l, const struct health *h,
                      bool (*test)(const struct health *h, unsigned node))
{
    bool passes[LAYOUT_NODES_MAX];

    for (unsigned i = 0; i < l->n_nodes; i++)
        passes[i] = test(h, i);
    return layout_covered(l, passes);
}

bool placement_is_full(const struct layout *l)
{
    return l->next == NULL && ring_is_full(l->ring);
}

static void move_forward(struct lineup *u, unsigned from, unsigned to)
{
    unsigned node = u->nodes[from];

    memmove(u->nodes + to + 1, u->nodes + to, (from - to) * sizeof(node));
    u->nodes[to] = node;
}

int lineup_replicas(struct lineup *u, const struct layout *l, struct span key,
                    const struct health *h)
{
    if (u->cap < l->n_nodes) {
        lineup_fini(u);
        u->nodes = calloc(l->n_nodes, sizeof(*u->nodes));
        if (u->nodes == NULL)
            return -ENOMEM;
        u->cap = l->n_nodes;
    }
    u->n = u->n_replicas = layout_replicas(l, key, u->nodes);
    u->n_fit = 0;
    for (unsigned i = 0; i < u->n; i++)
        if (h == NULL || health_fit(h, u->nodes[i]))
            move_forward(u, i, u->n_fit++);
    return 0;
}

static bool is_about_as_near(uint64_t distance_us, uint64_t least_us)
{
    return distance_us <= least_us + least_us / 2 + NEAR_MARGIN_US;
}

void lineup_nearest_first(struct lineup *u, const struct layout *l, struct span key,
                          const struct health *h)
{
    uint64_t distance_us[LAYOUT_NODES_MAX]; /* by node */
    unsigned n = 0;

    /* During a migration, a replica of the new ring alone may not have the key yet. */
    for (; n < u->n_fit && (l->next == NULL || ring_is_replica(l->ring, key, u->nodes[n])); n++)
        distance_us[u->nodes[n]] = health_distance_us(h, u->nodes[n]);
    for (unsigned place = 0; place + 1 < n; place++) {
        uint64_t least_us = UINT64_MAX;
        unsigned first = place;

        for (unsigned i = place; i < n; i++)
            least_us = min_u64(least_us, distance_us[u->nodes[i]]);
        while (!is_about_as_near(distance_us[u->nodes[first]], least_us))
            first++;
        move_forward(u, first, place);
    }
}

bool lineup_is_near(const struct lineup *u, unsigned node, const struct health *h)
{
    return is_about_as_near(health_distance_us(h, node), health_distance_us(h, u->nodes[0]));
}

void lineup_prefer(struct lineup *u, const struct layout *l, struct span key, const char *id)
{
    for (unsigned i = 1; id != NULL && i < u->n_fit; i++)
        if (strcmp(l->nodes[u->nodes[i]].id, id) == 0 && ring_is_replica(l->ring, key, u->nodes[i]))
            move_forward(u, i, 0);
}

void lineup_take_turn(struct lineup *u, const struct layout *l, struct span key, uint64_t turn)
{
    unsigned i = u->n_fit > 0 ? (unsigned)(turn % u->n_fit) : 0;

    if (i > 0 && ring_is_replica(l->ring, key, u->nodes[i]))
        move_forward(u, i, 0);
}

void lineup_remove(struct lineup *u, unsigned node)
{
    unsigned i = 0;

    while (i < u->n && u->nodes[i] != node)
        i++;
    if (i == u->n)
        return;
    u->n--;
    u->n_replicas -= i < u->n_replicas;
    u->n_fit -= i < u->n_fit;
    memmove(u->nodes + i, u->nodes + i + 1, (u->n - i) * sizeof(node));
}

void lineup_add_others(struct lineup *u, const struct layout *l,
                       bool (*test)(const struct layout *l, unsigned node))
{
    for (unsigned node = 0; node < l->n_nodes; node++) {
        bool listed = false;

        for (unsigned i = 0; i < u->n_replicas; i++)
            listed |= u->nodes[i] == node;
        if (!listed && test(l, node))
            u->nodes[u->n++] = node;
    }
}

void lineup_fini(struct lineup *u)
{
    free(u->nodes);
    *u = (struct lineup){0};
}
