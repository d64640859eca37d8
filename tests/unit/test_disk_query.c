/* test_disk_query.c - when a gateway refuses a write for full disks, before it sends any of it. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/client/usage/disk_query.h"
#include "tests/lib/unit/hand.h"

#define N_NODES 3U
#define RUNNING 1

static int setup(void **state)
{
    return hand_setup(state, sizeof(struct hand), N_NODES, N_NODES, 1000);
}

static void on_done(void *result, int err, const struct err *why)
{
    (void)why;
    *(int *)result = err;
}

/* Returns the result of a query, during which each node that is asked reports a full disk. */
static int query_full_disks(struct hand *h)
{
    struct disk_query query = {.key = span_str("k"), .needed = 1};
    int result = RUNNING;

    assert_non_null(client_query_disks(h->client, &query, on_done, &result));
    hand_run(h);
    while (hand_n_open(h) > 0) {
        hand_answer(h, h->n_calls - 1, (struct answer){.kind = ANS_HELLO, .disk_total = 100}, 5);
        hand_run(h);
    }
    return result;
}

static void full_disks_refuse_a_write_only_while_a_quorum_is_up(void **state)
{
    struct hand *h = *state;

    assert_int_equal(query_full_disks(h), -ENOSPC);
    health_failed(h->health, 0, h->now_us, -ECONNREFUSED);
    assert_int_equal(query_full_disks(h), -ENOSPC);
    health_failed(h->health, 1, h->now_us, -ECONNREFUSED);
    assert_int_equal(query_full_disks(h), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(full_disks_refuse_a_write_only_while_a_quorum_is_up, setup,
                                        hand_teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
