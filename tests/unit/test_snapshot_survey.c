/* test_snapshot_survey.c - the walk that measures what snapshots hold. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "node/replica/snapshot_keys.h"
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

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_survey_ends_although_a_new_snapshot_always_lies_ahead,
                                        rig_setup, rig_teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
