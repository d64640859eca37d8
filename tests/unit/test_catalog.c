/* test_catalog.c - the catalog of snapshots, and what its schedule asks for as time passes. */
#include "common/proto/snapshot/tiers.h"

#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#define MINUTE_US UINT64_C(60000000)
#define HOUR_US (60 * MINUTE_US)
#define SUNDAY_US UINT64_C(1798934400000000) /* 2027-01-03, in the 53rd week of 2026 */
#define N_HOURS 72u

static void a_catalog_survives_encoding_and_refuses_a_part_of_itself(void **state)
{
    struct snap s = {7, SNAP_COMPLETE, TIER_DAILY, 1, 2, 3, span_str("a.b"), span_str("\xff/")};
    struct catalog c = {.keep[TIER_WEEKLY] = 4, .scheduled_us = 5}, got;
    struct buf encoded = {0}, again = {0};
    struct value bytes;

    (void)state;
    assert_int_equal(catalog_add(&c, &s), 0);
    catalog_encode(&encoded, &c);
    assert_int_equal(value_copy(buf_span(&encoded), &bytes), 0);
    assert_int_equal(catalog_decode(bytes, &got), 0);
    catalog_encode(&again, &got);
    assert_true(span_eq(buf_span(&again), buf_span(&encoded)));
    catalog_fini(&got);
    while (--bytes.len > 0)
        assert_int_equal(catalog_decode(bytes, &got), -EBADMSG);
    value_fini(&bytes);
    buf_fini(&again);
    buf_fini(&encoded);
    catalog_fini(&c);
}

static void a_number_that_was_removed_stays_dead(void **state)
{
    struct snap s = {.number = 7, .name = span_str("a")};
    struct catalog c = {0};

    (void)state;
    assert_false(catalog_is_dead(&c, 7));
    assert_int_equal(catalog_add(&c, &s), 0);
    assert_int_equal(catalog_add(&c, &s), -EEXIST);
    assert_false(catalog_is_dead(&c, 7) || catalog_is_dead(&c, 8));
    catalog_remove(&c, &c.snaps[0]);
    assert_true(catalog_is_dead(&c, 7));
    assert_int_equal(catalog_add(&c, &s), -ERANGE);
    catalog_fini(&c);
}

static void run_schedule(struct catalog *c, uint64_t now_us)
{
    static struct tier_name names[2 * N_HOURS];
    static unsigned n;

    for (enum tier t; (t = tiers_due(c, now_us)) != TIER_MANUAL; n++) {
        struct snap s = {c->last_number + 1, SNAP_COMPLETE, t, .time_us = now_us};

        names[n] = tier_name_at(t, now_us);
        s.name = span_str(names[n].text);
        assert_int_equal(tier_of_name(s.name), t);
        assert_int_equal(snap_check_name(s.name, NULL), 0);
        assert_int_equal(catalog_add(c, &s), 0);
    }
    for (struct snap *s; (s = tiers_expired(c, now_us, now_us)) != NULL;)
        catalog_remove(c, s);
}

static void the_schedule_keeps_the_last_of_each_tier(void **state)
{
    static const char *const kept[] = {"mine",
                                       "weekly-2026-W53",
                                       "daily-2027-01-04",
                                       "weekly-2027-W01",
                                       "daily-2027-01-05",
                                       "hourly-2027-01-05T22",
                                       "hourly-2027-01-05T23"};
    struct catalog c = {.keep = {0, 2, 2, 2}, .scheduled_us = SUNDAY_US};
    uint64_t end_us = SUNDAY_US + N_HOURS * HOUR_US;

    (void)state;
    assert_int_equal(catalog_add(&c, &(struct snap){1, SNAP_COMPLETE, .name = span_str("mine")}),
                     0);
    assert_int_equal(tiers_overdue_us(&c, SUNDAY_US + MINUTE_US), MINUTE_US);
    for (uint64_t now_us = SUNDAY_US; now_us < end_us; now_us += 20 * MINUTE_US) {
        run_schedule(&c, now_us);
        assert_int_equal(tiers_overdue_us(&c, now_us + MINUTE_US), 0);
    }
    assert_int_equal(c.n, sizeof(kept) / sizeof(kept[0]));
    for (unsigned i = 0; i < c.n; i++)
        assert_true(span_eq(c.snaps[i].name, span_str(kept[i])));
    assert_int_equal(tiers_overdue_us(&c, end_us + 5 * HOUR_US), 5 * HOUR_US);
    memset(c.keep, 0, sizeof(c.keep));
    assert_null(tiers_expired(&c, end_us, end_us));
    assert_int_equal(tiers_overdue_us(&c, end_us + 5 * HOUR_US), 0);
    catalog_fini(&c);
}

static void a_snapshot_without_signs_of_life_expires(void **state)
{
    struct snap s = {1, SNAP_CREATING, .time_us = SUNDAY_US, .name = span_str("a")};
    struct catalog c = {0};

    (void)state;
    assert_int_equal(catalog_add(&c, &s), 0);
    assert_null(tiers_expired(&c, SUNDAY_US + SNAP_ABANDONED_US, SUNDAY_US + HOUR_US));
    assert_non_null(tiers_expired(&c, SUNDAY_US + SNAP_ABANDONED_US + 1, SUNDAY_US + HOUR_US));
    assert_non_null(tiers_expired(&c, 0, SUNDAY_US - HOUR_US)); /* its clock was ahead */
    assert_null(tiers_expired(&c, 0, SUNDAY_US + HOUR_US));
    catalog_fini(&c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_catalog_survives_encoding_and_refuses_a_part_of_itself),
        cmocka_unit_test(a_number_that_was_removed_stays_dead),
        cmocka_unit_test(the_schedule_keeps_the_last_of_each_tier),
        cmocka_unit_test(a_snapshot_without_signs_of_life_expires),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
