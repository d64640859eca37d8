/*
 * erase.c - erases keys without tombstones: those that are no longer this node's, and dead ones.
 *
 * No request can change a key of other nodes while the layout stays installed. So such a step holds
 * install_lock instead of the keys' locks, and no request waits for its sync.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/minmax.h"
#include "node/replica/epoch.h"
#include "node/replica/present.h"
#include "node/replica/replica_impl.h"
#include "node/replica/scan.h"

#define WALK_MAX 8192U           /* keys that one step looks at */
#define COMPACT_LEN (256U << 20) /* bounds a compaction, which a stopping node waits for */

struct step {
    unsigned n;
    bool at_end;
    uint64_t walked_len;
    struct buf names, last;
    struct span keys[STORE_DROP_MAX]; /* in names */
    struct present before[STORE_DROP_MAX];
    struct block_ref roots[STORE_DROP_MAX];
};

static uint64_t inline_len(struct span key, struct span record)
{
    struct record rec;
    bool is_inline = record_decode(record, key, &rec) == 0 && rec.size <= INLINE_VALUE_MAX;

    return key.len + record.len + (is_inline ? rec.size : 0);
}

static void step_free(struct step *st)
{
    for (unsigned i = 0; i < st->n; i++)
        present_fini(&st->before[i]);
    buf_fini(&st->names);
    buf_fini(&st->last);
    free(st);
}

static void name_keys(struct step *st)
{
    struct cursor names = cursor_of(buf_span(&st->names));

    for (unsigned i = 0; i < st->n; i++)
        st->keys[i] = cursor_bytes16(&names);
}

static int load_keys(struct replica *r, struct step *st)
{
    int err = present_load_many(r, st->keys, st->n, st->before);

    for (unsigned i = 0; i < st->n; i++)
        st->roots[i] = st->before[i].rec.root;
    return err;
}

/* --- the keys of other nodes ------------------------------------------------------------------ */

static int find_keys(struct replica *r, struct span after, struct step *st)
{
    struct store *s = r->opts.store;
    struct store_iter *it;
    int err = s->ops->iter_new(s, &it);

    if (err < 0)
        return err;
    err = scan_seek_above(s, it, after);
    for (unsigned i = 0;
         err == 0 && i < WALK_MAX && st->n < STORE_DROP_MAX && s->ops->iter_valid(it); i++) {
        struct span key = s->ops->iter_key(it);

        if (!replica_owns(r, key)) {
            buf_bytes16(&st->names, key);
            st->n++;
        }
        buf_set(&st->last, key);
        st->walked_len += inline_len(key, s->ops->iter_record(it));
        err = st->names.err < 0 ? st->names.err : st->last.err;
        s->ops->iter_next(it);
    }
    st->at_end = !s->ops->iter_valid(it);
    if (err == 0)
        err = s->ops->iter_err(it);
    s->ops->iter_free(it);
    return err;
}

/* An erased tree gets a lease like a replaced one, for those who still read it. */
static int drop_keys(struct replica *r, struct step *st, struct phase_progress *progress)
{
    struct pin pin;
    int err;

    leases_pin(r->leases, &pin, span_of(st->roots, st->n * sizeof(st->roots[0])));
    err = store_drop_many(r->opts.store, st->keys, st->n);
    for (unsigned i = 0; i < st->n; i++) {
        unsigned slot = promises_lock(r->promises, st->keys[i]);

        present_dropped_locked(r, st->keys[i], &st->before[i], err);
        promises_unlock(r->promises, slot);
        replica_tree_repaired(r, st->keys[i]);
        if (!block_is_hole(st->roots[i]))
            leases_retire(r->leases, st->roots[i]);
        if (err == 0) {
            progress->keys_found = ++progress->keys_done;
            progress->bytes_found = progress->bytes_done += st->before[i].rec.size;
        }
    }
    leases_unpin(r->leases, &pin);
    return err;
}

static int step_locked(struct replica *r, struct erasure *e, struct step *st)
{
    int err = replica_settle_doubts(r); /* or a failed put could appear behind the walk */

    if (err == 0)
        err = find_keys(r, buf_span(&e->pos), st);
    if (err == 0 && st->n > 0) {
        name_keys(st);
        err = load_keys(r, st);
    }
    if (err == 0 && st->n > 0)
        err = drop_keys(r, st, &e->progress);
    if (err == 0 && st->at_end)
        err = epoch_save(r); /* syncs whatever the fsync mode */
    if (err < 0)
        return err;
    if (st->last.len > 0) {
        buf_fini(&e->pos);
        e->pos = st->last;
        st->last = (struct buf){0};
    }
    e->done = st->at_end;
    return 0;
}

