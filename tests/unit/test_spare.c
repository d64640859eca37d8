/* test_spare.c - kvctl's verdicts on groups (docs/internals/repair.md, "Missing copies"). */
#include "common/status/spare.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#include "tests/lib/unit/layouts.h"

#define N SPARE_SURVEYS_MAX

/* Takes the differences of two nodes' first and last groups in each survey. The others agree. */
static enum copies_trend trend_of(const uint64_t first[N], const uint64_t last[N])
{
    struct layout *l = test_layout((const char *const[]){"a", "b"}, 2, 1, RING_FNV1A_MIX, 2);
    uint64_t groups[N][2][DIGEST_GROUPS] = {0};
    struct copies_report copies[N][2][2] = {0};
    struct node_report reports[N][2];
    struct survey surveys[N];

    for (unsigned i = 0; i < N; i++) {
        groups[i][0][0] = first[i];
        groups[i][0][DIGEST_GROUPS - 1] = last[i];
        for (unsigned node = 0; node < 2; node++) {
            copies[i][node][1 - node] =
                (struct copies_report){.has_digest = true, .groups = groups[i][node]};
            reports[i][node] = (struct node_report){.state = STATE_UP, .copies = copies[i][node]};
        }
        surveys[i] = (struct survey){.layout = l, .reports = reports[i]};
    }
    (void)spare_find_trends(surveys, N);
    layout_free(l);
    return copies[N - 1][0][1].trend;
}

static void each_group_gets_a_verdict_and_the_worst_decides(void **state)
{
    static const uint64_t agrees_early[N] = {1, 0, 1, 1, 1, 1, 1, 1, 1};
    static const uint64_t agrees_late[N] = {1, 1, 1, 1, 1, 1, 1, 0, 1};
    static const uint64_t same_twice[N] = {1, 2, 3, 4, 1, 5, 6, 7, 8};
    static const uint64_t same_thrice[N] = {1, 2, 3, 4, 1, 5, 6, 7, 1};

    (void)state;
    assert_int_equal(trend_of(agrees_early, agrees_late), TREND_EQUAL);
    assert_int_equal(trend_of(same_twice, agrees_late), TREND_IN_FLUX);
    assert_int_equal(trend_of(same_twice, same_thrice), TREND_DIFFERENT);
    assert_int_equal(trend_of(same_thrice, same_twice), TREND_DIFFERENT);
}

/* Takes the differences of two nodes' root digests. Only the first node reports groups. */
static enum copies_trend trend_without_groups(const uint64_t roots[N])
{
    struct layout *l = test_layout((const char *const[]){"a", "b"}, 2, 1, RING_FNV1A_MIX, 2);
    uint64_t groups[DIGEST_GROUPS] = {0};
    struct copies_report copies[N][2][2] = {0};
    struct node_report reports[N][2];
    struct survey surveys[N];

    for (unsigned i = 0; i < N; i++) {
        copies[i][0][1] = (struct copies_report){.has_digest = true, .groups = groups};
        copies[i][1][0] = (struct copies_report){.has_digest = true, .digest = roots[i]};
        for (unsigned node = 0; node < 2; node++)
            reports[i][node] = (struct node_report){.state = STATE_UP, .copies = copies[i][node]};
        surveys[i] = (struct survey){.layout = l, .reports = reports[i]};
    }
    (void)spare_find_trends(surveys, N);
    layout_free(l);
    assert_int_equal(copies[N - 1][0][1].trend, copies[N - 1][1][0].trend);
    return copies[N - 1][0][1].trend;
}

static void in_a_survey_without_groups_all_keys_form_one(void **state)
{
    static const uint64_t agrees_once[N] = {1, 0, 1, 1, 1, 1, 1, 1, 1};
    static const uint64_t same_twice[N] = {1, 2, 3, 4, 1, 5, 6, 7, 8};
    static const uint64_t same_thrice[N] = {1, 2, 3, 4, 1, 5, 6, 7, 1};

    (void)state;
    assert_int_equal(trend_without_groups(agrees_once), TREND_EQUAL);
    assert_int_equal(trend_without_groups(same_twice), TREND_IN_FLUX);
    assert_int_equal(trend_without_groups(same_thrice), TREND_DIFFERENT);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_group_gets_a_verdict_and_the_worst_decides),
        cmocka_unit_test(in_a_survey_without_groups_all_keys_form_one),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
