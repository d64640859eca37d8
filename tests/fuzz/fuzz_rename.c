/*
 * fuzz_rename.c - the rename notes of a record, and the attributes of a directory that is moving.
 *
 * Input: an encoded list of notes, which also serves as the value of those attributes.
 */
#include "tests/fuzz/fuzz.h"

#include "common/proto/attrs/marker.h"
#include "common/proto/rename_note.h"

static void check_round_trip(const struct record *rec)
{
    struct buf notes = {0}, bytes = {0};
    struct record again;
    struct note n;

    for (struct cursor c = cursor_of(rec->notes); note_next(&c, &n);)
        note_add(&notes, &n);
    record_encode(&bytes, span_str("key"), rec);
    CLAIM(record_decode(buf_span(&bytes), span_str("key"), &again) == 0);
    CLAIM(again.flags == rec->flags && span_eq(again.notes, buf_span(&notes)));
    buf_fini(&notes);
    buf_fini(&bytes);
}

static void check_resolved(const struct record *rec, struct span target, bool moved)
{
    enum effect_kind effect = record_effect(rec).kind;
    struct record_copy copy;
    struct span to;

    CLAIM(record_copy(rec, &copy) == 0 && record_resolve(&copy, moved) == 0);
    CLAIM(record_is_live(&copy.rec) != (moved && effect == EFFECT_DELETE));
    CLAIM(record_is_alias(&copy.rec) == (moved && effect == EFFECT_ALIAS));
    CLAIM(notes_count(copy.rec.notes, NOTE_INTENT) == 0);
    CLAIM(notes_count(copy.rec.notes, NOTE_RECEIPT) == notes_count(rec->notes, NOTE_RECEIPT));
    CLAIM(ballot_cmp(record_aborted_up_to(&copy.rec), record_aborted_up_to(rec)) == 0);
    if (moved && effect == EFFECT_DELETE)
        CLAIM(record_forward(&copy.rec, record_file_id(rec), &to) && span_eq(to, target));
    check_round_trip(&copy.rec);
    record_copy_fini(&copy);
}

static void check_marker(struct span value)
{
    struct record marker = {.version = {1, 1, 0}};
    struct span from = span_str("a/");
    struct buf attrs = {0}, again = {0};
    struct move_claim claim;
    struct move_origin origin;

    attr_add(&attrs, ATTR_XATTR, span_str(CLAIM_ATTR), value);
    attr_add(&attrs, ATTR_XATTR, span_str(ORIGIN_ATTR), value);
    marker.attrs = buf_span(&attrs);
    claim = marker_claim(from, &marker);
    origin = marker_origin(&marker);
    CLAIM(claim.id == 0 || (key_is_marker(claim.to) && !span_has_prefix(claim.to, from)));
    CLAIM(origin.number == 0 || key_is_marker(origin.from));
    CLAIM(marker_set_claim(marker.attrs, claim, &again) == 0);
    marker.attrs = buf_span(&again);
    CLAIM(marker_claim(from, &marker).id == claim.id && marker_origin(&marker).number == 0);
    buf_fini(&attrs);
    buf_fini(&again);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct record rec = {.version = {1, 1, 0}, .generation = 1, .notes = span_of(data, size)};
    struct note intent;

    if (size <= ATTR_VALUE_LEN_MAX)
        check_marker(span_of(data, size));
    if (!notes_are_well_formed(rec.notes))
        return 0;
    check_round_trip(&rec);
    if (record_intent(&rec, &intent)) {
        check_resolved(&rec, intent.key, false);
        check_resolved(&rec, intent.key, true);
    }
    return 0;
}
