/* successions.c - the rules of names.md and exclusive.md, on a record and the one before it. */
#include "tests/whole/invariants/mirror.h"

#include "common/base/id_map.h"
#include "common/proto/rename_note.h"
#include "tests/whole/invariants/findings.h"

static struct id_map applied;    /* the writes that have taken effect, by key and id */
static struct id_map evicted_us; /* by pid: when another mount revoked its tenancy */

/* --- renames --- */

static struct cursor notes_of(const struct version *v)
{
    return cursor_of(v != NULL ? v->rec.notes : span_of(NULL, 0));
}

static struct note first_note(const struct version *v, enum note_kind kind)
{
    struct note n;

    for (struct cursor c = notes_of(v); note_next(&c, &n);)
        if (n.kind == kind)
            return n;
    return (struct note){0};
}

static bool has_note(const struct version *v, enum note_kind kind, struct ballot id,
                     struct span key)
{
    struct note n;

    for (struct cursor c = notes_of(v); note_next(&c, &n);)
        if (n.kind == kind && is_same_ballot(n.id, id) && span_eq(n.key, key))
            return true;
    return false;
}

static bool is_source_claimed(const struct version *target, const struct note *receipt)
{
    return has_note(key_named(receipt->key)->chosen, NOTE_INTENT, receipt->id, target->key->name);
}

static void check_rename_target(const struct version *v)
{
    struct ballot aborted = first_note(v->parent, NOTE_ABORT).id;
    struct note n;

    REQUIRE(ATOMIC, !is_below(first_note(v, NOTE_ABORT).id, aborted),
            "%s forgets that a rename was aborted: %s", show_ballot(v->ballot), show_key(v->key));
    for (struct cursor c = notes_of(v); note_next(&c, &n);)
        if (n.kind == NOTE_RECEIPT && !has_note(v->parent, NOTE_RECEIPT, n.id, n.key))
            REQUIRE(ATOMIC, is_below(aborted, n.id) && is_source_claimed(v, &n),
                    "a rename commits after it has lost its source %s", show_key(key_named(n.key)));
    for (struct cursor c = notes_of(v->parent); note_next(&c, &n);)
        if (n.kind == NOTE_RECEIPT && !has_note(v, NOTE_RECEIPT, n.id, n.key))
            REQUIRE(ATOMIC, !is_source_claimed(v, &n),
                    "a rename loses its receipt before it has cleared its source %s",
                    show_key(key_named(n.key)));
}

static bool has_parents_value(const struct version *v)
{
    if (!is_live(v) || !is_live(v->parent))
        return is_live(v) == is_live(v->parent);
    return v->rec.size == v->parent->rec.size && span_eq(v->rec.sums, v->parent->rec.sums) &&
           block_ref_eq(v->rec.root, v->parent->rec.root);
}

static void check_value_kept(const struct version *v)
{
    struct note intent = first_note(v->parent, NOTE_INTENT);

    if (intent.kind == NOTE_INTENT ? has_note(v, NOTE_INTENT, intent.id, intent.key)
                                   : v->write_id == 0)
        REQUIRE(DURABLE, has_parents_value(v), "%s changes a value that is being %s: %s",
                show_ballot(v->ballot), intent.kind == NOTE_INTENT ? "renamed" : "settled",
                show_key(v->key));
}

/* --- parent records --- */

static void check_parent_records(const struct version *v)
{
    const struct layout *l = layout_at(v->ballot.epoch);
    struct span name = v->key->name;

    if (layout_parents(l) != PARENTS_TRUSTED)
        return;
    for (size_t len = 1; len < name.len; len++) {
        const struct stored_key *dir;

        if (name.data[len - 1] != '/')
            continue;
        dir = key_named(span_of(name.data, len));
        REQUIRE(CONSISTENT, dir->chosen != NULL, "a key is stored without the parent record %s",
                show_key(dir));
    }
}

static bool were_parents_off_since(uint32_t epoch)
{
    for (; epoch <= newest_layout()->epoch; epoch++)
        if (layout_parents(layout_at(epoch)) == PARENTS_OFF)
            return true;
    return false;
}

/* --- tenancies --- */

/* Another mount's first write revokes the tenancy. That of kvctl only ends its renewals. */
static void note_tenancy(const struct version *v)
{
    const struct version *renewal = v->key->renewal;

    if (!is_live(v->parent) || (renewal != NULL && renewal->proposer == v->proposer)) {
        v->key->renewal = is_live(v) ? v : NULL;
        (void)id_map_set(&evicted_us, (uint64_t)v->proposer->pid, 0);
    } else if (renewal != NULL && v->proposer->machine != world.operator) {
        v->key->renewal = NULL;
        (void)id_map_set(&evicted_us, (uint64_t)renewal->proposer->pid, vt_now());
        REQUIRE(FAILOVER, vt_now() >= renewal->proposed_us + world.lock_lease_s * VT_S * 9 / 10,
                "%s revokes a tenancy that %s renewed at %.6f s", v->proposer->machine->name,
                renewal->proposer->machine->name, (double)renewal->proposed_us / 1e6);
    }
}

bool has_lost_tenancy(const struct vt_process *mount)
{
    return id_map_get(&evicted_us, (uint64_t)mount->pid) != 0;
}

/* Seals overrule only the ballots that were promised before the takeover. */
static void check_fence(const struct version *v)
{
    uint64_t since_us = id_map_get(&evicted_us, (uint64_t)v->proposer->pid);

    if (since_us != 0)
        REQUIRE(FAILOVER, v->promised_us <= since_us, "%s has lost its tenancy, but writes %s",
                v->proposer->machine->name, show_key(v->key));
}

/* --- all records --- */

void check_proposal(const struct version *v)
{
    check_value_kept(v);
    if (v->write_id != 0 && v->key->class == KEY_USER)
        check_fence(v);
}

void check_effect(const struct version *v)
{
    uint64_t write = v->write_id ^ v->key->link.hash;

    check_rename_target(v);
    if (v->write_id == 0)
        return;
    /* A key whose tombstone was dropped counts as never written. */
    REQUIRE(ATOMIC, id_map_get(&applied, write) == 0 || v->key->purged != NULL,
            "%s applies a write for the second time: %s", show_ballot(v->ballot), show_key(v->key));
    (void)id_map_set(&applied, write, 1);
    if (v->key->class == KEY_TENANCY)
        note_tenancy(v);
    else if (v->key->class == KEY_USER && is_live(v) && !is_live(v->parent))
        check_parent_records(v);
}

void check_dispensable(const struct version *tombstone)
{
    const struct stored_key *k = tombstone->key;
    struct note n;

    if (k->class == KEY_USER && k->name.data[k->name.len - 1] == '/')
        REQUIRE(CONSISTENT, were_parents_off_since(tombstone->ballot.epoch),
                "a parent record is dropped: %s", show_key(k));
    for (struct cursor c = notes_of(tombstone); note_next(&c, &n);)
        if (n.kind == NOTE_RECEIPT)
            REQUIRE(ATOMIC, !is_source_claimed(tombstone, &n),
                    "a rename's receipt is dropped before it has cleared its source %s",
                    show_key(key_named(n.key)));
}
