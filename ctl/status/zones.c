/* zones.c - takes each zone away in turn, and checks that the other nodes cover the ring. */
#include "ctl/status/zones.h"

#include <string.h>

#include "ctl/base/output.h"

static const struct ring *final_ring(const struct layout *l)
{
    return l->target != NULL ? l->target : l->ring;
}

static const char *zone_of(const struct ring *ring, unsigned node)
{
    return ring_has(ring, node) ? ring_spec(ring)->nodes[node].zone : NULL;
}

/* Returns the node's zone if it is the first node there, or else NULL. */
static const char *zone_begun_by(const struct ring *ring, unsigned node)
{
    return zone_of(ring, node) != NULL && ring_zone(ring, node) == node ? zone_of(ring, node)
                                                                        : NULL;
}

static bool is_dependable(const struct node_report *r)
{
    return r->state == STATE_UP && !r->disk_full && r->behind + r->missing + r->damaged == 0;
}

static bool can_lose(const struct layout *l, const struct node_report *reports, const char *zone)
{
    const struct ring *ring = final_ring(l);
    bool remains[LAYOUT_NODES_MAX] = {0};

    for (unsigned i = 0; i < l->n_nodes; i++) {
        const char *own = zone_of(ring_has(ring, i) ? ring : l->ring, i);

        remains[i] = (own == NULL || strcmp(own, zone) != 0) &&
                     (reports == NULL || is_dependable(&reports[i]));
    }
    return ring_covered(ring, remains) && (reports == NULL || ring_covered(l->ring, remains));
}

enum verdict { CAN_BE_LOST, NEEDED_FOR_NOW, NEEDED, N_VERDICTS };

static enum verdict evaluate(const struct layout *l, const struct node_report *reports,
                             const char *zone)
{
    if (!can_lose(l, NULL, zone))
        return NEEDED;
    return can_lose(l, reports, zone) ? CAN_BE_LOST : NEEDED_FOR_NOW;
}

int zones_print(const struct layout *l, const struct node_report *reports)
{
    static const char *const titles[N_VERDICTS] = {
        [CAN_BE_LOST] = "Zones that can be lost, one at a time",
        [NEEDED_FOR_NOW] = "Zones that cannot be lost until the other nodes are up and complete",
        [NEEDED] = "Zones that cannot be lost, since keys would have no quorum",
    };
    struct buf names[N_VERDICTS] = {0};
    int rc = 0;

    for (unsigned i = 0; i < l->n_nodes; i++) {
        const char *zone = zone_begun_by(final_ring(l), i);

        if (zone != NULL) {
            struct buf *list = &names[evaluate(l, reports, zone)];

            buf_addf(list, "%s%s", list->len > 0 ? ", " : "", zone);
        }
    }
    for (unsigned v = 0; v < N_VERDICTS; v++) {
        if (names[v].err < 0)
            rc = names[v].err;
        else if (names[v].len > 0)
            output_line("%s: %.*s.", titles[v], (int)names[v].len, names[v].data);
        buf_fini(&names[v]);
    }
    return rc;
}

void zones_json(const struct layout *l, const struct node_report *reports, struct json *j)
{
    unsigned n = 0;

    for (unsigned i = 0; i < l->n_nodes; i++) {
        const char *zone = zone_begun_by(final_ring(l), i);

        if (zone == NULL)
            continue;
        if (n++ == 0)
            field_begin(j, "zones", '[');
        json_begin(j, '{');
        field_text(j, "name", zone);
        field_flag(j, "can_be_lost", evaluate(l, reports, zone) == CAN_BE_LOST);
        json_end(j, '}');
    }
    if (n > 0)
        json_end(j, ']');
}
