/*
 * outcome.c - what the outcome of a change means for the later changes of its key, and the mount.
 *
 * Usually the stored record simply becomes the base of the next change. Otherwise:
 *
 *   the change was      the next change
 *   superseded,         keeps the base that it was made on, and so it is a conflict
 *   left out
 *   copied              goes to the same copy
 *   lost, withdrawn     gets the old base. It is lost too if it needs the lost bytes
 *
 * In these cases the cache takes no new changes until it has stored those that it has. The key is
 * then loaded again, so one conflict cannot pass from batch to batch for ever.
 */
#include "common/keycache/impl.h"

#include <stdlib.h>

#include "common/base/hash.h"
#include "common/base/log.h"
#include "common/client/blocks/pinned_impl.h"
#include "common/client/round/op.h"
#include "common/proto/rename_note.h"

/* --- the list of conflicts --- */

struct kept_conflict {
    struct list link;
    struct buf key, copy_key;
    uint64_t time_us;
};

static void conflict_free(struct kept_conflict *k)
{
    list_remove(&k->link);
    buf_fini(&k->key);
    buf_fini(&k->copy_key);
    free(k);
}

void conflicts_list(struct keycache *kc, struct span key, struct span copy_key)
{
    struct kept_conflict *k = calloc(1, sizeof(*k));

    log_event(EVENT_WRITE_CONFLICT, "key=%s copy=%s", log_quote(key.data, key.len),
              log_quote(copy_key.data, copy_key.len));
    if (kc->status.n_conflicts++ >= KEYCACHE_CONFLICTS_KEPT && !list_empty(&kc->conflicts))
        conflict_free(container_of(kc->conflicts.next, struct kept_conflict, link));
    if (k == NULL)
        return;
    buf_add_span(&k->key, key);
    buf_add_span(&k->copy_key, copy_key);
    k->time_us = client_time(kc->opts.client).now_us;
    list_insert(&kc->conflicts, &k->link);
}

void conflicts_add(struct keycache *kc, struct span key, struct span copy_key)
{
    conflicts_list(kc, key, copy_key);
    if (kc->unreported == 0)
        kc->unreported = -ESTALE;
}

void conflicts_each(const struct keycache *kc, conflict_fn *visit, void *arg)
{
    for (struct list *l = kc->conflicts.next; l != &kc->conflicts; l = l->next) {
        const struct kept_conflict *k = container_of(l, struct kept_conflict, link);

        visit(arg, &(struct conflict){buf_span(&k->key), buf_span(&k->copy_key), k->time_us});
    }
}

void conflicts_fini(struct keycache *kc)
{
    for (struct list *l = kc->conflicts.next, *next; l != &kc->conflicts; l = next) {
        next = l->next;
        conflict_free(container_of(l, struct kept_conflict, link));
    }
}

/* --- before the journal --- */

static uint64_t *last_write_of(struct keycache *kc, struct span key)
{
    return &kc->deletions[hash_xxh3(key) % DELETIONS_KEPT];
}

static bool goes_to_copy(const struct change *c)
{
    return c->destination == TO_COPY || c->destination == TO_INCOMPLETE_COPY;
}

void outcome_prepare(struct keycache *kc, struct change *c, struct mutation *m)
{
    static const struct record absent;
    uint64_t number = c->rec.rec.rdev != 0 ? id_map_get(&kc->numbers, c->rec.rec.rdev) : 0;

    assert(c->earlier == NULL && c->keep <= c->rec.rec.size);
    c->sent = c->rec.rec;
    if (number != 0)
        c->sent.rdev = number;
    m->key = buf_span(goes_to_copy(c) ? &c->copy_key : &c->key);
    m->before = c->node->stored != NULL ? &c->node->stored->rec.rec : &absent;
    m->last_write = *last_write_of(kc, m->key);
    m->after = &c->sent;
    m->removal = c->removal;
    m->patch = (struct patch){c->keep, c->sent.size, c->extents.at, c->extents.n};
    m->outcome =
        c->destination == TO_NOWHERE || kc->is_abandoned ? MUTATION_LOST : MUTATION_PENDING;
    client_saw(kc->opts.client, c->sent.version);
}

/* --- after it --- */

