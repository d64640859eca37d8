/*
 * inventory.c - reads the records from a cut, and the index blocks of the first trees. Any other
 * stands for all below it, even if values share that in part. The nodes' sizes correct the sum.
 */
#include "ctl/ring/inventory.h"

#include <errno.h>
#include <semaphore.h>
#include <stdlib.h>

#include "common/base/hash.h"
#include "common/base/id_map.h"
#include "common/base/minmax.h"
#include "common/cluster/cluster_cut.h"
#include "common/proto/key_class.h"

#define ROWS_MAX 200000u
#define FETCHES_MAX 2048u    /* enough for 192 GiB; further trees count whole */
#define LOW_FETCHES_MAX 512u /* of those: up to here also for level 1, which covers 2 MiB */
#define SIZES_TOLERANCE 1.25 /* the nodes only estimate theirs */
#define FETCH_TIMEOUT_MS 2000u

enum held { HELD_BEFORE = 1, HELD_AFTER = 2 };

struct inventory {
    struct cluster *cluster;
    const struct survey *survey;
    struct node_plan *nodes, *trees; /* the bytes of trees are kept apart until the end */
    struct id_map held;              /* by block and node: enum held */
    size_t n_rows, n_fetches;
};

static void count(struct node_plan *n, unsigned held, struct amount size, double factor)
{
    struct amount *sums[] = {held & HELD_BEFORE ? &n->before : NULL,
                             held == HELD_AFTER ? &n->gained : NULL,
                             held == HELD_BEFORE ? &n->lost : NULL};

    for (size_t i = 0; i < sizeof(sums) / sizeof(sums[0]); i++) {
        if (sums[i] != NULL) {
            sums[i]->keys += size.keys * factor;
            sums[i]->bytes += size.bytes * factor;
        }
    }
}

void inventory_place(const struct layout *l, struct span key, struct amount size,
                     struct node_plan *nodes)
{
    const unsigned *before = ring_replicas(l->ring, key), *after = ring_replicas(l->target, key);

    for (unsigned i = 0; i < ring_n_replicas(l->ring); i++)
        count(&nodes[before[i]],
              HELD_BEFORE | (ring_is_replica(l->target, key, before[i]) ? HELD_AFTER : 0), size, 1);
    for (unsigned i = 0; i < ring_n_replicas(l->target); i++)
        if (!ring_is_replica(l->ring, key, after[i]))
            count(&nodes[after[i]], HELD_AFTER, size, 1);
}

/* --- trees ------------------------------------------------------------------------------------ */

struct fetch {
    struct block_ref ref;
    struct buf children; /* empty: the node did not send the block */
    sem_t done;
};

static void on_fetched(void *arg, struct ask_result *res)
{
    struct fetch *f = arg;
    struct block_list list;
    struct block b;

    if (res->err == 0 && block_list_open(res->entries, &list) == 0 && block_list_next(&list, &b) &&
        block_verify(f->ref, b.bytes) == 0)
        buf_add_span(&f->children, b.bytes);
    sem_post(&f->done);
}

/* Returns the references in an index block; none if no replica has it. */
static struct buf fetch_children(struct inventory *inv, struct span key, struct block_ref ref)
{
    const struct ring *ring = inv->survey->layout->ring;
    struct message m = {.kind = MSG_FETCH, .key = key};
    struct ask_args ask = {.m = &m, .timeout_ms = FETCH_TIMEOUT_MS};
    struct fetch f = {.ref = ref};
    struct buf refs = {0};

    block_ref_encode(&refs, ref);
    m.refs = buf_span(&refs);
    sem_init(&f.done, 0, 0);
    for (unsigned i = 0; refs.err == 0 && f.children.len == 0 && i < ring_n_replicas(ring); i++) {
        ask.node = ring_replicas(ring, key)[i];
        if (health_fit(cluster_health(inv->cluster), ask.node) &&
            cluster_ask_async(inv->cluster, &ask, on_fetched, &f) == 0)
            while (sem_wait(&f.done) < 0)
                continue;
    }
    sem_destroy(&f.done);
    buf_fini(&refs);
    return f.children;
}

static uint64_t id_of(struct block_ref ref, unsigned node)
{
    return hash_fmix64(block_ref_hash(ref) + node) | 1;
}

static bool is_noted(const struct inventory *inv, const struct ring *ring, enum held when,
                     struct span key, struct block_ref ref)
{
    for (unsigned i = 0; i < ring_n_replicas(ring); i++)
        if (!(id_map_get(&inv->held, id_of(ref, ring_replicas(ring, key)[i])) & when))
            return false;
    return true;
}

/* Notes that the key's replicas in this ring hold the block, which stands for so many bytes. */
static int note(struct inventory *inv, const struct ring *ring, enum held when, struct span key,
                struct block_ref ref, uint64_t n_bytes)
{
    const unsigned *replicas = ring_replicas(ring, key);
    int rc = 0;

    for (unsigned i = 0; rc == 0 && i < ring_n_replicas(ring); i++) {
        unsigned held = (unsigned)id_map_get(&inv->held, id_of(ref, replicas[i]));

        count(&inv->trees[replicas[i]], held, (struct amount){0, (double)n_bytes}, -1);
        count(&inv->trees[replicas[i]], held | when, (struct amount){0, (double)n_bytes}, 1);
        rc = id_map_set(&inv->held, id_of(ref, replicas[i]), held | when);
    }
    return rc;
}

