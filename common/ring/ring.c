/* ring.c - consistent hashing: which nodes hold a key. */
#include "common/ring/ring.h"

#include <assert.h>
#include <errno.h>
#include <limits.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/proto/key_class.h"

/*
 * The ring is the circle of 64-bit hashes. Each node puts virtual_nodes points on it. A key belongs
 * to the first point at or after its hash, and its replicas are the nodes of that point and of the
 * points that follow, each node once:
 *
 *        hash  0 ----A----B---A----C-----------B---- 2^64 -> 0
 *                       ^ key           replicas, in ring order: B A C
 *
 * With zones, the walk skips nodes whose zone has a replica already. If it finds too few, a second
 * walk allows two in each zone, and so on.
 *
 * All of this is computed in advance: every point knows its list of replicas, so a lookup is one
 * binary search. Lists repeat (three nodes have only six), so each distinct list is stored once.
 * For coverage, where order does not matter, each distinct set is stored once, too.
 */
struct point {
    uint64_t hash;
    uint32_t node;
    uint32_t list; /* index in ring.lists */
};

/* Distinct rows of `width` node indexes each. */
struct rows {
    unsigned width;
    uint32_t n, cap;
    unsigned *items;
    /*
     * Only while building: a hash table with open addressing. A slot holds row + 1, or 0 if free.
     * The size is a power of two, at least twice the number of rows.
     */
    uint32_t *slots;
    size_t n_slots;
};

struct ring {
    _Atomic unsigned refs;
    struct ring_spec spec;
    struct ring_node *nodes; /* of spec, followed by their strings */
    unsigned n_members, n_replicas;
    bool zoned, weighted;
    uint32_t n_points;
    struct point *points; /* by hash, ties by node */
    struct rows lists;    /* replicas in ring order */
    struct rows sets;     /* replicas in order of their index */
    uint32_t *set_of_list;
    /* The sets of node i are sets_of[starts[i]] up to sets_of[starts[i + 1]], exclusive. */
    uint32_t *starts, *sets_of;
    double *shares;       /* of each node */
    double *loads;        /* likewise */
    uint64_t fingerprint;
};

/* --- rows ---------------------------------------------------------------------------------- */

static int rows_init(struct rows *rows, unsigned width, uint32_t n_max)
{
    size_t n_slots = 2;

    while (n_slots < 2 * (size_t)n_max)
        n_slots *= 2;
    *rows = (struct rows){.width = width, .n_slots = n_slots};
    rows->slots = calloc(n_slots, sizeof(*rows->slots));
    return rows->slots != NULL ? 0 : -ENOMEM;
}

static void rows_fini(struct rows *rows)
{
    free(rows->items);
    free(rows->slots);
}

static const unsigned *rows_get(const struct rows *rows, uint32_t i)
{
    return rows->items + (size_t)i * rows->width;
}

static int rows_grow(struct rows *rows)
{
    uint32_t cap = rows->cap == 0 ? 16 : rows->cap * 2;
    unsigned *items = reallocarray(rows->items, cap, rows->width * sizeof(*items));

    if (items == NULL)
        return -ENOMEM;
    rows->items = items;
    rows->cap = cap;
    return 0;
}

/* Finds the row with these items, or adds it; *out is its index. */
static int rows_intern(struct rows *rows, const unsigned *items, uint32_t *out)
{
    size_t size = rows->width * sizeof(*items);
    size_t mask = rows->n_slots - 1;
    size_t at = (size_t)hash_xxh3(span_of(items, size)) & mask;

    while (rows->slots[at] != 0) {
        uint32_t row = rows->slots[at] - 1;

        if (memcmp(rows_get(rows, row), items, size) == 0) {
            *out = row;
            return 0;
        }
        at = (at + 1) & mask;
    }
    if (rows->n == rows->cap && rows_grow(rows) != 0)
        return -ENOMEM;
    memcpy(rows->items + (size_t)rows->n * rows->width, items, size);
    *out = rows->n++;
    rows->slots[at] = rows->n;
    return 0;
}

/* Frees the memory that only building needed. No rows can be added afterwards. */
static void rows_seal(struct rows *rows)
{
    unsigned *items = reallocarray(rows->items, rows->n, rows->width * sizeof(*items));

    if (items != NULL) {
        rows->items = items;
        rows->cap = rows->n;
    }
    free(rows->slots);
    rows->slots = NULL;
}