static bool has_result(const struct mutation *m)
{
    return m->outcome == MUTATION_STORED || m->outcome == MUTATION_RENUMBERED ||
           mutation_is_copied(m);
}

static bool is_conflict(const struct mutation *m)
{
    return m->outcome == MUTATION_SKIPPED || mutation_is_copied(m);
}

static bool is_renumbered(const struct change *c, const struct mutation *m)
{
    return has_result(m) && record_is_live(&m->result.rec) && c->rec.rec.rdev != 0 &&
           m->result.rec.rdev != c->rec.rec.rdev;
}

/* Where the mount's version of the file is now. */
static enum destination destination_after(const struct change *c, const struct mutation *m)
{
    if (m->outcome == MUTATION_COPIED_IN_PART || c->destination == TO_INCOMPLETE_COPY)
        return TO_INCOMPLETE_COPY;
    return m->outcome == MUTATION_COPIED || c->destination == TO_COPY ? TO_COPY : TO_ITS_KEY;
}

/* Appends the key that the mutation has written, as of the moves that have led to `sibling`. */
static void add_written_key(struct buf *out, const struct mutation *m, struct span sibling)
{
    struct span key = mutation_is_copied(m) ? buf_span(&m->copy_key) : m->key;
    size_t dir_len = key_parent(key).len;

    buf_add_span(out, key_parent(sibling));
    buf_add(out, key.data + dir_len, key.len - dir_len);
}

/* Returns the state that the next change was made on, with what only the cluster could fill in. */
static struct record base_after(const struct change *c, const struct mutation *m)
{
    const struct record *actual = has_result(m) ? &m->result.rec : &m->theirs.rec;
    struct record base = c->sent;

    if (m->outcome == MUTATION_STORED || m->outcome == MUTATION_COPIED)
        return *actual;
    base.n_recent = actual->n_recent > 0;
    base.recent[0] = actual->recent[0];
    if (is_renumbered(c, m))
        base.rdev = actual->rdev;
    if (mutation_is_copied(m))
        base.generation = actual->generation;
    else if (has_result(m))
        base.root = actual->root;
    else if (c->keep == m->before->size && c->keep == base.size && c->extents.n == 0)
        base.root = m->before->root;
    return base;
}

static void replace_base(struct keycache *kc, struct change *c, const struct mutation *m)
{
    struct trie_node *n = c->node;
    struct record rec = base_after(c, m);
    struct pinned *value = NULL;
    struct stored *s = NULL;

    if (record_is_live(&rec)) {
        (void)value_join(n, c, &value);
        s = stored_new(&rec, value);
        pinned_unref(value);
    }
    node_set_stored(kc, n,
                    s != NULL              ? KNOWN_RECORD
                    : record_is_live(&rec) ? KNOWN_NOTHING
                                           : KNOWN_ABSENT,
                    s);
}

/* A link or a key that is too long cannot follow, and becomes a conflict of its own. */
static void direct_next(const struct change *c, const struct mutation *m, struct change *next)
{
    if (mutation_is_dropped(m) && next->keep > 0) {
        next->destination = TO_NOWHERE;
    } else if (destination_after(c, m) != TO_ITS_KEY && next->rec.rec.links.role == LINK_NONE &&
               c->rec.rec.links.role == LINK_NONE) {
        add_written_key(&next->copy_key, m, buf_span(&next->key));
        if (next->copy_key.err == 0 && next->copy_key.len <= KEY_LEN_MAX)
            next->destination = destination_after(c, m);
    }
}

static void resynchronize(struct keycache *kc)
{
    kc->open = NULL;
    kc->resync_serial = kc->last_serial;
    batches_hurry(kc, kc->last_serial);
}

/* The key does not have what the cache has shown. */
static void take_deviation(struct keycache *kc, struct change *c, const struct mutation *m)
{
    struct change *next = c->node->change;

    node_key(c->node, &c->shown_key);
    if (!c->was_last) {
        while (next->earlier != c)
            next = next->earlier;
        direct_next(c, m, next);
    }
    if (is_renumbered(c, m))
        (void)id_map_set(&kc->numbers, c->rec.rec.rdev, m->result.rec.rdev);
    if (is_conflict(m))
        conflicts_add(kc, m->key, buf_span(&m->copy_key));
    if (mutation_is_dropped(m)) {
        kc->loss_serial = kc->last_serial;
        kc->unreported = -EIO;
    }
    if (!c->was_last || mutation_is_dropped(m))
        resynchronize(kc);
    if (destination_after(c, m) != TO_ITS_KEY) {
        struct buf key = {0};

        add_written_key(&key, m, buf_span(&c->shown_key));
        trie_doubt(kc, buf_span(&key), BALLOT_NONE);
        buf_fini(&key);
    }
}

