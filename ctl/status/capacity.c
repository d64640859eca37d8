/* capacity.c - common/status/disks.h as text and as JSON. */
#include "ctl/status/capacity.h"

#include "common/base/quantity.h"
#include "ctl/base/output.h"

#define USABLE_MIN 0.9 /* of a disk; less is worth a remark */

void disks_print_gain(const struct disks *d)
{
    if (d->can_gain)
        output_line("The first disk is full at %s of data. 'kvctl ring balance' can raise that to "
                    "at most %s.",
                    quantity_size((uint64_t)d->capacity.current).text,
                    quantity_size((uint64_t)d->capacity.possible).text);
}

static uint64_t usable(const struct disks *d, unsigned node)
{
    return (uint64_t)(d->capacity.loads[node] * d->capacity.possible);
}

void disks_print_unusable(const struct disks *d)
{
    for (unsigned i = 0; d->layout != NULL && i < d->layout->n_nodes; i++)
        if (ring_has(d->layout->ring, i) && (double)usable(d, i) < USABLE_MIN * (double)d->sizes[i])
            output_line("No weights can fill %s: other disks are full when it holds %s of its %s.",
                        d->layout->nodes[i].id, quantity_size(usable(d, i)).text,
                        quantity_size(d->sizes[i]).text);
}

void disks_json(const struct disks *d, const struct ring *fitted, struct json *j)
{
    if (d->layout == NULL)
        return;
    field_begin(j, "capacity", '{');
    field_number(j, "current", (uint64_t)d->capacity.current);
    field_number(j, "possible", (uint64_t)d->capacity.possible);
    field_flag(j, "can_gain", d->can_gain);
    if (fitted != NULL)
        field_number(j, "fitted", (uint64_t)capacity_of(fitted, d->sizes));
    field_begin(j, "nodes", '[');
    for (unsigned i = 0; i < d->layout->n_nodes; i++) {
        if (!ring_has(d->layout->ring, i))
            continue;
        json_begin(j, '{');
        field_text(j, "id", d->layout->nodes[i].id);
        field_number(j, "usable", usable(d, i));
        if (fitted != NULL)
            field_double(j, "weight", (double)ring_spec(fitted)->nodes[i].weight / RING_WEIGHT_ONE);
        json_end(j, '}');
    }
    json_end(j, ']');
    json_end(j, '}');
}
