/* fuzz_journal.c - the decoder of a journal. What it accepts stays in its tree. */
#include "common/client/blocks/overlay.h"
#include "common/client/journal/codec.h"
#include "common/proto/keypath.h"
#include "tests/fuzz/fuzz.h"

static bool is_in_tree(const struct redo_set *set, struct span key)
{
    return key_check(key) == 0 && span_has_prefix(key, set->tree);
}

static void check_redo(const struct redo_set *set, const struct redo *rd)
{
    struct buf copy_key = {0};
    struct overlay value;

    conflict_copy_key(rd->key, redo_id(set, rd), COPY_INCOMPLETE, &copy_key);
    CLAIM(is_in_tree(set, rd->key) && is_in_tree(set, buf_span(&copy_key)));
    CLAIM(!record_is_alias(&rd->after) || is_in_tree(set, key_placed_as(rd->after.links.home)));
    CLAIM(redo_set_find(set, rd->key) == rd);
    CLAIM(redo_outcome(set, rd, &rd->after, APPLIERS_DECIDE) != MUTATION_PENDING);
    CLAIM(overlay_init(&value, &rd->patch, NULL) == 0); /* which asserts that the extents fit */
    overlay_fini(&value);
    buf_fini(&copy_key);
}

static bool decode(struct pinned *stored, struct redo_set *out)
{
    uint64_t offset, length;
    struct value v;

    *out = (struct redo_set){.id = 1, .tree = span_str("t/")};
    CLAIM(pinned_bytes(stored, &v));
    return v.len >= JOURNAL_TRAILER_LEN &&
           journal_find_table(span_of(v.data + v.len - JOURNAL_TRAILER_LEN, JOURNAL_TRAILER_LEN),
                              v.len, &offset, &length) == 0 &&
           journal_decode(span_of(v.data + offset, length), stored, out) == 0;
}

static void check_round_trip(const struct redo_set *set)
{
    struct journal_value encoded;
    struct overlay pieces;
    struct redo_set again;
    struct pinned *stored;
    struct value bytes;

    CLAIM(journal_encode(set, &encoded) == 0);
    CLAIM(overlay_init(&pieces, &encoded.patch, NULL) == 0 && overlay_join(&pieces, &bytes) == 0);
    stored = pinned_of_value(bytes);
    CLAIM(decode(stored, &again) && again.n == set->n && again.n_extents == set->n_extents);
    for (size_t i = 0; i < set->n; i++)
        CLAIM(span_eq(again.records[i].key, set->records[i].key) &&
              again.records[i].base.state == set->records[i].base.state &&
              record_state_id(&again.records[i].after) == record_state_id(&set->records[i].after));
    redo_set_fini(&again);
    pinned_unref(stored);
    value_fini(&bytes);
    overlay_fini(&pieces);
    journal_value_fini(&encoded);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct pinned *stored;
    struct redo_set set;
    struct value bytes;

    CLAIM(value_copy(span_of(data, size), &bytes) == 0);
    stored = pinned_of_value(bytes);
    if (decode(stored, &set)) {
        for (size_t i = 0; i < set.n; i++)
            check_redo(&set, &set.records[i]);
        check_round_trip(&set);
    }
    redo_set_fini(&set);
    pinned_unref(stored);
    value_fini(&bytes);
    return 0;
}