void outcome_take(struct keycache *kc, struct change *c, const struct mutation *m)
{
    const struct record *result = &m->result.rec;
    struct trie_node *n = c->node;
    bool is_as_shown = m->outcome == MUTATION_STORED && !goes_to_copy(c) && !is_renumbered(c, m);
    bool is_current = is_as_shown && c->batch->begun > kc->reset &&
                      ballot_cmp(n->heard, result->version) <= 0 &&
                      record_is_cacheable(m->key, result);

    assert(c->earlier == NULL && m->outcome != MUTATION_PENDING);
    c->was_last = n->change == c;
    if (!is_as_shown)
        take_deviation(kc, c, m);
    if (!mutation_is_dropped(m))
        replace_base(kc, c, m);
    if (has_result(m) && !record_is_live(result))
        *last_write_of(kc, m->key) = result->recent[0];
    c->heard = n->heard = ballot_max(n->heard, ballot_max(result->version, m->theirs.rec.version));
    change_detach(kc, c);
    if (!is_current)
        node_forget(kc, n);
    node_touch(kc, n);
    trie_prune(kc, n);
}

/* --- telling the mount --- */

static void report_setback(struct keycache *kc, struct setback *s, enum setback_kind kind)
{
    s->kind = kind;
    if (kc->opts.setback != NULL)
        kc->opts.setback(kc->opts.files_arg, s);
}

static void report_record(struct keycache *kc, struct span key, const struct record *rec,
                          struct ballot version)
{
    kc->opts.changed(kc->opts.arg, key, version, record_is_live(rec) ? FEED_PUT : FEED_DELETE);
}

static void report_deviation(struct keycache *kc, const struct change *c, const struct mutation *m)
{
    struct setback s = {.key = buf_span(&c->shown_key), .rec = &m->result.rec};
    enum destination now = destination_after(c, m);
    bool is_in_place = has_result(m) && now == TO_ITS_KEY;
    struct buf new_key = {0};

    s.file = record_is_live(&c->rec.rec) ? record_file_id(&c->rec.rec) : 0;
    if (mutation_is_dropped(m)) {
        report_setback(kc, &s, SETBACK_LOST);
        return;
    }
    add_written_key(&new_key, m, s.key);
    s.is_incomplete = now == TO_INCOMPLETE_COPY;
    s.new_key = buf_span(&new_key);
    if (is_conflict(m))
        report_setback(kc, &s, SETBACK_CONFLICT);
    if (c->was_last && new_key.err == 0 && has_result(m) && record_is_live(s.rec) &&
        !record_is_alias(s.rec) && (now != TO_ITS_KEY || is_renumbered(c, m)))
        report_setback(kc, &s, SETBACK_DIVERTED);
    report_record(kc, s.key, is_in_place ? s.rec : &m->theirs.rec,
                  is_in_place ? s.rec->version : c->heard);
    if (has_result(m) && !is_in_place)
        report_record(kc, s.new_key, s.rec, s.rec->version);
    buf_fini(&new_key);
}

static void report_value(struct keycache *kc, const struct change *c, const struct mutation *m)
{
    const struct record *rec = &m->result.rec;
    struct pinned *value = NULL;

    if (pinned_of_tree(kc->opts.client, m->key, rec->root, rec->size, &value) == 0)
        kc->opts.identified(kc->opts.files_arg, m->key, record_file_id(&c->rec.rec),
                            record_value_id(&c->rec.rec), record_value_id(rec), value);
    pinned_unref(value);
}

void outcome_report(struct keycache *kc, const struct change *c, const struct mutation *m)
{
    if (c->shown_key.len > 0)
        report_deviation(kc, c, m);
    else if (m->outcome == MUTATION_STORED && c->was_last && record_is_tree(&c->rec.rec) &&
             kc->opts.identified != NULL)
        report_value(kc, c, m);
}
