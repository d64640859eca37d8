/* test_handover.c - when a migration may go on without a key that full disks hold up. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "node/repair/handover.h"

#define EPOCH 2U
#define REPLICAS_MAX 8U

/*
 * One character for each replica, of which the first decides. roles: s stays, l leaves, g gains.
 * versions: 0 none, a digit of an earlier epoch, a letter of this one, ? silent.
 */
static bool is_safe(const char *roles, const char *versions)
{
    struct handover_replica all[REPLICAS_MAX];
    unsigned n = (unsigned)strlen(roles);

    for (unsigned i = 0; i < n; i++) {
        struct ballot version = {(uint64_t)versions[i], 1, versions[i] >= 'a' ? EPOCH : 0};

        all[i] = (struct handover_replica){roles[i] != 'g', roles[i] != 'l', versions[i] != '?',
                                           versions[i] == '0' ? BALLOT_NONE : version};
    }
    return handover_is_safe(all, n, 0, EPOCH);
}

static void a_stale_replica_waits_until_the_new_one_has_the_chosen_record(void **state)
{
    (void)state;
    assert_false(is_safe("sslg", "1220"));
    assert_false(is_safe("sslg", "122?"));
    assert_true(is_safe("sslg", "1222"));
}

static void a_record_that_was_never_chosen_need_not_move(void **state)
{
    (void)state;
    assert_true(is_safe("sslg", "3000"));
    assert_true(is_safe("gssl", "0300"));
    assert_false(is_safe("gssl", "030?"));
    assert_false(is_safe("sslg", "0??0"));
}

static void a_record_that_may_have_been_chosen_needs_a_successor(void **state)
{
    (void)state;
    assert_false(is_safe("sslg", "0230"));
    assert_true(is_safe("sslg", "023a"));
    assert_true(is_safe("sslg", "0bba"));
    assert_false(is_safe("sslg", "0bb2"));
}

static void a_node_that_gains_the_key_must_store_it(void **state)
{
    (void)state;
    assert_false(is_safe("gssl", "0222"));
    assert_true(is_safe("gssl", "2222"));
}

static void an_old_minority_does_not_become_a_majority(void **state)
{
    (void)state;
    assert_false(is_safe("sssll", "32211"));
    assert_true(is_safe("sssll", "32221"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_stale_replica_waits_until_the_new_one_has_the_chosen_record),
        cmocka_unit_test(a_record_that_was_never_chosen_need_not_move),
        cmocka_unit_test(a_record_that_may_have_been_chosen_needs_a_successor),
        cmocka_unit_test(a_node_that_gains_the_key_must_store_it),
        cmocka_unit_test(an_old_minority_does_not_become_a_majority),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
