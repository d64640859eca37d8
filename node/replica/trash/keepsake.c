/*
 * keepsake.c - keeps the stored record only if it has the state that the writer names. Otherwise
 * this replica has missed a write, or holds one that was never chosen.
 */
#include "node/replica/trash/keepsake.h"

#include <errno.h>

#include "common/base/minmax.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/rename_note.h"
#include "common/proto/trash/entry.h"
#include "common/proto/trash/stating.h"

/* The write may also have completed a rename, whose effect this replica has not seen. */
static int find_destroyed(const struct record *old, struct record_copy *resolved,
                          struct trash_entry *e)
{
    if (!record_is_live(old))
        return 0;
    e->rec = *old;
    if (record_state_id(old) != e->removal.state && record_intent(old, &(struct note){0})) {
        if (record_copy(old, resolved) < 0 || record_resolve(resolved, true) < 0)
            return -ENOMEM;
        e->rec = resolved->rec;
    }
    e->has_record = record_is_live(&e->rec) && record_state_id(&e->rec) == e->removal.state;
    return 0;
}

/* The author of a deleted link has claimed a reader's removal, whose entry has the alias. */
static int find_claimed(const struct keepsake_args *a, struct store_item *item,
                        struct trash_entry *e)
{
    struct trash_entry earlier;
    struct buf key = {0};
    struct record rec;
    int err;

    key_of_trash(&key, (struct trash_place){key_placed_as(a->accept->key), 0, e->removal.stamp});
    err = key.err < 0 ? key.err : a->store->ops->get(a->store, buf_span(&key), false, item);
    if (err == 0 && record_decode(buf_span(&item->record), buf_span(&key), &rec) == 0 &&
        trash_entry_of(&rec, &earlier) && earlier.links.role == LINK_ALIAS &&
        earlier.removal.state == e->removal.state) {
        e->has_record = true;
        e->rec = earlier.rec;
        e->rec.links = earlier.links;
    }
    buf_fini(&key);
    return err;
}

/* A file that has come back in the same write has lost its forward, and its target is unknown. */
static struct span new_key_of(const struct keepsake_args *a, const struct trash_entry *e)
{
    struct span key = a->accept->key, to = {0};
    struct note n;

    if (e->has_record && record_intent(&e->rec, &n))
        return n.key;
    if (e->has_record && marker_claim(key, &e->rec).id != 0)
        return marker_claim(key, &e->rec).to;
    for (struct cursor c = cursor_of(a->accept->record.notes); to.len == 0 && note_next(&c, &n);)
        if (n.kind == NOTE_FORWARD && (!e->has_record || n.file == record_file_id(&e->rec)))
            to = n.key;
    return to;
}

/* For 0.11.0, which states no removal, and sends no extensions. */
static bool infer_removal(const struct keepsake_args *a, const struct removal *last,
                          struct trash_entry *e)
{
    const struct message *m = a->accept;
    const struct record *rec = &m->record;
    uint64_t stamp = stamp_make(max_u64(ballot_time_us(rec->version.counter), 1), 0);
    enum removal_kind kind;
    struct span to;

    if (m->ext.is_listed || (m->flags & MSG_RESTORE) || rec->seq != a->old->seq + 1 ||
        removal_last_stamp(&e->removal) != removal_last_stamp(last) ||
        record_intent(a->old, &(struct note){0}))
        return false;
    kind = removal_kind_of(m->key, a->old, rec);
    if (kind == REMOVAL_NONE)
        return false;
    if (!record_is_alias(a->old) && record_forward(rec, record_file_id(a->old), &to))
        kind = REMOVAL_RENAMED;
    e->is_unstated = true;
    e->removal = (struct removal){.kind = kind, .stamp = stamp, .state = record_state_id(a->old)};
    e->removal = removal_after(last, e->removal, false);
    if (!record_is_live(rec))
        e->removal.who = (struct remover){.uid = rec->uid, .pid = rec->gid};
    return true;
}

