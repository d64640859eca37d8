/*
 * scan.c - walks over the keys of this node's store: a page of a listing, whether anything is below
 * a key, and what is shared with another node.
 */
#include "node/replica/scan.h"

#include <errno.h>
#include <string.h>

#include "common/proto/keypath.h"
#include "common/proto/links.h"
#include "node/replica/present.h"
#include "node/replica/replica_impl.h"

/* A page ends early after this many bytes, so that an answer stays small whatever the keys. */
#define PAGE_LEN_MAX (1u << 20)
/* A page of KEYS looks at so many keys, wanted or not: some 5 ms. */
#define KEYS_WALK_MAX 8192u
/* Keys of a group that are walked over between two looks at the deadline: some 0.5 ms. */
#define GROUP_STEP 1024u
/* A walk that can be resumed ends after one in so many parts of its request's time. */
#define BUDGET_PARTS 8U

static struct span span_head(struct span s, size_t len)
{
    return (struct span){s.data, len};
}

/*
 * Returns the length of the part that all keys of this key's group share: up to and including the
 * first '/' behind the prefix. 0: the key is in no group.
 */
static size_t group_len(const struct message *m, struct span key)
{
    const uint8_t *rest = key.data + m->key.len;
    const uint8_t *slash;

    if (!(m->flags & MSG_DELIMITER) || key.len == m->key.len)
        return 0;
    slash = memchr(rest, '/', key.len - m->key.len);
    return slash == NULL ? 0 : (size_t)(slash - key.data) + 1;
}

/*
 * Seeks behind all keys that begin with group, which ends in '/': with '/' + 1 as its last byte it
 * bounds them.
 */
static int seek_past_group(struct store *s, struct store_iter *it, struct span group)
{
    struct buf next = {0};
    int err;

    buf_add(&next, group.data, group.len - 1);
    buf_u8(&next, '/' + 1);
    err = next.err;
    if (err == 0)
        s->ops->iter_seek(it, buf_span(&next));
    buf_fini(&next);
    return err;
}

bool scan_is_left_over(const struct replica *r, struct span key)
{
    return replica_layout(r)->epoch > 0 && !replica_owns(r, key);
}

int scan_seek_above(struct store *s, struct store_iter *it, struct span key)
{
    struct buf next = {0};
    int err;

    buf_add_span(&next, key);
    buf_u8(&next, 0); /* makes it the next possible key in byte order; no key is that NUL alone */
    err = next.err;
    if (err == 0)
        s->ops->iter_seek(it, buf_span(&next));
    buf_fini(&next);
    return err;
}

int scan_seek_start(struct store *s, struct store_iter *it, const struct message *m)
{
    size_t given;

    if (m->key.len == 0 && (m->start_after.len == 0 || key_is_internal(m->start_after))) {
        s->ops->iter_seek(it, span_str("\1")); /* internal keys sort first */
        return 0;
    }
    if (m->start_after.len == 0 || span_cmp(m->start_after, m->key) < 0) {
        s->ops->iter_seek(it, m->key);
        return 0;
    }
    given = span_has_prefix(m->start_after, m->key) ? group_len(m, m->start_after) : 0;
    if (given > 0)
        return seek_past_group(s, it, span_head(m->start_after, given));
    return scan_seek_above(s, it, m->start_after);
}

/* Returns why a walk ended: 0 at the end of the keys; -EBADMSG: damage of the store, reported. */
static int walk_end(struct replica *r, struct store_iter *it)
{
    int err = r->opts.store->ops->iter_err(it);

    replica_note_damage(r, err);
    return err;
}

/*
 * Fills in the entry of the key under the iterator, from which it borrows. The record of a newer
 * program is not damaged, but is listed alike: as one of which this node can say nothing.
 * record_only: a live record will do, even if its value is damaged. Returns the record that the
 * entry describes, which borrows likewise; {0} if none.
 */
static struct record entry_here(struct replica *r, struct store_iter *it, bool record_only,
                                struct entry *out)
{
    struct store *s = r->opts.store;
    struct span key = s->ops->iter_key(it);
    struct record rec;
    int err = record_decode(s->ops->iter_record(it), key, &rec);

    if (err == -EBADMSG)
        present_damaged(r, key, BALLOT_NONE);
    if (err < 0 || (damage_has(r->damage, key) && !(record_only && record_is_live(&rec)))) {
        entry_of_damage(out, key);
        return (struct record){0};
    }
    if (record_only && record_reach(&rec) != SIZE_MAX) {
        rec = record_as_stand_in(&rec); /* so that a READ decides who may see it */
        entry_of_record(out, key, &rec);
        return (struct record){0};
    }
    entry_of_record(out, key, &rec);
    return rec;
}

