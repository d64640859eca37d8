/* balance.c - kvctl ring balance: fits the weights to the disks, and sets them like 'node set'. */
#include <stdlib.h>

#include "common/base/quantity.h"
#include "ctl/ring/change.h"
#include "ctl/ring/transition.h"
#include "ctl/status/capacity.h"
#include "ctl/status/zones.h"

#define ENOUGH 0.99   /* of the possible capacity */
#define GAIN_MIN 1.02 /* less is not worth moving keys */

struct balance {
    struct survey survey;
    struct disks disks;
    struct ring *fitted; /* equals the cluster's ring if the weights stay */
};

static double fitted_weight(const struct balance *b, unsigned node)
{
    return (double)ring_spec(b->fitted)->nodes[node].weight / RING_WEIGHT_ONE;
}

static bool changes_weights(const struct balance *b)
{
    return !ring_matches(b->fitted, ring_spec(b->survey.layout->ring));
}

static int fit(struct balance *b)
{
    const struct capacity *c = &b->disks.capacity;
    const struct ring *ring = b->survey.layout->ring;
    int rc = capacity_fit(c, ring, b->disks.sizes, ENOUGH * c->possible, &b->fitted);

    if (rc == 0 && capacity_of(b->fitted, b->disks.sizes) < GAIN_MIN * c->current) {
        ring_free(b->fitted);
        b->fitted = NULL;
        rc = ring_build(ring_spec(ring), &b->fitted);
    }
    return rc;
}

static int print_weights(const struct balance *b)
{
    static const char *const headings[] = {"NODE",          ">SPACE",    ">WEIGHT", ">NEW WEIGHT",
                                           ">PART OF KEYS", ">NEW PART", NULL};
    const struct layout *l = b->survey.layout;
    struct table t;

    table_init(&t, headings);
    for (unsigned i = 0; i < l->n_nodes; i++) {
        if (!ring_has(l->ring, i))
            continue;
        table_cell(&t, "%s", l->nodes[i].id);
        table_cell(&t, "%s", quantity_size(b->disks.sizes[i]).text);
        table_cell(&t, "%g", l->nodes[i].weight);
        table_cell(&t, "%g", fitted_weight(b, i));
        table_cell(&t, "%.1f%%", 100 * ring_load(l->ring, i));
        table_cell(&t, "%.1f%%", 100 * ring_load(b->fitted, i));
    }
    return table_print(&t);
}

static int print_text(const struct balance *b)
{
    uint64_t current = (uint64_t)b->disks.capacity.current;
    uint64_t possible = (uint64_t)b->disks.capacity.possible;

    if (!changes_weights(b)) {
        output_line("The weights stay: the capacity is %s, of a possible %s.",
                    quantity_size(current).text, quantity_size(possible).text);
    } else if (print_weights(b) == 0) {
        putchar('\n');
        output_line("The capacity grows from %s to %s, of a possible %s.",
                    quantity_size(current).text,
                    quantity_size((uint64_t)capacity_of(b->fitted, b->disks.sizes)).text,
                    quantity_size(possible).text);
    } else {
        return -ENOMEM;
    }
    disks_print_unusable(&b->disks);
    return 0;
}

static void put_capacity(const void *arg, struct json *j)
{
    const struct balance *b = arg;

    disks_json(&b->disks, b->fitted, j);
}

static int print_unchanged_json(const struct balance *b)
{
    struct json j = {.out = &(struct buf){0}};

    json_begin(&j, '{');
    put_capacity(b, &j);
    zones_json(b->survey.layout, NULL, &j);
    transition_json(&b->survey, b->survey.layout, &j);
    json_end(&j, '}');
    return output_json(stdout, &j);
}

static int set_weights(struct ctl *ctl, const struct balance *b, struct err *err)
{
    const struct layout *l = b->survey.layout;
    struct node_change *nodes = calloc(l->n_nodes, sizeof(*nodes));
    struct layout_change change = {.nodes = nodes};
    int rc;

    if (nodes == NULL)
        return -ENOMEM;
    for (unsigned i = 0; i < l->n_nodes; i++)
        if (ring_has(l->ring, i))
            nodes[change.n_nodes++] =
                (struct node_change){NODE_UPDATE, l->nodes[i].id, .weight = fitted_weight(b, i)};
    rc = change_run_derived(ctl, &change, &(struct derivation){l->ring, put_capacity, b}, err);
    free(nodes);
    return rc;
}

static int run(struct ctl *ctl, struct err *err)
{
    struct balance b = {0};
    int rc = survey_require(ctl, &b.survey, err);

    if (rc == 0)
        rc = disks_init(&b.disks, b.survey.layout, b.survey.reports, err);
    if (rc == 0)
        rc = fit(&b);
    if (rc == 0 && !ctl->json)
        rc = print_text(&b);
    if (rc == 0 && changes_weights(&b))
        rc = set_weights(ctl, &b, err);
    else if (rc == 0 && ctl->json)
        rc = print_unchanged_json(&b);
    ring_free(b.fitted);
    disks_fini(&b.disks);
    survey_fini(&b.survey);
    return rc;
}

const struct command ring_balance_command = {
    .name = "ring balance",
    .summary = "Fit the nodes' weights to their disks.",
    .details = "Chooses the weights with which the cluster stores the most before its first disk "
               "is full, and moves keys accordingly. All nodes must be running.",
    .manual = "resizing.md",
    .options = {CHANGE_OPTIONS},
    .run = run,
};
