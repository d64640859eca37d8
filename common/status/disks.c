/* disks.c - applies common/ring/capacity.h to the disks that the nodes report. */
#include "common/status/disks.h"

#include <errno.h>
#include <stdlib.h>

#include "common/base/minmax.h"

#define GAIN_MIN 1.1
#define EXCESS_MAX (4.0 / 3)

static int find_gain(struct disks *d, const struct ring *ring)
{
    double enough = GAIN_MIN * d->capacity.current;
    struct ring *fitted;

    if (d->capacity.possible < enough)
        return 0;
    if (capacity_fit(&d->capacity, ring, d->sizes, enough, &fitted) < 0)
        return -ENOMEM;
    d->can_gain = capacity_of(fitted, d->sizes) >= enough;
    ring_free(fitted);
    return 0;
}

int disks_init(struct disks *d, const struct layout *l, const struct node_report *reports,
               struct err *why)
{
    *d = (struct disks){.sizes = calloc(l->n_nodes, sizeof(*d->sizes))};
    if (d->sizes == NULL)
        return -ENOMEM;
    if (l->target != NULL)
        return err_set(why, -EBUSY, "another change is under way; see 'kvctl ring status'");
    for (unsigned i = 0; i < l->n_nodes; i++) {
        const struct node_report *r = &reports[i];

        d->sizes[i] = max_u64(r->bytes + r->disk_room, 1);
        if (ring_has(l->ring, i) && (!report_has_details(r) || r->disk_total == 0))
            return err_set(why, -ENODATA, "the size of %s's disk is not known: %s", l->nodes[i].id,
                           report_has_details(r) ? "its store reports none" : r->why.msg);
    }
    if (capacity_init(&d->capacity, l->ring, d->sizes) < 0 || find_gain(d, l->ring) < 0)
        return -ENOMEM;
    d->layout = l;
    return 0;
}

void disks_fini(struct disks *d)
{
    capacity_fini(&d->capacity);
    free(d->sizes);
}

static bool has_equal_weights(const struct ring *ring)
{
    uint32_t last = 0;

    for (unsigned i = 0; i < ring_n_nodes(ring); i++) {
        if (!ring_has(ring, i))
            continue;
        if (last != 0 && last != ring_spec(ring)->nodes[i].weight)
            return false;
        last = ring_spec(ring)->nodes[i].weight;
    }
    return true;
}

/* The loads that the weights ask for are those that would fill disks of these sizes. */
static int find_excess(const struct layout *l, const uint64_t *weights, struct err *why)
{
    double worst = EXCESS_MAX;
    struct capacity asked;
    int ret = capacity_init(&asked, l->ring, weights);

    for (unsigned i = 0; ret >= 0 && i < ring_n_nodes(l->ring); i++) {
        double load = ring_load(l->ring, i);

        if (ring_has(l->ring, i) && load > worst * asked.loads[i]) {
            worst = load / asked.loads[i];
            ret = err_set(why, 1, "%s holds %.3g%% of the keys, where its weight asks for %.3g%%",
                          l->nodes[i].id, 100 * load, 100 * asked.loads[i]);
        }
    }
    capacity_fini(&asked);
    return ret;
}

int disks_find_missed_weight(const struct disks *d, struct err *why)
{
    const struct ring_spec *spec;
    uint64_t *weights;
    int ret;

    if (!d->can_gain || has_equal_weights(d->layout->ring))
        return 0;
    spec = ring_spec(d->layout->ring);
    weights = calloc(spec->n_nodes, sizeof(*weights));
    if (weights == NULL)
        return -ENOMEM;
    for (unsigned i = 0; i < spec->n_nodes; i++)
        weights[i] = spec->nodes[i].weight;
    ret = find_excess(d->layout, weights, why);
    free(weights);
    return ret;
}