/* --- specs --------------------------------------------------------------------------------- */

bool ring_spec_has(const struct ring_spec *spec, unsigned node)
{
    return node < spec->n_nodes && spec->nodes[node].id != NULL;
}

static uint64_t points_of(const struct ring_spec *spec, unsigned node)
{
    uint64_t scaled = (uint64_t)spec->virtual_nodes * spec->nodes[node].weight;

    if (!ring_spec_has(spec, node))
        return 0;
    return scaled < RING_WEIGHT_ONE ? 1 : (scaled + RING_WEIGHT_ONE / 2) / RING_WEIGHT_ONE;
}

uint64_t ring_spec_points(const struct ring_spec *spec)
{
    uint64_t n = 0;

    for (unsigned i = 0; i < spec->n_nodes; i++)
        n += points_of(spec, i);
    return n;
}

int ring_weight(double weight, uint32_t *out)
{
    double rounded = weight * RING_WEIGHT_ONE + 0.5;

    if (!(rounded >= 1 && rounded < RING_WEIGHT_MAX + 1) ||
        (double)(uint32_t)rounded / RING_WEIGHT_ONE != weight)
        return -EINVAL;
    *out = (uint32_t)rounded;
    return 0;
}

const char *ring_hash_name(enum ring_hash hash)
{
    return hash == RING_FNV1A_MIX ? "fnv1a-mix" : "fnv1a";
}

static struct span text_of(const char *s)
{
    return span_str(s != NULL ? s : "");
}

static bool same_node(const struct ring_node *a, const struct ring_node *b)
{
    return strcmp(a->id, b->id) == 0 && a->weight == b->weight &&
           span_eq(text_of(a->zone), text_of(b->zone));
}

bool ring_matches(const struct ring *r, const struct ring_spec *spec)
{
    for (unsigned i = 0; i < spec->n_nodes || i < r->spec.n_nodes; i++) {
        if (ring_has(r, i) != ring_spec_has(spec, i) ||
            (ring_has(r, i) && !same_node(&r->nodes[i], &spec->nodes[i])))
            return false;
    }
    return r->spec.hash == spec->hash && r->spec.virtual_nodes == spec->virtual_nodes &&
           r->spec.replication_factor == spec->replication_factor;
}

static const char *copy_text(char **room, const char *s)
{
    const char *copy = *room;

    if (s == NULL)
        return NULL;
    *room = stpcpy(*room, s) + 1;
    return copy;
}

static int copy_spec(struct ring *r, const struct ring_spec *spec)
{
    unsigned n = spec->n_nodes;
    size_t size = 0;
    char *room;

    while (n > 0 && !ring_spec_has(spec, n - 1))
        n--;
    assert(n > 0 && spec->virtual_nodes > 0 && spec->replication_factor > 0);
    for (unsigned i = 0; i < n; i++)
        size += text_of(spec->nodes[i].id).len + text_of(spec->nodes[i].zone).len + 2;
    r->nodes = calloc(1, n * sizeof(*r->nodes) + size);
    if (r->nodes == NULL)
        return -ENOMEM;
    room = (char *)(r->nodes + n);
    for (unsigned i = 0; i < n; i++) {
        if (!ring_spec_has(spec, i))
            continue;
        r->nodes[i].id = copy_text(&room, spec->nodes[i].id);
        r->nodes[i].zone = copy_text(&room, spec->nodes[i].zone);
        r->nodes[i].weight = spec->nodes[i].weight;
        r->zoned |= r->nodes[i].zone != NULL;
        r->weighted |= r->nodes[i].weight != RING_WEIGHT_ONE;
        r->n_members++;
    }
    r->spec = *spec;
    r->spec.nodes = r->nodes;
    r->spec.n_nodes = n;
    return 0;
}

/* --- building ------------------------------------------------------------------------------ */

static uint64_t place(enum ring_hash hash, struct span s)
{
    uint64_t h = hash_fnv1a(s);

    return hash == RING_FNV1A_MIX ? hash_fmix64(h) : h;
}

static int point_cmp(const void *a, const void *b)
{
    const struct point *x = a, *y = b;

    if (x->hash != y->hash)
        return x->hash < y->hash ? -1 : 1;
    return x->node < y->node ? -1 : x->node > y->node;
}

