/*
 * rename_note.c - encodes and interprets the rename notes of a record (docs/internals/formats.md).
 */
#include "common/proto/rename_note.h"

#include <errno.h>
#include <string.h>

#include "common/proto/key_class.h"
#include "common/proto/links.h"

#define NOTE_HEAD_LEN 19u
/* A removal is encoded as a forward of this file, which every release reads and carries along. */
#define FILE_OF_REMOVAL UINT64_MAX

static_assert((3 + RECEIPTS_MAX + FORWARDS_MAX) * (NOTE_HEAD_LEN + STORED_KEY_LEN_MAX) +
                      NOTE_HEAD_LEN + EFFECT_LEN_MAX <=
                  NOTES_LEN_MAX,
              "the longest list of notes is within its limit");

void note_add(struct buf *notes, const struct note *n)
{
    buf_u8(notes, n->kind == NOTE_REMOVAL ? NOTE_FORWARD : (uint8_t)n->kind);
    if (n->kind == NOTE_REMOVAL) {
        buf_u64(notes, FILE_OF_REMOVAL);
    } else if (n->kind == NOTE_FORWARD) {
        buf_u64(notes, n->file - (n->file == FILE_OF_REMOVAL));
    } else {
        buf_u64(notes, n->id.counter);
        buf_u64(notes, n->id.proposer);
    }
    buf_bytes16(notes, n->key);
}

void notes_add_intent(struct buf *notes, struct rename_ref ref, const struct effect *effect)
{
    struct buf bytes = {0};

    note_add(notes, &(struct note){.kind = NOTE_INTENT, .id = ref.id, .key = ref.to});
    if (effect->kind == EFFECT_DELETE)
        return;
    effect_encode(&bytes, effect);
    note_add(notes, &(struct note){.kind = NOTE_EFFECT, .id = ref.id, .key = buf_span(&bytes)});
    if (bytes.err < 0)
        notes->err = bytes.err;
    buf_fini(&bytes);
}

/* Appends the notes that outlast an intent, with at most so many forwards. */
static void add_lasting(struct buf *notes, struct span older, unsigned n_forwards)
{
    struct note n;

    for (struct cursor c = cursor_of(older); note_next(&c, &n);) {
        if (n.kind == NOTE_INTENT || n.kind == NOTE_EFFECT ||
            (n.kind == NOTE_FORWARD && n_forwards == 0))
            continue;
        n_forwards -= n.kind == NOTE_FORWARD;
        note_add(notes, &n);
    }
}

void notes_add_forward(struct buf *notes, uint64_t file, struct span to, struct span older)
{
    note_add(notes, &(struct note){.kind = NOTE_FORWARD, .file = file, .key = to});
    add_lasting(notes, older, FORWARDS_MAX - 1);
}

void notes_drop_forwards(struct buf *notes, uint64_t file)
{
    struct cursor c = cursor_of(buf_span(notes));
    size_t whole_len = notes->len, at = 0;
    struct note n;

    for (notes->len = 0; note_next(&c, &n); at = whole_len - cursor_left(&c)) {
        size_t len = whole_len - cursor_left(&c) - at;

        if (n.kind == NOTE_FORWARD && n.file == file)
            continue;
        memmove(notes->data + notes->len, notes->data + at, len);
        notes->len += len;
    }
}

static bool has_sound_key(const struct note *n)
{
    struct effect effect;

    if (n->kind == NOTE_EFFECT)
        return effect_decode(n->key, &effect);
    return n->key.len <= STORED_KEY_LEN_MAX && (n->key.len == 0) == (n->kind == NOTE_ABORT);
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
    if (n.kind < NOTE_INTENT || n.kind > NOTE_EFFECT || (n.file == 0 && ballot_is_none(n.id)) ||
        n.id.counter > BALLOT_COUNTER_MAX || !has_sound_key(&n))
        c->err = -EBADMSG;
    if (n.file == FILE_OF_REMOVAL)
        n = (struct note){.kind = NOTE_REMOVAL, .key = n.key};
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
    unsigned room[] = {[NOTE_INTENT] = 1, [NOTE_RECEIPT] = RECEIPTS_MAX,
                       [NOTE_ABORT] = 1,  [NOTE_FORWARD] = FORWARDS_MAX + 1,
                       [NOTE_EFFECT] = 1, [NOTE_REMOVAL] = 1};
    struct cursor c = cursor_of(notes);
    struct note n;

    while (note_next(&c, &n)) {
        if (room[n.kind]-- == 0 || (n.kind == NOTE_REMOVAL && room[NOTE_FORWARD]-- == 0))
            return false;
    }
    return c.err == 0 && room[NOTE_INTENT] <= room[NOTE_EFFECT]; /* no effect without an intent */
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

struct effect record_effect(const struct record *r)
{
    struct effect effect = {.kind = EFFECT_DELETE};
    struct cursor c = cursor_of(r->notes);
    struct note n;

    if (next_of_kind(&c, NOTE_EFFECT, &n))
        (void)effect_decode(n.key, &effect);
    return effect;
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

struct ballot record_aborted_up_to(const struct record *r)
{
    struct cursor c = cursor_of(r->notes);
    struct note n;

    return next_of_kind(&c, NOTE_ABORT, &n) ? n.id : BALLOT_NONE;
}

enum rename_outcome record_outcome(const struct record *target, struct ballot id)
{
    struct note n;

    for (struct cursor c = cursor_of(target->notes); next_of_kind(&c, NOTE_RECEIPT, &n);) {
        if (ballot_cmp(n.id, id) == 0)
            return RENAME_COMMITTED;
    }
    return ballot_cmp(id, record_aborted_up_to(target)) <= 0 ? RENAME_ABORTED : RENAME_PENDING;
}

/*
 * An internal home stays while its aliases move, and is within reach of the tokens that had the
 * file. A home at a name may have left that long ago.
 */
static struct span destination_of(const struct record *source, struct span target)
{
    struct alias alias = record_alias(source);

    return alias.id != 0 && key_is_internal(alias.home) ? alias.home : target;
}

int record_resolve(struct record_copy *source, bool moved)
{
    struct record r = source->rec;
    struct effect effect = record_effect(&r);
    struct buf notes = {0}, scratch = {0};
    struct note intent = {0};
    int err;

    moved = moved && record_intent(&r, &intent);
    if (moved && effect.kind != EFFECT_RELINK)
        notes_add_forward(&notes, record_file_id(&r), destination_of(&r, intent.key), r.notes);
    else
        add_lasting(&notes, r.notes, FORWARDS_MAX);
    r.notes = buf_span(&notes);
    err = notes.err;
    if (err == 0 && moved)
        err = effect_apply(&effect, intent.id, &r, &scratch);
    if (err == 0)
        err = record_replace(source, &r);
    buf_fini(&notes);
    buf_fini(&scratch);
    return err;
}
