/* rename_note.c - encodes and interprets the rename notes of a record (docs/formats.md). */
#include "common/proto/rename_note.h"

#include <errno.h>

_Static_assert((2 + RECEIPTS_MAX + FORWARDS_MAX) * (19 + KEY_LEN_MAX) <= NOTES_LEN_MAX,
               "the longest list of notes is within its limit");

void note_add(struct buf *notes, const struct note *n)
{
    buf_u8(notes, (uint8_t)n->kind);
    if (n->kind == NOTE_FORWARD) {
        buf_u64(notes, n->file);
    } else {
        buf_u64(notes, n->id.counter);
        buf_u64(notes, n->id.proposer);
    }
    buf_bytes16(notes, n->key);
}

bool note_next(struct cursor *c, struct note *out)
{
    struct note n = {0};

    if (c->err != 0 || cursor_left(c) == 0)
        return false;
    n.kind = (enum note_kind)cursor_u8(c);
    if (n.kind == NOTE_FORWARD) {
        n.file = cursor_u64(c);
    } else {
        n.id.counter = cursor_u64(c);
        n.id.proposer = cursor_u64(c);
    }
    n.key = cursor_bytes16(c);
    if (n.kind < NOTE_INTENT || n.kind > NOTE_FORWARD || (n.file == 0 && ballot_is_none(n.id)) ||
        n.id.counter > BALLOT_COUNTER_MAX || n.key.len > KEY_LEN_MAX ||
        (n.key.len == 0) != (n.kind == NOTE_FENCE))
        c->err = -EBADMSG;
    if (c->err == 0)
        *out = n;
    return c->err == 0;
}

unsigned notes_count(struct span notes, enum note_kind kind)
{
    unsigned count = 0;
    struct note n;

    for (struct cursor c = cursor_of(notes); note_next(&c, &n);)
        count += n.kind == kind;
    return count;
}

bool notes_are_well_formed(struct span notes)
{
    unsigned room[] = {[NOTE_INTENT] = 1,
                       [NOTE_RECEIPT] = RECEIPTS_MAX,
                       [NOTE_FENCE] = 1,
                       [NOTE_FORWARD] = FORWARDS_MAX};
    struct cursor c = cursor_of(notes);
    struct note n;

    while (note_next(&c, &n)) {
        if (room[n.kind]-- == 0)
            return false;
    }
    return c.err == 0;
}

static bool next_of_kind(struct cursor *c, enum note_kind kind, struct note *out)
{
    while (note_next(c, out)) {
        if (out->kind == kind)
            return true;
    }
    return false;
}

uint64_t record_file_id(const struct record *r)
{
    return r->rdev != 0 ? r->rdev : record_generation(r);
}

bool record_intent(const struct record *r, struct note *out)
{
    struct cursor c = cursor_of(r->notes);

    return next_of_kind(&c, NOTE_INTENT, out);
}

bool record_has_intent(const struct record *r, struct rename_ref ref)
{
    struct note n;

    return record_intent(r, &n) && ballot_cmp(n.id, ref.id) == 0 && span_eq(n.key, ref.to);
}

bool record_forward(const struct record *r, uint64_t file, struct span *to)
{
    struct note n;

    if (record_is_live(r) && record_file_id(r) == file)
        return false;
    for (struct cursor c = cursor_of(r->notes); next_of_kind(&c, NOTE_FORWARD, &n);) {
        if (n.file == file) {
            *to = n.key;
            return true;
        }
    }
    return false;
}

struct ballot record_fence(const struct record *r)
{
    struct cursor c = cursor_of(r->notes);
    struct note n;

    return next_of_kind(&c, NOTE_FENCE, &n) ? n.id : BALLOT_NONE;
}

enum rename_outcome record_outcome(const struct record *target, struct ballot id)
{
    struct note n;

    for (struct cursor c = cursor_of(target->notes); next_of_kind(&c, NOTE_RECEIPT, &n);) {
        if (ballot_cmp(n.id, id) == 0)
            return RENAME_COMMITTED;
    }
    return ballot_cmp(id, record_fence(target)) <= 0 ? RENAME_ABORTED : RENAME_PENDING;
}

int record_resolve(struct record_copy *source, bool moved)
{
    struct record r = source->rec;
    struct record_copy resolved;
    struct buf notes = {0};
    unsigned n_forwards = 0;
    struct note n;
    int err;

    if (moved && record_intent(&r, &n)) {
        note_add(&notes,
                 &(struct note){.kind = NOTE_FORWARD, .file = record_file_id(&r), .key = n.key});
        n_forwards++;
        r = record_tombstone(&r);
    }
    for (struct cursor c = cursor_of(r.notes); note_next(&c, &n);) {
        if (n.kind == NOTE_FORWARD ? n_forwards++ < FORWARDS_MAX : n.kind != NOTE_INTENT)
            note_add(&notes, &n);
    }
    r.notes = buf_span(&notes);
    err = notes.err < 0 ? notes.err : record_copy(&r, &resolved);
    buf_fini(&notes);
    if (err < 0)
        return err;
    record_copy_fini(source);
    *source = resolved;
    return 0;
}
