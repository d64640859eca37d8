/* entries.c - trash.md: each removal is stated, and its entry has what it has destroyed. */
#include "tests/whole/invariants/mirror.h"

#include <inttypes.h>

#include "common/base/hash.h"
#include "common/base/id_map.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/trash/entry.h"

static struct id_map statements; /* by key and stamp: the first version that has stated it */

static uint64_t statement_id(const struct stored_key *k, uint64_t stamp)
{
    return (k->link.hash ^ hash_fmix64(stamp)) | 1U;
}

static struct removal removal_of(const struct version *v)
{
    return v != NULL ? record_removal(&v->rec) : (struct removal){0};
}

static bool has_same_bytes(const struct record *a, const struct record *b)
{
    return a->size == b->size && span_eq(a->sums, b->sums) && block_ref_eq(a->root, b->root);
}

/* --- the chain --- */

/* Hard links and moves take a value or marker from a key without any loss, so they are left out. */
static bool destroys(const struct version *v)
{
    const struct record *old = &v->parent->rec;

    if (v->key->class != KEY_USER || key_is_soft_deleted(v->key->name, old->mode) ||
        marker_origin(old).number != 0)
        return false;
    if (!is_live(v))
        return true;
    return v->write_id != 0 && !key_is_marker(v->key->name) && old->size > 0 &&
           old->generation != 0 && old->generation != v->rec.generation &&
           !record_is_alias(&v->rec) && old->links.role == LINK_NONE;
}

void check_statement(struct version *v)
{
    struct removal last = removal_of(v->parent), next = removal_of(v);
    bool has_jumped = stamp_time_us(removal_last_stamp(&last)) > /* "a stamp of wrong clocks" */
                          stamp_time_us(next.stamp) + 86400 * UINT64_C(1000000) &&
                      world_may_trust_wrong_time(0);

    if (next.stamp != last.stamp && id_map_get(&statements, statement_id(v->key, next.stamp)) == 0)
        (void)id_map_set(&statements, statement_id(v->key, next.stamp), (uintptr_t)v);
    if (is_live(v->parent) && destroys(v))
        REQUIRE(TRASH, removal_last_stamp(&next) != removal_last_stamp(&last),
                "%s destroys a file, and does not say so: %s", show_ballot(v->ballot),
                show_key(v->key));
    if (next.stamp != last.stamp && !has_jumped)
        REQUIRE(TRASH, next.stamp > removal_last_stamp(&last) && next.previous >= last.stamp,
                "%s breaks the chain of %s: its stamp is of %" PRIu64 " us, the last of %" PRIu64,
                show_ballot(v->ballot), show_key(v->key), stamp_time_us(next.stamp),
                stamp_time_us(removal_last_stamp(&last)));
}

/* --- entries --- */

static void check_contents(const struct stored_key *k, const struct trash_entry *e)
{
    const struct version *stating;
    struct trash_place place;
    struct buf origin = {0};

    REQUIRE(TRASH, key_trash_place(k->name, &place) && place.stamp == e->removal.stamp,
            "an entry is stored under the key of another: %s", show_key(k));
    trash_place_key(&origin, place);
    /* NOLINTNEXTLINE(performance-no-int-to-ptr) */
    stating = (const void *)(uintptr_t)id_map_get(
        &statements, statement_id(key_named(buf_span(&origin)), place.stamp));
    buf_fini(&origin);
    if (e->is_unstated)
        return;
    REQUIRE(TRASH, stating != NULL, "nobody has stated the removal of %s", show_key(k));
    if (e->has_contents && e->links.role != LINK_ALIAS)
        REQUIRE(TRASH, is_live(stating->parent) && has_same_bytes(&e->rec, &stating->parent->rec),
                "an entry has other contents than %s has destroyed: %s",
                show_ballot(stating->ballot), show_key(stating->key));
}

/* The copies of one version may name the author's address differently. */
struct version *entry_with(unsigned node, struct stored_key *k, struct span encoded)
{
    const struct version *held = k->copies[node].held;
    struct trash_entry e;
    struct record rec;
    struct version *v;

    REQUIRE(TRASH, record_decode(encoded, k->name, &rec) == 0 && trash_entry_of(&rec, &e),
            "a malformed entry is made: %s", show_key(k));
    check_contents(k, &e);
    v = version_at(k, rec.version);
    if (v->encoded.len == 0)
        v = version_with(k, encoded);
    REQUIRE(TRASH, has_same_bytes(&rec, &v->rec), "one entry has two values: %s", show_key(k));
    REQUIRE(TRASH, !is_older(v, held) || k->copies[node].is_unreadable,
            "node%u replaces an entry by a worse one: %s", node, show_key(k));
    return v;
}
