/* test_estimate.c - a mount's estimate of a quota's usage, given reports that lag. */
#include "fs/space/estimate.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "common/base/hash.h"

#define LAG 8U /* in steps, which also serve as the time */
#define N_STEPS 5000U
#define START INT64_C(1000000)

static void report(struct estimate *e, int64_t n_bytes, struct pending_usage pending,
                   struct report_coverage coverage)
{
    struct usage_table table = {0};
    struct estimate next;

    usage_table_add(&table, (struct usage_row){.prefix = span_str("q/"), .used.bytes = n_bytes});
    assert_int_equal(estimate_init(&next, &table), 0);
    estimate_add_pending(&next, span_str("q/file"), pending);
    estimate_inherit(&next, e, coverage);
    estimate_fini(e);
    *e = next;
}

static void report_until(struct estimate *e, int64_t n_bytes, uint64_t until_us)
{
    report(e, n_bytes, (struct pending_usage){0},
           (struct report_coverage){until_us, .is_counted = true});
}

static void change(struct estimate *e, int64_t n_bytes, uint64_t now_us)
{
    estimate_add_change(e, &(struct usage_change){span_str("q/file"), .amount.bytes = n_bytes},
                        now_us);
}

static int64_t used(const struct estimate *e)
{
    return estimate_total(e, e->quotas.rows).used.bytes;
}

static void a_single_writer_is_exact_whichever_recent_changes_a_report_lacks(void **state)
{
    int64_t recent[LAG] = {0}, total = START;
    struct estimate e = {0};

    (void)state;
    report_until(&e, total, 0);
    for (uint64_t now = LAG; now < N_STEPS; now++) {
        uint64_t dice = hash_fmix64(now);
        int64_t lacking = 0;

        recent[now % LAG] = (int64_t)(dice % 201) - 100;
        total += recent[now % LAG];
        change(&e, recent[now % LAG], now);
        for (unsigned i = 0; i < LAG; i++)
            lacking += dice >> (32 + i) & 1 ? recent[i] : 0;
        report_until(&e, total - lacking, now - LAG);
        assert_int_equal(used(&e), total);
    }
    estimate_fini(&e);
}

static void a_deletion_elsewhere_shows_while_the_mount_stays_busy(void **state)
{
    struct estimate e = {0};

    (void)state;
    report_until(&e, START, 0);
    for (uint64_t now = LAG; now < N_STEPS; now++) {
        change(&e, 1, now);
        report_until(&e, 0, now - LAG);
        assert_in_range(used(&e), 1, 2 * LAG);
    }
    report_until(&e, 0, N_STEPS);
    assert_int_equal(used(&e), 0);
    estimate_fini(&e);
}

static void a_commit_that_is_reported_before_it_returns_counts_once(void **state)
{
    const struct pending_usage pending = {.dirty.bytes = 50, .committing.bytes = 30};
    struct estimate e = {0};

    (void)state;
    report_until(&e, START, 0);
    report(&e, START + 30, pending, (struct report_coverage){.is_counted = true});
    assert_int_equal(used(&e), START + 50);
    estimate_fini(&e);
}

static void a_node_that_is_still_counting_frees_nothing(void **state)
{
    struct estimate e = {0};

    (void)state;
    report_until(&e, START, 0);
    report(&e, 0, (struct pending_usage){0}, (struct report_coverage){.is_counted = false});
    assert_int_equal(used(&e), START);
    estimate_fini(&e);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_single_writer_is_exact_whichever_recent_changes_a_report_lacks),
        cmocka_unit_test(a_deletion_elsewhere_shows_while_the_mount_stays_busy),
        cmocka_unit_test(a_commit_that_is_reported_before_it_returns_counts_once),
        cmocka_unit_test(a_node_that_is_still_counting_frees_nothing),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
