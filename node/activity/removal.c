/* removal.c - deletions, renames and replacements, as a replica sees them. */
#include "node/activity/removal.h"

#include "common/proto/attrs/marker.h"
#include "common/proto/key_class.h"
#include "common/proto/rename_note.h"

static bool exists(struct span key, const struct record *rec)
{
    return record_is_live(rec) && !key_is_soft_deleted(key, rec->mode);
}

/*
 * Hard links leave forwards too: when a home moves to an internal key, and when an alias is
 * removed. And a forward stays after its file has returned, so only a new one counts.
 */
static bool is_renamed(struct span key, const struct record *old, const struct record *rec,
                       struct deletion_entry *e)
{
    struct move_claim claim = marker_claim(key, old);
    enum effect_kind effect = record_effect(old).kind;
    struct note intent;
    bool is_move;

    if (claim.id != 0 && claim.committed && marker_claim(key, rec).id != claim.id) {
        e->to = claim.to;
        return true;
    }
    if ((!record_is_live(rec) && tombstone_process(rec).pid != 0) ||
        !record_forward(rec, record_file_id(old), &e->to))
        return false;
    if (!record_intent(old, &intent))
        return !record_is_alias(old) && !span_eq(old->notes, rec->notes) && !key_is_internal(e->to);
    e->to = intent.key;
    is_move = !key_is_internal(e->to) && (effect == EFFECT_DELETE || effect == EFFECT_REMNANT);
    if (ballot_owner(intent.id) != ballot_owner(rec->version) && is_move)
        e->source = SOURCE_PASSED_ON;
    return is_move;
}

static bool has_new_receipt(const struct record *old, const struct record *rec)
{
    struct note n;

    for (struct cursor c = cursor_of(rec->notes); note_next(&c, &n);)
        if (n.kind == NOTE_RECEIPT && record_outcome(old, n.id) != RENAME_COMMITTED)
            return true;
    return false;
}

/* An upload keeps the inode number, or gives the file its first. Write-behind has no receipts. */
static bool is_replaced(struct span key, const struct record *old, const struct record *rec)
{
    if (key_is_marker(key) || rec->seq != old->seq + 1 ||
        record_file_id(old) == record_file_id(rec))
        return false;
    return (old->rdev != 0 && rec->rdev != 0) || has_new_receipt(old, rec);
}

static bool is_claimed(const struct actor *actor, const struct record *old,
                       const struct record *rec)
{
    return tombstone_is_unclaimed(old) && rec->seq == old->seq + 1 && !record_is_live(rec) &&
           rec->atime_ns != 0 && !tombstone_is_passed_on(rec, actor->peer->label.signature);
}

bool removal_find(const struct actor *actor, struct span key, const struct record *old,
                  const struct record *rec, struct deletion_entry *out)
{
    bool is_gone = !exists(key, rec);

    if (key_is_internal(key) || rec->n_recent == 0 || !(is_gone || exists(key, old)))
        return false;
    *out = (struct deletion_entry){
        .id = rec->recent[0], .version = rec->version, .actor = *actor, .key = key};
    if (!record_is_live(rec) && tombstone_is_passed_on(rec, actor->peer->label.signature))
        out->source = SOURCE_PASSED_ON;
    out->process = record_is_live(rec) || tombstone_process(rec).pid == 0
                       ? actor->peer->label.process
                       : tombstone_process(rec);
    if (is_claimed(actor, old, rec)) {
        out->source = SOURCE_CLAIM;
        out->kind = DELETION_DELETED;
        return true;
    }
    if (!exists(key, old))
        return rec->seq > old->seq + 1;
    if (is_renamed(key, old, rec, out)) {
        out->kind = DELETION_RENAMED;
        return !key_is_internal(out->to);
    }
    out->to = (struct span){0};
    out->kind = is_gone ? DELETION_DELETED : DELETION_REPLACED;
    if (record_expired_as(old, rec)) {
        out->actor = (struct actor){.peer = actor_self()->peer, .kind = CLIENT_EXPIRY};
        out->process = (struct authorship){0};
        out->source = SOURCE_REPLICA;
    }
    /* The target of a move that is withdrawn was never anybody's directory. */
    return is_gone ? marker_origin(old).number == 0 : is_replaced(key, old, rec);
}