static void encode_author(const struct keepsake_args *a, struct buf *out)
{
    struct span relayed = a->accept->ext.relayed;

    if (a->may_relay && relayed.len > 0)
        buf_add_span(out, relayed);
    else
        actor_encode(out, a->actor != NULL ? a->actor : actor_self());
}

static bool deserves_contents(const struct trash_entry *e)
{
    return e->has_record && !e->is_unstated && !e->removal.keeps_nothing &&
           e->removal.kind != REMOVAL_RENAMED && e->removal.kind != REMOVAL_EXPIRED &&
           record_flat_size(&e->rec) <= INLINE_VALUE_MAX;
}

static bool find_value(const struct keepsake_args *a, const struct record *rec, struct keepsake *k)
{
    struct store_item *out = &k->old;

    k->inherits = a->store->ops->has_heirs && record_flat_size(rec) > 0 &&
                  !(a->accept->flags & MSG_SAME_VALUE);
    if (record_flat_size(rec) == 0 || k->inherits)
        return true;
    if (a->store->ops->get(a->store, a->accept->key, true, out) == 0 &&
        out->value.len == rec->size && record_verify(rec, 0, value_span(out->value)) == 0)
        return true;
    store_item_fini(out);
    return false;
}

static int encode(const struct keepsake_args *a, struct trash_entry *e, bool is_author,
                  struct keepsake *out)
{
    struct span key = a->accept->key;
    struct trash_place place = {key_placed_as(key), key_number(key), e->removal.stamp};
    enum keeping keeping = retention_decide(a->retention, place.name, stamp_time_us(place.stamp),
                                            deserves_contents(e) ? e->rec.size : 0);
    struct buf author = {0};
    int err;

    if (keeping == KEEP_NOTHING)
        return 0;
    e->has_contents =
        keeping == KEEP_CONTENTS && deserves_contents(e) && find_value(a, &e->rec, out);
    if (e->has_record && key_is_marker(key))
        e->held_since_us = marker_held_since_us(&e->rec);
    if (e->removal.kind == REMOVAL_RENAMED)
        e->to = new_key_of(a, e);
    if (key_check_stored(e->to) < 0)
        e->to = (struct span){0};
    if (is_author)
        encode_author(a, &author);
    e->author = buf_span(&author);
    key_of_trash(&out->key, place);
    trash_entry_encode(&out->encoded, buf_span(&out->key), e);
    err = author.err < 0 || out->key.err < 0 || out->encoded.err < 0
              ? -ENOMEM
              : record_decode(buf_span(&out->encoded), buf_span(&out->key), &out->rec);
    buf_fini(&author);
    return err < 0 ? err : 1;
}

int keepsake_make(const struct keepsake_args *a, struct keepsake *out)
{
    const struct message *m = a->accept;
    struct record_copy resolved = {0};
    struct trash_entry e;
    struct removal last;
    struct store_item claimed = STORE_ITEM_NONE;
    bool is_author, is_new;
    int ret = 0;

    if (!key_has_removals(m->key) || retention_horizon_us(a->retention) == 0)
        return 0;
    e = (struct trash_entry){.removal = record_removal(&m->record)};
    last = record_removal(a->old);
    is_author = extension_is_set(&m->ext, EXT_AUTHOR) && e.removal.kind != REMOVAL_NONE &&
                m->ext.numbers[EXT_AUTHOR] == e.removal.stamp;
    is_new = e.removal.kind != REMOVAL_NONE && e.removal.stamp != last.stamp;
    if (!is_new && is_author && last.who.client == 0)
        ret = find_claimed(a, &claimed, &e);
    else if (is_new || (is_author = infer_removal(a, &last, &e)))
        ret = find_destroyed(a->old, &resolved, &e);
    if (ret == 0 && (e.has_record || is_author))
        ret = encode(a, &e, is_author, out);
    record_copy_fini(&resolved);
    store_item_fini(&claimed);
    return ret;
}

void keepsake_fini(struct keepsake *k)
{
    buf_fini(&k->key);
    buf_fini(&k->encoded);
    store_item_fini(&k->old);
}