static int build_points(struct ring *r)
{
    struct buf name = {0};
    struct point *p = r->points;
    int err;

    for (unsigned node = 0; node < r->spec.n_nodes; node++) {
        for (unsigned i = 0; i < points_of(&r->spec, node); i++, p++) {
            buf_clear(&name);
            buf_addf(&name, "%s#%u", r->nodes[node].id, i);
            if (name.err != 0)
                goto out;
            p->hash = place(r->spec.hash, buf_span(&name));
            p->node = node;
        }
    }
    qsort(r->points, r->n_points, sizeof(*r->points), point_cmp);
out:
    err = name.err;
    buf_fini(&name);
    return err;
}

/*
 * Moves node to the front of a list of at most cap nodes. If it is new to a full list, the last
 * node drops out.
 */
static void list_move_to_front(unsigned *list, unsigned *n, unsigned cap, unsigned node)
{
    unsigned at = 0;

    while (at < *n && list[at] != node)
        at++;
    if (at == *n && *n < cap)
        (*n)++;
    else if (at == *n)
        at--;
    memmove(list + 1, list, at * sizeof(*list));
    list[0] = node;
}

static int node_cmp(const void *a, const void *b)
{
    const unsigned *x = a, *y = b;

    return *x < *y ? -1 : *x > *y;
}

unsigned ring_zone(const struct ring *r, unsigned node)
{
    unsigned lowest = r->nodes[node].zone != NULL ? 0 : node;

    while (!span_eq(text_of(r->nodes[lowest].zone), text_of(r->nodes[node].zone)))
        lowest++;
    return lowest;
}

/* Picks from all nodes in ring order the first of each zone, then the second of each, and so on. */
static void spread(const struct ring *r, const unsigned *order, const unsigned *zones,
                   unsigned *seen, unsigned *list)
{
    for (unsigned rank = 0, n = 0; n < r->n_replicas; rank++) {
        memset(seen, 0, r->spec.n_nodes * sizeof(*seen));
        for (unsigned i = 0; i < r->n_members && n < r->n_replicas; i++)
            if (seen[zones[order[i]]]++ == rank)
                list[n++] = order[i];
    }
}

/*
 * The order at a point is its own node, followed by the next point's order without that node. So
 * walk backwards and move each node to the front. The last point builds on the order of the first
 * one, which an extra lap before the one that counts finds.
 */
static int build_lists(struct ring *r)
{
    unsigned n = r->n_replicas, n_order = 0, cap = r->zoned ? r->n_members : n;
    unsigned *order = calloc(r->spec.n_nodes, 5 * sizeof(*order)), *sorted, *zones, *seen, *list;
    int err;

    r->set_of_list = calloc(r->n_points, sizeof(*r->set_of_list));
    err = order != NULL && r->set_of_list != NULL ? 0 : -ENOMEM;
    if (err != 0)
        goto out;
    sorted = order + r->spec.n_nodes;
    zones = sorted + r->spec.n_nodes;
    seen = zones + r->spec.n_nodes;
    list = r->zoned ? seen + r->spec.n_nodes : order;
    for (unsigned i = 0; i < r->spec.n_nodes; i++)
        zones[i] = ring_zone(r, i);
    for (uint32_t i = r->n_points; i-- > 0;)
        list_move_to_front(order, &n_order, cap, r->points[i].node);
    assert(n_order == cap);
    for (uint32_t i = r->n_points; err == 0 && i-- > 0;) {
        uint32_t n_before = r->lists.n;

        list_move_to_front(order, &n_order, cap, r->points[i].node);
        if (r->zoned)
            spread(r, order, zones, seen, list);
        err = rows_intern(&r->lists, list, &r->points[i].list);
        if (err != 0 || r->lists.n == n_before)
            continue;
        memcpy(sorted, list, n * sizeof(*list));
        qsort(sorted, n, sizeof(*sorted), node_cmp);
        err = rows_intern(&r->sets, sorted, &r->set_of_list[n_before]);
    }
    rows_seal(&r->lists);
    rows_seal(&r->sets);
out:
    free(order);
    return err;
}

static void add_share(struct ring *r, const struct point *p, double share)
{
    const unsigned *replicas = ring_replicas_at(r, p->hash);

    r->shares[p->node] += share;
    for (unsigned i = 0; i < r->n_replicas; i++)
        r->loads[replicas[i]] += share;
}

/*
 * A point owns the hashes after the point before it, up to its own. The first point's range wraps
 * round.
 */
