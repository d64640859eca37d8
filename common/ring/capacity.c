/*
 * capacity.c - a weight scales a node's points, which decide only the first replica in proportion.
 * A heavy node cannot hold a key twice, so light nodes get more than their share of the others.
 * The fit therefore computes the load that each disk should have, and corrects the weights by the
 * loads of real rings, which also cancels the unevenness of the hash.
 */
#include "common/ring/capacity.h"

#include <assert.h>
#include <errno.h>
#include <float.h>
#include <stdlib.h>

#include "common/base/minmax.h"

#define BISECTIONS 64U
#define COARSE_ROUNDS 16U /* these rescale all weights, which gives every node other points */
#define FINE_ROUNDS 48U
#define LOAD_MAX 0.99          /* a load of 1 would take an infinite weight */
#define NODE_POINTS_MIN 100    /* fewer make a node's load too coarse */
#define RING_POINTS_MAX 32768U /* unless the ring has more already */

static double smaller(double a, double b)
{
    return a < b ? a : b;
}

static double larger(double a, double b)
{
    return a > b ? a : b;
}

double capacity_of(const struct ring *ring, const uint64_t *sizes)
{
    double capacity = DBL_MAX;

    for (unsigned i = 0; i < ring_n_nodes(ring); i++)
        if (ring_has(ring, i) && ring_load(ring, i) > 0)
            capacity = smaller(capacity, (double)sizes[i] / ring_load(ring, i));
    return capacity;
}

/* --- the possible capacity -------------------------------------------------------------------- */

struct zone {
    unsigned n_nodes;
    unsigned least, most; /* the copies of any key that placement puts here */
    double room;          /* for copies of all keys, at the capacity that was tried last */
};

/* Both arrays are by node. A zone is stored at its lowest node; the other entries are zero. */
struct zoning {
    const struct ring *ring;
    const uint64_t *sizes;
    unsigned *zone_of;
    struct zone *zones;
};

/* Placement takes one node of every zone, then a second of each, until it has enough. */
static void find_zones(const struct zoning *z)
{
    unsigned n = ring_n_nodes(z->ring);

    for (unsigned i = 0; i < n; i++) {
        z->zone_of[i] = ring_zone(z->ring, i);
        z->zones[z->zone_of[i]].n_nodes += ring_has(z->ring, i);
    }
    for (unsigned copies = 0; copies < ring_n_replicas(z->ring);) {
        for (struct zone *zone = z->zones; zone < z->zones + n; zone++) {
            zone->least = zone->most;
            if (zone->most < zone->n_nodes) {
                zone->most++;
                copies++;
            }
        }
    }
}

static double node_room(const struct zoning *z, unsigned node, double capacity)
{
    return ring_has(z->ring, node) ? smaller((double)z->sizes[node] / capacity, 1) : 0;
}

static bool has_room(const struct zoning *z, double capacity)
{
    unsigned n = ring_n_nodes(z->ring);
    bool each_has = true;
    double copies = 0;

    for (unsigned i = 0; i < n; i++)
        z->zones[i].room = 0;
    for (unsigned i = 0; i < n; i++)
        z->zones[z->zone_of[i]].room += node_room(z, i, capacity);
    for (const struct zone *zone = z->zones; zone < z->zones + n; zone++) {
        each_has &= zone->room >= zone->least;
        copies += smaller(zone->room, zone->most);
    }
    return each_has && copies >= ring_n_replicas(z->ring);
}

static double find_possible(const struct zoning *z)
{
    double low = 1, high = 1;

    for (unsigned i = 0; i < ring_n_nodes(z->ring); i++) {
        assert(!ring_has(z->ring, i) || z->sizes[i] > 0);
        high += ring_has(z->ring, i) ? (double)z->sizes[i] : 0;
    }
    for (unsigned i = 0; i < BISECTIONS; i++) {
        double middle = (low + high) / 2;

        if (has_room(z, middle))
            low = middle;
        else
            high = middle;
    }
    return low;
}

/* Each zone gets the copies that it must hold, and the rest in proportion to its spare room. */
static void find_loads(const struct zoning *z, double capacity, double *loads)
{
    unsigned n = ring_n_nodes(z->ring);
    double rest = ring_n_replicas(z->ring), spare = 0;

    (void)has_room(z, capacity);
    for (const struct zone *zone = z->zones; zone < z->zones + n; zone++) {
        rest -= zone->least;
        spare += smaller(zone->room, zone->most) - zone->least;
    }
    for (unsigned i = 0; i < n; i++) {
        const struct zone *zone = &z->zones[z->zone_of[i]];
        double copies =
            zone->least + (smaller(zone->room, zone->most) - zone->least) * rest / spare;

        if (ring_has(z->ring, i))
            loads[i] = copies * node_room(z, i, capacity) / zone->room;
    }
}

