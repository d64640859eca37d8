/* present.c - a key as this node's store has it now, whole or damaged, counted in the digests. */
#include "node/replica/present.h"

#include <assert.h>
#include <errno.h>
#include <string.h>

#include "common/proto/attrs/marker.h"
#include "common/proto/keypath.h"
#include "node/replica/expiries.h"
#include "node/replica/replica_impl.h"

/* Takes p.item. err: the result of getting it. */
static int decode(struct replica *r, struct span key, struct present p, int err,
                  struct present *out)
{
    if (damage_has(r->damage, key))
        p.state = PRESENT_DAMAGED_VALUE;
    if (err == 0 && p.item.record.len > 0)
        err = record_decode(buf_span(&p.item.record), key, &p.rec);
    if (err == -EBADMSG) {
        store_item_fini(&p.item);
        p = (struct present){.item = STORE_ITEM_NONE, .state = PRESENT_DAMAGED_RECORD};
        err = 0;
    }
    if (err < 0)
        store_item_fini(&p.item);
    else
        *out = p;
    return err;
}

int present_load(struct replica *r, struct span key, bool want_value, struct present *out)
{
    struct store *s = r->opts.store;
    struct present p = PRESENT_NONE;
    int err = s->ops->get(s, key, want_value, &p.item);

    if (err == -EBADMSG && want_value) {
        p.state = PRESENT_DAMAGED_VALUE;
        err = s->ops->get(s, key, false, &p.item);
    }
    return decode(r, key, p, err, out);
}

int present_load_many(struct replica *r, const struct span *keys, unsigned n, struct present *out)
{
    struct store *s = r->opts.store;
    struct store_item items[STORE_DROP_MAX];
    bool has_all;
    int err = 0;

    assert(n <= STORE_DROP_MAX);
    for (unsigned i = 0; i < n; i++)
        items[i] = STORE_ITEM_NONE;
    has_all = s->ops->get_many != NULL && s->ops->get_many(s, keys, n, items) == 0;
    for (unsigned i = 0; err == 0 && i < n; i++) {
        if (has_all) {
            err = decode(r, keys[i], (struct present){.item = items[i]}, 0, &out[i]);
            items[i] = STORE_ITEM_NONE;
        } else {
            err = present_load(r, keys[i], false, &out[i]);
        }
        if (err == -EPROTO) {
            out[i].state = PRESENT_DAMAGED_RECORD;
            err = 0;
        }
    }
    for (unsigned i = 0; i < n; i++)
        store_item_fini(&items[i]);
    return err;
}

void present_fini(struct present *p)
{
    store_item_fini(&p->item);
    *p = PRESENT_NONE;
}

int present_load_retained(struct replica *r, struct span key, struct ballot version,
                          struct present *p)
{
    struct store_item item;
    int err = retained_get(r->retained, key, version, &item);

    if (err == -ENOENT)
        err = cuts_get(r->cuts, key, version, &item);
    if (err < 0)
        return err == -ENOENT ? 0 : err;
    present_fini(p);
    p->item = item;
    return record_decode(buf_span(&p->item.record), key, &p->rec);
}

bool present_has_root(struct replica *r, struct span key, struct block_ref root)
{
    struct present p = PRESENT_NONE;
    bool has = present_load(r, key, false, &p) == 0 && block_ref_eq(p.rec.root, root);

    present_fini(&p);
    return has;
}

/* --- damage -------------------------------------------------------------------------- */

void present_damaged_locked(struct replica *r, struct span key)
{
    struct clock *clock = r->opts.clock;
    int ret;

    if (!replica_owns(r, key))
        return; /* left from another ring: nobody needs it */
    ret = damage_add(r->damage, key, clock->mono_us(clock));
    if (ret == -ENOSPC)
        atomic_store(&r->overfull, true);
    if (ret != 0 && r->opts.on_damage != NULL)
        r->opts.on_damage(r->opts.on_damage_arg, key);
}