static void build_shares(struct ring *r)
{
    const double circle = 18446744073709551616.0; /* 2^64 */
    uint64_t before = r->points[r->n_points - 1].hash;

    if (r->points[0].hash == before) { /* a single point, which owns all */
        add_share(r, &r->points[0], 1);
        return;
    }
    for (uint32_t i = 0; i < r->n_points; i++) {
        const struct point *p = &r->points[i];

        add_share(r, p, (double)(p->hash - before) / circle);
        before = p->hash;
    }
}

/*
 * The fingerprint is the hash of: u32 number of ids, u16 length and bytes of each, u32
 * virtual_nodes, u32 hash (0 fnv1a, 1 fnv1a-mix), u32 replication_factor. A gap has an empty id.
 * If any node has a zone or a weight, each node's u32 weight, u16 length and zone follow.
 */
static int build_fingerprint(struct ring *r)
{
    struct buf b = {0};
    int err;

    buf_u32(&b, r->spec.n_nodes);
    for (unsigned i = 0; i < r->spec.n_nodes; i++)
        buf_bytes16(&b, text_of(r->nodes[i].id));
    buf_u32(&b, r->spec.virtual_nodes);
    buf_u32(&b, r->spec.hash);
    buf_u32(&b, r->spec.replication_factor);
    for (unsigned i = 0; i < r->spec.n_nodes && !ring_is_uniform(r); i++) {
        buf_u32(&b, r->nodes[i].weight);
        buf_bytes16(&b, text_of(r->nodes[i].zone));
    }
    r->fingerprint = hash_xxh3(buf_span(&b));
    err = b.err;
    buf_fini(&b);
    return err;
}

/* A counting sort of the sets' members. 0 or -ENOMEM. */
static int index_sets(struct ring *r)
{
    size_t n_slots = (size_t)r->sets.n * r->n_replicas;

    r->starts = calloc(r->spec.n_nodes + 1, sizeof(*r->starts));
    r->sets_of = calloc(n_slots, sizeof(*r->sets_of));
    if (r->starts == NULL || r->sets_of == NULL)
        return -ENOMEM;
    for (size_t slot = 0; slot < n_slots; slot++)
        r->starts[r->sets.items[slot]]++;
    for (unsigned i = 0; i < r->spec.n_nodes; i++)
        r->starts[i + 1] += r->starts[i];
    for (size_t slot = n_slots; slot-- > 0;)
        r->sets_of[--r->starts[r->sets.items[slot]]] = (uint32_t)(slot / r->n_replicas);
    return 0;
}

int ring_build(const struct ring_spec *spec, struct ring **out)
{
    struct ring *r = calloc(1, sizeof(*r));
    unsigned factor = spec->replication_factor;
    int err = -ENOMEM;

    if (r == NULL)
        return err;
    r->refs = 1;
    if (ring_spec_points(spec) > INT32_MAX || copy_spec(r, spec) != 0)
        goto out;
    r->n_replicas = factor < r->n_members ? factor : r->n_members;
    r->n_points = (uint32_t)ring_spec_points(spec);
    r->points = calloc(r->n_points, sizeof(*r->points));
    r->shares = calloc(r->spec.n_nodes, sizeof(*r->shares));
    r->loads = calloc(r->spec.n_nodes, sizeof(*r->loads));
    if (r->points == NULL || r->shares == NULL || r->loads == NULL)
        goto out;
    if (rows_init(&r->lists, r->n_replicas, r->n_points) != 0 ||
        rows_init(&r->sets, r->n_replicas, r->n_points) != 0)
        goto out;
    if (build_points(r) != 0 || build_lists(r) != 0 || index_sets(r) != 0)
        goto out;
    build_shares(r);
    err = build_fingerprint(r);
out:
    if (err == 0)
        *out = r;
    else
        ring_free(r);
    return err;
}

struct ring *ring_ref(struct ring *r)
{
    atomic_fetch_add(&r->refs, 1);
    return r;
}

void ring_free(struct ring *r)
{
    if (r == NULL || atomic_fetch_sub(&r->refs, 1) > 1)
        return;
    free(r->nodes);
    rows_fini(&r->lists);
    rows_fini(&r->sets);
    free(r->starts);
    free(r->set_of_list);
    free(r->sets_of);
    free(r->points);
    free(r->shares);
    free(r->loads);
    free(r);
}

/* --- lookups ------------------------------------------------------------------------------- */

