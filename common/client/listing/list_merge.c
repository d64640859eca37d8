/*
 * list_merge.c - merges the pages of several nodes. For each name it finds what a majority of its
 * replicas agree on, or that it is doubtful.
 */
#include "common/client/listing/listing.h"

#include <errno.h>
#include <string.h>

#include "common/base/minmax.h"
#include "common/proto/attrs/marker.h"

struct span list_entry_name(const struct entry *e)
{
    return span_of(e->key.data, e->prefix_len != 0 ? e->prefix_len : e->key.len);
}

/* A probe needs none below its prefix: if one counts, so does a key after it. */
bool list_hides_vestige(const struct list_op *l, struct span key)
{
    return l->as_keys || (l->probes && key.len > l->op.key.len);
}

int list_source_next(struct source *s)
{
    int got = entry_next(&s->cursor, &s->entry);

    s->have = got == 1;
    if (got < 0)
        return got;
    if (s->have != (s->n_left > 0))
        return -EBADMSG;
    s->n_left -= s->have;
    return 0;
}

/* True if enough replicas of this key name its version, alone or as the first of its group. */
static bool is_confirmed(const struct list_op *l, const struct entry *e)
{
    struct headcount holders = {0};

    for (unsigned i = 0; i < l->n_sources; i++) {
        const struct source *o = &l->sources[i];

        if (o->have && span_eq(o->entry.key, e->key) &&
            ballot_cmp(o->entry.version, e->version) == 0)
            headcount_add(&holders, placement_weight(l->op.layout, e->key, o->node));
    }
    return placement_is_settled(l->op.layout, e->key, holders, e->version);
}

/*
 * Judges a key by what its answering replicas have. It is settled if a majority has the same newest
 * version. A replica that finds its record damaged says nothing, not even that it has none.
 */
static enum item_state judge_key(const struct list_op *l, struct span name,
                                 const struct entry **out)
{
    const struct entry *top = NULL; /* a damaged one has version none */

    for (unsigned i = 0; i < l->n_sources; i++) {
        const struct source *s = &l->sources[i];

        if (s->have && span_eq(list_entry_name(&s->entry), name) &&
            layout_is_replica(l->op.layout, name, s->node) &&
            (top == NULL || ballot_cmp(s->entry.version, top->version) > 0))
            top = &s->entry;
    }
    if (top == NULL)
        return ITEM_GONE; /* held only by nodes that are not its replicas */
    *out = top;
    if (l->without_quorum) /* a READ could not settle it */
        return (top->flags & (RECORD_TOMBSTONE | ENTRY_DAMAGED)) ||
                       key_is_soft_deleted(name, top->mode)
                   ? ITEM_GONE
                   : ITEM_SHOW;
    if (!is_confirmed(l, top) || (top->flags & (ENTRY_DAMAGED | ENTRY_INTENT)))
        return ITEM_DOUBTFUL;
    if (key_is_soft_deleted(name, top->mode))
        return list_hides_vestige(l, name) ? ITEM_GONE : ITEM_DOUBTFUL;
    return top->flags & RECORD_TOMBSTONE ? ITEM_GONE : ITEM_SHOW;
}

/*
 * True if there is surely nothing below name, and no need to look: each node holds all keys, and
 * a majority know exactly the same deletions there and nothing else. They alone cover the ring.
 */
static bool group_is_dead(const struct list_op *l, struct span name)
{
    const struct ring *ring = l->op.layout->ring;
    bool dead = false;

    if (!placement_is_full(l->op.layout))
        return false;
    for (unsigned i = 0; i < l->n_sources; i++) {
        const struct source *s = &l->sources[i];
        unsigned n = 0;

        if (!s->have || !span_eq(list_entry_name(&s->entry), name))
            continue;
        if (!(s->entry.flags & RECORD_TOMBSTONE))
            continue;
        for (unsigned k = 0; k < l->n_sources; k++) {
            const struct source *o = &l->sources[k];

            n += o->have && span_eq(o->entry.key, s->entry.key) &&
                 o->entry.flags == s->entry.flags && o->entry.rdev == s->entry.rdev;
        }
        dead |= n >= ring_majority(ring);
    }
    return dead;
}

/*
 * True if each node has at most the tombstone of name itself, and a majority agrees on that. So it
 * is with a directory that was removed long ago. Any other may have been replaced by a marker.
 */
static bool group_is_one_tombstone(const struct list_op *l, struct span name)
{
    for (unsigned i = 0; i < l->n_sources; i++) {
        const struct entry *e = &l->sources[i].entry;

        if (l->sources[i].have && span_eq(list_entry_name(e), name) &&
            (e->key.len != name.len || e->flags != RECORD_TOMBSTONE ||
             e->rdev != digest_of(e->key, e->version) || !is_confirmed(l, e)))
            return false;
    }
    return true;
}

/*
 * Judges a prefix. It is shown if the first live key below it that any node names is confirmed.
 * Where there are more nodes than replicas, others may agree on a later key, but the first may be
 * the marker of a directory. Deletions below it that not all nodes know of may hide such a key, or
 * be about to be undone. Then only a look at the keys can tell.
 */
