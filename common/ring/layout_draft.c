/* layout_draft.c - checks a draft, and turns it into a layout that owns its memory. */
#include "common/ring/layout_draft.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "common/base/json.h"
#include "common/base/limits.h"
#include "common/ring/address.h"
#include "common/text/saved.h"

#define POINTS_MAX (1U << 20)
#define REPLICA_SLOTS_MAX (1U << 24)

struct member_strings {
    char *id, *addr, *host;
};

struct owned_layout {
    struct layout layout; /* first: layout_free() casts back */
    struct member *members;
    struct member_strings *strings;
    uint64_t *former_addrs;
    struct ring *ring, *target;
};

static int check_name(const char *what, const char *name, struct err *why)
{
    if (name[0] == '\0' || strlen(name) > NODE_ID_LEN_MAX || !json_is_utf8(span_str(name)))
        return err_set(why, -EINVAL, "%s needs 1 to %u bytes of UTF-8", what, NODE_ID_LEN_MAX);
    return 0;
}

static int check_ring(const struct ring_spec *spec, struct err *why)
{
    unsigned n = 0;

    if (spec->virtual_nodes == 0 || spec->virtual_nodes > VIRTUAL_NODES_MAX)
        return err_set(why, -EINVAL, "virtual_nodes: %u is not between 1 and %u",
                       spec->virtual_nodes, VIRTUAL_NODES_MAX);
    if (spec->replication_factor == 0 || spec->hash > RING_FNV1A_MIX)
        return err_set(why, -EINVAL, "invalid replication_factor or hash");
    for (unsigned i = 0; i < spec->n_nodes; i++) {
        const struct ring_node *node = &spec->nodes[i];

        if (node->id == NULL)
            continue;
        if (node->weight == 0 || node->weight > RING_WEIGHT_MAX)
            return err_set(why, -EINVAL, "%s: the weight is not " RING_WEIGHT_RANGE, node->id);
        if (node->zone != NULL && check_name("a zone", node->zone, why) < 0)
            return err_wrap(why, -EINVAL, "%s", node->id);
        n++;
    }
    return n > 0 ? 0 : err_set(why, -EINVAL, "a ring needs at least one node");
}

static bool look_alike(const char *zone, const char *other)
{
    struct span a = saved_trim(span_str(zone)), b = saved_trim(span_str(other));

    return strcmp(zone, other) != 0 && a.len == b.len &&
           strncasecmp((const char *)a.data, (const char *)b.data, a.len) == 0;
}

static const char *zone_of(const struct ring_spec *spec, unsigned node)
{
    bool has_node = spec != NULL && node < spec->n_nodes && spec->nodes[node].id != NULL;

    return has_node ? spec->nodes[node].zone : NULL;
}

int layout_check_zones(const struct ring_spec *spec, const struct ring_spec *before,
                       struct err *why)
{
    for (unsigned i = 0; i < spec->n_nodes; i++) {
        const char *zone = zone_of(spec, i), *was = zone_of(before, i);

        if (zone == NULL || (was != NULL && strcmp(zone, was) == 0))
            continue;
        for (unsigned k = 0; k < spec->n_nodes; k++)
            if (zone_of(spec, k) != NULL && look_alike(zone, zone_of(spec, k)))
                return err_set(why, -EINVAL,
                               "the zones \"%s\" of %s and \"%s\" of %s differ only by case or "
                               "spaces; spell them alike, or give them distinct names",
                               zone, spec->nodes[i].id, zone_of(spec, k), spec->nodes[k].id);
    }
    return 0;
}

int layout_check_size(const struct ring_spec *spec, struct err *why)
{
    uint64_t points = ring_spec_points(spec);
    unsigned replicas =
        spec->replication_factor < spec->n_nodes ? spec->replication_factor : spec->n_nodes;

    if (points > POINTS_MAX || points * replicas > REPLICA_SLOTS_MAX)
        return err_set(why, -EINVAL, "a ring of %llu points is too large: lower virtual_nodes",
                       (unsigned long long)points);
    return 0;
}

static bool state_fits_rings(const struct layout_draft *d, unsigned node)
{
    enum member_state state = d->fields.nodes[node].state;
    bool in_ring = ring_spec_has(d->ring, node);

    if (ring_spec_has(d->target != NULL ? d->target : d->ring, node))
        return state == (in_ring ? MEMBER_ACTIVE : MEMBER_JOINING);
    if (state == MEMBER_LEAVING)
        return d->fields.phase != LAYOUT_STABLE;
    return state == MEMBER_REMOVED && !in_ring;
}

static int check_draft(const struct layout_draft *d, struct err *why)
{
    const struct layout *l = &d->fields;
    bool changing = l->phase == LAYOUT_JOINING || l->phase == LAYOUT_MOVING;

    if (l->phase > LAYOUT_CLEANUP || changing != (d->target != NULL))
        return err_set(why, -EINVAL, "the phase does not fit the rings");
    if ((l->epoch == 0) != (l->cluster == 0) || (l->epoch == 0 && l->phase != LAYOUT_STABLE))
        return err_set(why, -EINVAL, "the epoch does not fit the cluster id or the phase");
    for (unsigned i = 0; i < l->n_nodes; i++) {
        if (check_name("an id", l->nodes[i].id, why) < 0)
            return -EINVAL;
        if (!state_fits_rings(d, i))
            return err_set(why, -EINVAL, "%s: its state does not fit the rings", l->nodes[i].id);
    }
    if (check_ring(d->ring, why) < 0)
        return -EINVAL;
    return d->target != NULL ? check_ring(d->target, why) : 0;
}

