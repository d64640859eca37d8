/*
 * plan.c - places keys in both rings. A few large files or similar names can be far from evenly
 * spread, so real keys are used up to a limit. Beyond it, samples stand for what the nodes report.
 */
#include "ctl/ring/plan.h"

#include <stdlib.h>

#include "common/base/hash.h"
#include "common/base/minmax.h"
#include "common/base/quantity.h"
#include "common/cluster/peers.h"
#include "common/proto/release.h"
#include "common/proto/version.h"
#include "common/status/shards.h"

#define N_SAMPLES 65536u
#define KEY_OVERHEAD 256u       /* roughly, in a store */
#define RESERVE_MAX (64u << 20) /* a node keeps this free, or an eighth of its disk */

static void add(struct amount *sum, struct amount a, double factor)
{
    sum->keys += a.keys * factor;
    sum->bytes += a.bytes * factor;
}

static uint64_t whole(double n)
{
    return n > 0 ? (uint64_t)n : 0;
}

static double space(struct amount a)
{
    return a.bytes + a.keys * KEY_OVERHEAD;
}

static uint64_t saved_of(const struct node_report *r)
{
    return r->saved_bytes + r->parity.saved_bytes;
}

/* Estimates one copy of all keys, from the nodes that are up and their part of the ring. */
static struct amount estimate_stored(const struct survey *s)
{
    const struct ring *ring = s->layout->ring;
    struct amount sum = {0};
    double copies = 0;

    for (unsigned i = 0; i < N_SAMPLES; i++)
        for (unsigned k = 0; k < ring_n_replicas(ring); k++)
            if (s->reports[ring_replicas_at(ring, hash_fmix64(i))[k]].state == STATE_UP)
                copies += 1.0 / N_SAMPLES;
    for (const struct node_report *r = s->reports; r < s->reports + s->layout->n_nodes; r++)
        if (r->state == STATE_UP && ring_has(ring, (unsigned)(r - s->reports)) && copies > 0)
            add(&sum, (struct amount){(double)r->keys, (double)(r->bytes + saved_of(r))},
                1 / copies);
    sum.bytes -= sum.keys * KEY_OVERHEAD; /* space() adds it again */
    return sum;
}

static void place_unlisted(struct plan *p)
{
    const struct layout *l = p->survey->layout;
    struct amount rest = estimate_stored(p->survey), each;

    for (unsigned i = 0; i < l->n_nodes; i++)
        add(&rest, p->nodes[i].before, -1.0 / ring_n_replicas(l->ring));
    each = (struct amount){(double)whole(rest.keys) / N_SAMPLES,
                           (double)whole(rest.bytes) / N_SAMPLES};
    for (unsigned i = 0; i < N_SAMPLES; i++) {
        uint64_t key = hash_fmix64(i);

        inventory_place(l, span_of(&key, sizeof(key)), each, p->nodes);
    }
}

static double kept_part(uint64_t stored, uint64_t saved)
{
    return saved > 0 ? (double)stored / (double)(stored + saved) : 1;
}

/* Only for 0.11.0: its nodes expand the blocks that they copy. */
static bool keeps_form(const struct node_report *r)
{
    return r->compresses && release_of_version(r->version) >= release_of_version(KVFS_VERSION);
}

static bool is_silent(const struct survey *s, unsigned node)
{
    return !report_has_details(&s->reports[node]);
}

/* Copies arrive whole, and are sharded at once if all members respond. */
static double part_after_sharding(const struct survey *s)
{
    struct shards shards = shards_of(s->layout, s->reports);
    uint64_t stored = 0;

    for (const struct node_report *r = s->reports; r < s->reports + s->layout->n_nodes; r++)
        stored += r->bytes;
    return shards.setting.is_on && survey_select(s, is_silent, NULL) == 0
               ? kept_part(stored, shards.saved_bytes)
               : 1;
}

/* Turns plain sizes into stored ones. Blocks keep their form, unless a node does not compress. */
static void count_as_stored(struct plan *p)
{
    const struct survey *s = p->survey;
    uint64_t stored = 0, saved = 0;
    double sharded = part_after_sharding(s);

    for (const struct node_report *r = s->reports; r < s->reports + s->layout->n_nodes; r++) {
        stored += r->compresses ? r->bytes + r->parity.saved_bytes : 0;
        saved += r->compresses ? r->saved_bytes : 0;
    }
    for (unsigned i = 0; i < s->layout->n_nodes; i++) {
        const struct node_report *r = &s->reports[i];

        p->nodes[i].before.bytes *= kept_part(r->bytes, saved_of(r));
        p->nodes[i].lost.bytes *= kept_part(r->bytes, saved_of(r));
        p->nodes[i].gained.bytes *= sharded * (keeps_form(r) ? kept_part(stored, saved) : 1);
    }
}

