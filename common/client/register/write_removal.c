/* write_removal.c - the step of a WRITE (client_write.c) that states what its draft destroys. */
#include "common/base/hash.h"
#include "common/client/register/write.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/trash/stating.h"

static void sign(struct write_op *w, const struct authorship *by, struct removal *removal)
{
    removal->who = by->who;
    if (removal->who.client == 0 && !by->is_other)
        removal->who.client = w->op.c->opts.signature;
    removal->keeps_nothing = by->keeps_nothing;
}

static void note_author(struct write_op *w, const struct authorship *by, uint64_t stamp)
{
    w->at.author = *by;
    w->at.authored = by->is_other ? 0 : stamp;
}

/*
 * stated: 0 unless the removal has happened earlier. After a power cut the nodes' clocks may be far
 * behind, and an entry with their time would be too old to keep. Ballots do not go back with them.
 */
static uint64_t stamp_for(struct write_op *w, uint64_t stated)
{
    struct ballot b = w->at.ballot;
    uint64_t now_us = max_u64(client_time(w->op.c).now_us, 1),
             ballot_us = ballot_time_us(b.counter);
    /* A retry may destroy something else, so it needs another stamp. */
    uint64_t random = hash_fmix64(b.counter ^ b.proposer);

    if (ballot_us > now_us + CLOCK_SKEW_WARNING_US)
        return max_u64(stated, stamp_make(ballot_us, random));
    return stated != 0 ? stated : stamp_make(now_us, random);
}

struct removal write_removal_of(struct write_op *w, const struct record *old,
                                const struct authorship *by, struct removal removal)
{
    struct removal last = record_removal(old);

    sign(w, by, &removal);
    removal.state = record_state_id(old);
    removal.stamp = stamp_for(w, removal.stamp);
    /* Who completes the removals of others cannot tell whether they are one program's. */
    removal = removal_after(&last, removal, !key_is_marker(buf_span(&w->op.key)) && !by->is_other);
    if (removal.stamp != last.stamp)
        note_author(w, by, removal.stamp);
    return removal;
}

/* A draft that names the stamp of a tombstone's removal makes that its own (alias.c). */
static bool claims_removal(const struct write_op *w)
{
    const struct record *cur = &w->at.cur.rec;

    return w->at.draft.removes.stamp != 0 && !record_is_live(cur) &&
           w->at.draft.removes.stamp == record_removal(cur).stamp;
}

static enum removal_kind kind_of_draft(const struct write_op *w)
{
    const struct draft *d = &w->at.draft;
    struct span key = buf_span(&w->op.key);
    enum removal_kind kind = removal_kind_of(key, &w->at.cur.rec, &d->rec);

    if (d->removes.kind == REMOVAL_RENAMED && record_is_live(&w->at.cur.rec))
        return REMOVAL_RENAMED;
    return kind != REMOVAL_NONE && d->removes.kind != REMOVAL_NONE ? d->removes.kind : kind;
}

int write_state_removal(struct write_op *w)
{
    struct draft *d = &w->at.draft;
    const struct record *cur = &w->at.cur.rec;
    struct span key = buf_span(&w->op.key);
    struct removal removal = {.stamp = d->removes.stamp, .repeated = d->removes.repeated};
    struct buf notes = {0};

    if (!key_has_removals(key))
        return 0;
    removal.kind = kind_of_draft(w);
    if (removal.kind != REMOVAL_NONE) {
        removal = write_removal_of(w, cur, &d->by, removal);
    } else if (claims_removal(w)) {
        removal = record_removal(cur);
        sign(w, &d->by, &removal);
        note_author(w, &d->by, removal.stamp);
    } else if (key_is_marker(key)) {
        removal = record_removal(cur);
    }
    removal_note_holder(&removal, key, cur, &d->rec, client_time(w->op.c).now_us);
    if (removal.kind == REMOVAL_NONE && removal.held_since_us == 0)
        return 0;
    notes_with_removal(&notes, d->rec.notes, &removal);
    buf_fini(&w->at.notes);
    w->at.notes = notes;
    d->rec.notes = buf_span(&w->at.notes);
    return notes.err;
}