static enum item_state judge_prefix(const struct list_op *l, struct span name,
                                    const struct entry **out)
{
    bool is_thorough = round_is_thorough(l->op.round), confirmed = false;
    const struct entry *first = NULL;

    for (unsigned i = 0; i < l->n_sources; i++) {
        const struct source *s = &l->sources[i];
        int cmp;

        if (!s->have || !span_eq(list_entry_name(&s->entry), name) ||
            s->entry.flags & (RECORD_TOMBSTONE | ENTRY_DAMAGED))
            continue;
        /* If each node holds all keys, a majority that agrees overrules a stale node. */
        if (!is_thorough && placement_is_full(l->op.layout) && !is_confirmed(l, &s->entry))
            continue;
        cmp = first == NULL ? -1 : span_cmp(s->entry.key, first->key);
        if (cmp > 0 || (cmp == 0 && confirmed))
            continue;
        first = &s->entry;
        confirmed = is_confirmed(l, first);
    }
    if (confirmed) {
        *out = first;
        return (first->flags & ENTRY_INTENT) || key_is_soft_deleted(first->key, first->mode)
                   ? ITEM_DOUBTFUL
                   : ITEM_SHOW;
    }
    if (is_thorough && first != NULL)
        return ITEM_DOUBTFUL;
    return group_is_dead(l, name) || group_is_one_tombstone(l, name) ? ITEM_GONE : ITEM_DOUBTFUL;
}

static bool is_damaged(const struct list_op *l, const struct ring *ring, struct span name)
{
    unsigned n = 0;

    if (ring == NULL)
        return false;
    for (unsigned i = 0; i < l->n_sources; i++) {
        const struct source *s = &l->sources[i];

        n += s->have && (s->entry.flags & ENTRY_DAMAGED) &&
             span_eq(list_entry_name(&s->entry), name) && ring_is_replica(ring, name, s->node);
    }
    return n > ring_n_replicas(ring) - ring_majority(ring);
}

/* Returns the smallest name that any source has next; data is NULL if none has any. */
static struct span next_name(const struct list_op *l, bool *is_prefix)
{
    struct span least = {0};

    for (unsigned i = 0; i < l->n_sources; i++) {
        const struct source *s = &l->sources[i];

        if (s->have && (least.data == NULL || span_cmp(list_entry_name(&s->entry), least) < 0)) {
            least = list_entry_name(&s->entry);
            *is_prefix = s->entry.prefix_len != 0;
        }
    }
    return least;
}

static int add_item(struct list_op *l, struct span name, bool is_prefix)
{
    struct item *item = &l->items[l->n_items];
    const struct entry *e = NULL;
    enum item_state state = is_prefix ? judge_prefix(l, name, &e) : judge_key(l, name, &e);

    if (state != ITEM_SHOW && e != NULL && name.len > l->op.key.len)
        l->deletions.newest = ballot_max(l->deletions.newest, e->version);
    if (state == ITEM_GONE)
        return 0;
    *item = (struct item){.list = l, .state = state, .is_prefix = is_prefix};
    if (state == ITEM_SHOW)
        entry_encode(&item->bytes, e);
    else
        buf_add_span(&item->bytes, name);
    if (!is_prefix && e != NULL && e->link_id != 0 && is_confirmed(l, e))
        item->via = entry_alias(e);
    item->renaming = e != NULL && (e->flags & ENTRY_INTENT);
    item->version = e != NULL ? e->version : BALLOT_NONE;
    item->damaged = !is_prefix && (is_damaged(l, l->op.layout->ring, name) ||
                                   is_damaged(l, l->op.layout->next, name));
    l->n_items++;
    l->n_doubtful += state == ITEM_DOUBTFUL;
    return item->bytes.err;
}

/* Steps all sources over `name`. Sets *horizon if one of them ends there, with more to come. */
static int sources_step(struct list_op *l, struct span name, bool *horizon)
{
    int err;

    for (unsigned i = 0; i < l->n_sources; i++) {
        struct source *s = &l->sources[i];

        if (!s->have || !span_eq(list_entry_name(&s->entry), name))
            continue;
        err = list_source_next(s);
        if (err < 0)
            return err;
        if (!s->have && s->more)
            *horizon = true;
    }
    return 0;
}

int list_merge(struct list_op *l)
{
    unsigned want = l->limit + 1 - l->res.n;
    bool horizon = false;
    int err = 0;

    l->exhausted = false;
    buf_set(&l->merged, buf_span(&l->after));
    /* Doubtful names may be deleted ones. The more there have been, the more spares it takes. */
    while (l->n_items < want + min_u64(l->n_doubtful, l->n_settled) &&
           l->n_doubtful < PAGE_DOUBTFUL_MAX && !horizon) {
        bool is_prefix = false;
        struct span name = next_name(l, &is_prefix);

        if (name.data == NULL) {
            l->exhausted = true;
            break;
        }
        err = buf_set(&l->merged, name);
        if (err == 0)
            err = add_item(l, name, is_prefix);
        if (err == 0)
            err = sources_step(l, buf_span(&l->merged), &horizon);
        if (err < 0)
            return err;
    }
    return l->merged.err;
}