static int by_id(const void *a, const void *b)
{
    return strcmp(((const struct member *)a)->id, ((const struct member *)b)->id);
}

static int by_address(const void *a, const void *b)
{
    const struct member *x = a, *y = b;

    return x->addr_hash < y->addr_hash ? -1 : x->addr_hash > y->addr_hash;
}

static int check_distinct(const struct layout *l, struct err *why)
{
    struct member *sorted = calloc(l->n_nodes + 1, sizeof(*sorted));
    unsigned n = 0;
    int err = 0;

    if (sorted == NULL)
        return -ENOMEM;
    for (unsigned i = 0; i < l->n_nodes; i++)
        if (layout_is_member(l, i))
            sorted[n++] = l->nodes[i];
    qsort(sorted, n, sizeof(*sorted), by_id);
    for (unsigned i = 1; i < n && err == 0; i++)
        if (by_id(&sorted[i - 1], &sorted[i]) == 0)
            err = err_set(why, -EINVAL, "two nodes have the id %s", sorted[i].id);
    qsort(sorted, n, sizeof(*sorted), by_address);
    for (unsigned i = 1; i < n && err == 0; i++)
        if (by_address(&sorted[i - 1], &sorted[i]) == 0)
            err = err_set(why, -EINVAL, "%s and %s have the same address, %s", sorted[i - 1].id,
                          sorted[i].id, sorted[i].addr);
    free(sorted);
    return err;
}

static int make_ring(const struct ring_spec *spec, const struct layout *like, struct ring **out)
{
    const struct owned_layout *other = (const struct owned_layout *)like;

    if (other != NULL && ring_matches(other->ring, spec))
        *out = ring_ref(other->ring);
    else if (other != NULL && other->target != NULL && ring_matches(other->target, spec))
        *out = ring_ref(other->target);
    else
        return ring_build(spec, out);
    return 0;
}

static int copy_member(struct owned_layout *o, unsigned node, const struct member *from,
                       struct err *why)
{
    const struct ring *ring = o->target != NULL && ring_has(o->target, node) ? o->target : o->ring;
    struct member_strings *s = &o->strings[node];
    struct member *m = &o->members[node];
    int err;

    s->id = strdup(from->id);
    s->addr = strdup(from->addr);
    if (s->id == NULL || s->addr == NULL)
        return -ENOMEM;
    *m = (struct member){.id = s->id, .addr = s->addr, .weight = 1, .state = from->state};
    if (strlen(s->addr) > ADDRESS_LEN_MAX)
        return err_set(why, -EINVAL, "%s: the address is over %u bytes", s->id, ADDRESS_LEN_MAX);
    err = config_split_addr(s->addr, &s->host, &m->port, why);
    if (err < 0)
        return err == -EINVAL ? err_wrap(why, err, "%s", s->id) : err;
    m->addr_assigned = from->addr_assigned;
    m->host = s->host;
    m->addr_hash = address_hash(m->host, m->port);
    if (ring_has(ring, node)) {
        m->zone = ring_spec(ring)->nodes[node].zone;
        m->weight = (double)ring_spec(ring)->nodes[node].weight / RING_WEIGHT_ONE;
    }
    return 0;
}

static int fill(struct owned_layout *o, const struct layout_draft *d, struct err *why)
{
    struct layout *l = &o->layout;
    int err;

    *l = d->fields;
    l->nodes = o->members = calloc(l->n_nodes + 1, sizeof(*o->members));
    l->former_addrs = o->former_addrs = calloc(l->n_former_addrs + 1, sizeof(uint64_t));
    o->strings = calloc(l->n_nodes + 1, sizeof(*o->strings));
    if (o->members == NULL || o->former_addrs == NULL || o->strings == NULL)
        return -ENOMEM;
    for (unsigned i = 0; i < l->n_former_addrs; i++)
        o->former_addrs[i] = d->fields.former_addrs[i];
    err = make_ring(d->ring, d->like, &o->ring);
    if (err == 0 && d->target != NULL)
        err = make_ring(d->target, d->like, &o->target);
    l->ring = o->ring;
    l->target = o->target;
    l->next = l->phase == LAYOUT_MOVING ? o->target : NULL;
    for (unsigned i = 0; i < l->n_nodes && err == 0; i++)
        err = copy_member(o, i, &d->fields.nodes[i], why);
    return err < 0 ? err : check_distinct(l, why);
}

int layout_build(const struct layout_draft *d, struct layout **out, struct err *why)
{
    struct owned_layout *o;
    int err = check_draft(d, why);

    if (err < 0)
        return err;
    o = calloc(1, sizeof(*o));
    if (o == NULL)
        return -ENOMEM;
    err = fill(o, d, why);
    if (err < 0)
        layout_free(&o->layout);
    else
        *out = &o->layout;
    return err;
}

void layout_free(struct layout *l)
{
    struct owned_layout *o = (struct owned_layout *)l;

    if (o == NULL)
        return;
    for (unsigned i = 0; o->strings != NULL && i < l->n_nodes; i++) {
        free(o->strings[i].id);
        free(o->strings[i].addr);
        free(o->strings[i].host);
    }
    ring_free(o->ring);
    ring_free(o->target);
    free(o->strings);
    free(o->members);
    free(o->former_addrs);
    free(o);
}
