/* test_trash_ages.c - the choice of a horizon, and the rules of the trash's policy. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/proto/trash/policy.h"
#include "node/replica/trash/ages.h"

#define HOUR_US UINT64_C(3600000000)
#define NOW_US (500000 * HOUR_US)

static uint64_t hours_ago(unsigned n)
{
    return NOW_US - n * HOUR_US;
}

/* One entry for each of the last 16 hours. Only the older half has contents. */
static void fill(struct ages *a)
{
    *a = (struct ages){.now_us = NOW_US};
    for (unsigned i = 1; i <= 16; i++)
        ages_add(a, hours_ago(i), (struct bulk){1, 1, .tree_len = i > 8 ? 999 : 0});
    ages_add(a, NOW_US + HOUR_US, (struct bulk){1, .record_len = 1});
}

static void the_oldest_go_first_and_at_least_an_eighth(void **state)
{
    static struct ages a;

    (void)state;
    fill(&a);
    assert_int_equal(ages_choose_horizon(&a, (struct excess){.len = 2500}), hours_ago(14) + 1);
    assert_int_equal(ages_choose_horizon(&a, (struct excess){.n = 10}), hours_ago(7) + 1);
    assert_int_equal(ages_choose_horizon(&a, (struct excess){.n = 1}), hours_ago(15) + 1);
    assert_int_equal(ages_choose_horizon(&a, (struct excess){0}), 0);
}

static void no_horizon_passes_the_present_or_spared_authors(void **state)
{
    static struct ages a;
    struct excess all = {.len = UINT64_MAX};

    (void)state;
    fill(&a);
    assert_int_equal(ages_choose_horizon(&a, all), hours_ago(1) + 1);
    all.spares_authors = true;
    assert_int_equal(ages_choose_horizon(&a, all), hours_ago(9) + 1);
}

static void rules_that_are_past_or_postdated_are_pruned(void **state)
{
    struct buf rules = {0}, pruned = {0};

    (void)state;
    trash_rule_add(&rules, (struct trash_rule){span_str("past"), hours_ago(3)});
    trash_rule_add(&rules, (struct trash_rule){span_str("recent"), hours_ago(1)});
    trash_rule_add(&rules, (struct trash_rule){span_str("postdated"), NOW_US + HOUR_US});
    trash_rule_add(&rules, (struct trash_rule){span_str("excluded/"), TRASH_FOR_EVER});
    trash_rules_prune(&pruned,
                      &(struct trash_policy){.horizon_us = hours_ago(2), .rules = buf_span(&rules)},
                      NOW_US);
    assert_int_equal(trash_rules_until_us(buf_span(&pruned), span_str("past")), 0);
    assert_int_equal(trash_rules_until_us(buf_span(&pruned), span_str("recent/a")), hours_ago(1));
    assert_int_equal(trash_rules_until_us(buf_span(&pruned), span_str("recently")), 0);
    assert_int_equal(trash_rules_until_us(buf_span(&pruned), span_str("postdated")), 0);
    assert_true(trash_rules_until_us(buf_span(&pruned), span_str("excluded/a")) == TRASH_FOR_EVER);
    buf_fini(&rules);
    buf_fini(&pruned);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_oldest_go_first_and_at_least_an_eighth),
        cmocka_unit_test(no_horizon_passes_the_present_or_spared_authors),
        cmocka_unit_test(rules_that_are_past_or_postdated_are_pruned),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