static void compact(struct store *s, struct erasure *e, const struct step *st)
{
    if (e->waste_from_len == 0 && st->keys[0].len > 0) {
        e->waste_from_len = min_u64(st->keys[0].len, sizeof(e->waste_from));
        memcpy(e->waste_from, st->keys[0].data, e->waste_from_len);
    }
    if (e->waste_from_len == 0 || s->ops->compact == NULL)
        return;
    e->walked_len += st->walked_len;
    if (!e->done && e->walked_len < COMPACT_LEN)
        return;
    s->ops->compact(s, span_of(e->waste_from, e->waste_from_len), buf_span(&e->pos));
    e->walked_len = e->waste_from_len = 0;
}

int replica_erase(struct replica *r, struct erasure *e)
{
    struct step *st = calloc(1, sizeof(*st));
    int err = 0;

    if (st == NULL)
        return -ENOMEM;
    pthread_mutex_lock(&r->install_lock);
    if (e->epoch != replica_layout(r)->epoch) {
        buf_fini(&e->pos);
        *e = (struct erasure){.epoch = replica_layout(r)->epoch};
    }
    e->done |= e->epoch == 0; /* that ring is only the file's, which may be wrong */
    if (!e->done)
        err = step_locked(r, e, st);
    if (e->done)
        atomic_store(&r->erased_epoch, e->epoch);
    pthread_mutex_unlock(&r->install_lock);
    replica_note_damage(r, err);
    if (err == 0)
        compact(r->opts.store, e, st);
    step_free(st);
    return err;
}

/* --- dead keys -------------------------------------------------------------------------------- */

struct trial {
    enum key_class class;
    erase_judge_fn *judge;
    void *arg;
};

/* Leaves in *pos the key at which to go on, or nothing at the end. */
static int find_dead(struct store *s, struct trial trial, struct buf *pos, struct step *st)
{
    struct store_iter *it;
    int err = s->ops->iter_new(s, &it);

    if (err < 0)
        return err;
    s->ops->iter_seek(it, pos->len > 0 ? buf_span(pos) : key_rules(trial.class)->prefix);
    buf_clear(pos);
    for (unsigned n = 0; pos->err == 0 && s->ops->iter_valid(it); n++) {
        enum erase_verdict verdict;

        if (buf_set(&st->last, s->ops->iter_key(it)) < 0 ||
            key_class_of(buf_span(&st->last)) != trial.class)
            break;
        if (n == WALK_MAX || st->n == STORE_DROP_MAX) {
            buf_set(pos, buf_span(&st->last));
            break;
        }
        verdict = trial.judge(trial.arg, buf_span(&st->last), s->ops->iter_record(it), pos);
        if (verdict == ERASE_NO_MORE)
            break;
        if (verdict == ERASE_IT) {
            buf_bytes16(&st->names, buf_span(&st->last));
            st->n++;
        }
        if (pos->len > 0)
            s->ops->iter_seek(it, buf_span(pos));
        else
            s->ops->iter_next(it);
        if (pos->err == 0)
            buf_clear(pos);
    }
    err = pos->err < 0 || st->names.err < 0 || st->last.err < 0 ? -ENOMEM : s->ops->iter_err(it);
    s->ops->iter_free(it);
    return err;
}

static int drop_dead_locked(struct replica *r, struct step *st)
{
    struct pin pin;
    int err = load_keys(r, st);

    if (err < 0)
        return err;
    leases_pin(r->leases, &pin, span_of(st->roots, st->n * sizeof(st->roots[0])));
    err = store_drop_many(r->opts.store, st->keys, st->n);
    for (unsigned i = 0; i < st->n; i++) {
        present_dropped_locked(r, st->keys[i], &st->before[i], err);
        replica_tree_repaired(r, st->keys[i]);
        if (st->roots[i].level > 0) /* a single block comes with the READ of its record */
            leases_retire(r->leases, st->roots[i]);
        else if (!block_is_hole(st->roots[i]))
            leases_collect_later(r->leases);
    }
    leases_unpin(r->leases, &pin);
    return err;
}

int replica_erase_dead(struct replica *r, enum key_class class, erase_judge_fn *judge, void *arg,
                       struct buf *pos)
{
    struct step *st = calloc(1, sizeof(*st));
    unsigned slots[STORE_DROP_MAX];
    int ret = -ENOMEM;

    if (st != NULL)
        ret = find_dead(r->opts.store, (struct trial){class, judge, arg}, pos, st);
    if (ret == 0 && st->n > 0) {
        name_keys(st);
        for (unsigned i = 0; i < st->n; i++)
            slots[i] = promises_slot(st->keys[i]);
        pthread_mutex_lock(&r->install_lock); /* replica_erase() takes no key's lock */
        promises_lock_many(r->promises, slots, st->n);
        ret = drop_dead_locked(r, st);
        promises_unlock_many(r->promises, slots, st->n);
        pthread_mutex_unlock(&r->install_lock);
    }
    if (ret < 0 || pos->len == 0)
        buf_fini(pos);
    if (st == NULL)
        return ret;
    ret = ret < 0 ? ret : (int)st->n;
    step_free(st);
    return ret;
}