/* size: of the part of the value that the block covers. */
static int place_tree(struct inventory *inv, struct span key, struct block_ref ref, uint64_t size)
{
    const struct layout *l = inv->survey->layout;
    uint64_t n_bytes = size - block_hole_len(ref, size);
    struct buf children = {0};
    int rc = 0;

    if (block_is_hole(ref) || (is_noted(inv, l->ring, HELD_BEFORE, key, ref) &&
                               is_noted(inv, l->target, HELD_AFTER, key, ref)))
        return 0;
    if (ref.level > 0 && inv->n_fetches < (ref.level > 1 ? FETCHES_MAX : LOW_FETCHES_MAX)) {
        inv->n_fetches++;
        children = fetch_children(inv, key, ref);
    }
    for (unsigned i = 0; rc == 0 && i < block_n_refs(buf_span(&children)); i++) {
        uint64_t reach = block_reach(ref.level - 1), left = size - min_u64(size, i * reach);

        rc = place_tree(inv, key, block_ref_at(buf_span(&children), i), min_u64(left, reach));
        n_bytes = 0;
    }
    buf_fini(&children);
    if (rc == 0)
        rc = note(inv, l->ring, HELD_BEFORE, key, ref, n_bytes);
    return rc < 0 ? rc : note(inv, l->target, HELD_AFTER, key, ref, n_bytes);
}

/* Many versions of a file with scattered changes may have counted for more than the nodes have. */
static void add_trees(struct inventory *inv)
{
    const struct survey *s = inv->survey;
    double counted = 0, flat = 0, stored = 0, factor = 1;

    for (unsigned i = 0; i < s->layout->n_nodes; i++) {
        if (s->reports[i].state == STATE_UP && s->reports[i].bytes > 0) {
            counted += inv->trees[i].before.bytes;
            flat += inv->nodes[i].before.bytes;
            stored += (double)(s->reports[i].bytes + s->reports[i].saved_bytes);
        }
    }
    if (inv->n_fetches >= LOW_FETCHES_MAX && stored > flat &&
        flat + counted > SIZES_TOLERANCE * stored)
        factor = (stored - flat) / counted;
    for (unsigned i = 0; i < s->layout->n_nodes; i++) {
        inv->nodes[i].before.bytes += inv->trees[i].before.bytes * factor;
        inv->nodes[i].gained.bytes += inv->trees[i].gained.bytes * factor;
        inv->nodes[i].lost.bytes += inv->trees[i].lost.bytes * factor;
    }
}

/* --- records ---------------------------------------------------------------------------------- */

static int place_row(struct inventory *inv, const struct cut_row *row)
{
    struct span key = buf_span(&row->key);
    const struct record *rec = &row->rec.rec;

    /* Locks and the cluster's own few keys are nobody's data. */
    if (!record_is_live(rec) || (key_is_internal(key) && !key_rules(key_class_of(key))->derived))
        return 0;
    inventory_place(inv->survey->layout, key, (struct amount){1, (double)record_flat_size(rec)},
                    inv->nodes);
    return record_is_tree(rec) ? place_tree(inv, key, rec->root, rec->size) : 0;
}

/* Returns 1 if that was all of the prefix, 0 at the limit, or -errno. */
static int place_rows(struct inventory *inv, struct cut *cut, struct span prefix, struct err *err)
{
    struct cut_page page = {.more = true};
    int rc = 0;

    for (; rc == 0 && page.more && inv->n_rows < ROWS_MAX; inv->n_rows += page.n) {
        struct cut_page previous = page;
        struct cut_range range = {prefix, buf_span(&previous.next), .limit = LIST_LIMIT_MAX};

        page = (struct cut_page){0};
        rc = cluster_cut_scan(inv->cluster, cut, &range, &page, err);
        cut_page_fini(&previous);
        for (size_t i = 0; rc == 0 && i < page.n; i++)
            rc = place_row(inv, &page.rows[i]);
    }
    rc = rc < 0 ? rc : !page.more;
    cut_page_fini(&page);
    return rc;
}

int inventory_take(struct cluster *cluster, const struct survey *s, struct node_plan *nodes,
                   bool *complete, struct err *err)
{
    struct inventory inv = {cluster, s, nodes, .trees = calloc(s->layout->n_nodes, sizeof(*nodes))};
    struct cut *cut = NULL;
    int rc;

    if (inv.trees == NULL)
        return -ENOMEM;
    /* Opening searches the prefix for renames, which do not matter here. */
    rc = cluster_cut_open(cluster, key_rules(KEY_CATALOG)->prefix, &cut, err);
    if (rc == 0)
        rc = place_rows(&inv, cut, (struct span){0}, err);
    if (rc == 1) /* the internal keys */
        rc = place_rows(&inv, cut, span_of("", 1), err);
    *complete = rc == 1;
    if (rc == -EBADMSG) { /* a corrupt key leaves the rest to an estimate */
        *err = (struct err){0};
        rc = 0;
    }
    add_trees(&inv);
    cluster_cut_close(cluster, cut);
    id_map_fini(&inv.held);
    free(inv.trees);
    return rc < 0 ? err_wrap(err, rc, "cannot list the keys") : 0;
}
