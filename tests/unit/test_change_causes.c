/* test_change_causes.c - which of the records that a replica stores it reports as writes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "common/proto/rename_note.h"
#include "node/replica/replica_impl.h"
#include "node/replica/tables/changes.h"
#include "tests/lib/unit/replica_rig.h"
#include "tests/lib/unit/replica_shortcuts.h"

static struct changes *changes;

static int setup(void **state)
{
    rig_setup(state);
    assert_int_equal(changes_new(1, CHANGES_MAX, CHANGES_BYTES_MAX, &changes), 0);
    ((struct rig *)*state)->r->opts.changes = changes;
    return 0;
}

static int teardown(void **state)
{
    rig_teardown(state);
    changes_free(changes);
    return 0;
}

/* Stores the key's write number `seq` under a new ballot. value NULL: as a tombstone. */
static enum change_cause store_with(struct rig *f, uint64_t seq, const char *value,
                                    struct span notes, uint32_t flags)
{
    struct span bytes = span_str(value != NULL ? value : "");
    struct message m = rig_message(f, MSG_ACCEPT, "k");
    uint64_t latest = changes_latest(changes);
    struct buf sums = {0}, reported = {0};
    struct change change;
    struct got g = {0};
    struct cursor c;

    m.record = rig_record_for(f->now_us + latest, bytes, &sums);
    m.record.seq = m.record.recent[0] = seq;
    m.record.n_recent = seq > 0;
    m.record.notes = notes;
    m.flags |= flags;
    m.record.generation = notes.len > 0; /* notes need one */
    if (value == NULL)
        m.record = record_tombstone(&m.record);
    rig_send(f, &m, bytes, &g);
    assert_int_equal(changes_read(changes, latest, 1, &reported, &latest), 0);
    c = cursor_of(buf_span(&reported));
    assert_true(changes_next(&c, &change));
    got_fini(&g);
    buf_fini(&sums);
    buf_fini(&reported);
    return change.cause;
}

static enum change_cause store(struct rig *f, uint64_t seq, const char *value)
{
    return store_with(f, seq, value, (struct span){0}, 0);
}

/* Stores the same file, as HTTP does, with one note of the rename number `seq`. */
static enum change_cause store_note(struct rig *f, uint64_t seq, enum note_kind kind)
{
    struct buf notes = {0};
    enum change_cause cause;

    note_add(&notes, &(struct note){kind, {.counter = seq, .proposer = 1}, 0, span_str("other")});
    cause = store_with(f, seq, "a", buf_span(&notes), MSG_UNSTAMPED);
    buf_fini(&notes);
    return cause;
}

static void a_file_that_returns_to_its_uncleared_source_changes_the_directory(void **state)
{
    assert_int_equal(store(*state, 1, "a"), CAUSE_WRITE);
    assert_int_equal(replica_join(((struct rig *)*state)->r, 1), 0);
    assert_int_equal(store_note(*state, 2, NOTE_INTENT), CAUSE_WRITE);
    assert_int_equal(store_note(*state, 3, NOTE_RECEIPT), CAUSE_UNSTAMPED);
}

static void only_the_first_version_of_a_write_counts(void **state)
{
    assert_int_equal(store(*state, 0, NULL), CAUSE_SETTLE);
    assert_int_equal(store(*state, 0, NULL), CAUSE_SETTLE);
    assert_int_equal(store(*state, 1, "a"), CAUSE_WRITE);
    assert_int_equal(store(*state, 1, "a"), CAUSE_SETTLE);
    assert_int_equal(store(*state, 2, "a"), CAUSE_WRITE);
    assert_int_equal(store(*state, 3, NULL), CAUSE_WRITE);
    assert_int_equal(store(*state, 3, NULL), CAUSE_SETTLE);
}

static void a_deletion_counts_even_if_the_replica_has_missed_the_value(void **state)
{
    assert_int_equal(store(*state, 2, NULL), CAUSE_WRITE);
    assert_int_equal(store(*state, 4, NULL), CAUSE_WRITE);
}

static void another_attempt_counts_if_its_result_differs(void **state)
{
    assert_int_equal(store(*state, 1, "a"), CAUSE_WRITE);
    assert_int_equal(store(*state, 1, "b"), CAUSE_WRITE);
    assert_int_equal(store(*state, 0, NULL), CAUSE_WRITE);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_file_that_returns_to_its_uncleared_source_changes_the_directory),
        TEST(only_the_first_version_of_a_write_counts),
        TEST(a_deletion_counts_even_if_the_replica_has_missed_the_value),
        TEST(another_attempt_counts_if_its_result_differs),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