/* Moves on if the key under the iterator is left over or, with `dead`, in a dead range. */
static bool skip_unlisted(struct replica *r, struct store_iter *it, bool dead)
{
    const struct store_ops *ops = r->opts.store->ops;
    struct buf end = {0};
    bool skipped = true;

    if (dead && dead_ranges_find(r->dead, ops->iter_key(it), &end))
        ops->iter_seek(it, buf_span(&end));
    else if (scan_is_left_over(r, ops->iter_key(it)))
        ops->iter_next(it);
    else
        skipped = false;
    buf_fini(&end);
    return skipped;
}

static int keep_entry(const struct entry *e, struct buf *own, struct entry *out)
{
    buf_set(own, e->key);
    if (own->err < 0)
        return own->err;
    *out = *e;
    out->key = buf_span(own);
    return 0;
}

enum group_walk { GROUP_EMPTY, GROUP_DECIDED, GROUP_UNDECIDED };

static bool should_stop_early(const struct replica_request *rq)
{
    struct clock *clock = rq->r->opts.clock;

    return (rq->m.flags & MSG_BOUNDED_WALK) &&
           clock->mono_us(clock) - rq->arrived_us > rq->m.budget_ms * UINT64_C(1000) / BUDGET_PARTS;
}

/*
 * Walks over the keys that begin with group, from where the iterator stands, and stops at the first
 * live one: *e is its entry. If none is live, it is that of the first damaged one, for nobody knows
 * what that is. If all are dead, it is that of the first, with a digest of them all in rdev, which
 * shows other nodes whether they know of the same deletions: these may hide what others still have.
 * A directory that was removed leaves millions of them, so the walk ends with the request's
 * deadline, or with MSG_BOUNDED_WALK well before, as if the key that it has reached were damaged.
 * e->key borrows from own. Returns an enum group_walk, or -errno.
 */
static int walk_group(struct replica_request *rq, struct store_iter *it, struct span group,
                      struct buf *own, struct entry *e)
{
    struct replica *r = rq->r;
    struct store *s = r->opts.store;
    bool any = false, damaged = false;
    uint64_t digest = 0;

    for (unsigned n = 0; s->ops->iter_valid(it) && span_has_prefix(s->ops->iter_key(it), group);
         n++) {
        int err = n % GROUP_STEP == 0 ? request_check_late(rq) : 0;
        struct entry here;
        bool live;

        if ((n + 1) % GROUP_STEP == 0 && should_stop_early(rq)) {
            entry_of_damage(&here, s->ops->iter_key(it));
            return keep_entry(&here, own, e) < 0 ? -ENOMEM : GROUP_UNDECIDED;
        }
        if (err == 0 && skip_unlisted(r, it, true))
            continue;
        (void)entry_here(r, it, true, &here);
        live = here.flags == 0 || here.flags == ENTRY_INTENT;
        if (err == 0 && (!any || live || (here.flags == ENTRY_DAMAGED && !damaged)))
            err = keep_entry(&here, own, e);
        if (err < 0)
            return err;
        if (live)
            return GROUP_DECIDED;
        any = true;
        damaged |= here.flags == ENTRY_DAMAGED;
        digest ^= digest_of(here.key, here.version);
        s->ops->iter_next(it);
    }
    if (any && !damaged)
        e->rdev = digest;
    if (!s->ops->iter_valid(it) && walk_end(r, it) < 0)
        return s->ops->iter_err(it);
    return any ? GROUP_DECIDED : GROUP_EMPTY;
}

/* Adds the entry of the group of the key under the iterator, and moves on behind the group. */
static int list_group(struct replica_request *rq, struct store_iter *it, struct span group,
                      struct buf *entries)
{
    struct buf name = {0}, own = {0};
    struct entry e;
    int err;

    buf_add_span(&name, group); /* the iterator's bytes are gone when it moves */
    err = name.err;
    if (err == 0)
        err = walk_group(rq, it, buf_span(&name), &own, &e);
    if (err <= 0) /* 0: all were skipped */
        goto out;
    e.prefix_len = (uint32_t)name.len;
    entry_encode(entries, &e);
    err = seek_past_group(rq->r->opts.store, it, buf_span(&name));
out:
    buf_fini(&own);
    buf_fini(&name);
    return err;
}

/* Adds the entry of the key under the iterator, or of the key's group, and moves on. */
static int list_step(struct replica_request *rq, struct store_iter *it, struct buf *entries)
{
    struct store *s = rq->r->opts.store;
    struct span key = s->ops->iter_key(it);
    size_t group = group_len(&rq->m, key);
    struct record rec;
    struct entry e;

    if (group > 0)
        return list_group(rq, it, span_head(key, group), entries);
    rec = entry_here(rq->r, it, true, &e);
    if (rq->m.flags & MSG_WANT_VALUE)
        entry_identify_value(&e, &rec);
    if ((rq->m.flags & MSG_RESOLVE) && (rq->scope == NULL || scope_allows_record(rq->scope, &rec)))
        entry_name_home(&e, &rec);
    entry_encode(entries, &e);
    s->ops->iter_next(it);
    return 0;
}