const struct ring_spec *ring_spec(const struct ring *r)
{
    return &r->spec;
}

bool ring_has(const struct ring *r, unsigned node)
{
    return ring_spec_has(&r->spec, node);
}

bool ring_is_uniform(const struct ring *r)
{
    return !r->zoned && !r->weighted;
}

enum ring_hash ring_hash(const struct ring *r)
{
    return r->spec.hash;
}

unsigned ring_virtual_nodes(const struct ring *r)
{
    return r->spec.virtual_nodes;
}

unsigned ring_replication_factor(const struct ring *r)
{
    return r->spec.replication_factor;
}

unsigned ring_n_members(const struct ring *r)
{
    return r->n_members;
}

unsigned ring_n_replicas(const struct ring *r)
{
    return r->n_replicas;
}

unsigned ring_majority(const struct ring *r)
{
    return r->n_replicas / 2 + 1;
}

unsigned ring_n_nodes(const struct ring *r)
{
    return r->spec.n_nodes;
}

bool ring_is_full(const struct ring *r)
{
    return ring_n_replicas(r) == ring_n_members(r);
}

unsigned ring_n_points(const struct ring *r)
{
    return r->n_points;
}

uint64_t ring_point(const struct ring *r, unsigned i)
{
    return r->points[i].hash;
}

const unsigned *ring_replicas(const struct ring *r, struct span key)
{
    return ring_replicas_at(r, place(r->spec.hash, key_placed_as(key)));
}

const unsigned *ring_replicas_at(const struct ring *r, uint64_t hash)
{
    uint32_t low = 0, high = r->n_points;

    /* Points before low are below the key's hash; those from high on are not. */
    while (low < high) {
        uint32_t mid = low + (high - low) / 2;

        if (r->points[mid].hash < hash)
            low = mid + 1;
        else
            high = mid;
    }
    return rows_get(&r->lists, r->points[low < r->n_points ? low : 0].list);
}

bool ring_is_replica(const struct ring *r, struct span key, unsigned node)
{
    return ring_is_replica_at(r, place(r->spec.hash, key_placed_as(key)), node);
}

bool ring_set_has(const unsigned *set, unsigned n, unsigned node)
{
    for (unsigned i = 0; i < n; i++)
        if (set[i] == node)
            return true;
    return false;
}

bool ring_is_replica_at(const struct ring *r, uint64_t hash, unsigned node)
{
    return ring_set_has(ring_replicas_at(r, hash), r->n_replicas, node);
}

static bool set_is_covered(const struct ring *r, uint32_t set, const bool *answered)
{
    const unsigned *nodes = rows_get(&r->sets, set);
    unsigned n = 0;

    for (unsigned i = 0; i < r->n_replicas; i++)
        n += answered[nodes[i]];
    return n >= ring_majority(r);
}

bool ring_covered(const struct ring *r, const bool *answered)
{
    for (uint32_t set = 0; set < r->sets.n; set++)
        if (!set_is_covered(r, set, answered))
            return false;
    return true;
}

bool ring_covers_any(const struct ring *r, const bool *answered)
{
    for (uint32_t set = 0; set < r->sets.n; set++)
        if (set_is_covered(r, set, answered))
            return true;
    return false;
}

uint32_t ring_n_sets(const struct ring *r)
{
    return r->sets.n;
}

uint32_t ring_set_of(const struct ring *r, struct span key)
{
    return r->set_of_list[(size_t)(ring_replicas(r, key) - r->lists.items) / r->lists.width];
}

const unsigned *ring_set(const struct ring *r, uint32_t i)
{
    assert(i < r->sets.n);
    return rows_get(&r->sets, i);
}

bool ring_shares(const struct ring *r, unsigned a, unsigned b)
{
    if (!ring_has(r, a))
        return false;
    for (uint32_t at = r->starts[a]; at < r->starts[a + 1]; at++) {
        const unsigned *nodes = rows_get(&r->sets, r->sets_of[at]);

        for (unsigned i = 0; i < r->n_replicas; i++)
            if (nodes[i] == b)
                return true;
    }
    return false;
}

uint64_t ring_fingerprint(const struct ring *r)
{
    return r->fingerprint;
}

double ring_share(const struct ring *r, unsigned node)
{
    return ring_has(r, node) ? r->shares[node] : 0;
}

double ring_load(const struct ring *r, unsigned node)
{
    return ring_has(r, node) ? r->loads[node] : 0;
}