int capacity_init(struct capacity *c, const struct ring *ring, const uint64_t *sizes)
{
    unsigned n = ring_n_nodes(ring);
    struct zoning z = {ring, sizes, calloc(n, sizeof(*z.zone_of)), calloc(n, sizeof(*z.zones))};
    int err = -ENOMEM;

    *c = (struct capacity){capacity_of(ring, sizes), .loads = calloc(n, sizeof(*c->loads))};
    if (z.zone_of != NULL && z.zones != NULL && c->loads != NULL) {
        find_zones(&z);
        c->possible = find_possible(&z);
        find_loads(&z, c->possible, c->loads);
        err = 0;
    }
    free(z.zone_of);
    free(z.zones);
    return err;
}

void capacity_fini(struct capacity *c)
{
    free(c->loads);
}

/* --- fitting ---------------------------------------------------------------------------------- */

struct fit {
    const struct ring *first;
    const double *loads;     /* wanted */
    double *weights;         /* by node, in thousandths, not rounded; 0: not in the ring */
    struct ring_node *nodes; /* of the ring that is tried */
};

/* A load saturates at 1 as the weight grows. Its odds keep growing with the weight. */
static double odds(double load)
{
    load = smaller(load, LOAD_MAX);
    return load / (1 - load);
}

/* A step of 1 would multiply each weight by the odds wanted over the odds found. */
static void correct(const struct fit *f, const struct ring *tried, double step)
{
    for (unsigned i = 0; i < ring_n_nodes(tried); i++) {
        if (ring_has(tried, i)) {
            double wanted = odds(f->loads[i]), found = odds(ring_load(tried, i));
            double error = step * (wanted - found) / (wanted + found);

            f->weights[i] *= (1 + error) / (1 - error);
        }
    }
}

/*
 * Returns the least factor with which no weight falls and each node has enough points. Points are
 * then only added, so few keys move, and hardly any to the nodes that have too many.
 */
static double scale_wanted(const struct fit *f)
{
    const struct ring_spec *spec = ring_spec(f->first);
    double least = (double)NODE_POINTS_MIN * RING_WEIGHT_ONE / spec->virtual_nodes, scale = 0;

    for (unsigned i = 0; i < spec->n_nodes; i++)
        if (ring_spec_has(spec, i))
            scale = larger(scale, larger(spec->nodes[i].weight, least) / f->weights[i]);
    return scale;
}

static double scale_allowed(const struct fit *f)
{
    double points = (double)max_u64(RING_POINTS_MAX, ring_n_points(f->first)), sum = 0, most = 0;

    for (unsigned i = 0; i < ring_n_nodes(f->first); i++) {
        sum += f->weights[i];
        most = larger(most, f->weights[i]);
    }
    return smaller(RING_WEIGHT_MAX / most,
                   points * RING_WEIGHT_ONE / ring_virtual_nodes(f->first) / sum);
}

/* Corrects the weights by the loads of the ring *tried, and replaces that with the result. */
static int try_next(const struct fit *f, unsigned round, struct ring **tried)
{
    struct ring_spec spec = *ring_spec(f->first);
    bool is_coarse = round < COARSE_ROUNDS;
    struct ring *next;
    double scale;

    correct(f, *tried, is_coarse ? 0.5 : 0.25);
    scale = is_coarse ? smaller(scale_wanted(f), scale_allowed(f)) : 1;
    for (unsigned i = 0; i < spec.n_nodes; i++) {
        if (ring_spec_has(&spec, i)) {
            f->weights[i] = smaller(larger(f->weights[i] * scale, 1), RING_WEIGHT_MAX);
            f->nodes[i].weight = (uint32_t)(f->weights[i] + 0.5);
        }
    }
    spec.nodes = f->nodes;
    if (ring_build(&spec, &next) < 0)
        return -ENOMEM;
    ring_free(*tried);
    *tried = next;
    return 0;
}

int capacity_fit(const struct capacity *c, const struct ring *ring, const uint64_t *sizes,
                 double enough, struct ring **out)
{
    unsigned n = ring_n_nodes(ring);
    struct fit f = {ring, c->loads, calloc(n, sizeof(*f.weights)), calloc(n, sizeof(*f.nodes))};
    struct ring *tried = NULL, *best;
    int err = f.weights != NULL && f.nodes != NULL ? ring_build(ring_spec(ring), &tried) : -ENOMEM;

    best = err == 0 ? ring_ref(tried) : NULL;
    for (unsigned i = 0; err == 0 && i < n; i++) {
        f.nodes[i] = ring_spec(ring)->nodes[i];
        f.weights[i] = f.nodes[i].weight;
    }
    for (unsigned round = 0;
         err == 0 && round < COARSE_ROUNDS + FINE_ROUNDS && capacity_of(best, sizes) < enough;
         round++) {
        err = try_next(&f, round, &tried);
        if (capacity_of(tried, sizes) > capacity_of(best, sizes)) {
            ring_free(best);
            best = ring_ref(tried);
        }
    }
    if (err == 0)
        *out = ring_ref(best);
    ring_free(best);
    ring_free(tried);
    free(f.weights);
    free(f.nodes);
    return err;
}
