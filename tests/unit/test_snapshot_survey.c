/* test_snapshot_survey.c - the walks that measure what snapshots hold, and erase deleted ones. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/proto/key_class.h"
#include "node/replica/snapshot/snapshot_keys.h"
#include "tests/lib/unit/replica_rig.h"
#include "tests/lib/unit/stored_files.h"

#define STEPS_MAX 12U

static void a_survey_ends_although_a_new_snapshot_always_lies_ahead(void **state)
{
    struct rig *f = *state;
    struct space_survey survey = {.last_number = 1};
    int ret = 0;

    for (uint64_t number = 1; ret == 0; number++) {
        assert_true(number < STEPS_MAX);
        stored_file_link(f->store, number, "a", stored_file_make(f->store));
        ret = replica_measure_snapshots(f->r, &survey);
    }
    assert_int_equal(ret, 1);
    assert_in_range(survey.n_bytes, STORED_FILE_LEN, STORED_FILE_LEN + 1000);
    space_survey_fini(&survey);
}

/* Snapshot 1 has left the catalog, and 3 is newer than the catalog. */
static void only_a_deleted_snapshot_is_erased_and_leaves_no_tombstone(void **state)
{
    struct rig *f = *state;
    struct catalog catalog = {.last_number = 2, .snaps = &(struct snap){.number = 2}, .n = 1};
    struct buf pos = {0}, key = {0};

    for (uint64_t number = 1; number <= 3; number++)
        stored_file_link(f->store, number, "a", stored_file_make(f->store));
    assert_int_equal(replica_erase_snapshots(f->r, &catalog, &pos), 1);
    for (uint64_t number = 1; number <= 3; number++) {
        struct store_item item = {0};

        buf_clear(&key);
        key_derive(&key, KEY_SNAPSHOT, number, span_str("a"));
        assert_int_equal(f->store->ops->get(f->store, buf_span(&key), false, &item), 0);
        assert_int_equal(item.record.len == 0, number == 1);
        store_item_fini(&item);
    }
    buf_fini(&key);
    buf_fini(&pos);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_survey_ends_although_a_new_snapshot_always_lies_ahead,
                                        rig_setup, rig_teardown),
        cmocka_unit_test_setup_teardown(only_a_deleted_snapshot_is_erased_and_leaves_no_tombstone,
                                        rig_setup, rig_teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