/* True if the value of p is in memory, and is the one that its record describes. */
static bool is_good_inline(const struct present *p)
{
    return p->item.large == NULL && p->item.value.len == p->rec.size &&
           record_verify(&p->rec, 0, value_span(p->item.value)) == 0;
}

void present_damaged(struct replica *r, struct span key, struct ballot version)
{
    unsigned slot = promises_lock(r->promises, key);
    struct present p = PRESENT_NONE;
    int err = present_load(r, key, true, &p);
    /* Bad blocks do not disqualify a key: see replica_report_tree(). */
    bool same = !ballot_is_none(version) && ballot_cmp(p.rec.version, version) == 0 &&
                !record_is_tree(&p.rec);

    if (err == 0 && (p.state != PRESENT_WHOLE || (same && !is_good_inline(&p))))
        present_damaged_locked(r, key);
    present_fini(&p);
    promises_unlock(r->promises, slot);
    replica_note_damage(r, 0);
}

/* --- digests ------------------------------------------------------------------------- */

static const struct record absent;

static enum key_state state_of(const struct record *rec)
{
    if (ballot_is_none(rec->version))
        return KEY_ABSENT;
    return record_is_live(rec) ? KEY_LIVE : KEY_TOMBSTONE;
}

static void count_in(struct digests *d, struct span key, const struct record *from,
                     const struct record *to)
{
    digests_change(d, key, from->version, to->version);
    if (!key_is_internal(key))
        digests_tally(d, state_of(from), state_of(to));
}

static int64_t tree_len(const struct record *rec)
{
    return record_is_tree(rec) ? (int64_t)(rec->size - block_hole_len(rec->root, rec->size)) : 0;
}

/* Counts a change from what `before` holds to `to`. The slot is locked. */
static void count_locked(struct replica *r, struct span key, const struct present *before,
                         const struct record *to)
{
    const struct record *from = &before->rec;

    atomic_fetch_add(&r->blocks.bytes_named, tree_len(to) - tree_len(from));
    if (key_class_of(key) == KEY_TRASH)
        eviction_count(r->eviction, key, from, to);
    quotas_note_change(r->quotas, replica_layout(r)->ring, key, from, to);
    if (r->fresh == NULL && !atomic_load(&r->indexed))
        return;
    if (damage_n(r->damage) > 0 && damage_uncounted(r->damage, key)) {
        from = &absent;
    } else if (before->state == PRESENT_DAMAGED_RECORD) {
        atomic_store(&r->index_needed, true); /* only a walk can tell how it was counted */
        return;
    }
    if (r->fresh != NULL)
        count_in(r->fresh, key, from, to);
    if (atomic_load(&r->indexed))
        count_in(r->digests, key, from, to);
}

/*
 * After a put or drop to this version that failed. It may be stored or not, or may show after the
 * next start, when everything is counted anyway. Counts what is there now.
 */
static void doubt_locked(struct replica *r, struct span key, const struct present *before,
                         struct ballot to)
{
    struct present now = PRESENT_NONE;
    int err;

    atomic_fetch_add(&r->n_doubts, 1);
    err = present_load(r, key, false, &now);
    if (err == 0 && now.state != PRESENT_DAMAGED_RECORD) {
        count_locked(r, key, before, &now.rec);
        if (ballot_cmp(now.rec.version, to) == 0)
            damage_remove(r->damage, key); /* whole, and counted as it is */
    } else if (err < 0 || before->state != PRESENT_DAMAGED_RECORD) {
        atomic_store(&r->index_needed, true);
    }
    present_fini(&now);
}