int scan_list(struct replica_request *rq, struct buf *entries, uint32_t *n_entries, bool *more)
{
    const struct message *m = &rq->m;
    struct store *s = rq->r->opts.store;
    uint32_t limit = m->limit == 0 ? LIST_LIMIT_DEFAULT : m->limit, n = 0, n_skipped = 0;
    struct store_iter *it;
    bool full = false;
    int err = s->ops->iter_new(s, &it);

    if (err < 0)
        return err;
    if (limit > LIST_LIMIT_MAX)
        limit = LIST_LIMIT_MAX;
    err = scan_seek_start(s, it, m);
    while (err == 0 && !full && s->ops->iter_valid(it) &&
           span_has_prefix(s->ops->iter_key(it), m->key)) {
        size_t len = entries->len;

        if (skip_unlisted(rq->r, it, !(m->flags & MSG_NO_SKIP))) {
            err = ++n_skipped % GROUP_STEP == 0 ? request_check_late(rq) : 0;
            continue;
        }
        if (n == limit || entries->len >= PAGE_LEN_MAX || (n > 0 && should_stop_early(rq))) {
            full = true;
            break;
        }
        err = list_step(rq, it, entries);
        n += entries->len > len;
    }
    if (err == 0)
        err = walk_end(rq->r, it);
    if (err == 0)
        err = entries->err;
    if (err == 0) {
        *n_entries = n;
        *more = full;
    }
    s->ops->iter_free(it);
    return err;
}

/* --- what is shared with another node ------------------------------------------------ */

static bool is_wanted(const struct replica *r, const struct message *m, struct span key)
{
    unsigned bucket = digest_bucket(key);

    if (m->buckets.len > 0 && !(m->buckets.data[bucket / 8] >> bucket % 8 & 1))
        return false;
    return layout_is_replica(replica_layout(r), key, m->node) && replica_owns(r, key);
}

/* Adds the key under the iterator if it is wanted, and moves on. */
static void keys_step(struct replica *r, struct store_iter *it, const struct message *m,
                      struct buf *entries, uint32_t *n_entries)
{
    struct store *s = r->opts.store;
    struct entry e;

    if (is_wanted(r, m, s->ops->iter_key(it))) {
        (void)entry_here(r, it, false, &e);
        entry_encode(entries, &e);
        (*n_entries)++;
    }
    s->ops->iter_next(it);
}

int scan_keys(struct replica *r, const struct message *m, struct buf *entries, uint32_t *n_entries,
              struct buf *next)
{
    struct store *s = r->opts.store;
    uint32_t n = 0, n_walked = 0;
    struct store_iter *it;
    bool full = false;
    int err = s->ops->iter_new(s, &it);

    if (err < 0)
        return err;
    err = scan_seek_above(s, it, m->start_after);
    while (err == 0 && s->ops->iter_valid(it) && !full) {
        buf_set(next, s->ops->iter_key(it));
        keys_step(r, it, m, entries, &n);
        full = n == m->limit || ++n_walked == KEYS_WALK_MAX || entries->len >= PAGE_LEN_MAX;
    }
    if (!s->ops->iter_valid(it))
        buf_clear(next);
    if (err == 0)
        err = walk_end(r, it);
    if (err == 0)
        err = entries->err < 0 ? entries->err : next->err;
    if (err == 0)
        *n_entries = n;
    s->ops->iter_free(it);
    return err;
}

/* --- what is below a key ------------------------------------------------------------- */

int scan_below(struct replica_request *rq, struct buf *own, struct entry *entry, bool *found)
{
    struct store *s = rq->r->opts.store;
    struct buf prefix = {0};
    struct store_iter *it = NULL;
    int err;

    buf_add_span(&prefix, rq->m.key);
    buf_u8(&prefix, '/');
    err = prefix.err;
    if (err == 0)
        err = s->ops->iter_new(s, &it);
    if (err < 0)
        goto out;
    s->ops->iter_seek(it, buf_span(&prefix));
    err = walk_group(rq, it, buf_span(&prefix), own, entry);
    if (err == GROUP_DECIDED && entry->flags == ENTRY_DAMAGED)
        err = -EBADMSG;
    if (err < 0)
        goto out;
    *found = err != GROUP_EMPTY;
    err = 0;
out:
    if (it != NULL)
        s->ops->iter_free(it);
    buf_fini(&prefix);
    return err;
}