int plan_init(struct plan *p, struct cluster *cluster, const struct survey *s, struct err *err)
{
    int rc;

    *p = (struct plan){.survey = s, .nodes = calloc(s->layout->n_nodes, sizeof(*p->nodes))};
    if (p->nodes == NULL)
        return -ENOMEM;
    rc = inventory_take(cluster, s, p->nodes, &p->exact, err);
    if (rc == 0 && !p->exact)
        place_unlisted(p);
    count_as_stored(p);
    for (unsigned i = 0; i < s->layout->n_nodes; i++)
        add(&p->moved, p->nodes[i].gained, 1);
    return rc;
}

void plan_fini(struct plan *p)
{
    free(p->nodes);
}

/* What a node loses is freed only after the move, so it makes no room for what the node gains. */
int plan_check_space(const struct plan *p, struct err *err)
{
    const struct layout *l = p->survey->layout;

    for (unsigned i = 0; i < l->n_nodes; i++) {
        const struct node_report *r = &p->survey->reports[i];
        uint64_t gained = whole(space(p->nodes[i].gained));
        uint64_t needed = gained + min_u64(r->disk_total / 8, RESERVE_MAX);

        if (r->disk_total > 0 && gained > 0 && needed > r->disk_free)
            return err_set(err, -ENOSPC, "the data would not fit: %s needs %s, and has %s free",
                           l->nodes[i].id, quantity_size(needed).text,
                           quantity_size(r->disk_free).text);
    }
    return 0;
}

static uint64_t bytes_after(const struct node_plan *n)
{
    return whole(n->before.bytes + n->gained.bytes - n->lost.bytes);
}

static uint64_t free_after(const struct node_plan *n, const struct node_report *r)
{
    return whole((double)r->disk_free + space(n->lost) - space(n->gained));
}

int plan_print(const struct plan *p)
{
    static const char *const headings[] = {"NODE",        "ADDRESS",     "MEMBERSHIP",
                                           ">KEYS IN",    ">DATA IN",    ">DATA OUT",
                                           ">DATA AFTER", ">FREE AFTER", NULL};
    const struct layout *l = p->survey->layout;
    struct table t;

    output_line("To copy: %s%.0f keys, %s.", p->exact ? "" : "about ", p->moved.keys,
                quantity_size(whole(p->moved.bytes)).text);
    putchar('\n');
    table_init(&t, headings);
    for (unsigned i = 0; i < l->n_nodes; i++) {
        const struct node_report *r = &p->survey->reports[i];
        const struct node_plan *n = &p->nodes[i];

        if (!layout_is_member(l, i))
            continue;
        table_cell(&t, "%s", l->nodes[i].id);
        table_cell(&t, "%s", l->nodes[i].addr);
        table_cell(&t, "%s", member_state_name(l->nodes[i].state));
        table_cell(&t, "%.0f", n->gained.keys);
        table_cell(&t, "%s", quantity_size(whole(n->gained.bytes)).text);
        table_cell(&t, "%s", quantity_size(whole(n->lost.bytes)).text);
        table_cell(&t, "%s", quantity_size(bytes_after(n)).text);
        table_cell(&t, "%s", r->disk_total > 0 ? quantity_size(free_after(n, r)).text : "-");
    }
    return table_print(&t);
}

void plan_json(const struct plan *p, struct json *j)
{
    const struct layout *l = p->survey->layout;

    field_begin(j, "plan", '{');
    field_number(j, "keys", whole(p->moved.keys));
    field_number(j, "bytes", whole(p->moved.bytes));
    field_flag(j, "exact", p->exact);
    field_begin(j, "nodes", '[');
    for (unsigned i = 0; i < l->n_nodes; i++) {
        const struct node_report *r = &p->survey->reports[i];
        const struct node_plan *n = &p->nodes[i];

        if (!layout_is_member(l, i))
            continue;
        json_begin(j, '{');
        peers_json_member(j, l, i);
        field_number(j, "keys_in", whole(n->gained.keys));
        field_number(j, "bytes_in", whole(n->gained.bytes));
        field_number(j, "bytes_out", whole(n->lost.bytes));
        field_number(j, "bytes_after", bytes_after(n));
        if (r->disk_total > 0)
            field_number(j, "free_after", free_after(n, r));
        json_end(j, '}');
    }
    json_end(j, ']');
    json_end(j, '}');
}