/* Keeps a flat large value that is about to be replaced open for its readers. */
static void retain_locked(struct replica *r, struct span key, const struct present *before)
{
    struct store *s = r->opts.store;
    struct store_item item = STORE_ITEM_NONE;

    if (before->state != PRESENT_WHOLE || record_is_tree(&before->rec) ||
        before->rec.size <= INLINE_VALUE_MAX || collector_disk_is_full(r->collector))
        return;
    if (s->ops->get(s, key, true, &item) == 0 && item.large != NULL)
        retained_add(r->retained, key, before->rec.version, &item);
    store_item_fini(&item);
}

static bool retires_tree(const struct present *before, const struct present_put *put)
{
    return !block_is_hole(before->rec.root) && !block_ref_eq(before->rec.root, put->rec->root);
}

void present_put_begin(struct replica *r, const struct present *before, struct present_put *put)
{
    dead_ranges_begin_put(r->dead, &put->pending, put->store.key);
    retain_locked(r, put->store.key, before);
    if (retires_tree(before, put))
        leases_pin(r->leases, &put->old_root, span_of(&before->rec.root, sizeof(before->rec.root)));
}

void present_put_end(struct replica *r, const struct present *before, struct present_put *put)
{
    struct span key = put->store.key;
    int err = put->store.err;

    marks_note_change(r->marks);
    expiries_note(r, put->rec);
    if (err == -ENOSPC)
        collector_note_full(r->collector);
    if (err < 0)
        doubt_locked(r, key, before, put->rec->version);
    dead_ranges_end_put(r->dead, &put->pending, !record_is_live(put->rec));
    if (retires_tree(before, put)) {
        leases_retire(r->leases, before->rec.root);
        leases_unpin(r->leases, &put->old_root);
    }
    if (err < 0)
        return;
    if (before->state == PRESENT_DAMAGED_RECORD)
        leases_collect_later(r->leases); /* it may have named a tree */
    count_locked(r, key, before, put->rec);
    damage_remove(r->damage, key);
}

void present_dropped_locked(struct replica *r, struct span key, const struct present *before,
                            int err)
{
    if (err < 0) {
        doubt_locked(r, key, before, BALLOT_NONE);
        return;
    }
    if (before->state == PRESENT_DAMAGED_RECORD)
        leases_collect_later(r->leases); /* it may have named a tree */
    count_locked(r, key, before, &absent);
    damage_remove(r->damage, key);
}

int present_drop_locked(struct replica *r, struct span key, const struct present *before)
{
    int err = r->opts.store->ops->drop(r->opts.store, key);

    present_dropped_locked(r, key, before, err);
    return err;
}

/* The walk has found a damaged record, of which the digests hold nothing. */
static int count_damaged(struct replica *r, struct span key)
{
    unsigned slot = promises_lock(r->promises, key);
    struct present p = PRESENT_NONE;
    int err = present_load(r, key, false, &p);

    if (err == 0 && p.state == PRESENT_DAMAGED_RECORD) {
        present_damaged_locked(r, key);
        damage_uncount(r->damage, key);
    } else {
        /* Stored anew since the walk began, over something unknown; or it was misread. */
        atomic_store(&r->index_needed, true);
    }
    present_fini(&p);
    promises_unlock(r->promises, slot);
    replica_note_damage(r, 0);
    return err;
}

bool record_is_unfinished(struct span key, const struct record *rec)
{
    return key_class_of(key) == KEY_JOURNAL ? record_is_live(rec) : marker_is_moving(key, rec);
}

int present_count(struct replica *r, struct span key, struct span record)
{
    struct record rec;
    int err = record_decode(record, key, &rec);

    if (err == -EBADMSG)
        return count_damaged(r, key);
    if (err == 0) {
        count_in(r->fresh, key, &absent, &rec);
        quotas_count(r->quotas, key, &rec);
        expiries_note_doubt(r, &rec);
    }
    if (err == 0 && r->opts.on_work != NULL && record_is_unfinished(key, &rec))
        r->opts.on_work(r->opts.on_damage_arg, key, true);
    return err == -EPROTO ? 0 : err; /* a newer program's, which nothing here can change */
}
