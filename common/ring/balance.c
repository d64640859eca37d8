/*
 * balance.c - compares each node's load, the part of the hash space of which it is a replica, with
 * its load in an ideal ring: one with the same nodes, the mixing hash and many points.
 */
#include "common/ring/balance.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/base/minmax.h"

#define IDEAL_VIRTUAL_NODES 1600U
#define IDEAL_POINTS_MAX 200000U
#define SAMPLES_MIN 16384U
#define SAMPLES_PER_NODE 1024U
#define LOAD_MIN 256U /* samples; fewer say too little about a node */
/* Of the spread: the highest load over the lowest, each relative to its ideal. */
#define UNEVEN_ABOVE 1.5
#define EVEN_UP_TO 1.25

struct loads {
    unsigned n_nodes, n_samples;
    unsigned *ideal, *actual; /* by node */
};

struct spread {
    double factor;
    unsigned heaviest, lightest;
};

static void count(const struct loads *l, const struct ring *ring, unsigned *out)
{
    for (unsigned i = 0; i < l->n_nodes; i++)
        out[i] = 0;
    for (unsigned i = 0; i < l->n_samples; i++) {
        const unsigned *replicas = ring_replicas_at(ring, i * (UINT64_MAX / l->n_samples));

        for (unsigned k = 0; k < ring_n_replicas(ring); k++)
            out[replicas[k]]++;
    }
}

static int count_mixed(const struct loads *l, const struct ring *like, unsigned virtual_nodes,
                       unsigned *out)
{
    struct ring_spec spec = *ring_spec(like);
    struct ring *ring;

    spec.hash = RING_FNV1A_MIX;
    spec.virtual_nodes = virtual_nodes;
    if (ring_build(&spec, &ring) < 0)
        return -ENOMEM;
    count(l, ring, out);
    ring_free(ring);
    return 0;
}

static struct spread spread_of(const struct loads *l)
{
    struct spread s = {0};
    double most = 0, least = 0;

    for (unsigned i = 0; i < l->n_nodes; i++) {
        double relative = (l->actual[i] + 1.0) / (l->ideal[i] + 1.0);

        if (l->ideal[i] < LOAD_MIN)
            continue;
        if (relative > most) {
            most = relative;
            s.heaviest = i;
        }
        if (least == 0 || relative < least) {
            least = relative;
            s.lightest = i;
        }
    }
    s.factor = least > 0 ? most / least : 1;
    return s;
}

static unsigned ideal_virtual_nodes(const struct ring *ring)
{
    uint64_t now = ring_virtual_nodes(ring);

    return (unsigned)max_u64(
        now, min_u64(IDEAL_VIRTUAL_NODES, now * IDEAL_POINTS_MAX / ring_n_points(ring)));
}

/* Names the fewest points with which the mixing hash is even. Overwrites l->actual. */
static int find_command(const struct loads *l, const struct ring *ring, struct imbalance *out)
{
    unsigned now = ring_virtual_nodes(ring), most = ideal_virtual_nodes(ring), n = now;
    char points[32] = "";

    for (; n < most; n = (unsigned)min_u64(max_u64(2ULL * n, 100), most)) {
        if (count_mixed(l, ring, n, l->actual) < 0)
            return -ENOMEM;
        if (spread_of(l).factor <= EVEN_UP_TO)
            break;
    }
    if (n != now)
        (void)snprintf(points, sizeof(points), " virtual_nodes=%u", n);
    (void)snprintf(out->command, sizeof(out->command), "kvctl ring set%s%s",
                   ring_hash(ring) != RING_FNV1A_MIX ? " hash=fnv1a-mix" : "", points);
    return 1;
}

static int check(const struct loads *l, const struct layout *layout, struct imbalance *out)
{
    double percent = 100.0 / l->n_samples;
    struct spread s;

    if (count_mixed(l, layout->ring, ideal_virtual_nodes(layout->ring), l->ideal) < 0)
        return -ENOMEM;
    count(l, layout->ring, l->actual);
    s = spread_of(l);
    if (s.factor <= UNEVEN_ABOVE)
        return 0;
    (void)snprintf(out->cause, sizeof(out->cause),
                   "%s gets %.3g%% of the keys instead of %.3g%%, and %s %.3g%% instead of %.3g%%",
                   layout->nodes[s.heaviest].id, percent * l->actual[s.heaviest],
                   percent * l->ideal[s.heaviest], layout->nodes[s.lightest].id,
                   percent * l->actual[s.lightest], percent * l->ideal[s.lightest]);
    return find_command(l, layout->ring, out);
}

int balance_check(const struct layout *l, struct imbalance *out)
{
    unsigned n = ring_n_members(l->ring);
    struct loads loads = {.n_nodes = l->n_nodes,
                          .n_samples =
                              (unsigned)max_u64(SAMPLES_MIN, (uint64_t)SAMPLES_PER_NODE * n)};
    int ret;

    if (l->phase != LAYOUT_STABLE || n == ring_n_replicas(l->ring))
        return 0;
    loads.ideal = calloc(2 * (size_t)l->n_nodes, sizeof(*loads.ideal));
    if (loads.ideal == NULL)
        return -ENOMEM;
    loads.actual = loads.ideal + l->n_nodes;
    ret = check(&loads, l, out);
    free(loads.ideal);
    return ret;
}
