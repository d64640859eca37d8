/* test_outcomes.c - facts about renames survive while they are in use. */
#include "common/client/rename/outcomes.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#define N_ABANDONED 256U

static uint64_t meet(struct outcomes *o, uint64_t id, uint64_t now_us)
{
    struct rename_ref ref = {{.counter = id}, span_str("from"), span_str("to")};

    return outcomes_add(o, ref, (struct rename_facts){.met_us = now_us}).met_us;
}

static void the_intents_of_a_killed_move_keep_their_age(void **state)
{
    struct outcomes *o = outcomes_new();

    (void)state;
    for (uint64_t now_us = 1; now_us <= 50; now_us++) {
        for (uint64_t id = 1; id <= N_ABANDONED; id++) {
            assert_int_equal(meet(o, id, now_us), 1);
            assert_int_equal(meet(o, now_us * N_ABANDONED + id, now_us), now_us);
        }
    }
    outcomes_free(o);
}

static void a_recent_unlink_is_known_whatever_ids_follow(void **state)
{
    struct outcomes *o = outcomes_new();

    (void)state;
    for (uint32_t pid = 1; pid <= 3000; pid++)
        outcomes_add_author(o, (uint64_t)pid << 32, &(struct authorship){.who.pid = pid});
    for (uint32_t pid = 2000; pid <= 3000; pid++)
        assert_int_equal(outcomes_get_author(o, (uint64_t)pid << 32).who.pid, pid);
    assert_true(outcomes_get_author(o, 1).is_other);
    outcomes_free(o);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_intents_of_a_killed_move_keep_their_age),
        cmocka_unit_test(a_recent_unlink_is_known_whatever_ids_follow),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
