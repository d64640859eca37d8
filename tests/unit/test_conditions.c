/* test_conditions.c - entity tags, dates, conditional requests and ranges. */
#include "node/http/conditions.h"

#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#define OWN "0002c9253ff64b60-000000000000000b"
#define OTHER "0002c9253ff64b60-000000000000000c"
#define DATE_NS 784111777000000000 /* Sun, 06 Nov 1994 08:49:37 GMT */
#define CHANGED_US (DATE_NS / 1000 + 500000)

static const struct ballot own = {CHANGED_US, 0xb, 0};

static struct record live(void)
{
    return (struct record){.version = own, .size = 100, .seq = 1};
}

static struct record deleted(void)
{
    return (struct record){.version = own, .flags = RECORD_TOMBSTONE};
}

static void a_list_of_tags_is_well_formed_or_refused(void **state)
{
    static const char *const good[] = {"*",           " * ",
                                       "\"a\"",       "W/\"a\"",
                                       "\"a\",\"b\"", " \"a\" , W/\"b\" ,",
                                       "\"\"",        "\"with, comma\""};
    static const char *const bad[] = {"",    " ",        ",",           "a",
                                      "\"a", "a\"",      "\"a\" \"b\"", "w/\"a\"",
                                      "W/a", "*, \"a\"", "\"a\", *",    "\"a\" x"};

    (void)state;
    for (size_t i = 0; i < sizeof(good) / sizeof(good[0]); i++)
        assert_int_equal(etags_check(good[i]), 0);
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++)
        assert_int_equal(etags_check(bad[i]), -EINVAL);
}

static void a_weak_tag_matches_only_weakly(void **state)
{
    (void)state;
    assert_true(etags_match("\"" OWN "\"", own, false));
    assert_true(etags_match("\"x\", \"" OWN "\"", own, false));
    assert_true(etags_match("*", own, false));
    assert_false(etags_match("\"" OTHER "\"", own, true));
    assert_false(etags_match("W/\"" OWN "\"", own, false));
    assert_true(etags_match("W/\"" OWN "\"", own, true));
}

static void the_newest_version_in_any_header_is_found(void **state)
{
    static char mine[] = "\"" OWN "\"", both[] = "W/\"" OTHER "\", \"" OWN "\"", any[] = "*",
                date[] = "Sun, 06 Nov 1994 08:49:37 GMT",
                text[] = "\"x\", \"" OWN "0\", \"" OWN "\"";
    const struct ballot other = {CHANGED_US, 0xc, 0};
    struct conditions c = {.if_none_match = any, .if_modified_since = date, .if_range = date};

    (void)state;
    assert_true(ballot_is_none(conditions_newest(&c)));
    c.if_match = text;
    assert_int_equal(ballot_cmp(conditions_newest(&c), own), 0);
    c.if_none_match = both;
    assert_int_equal(ballot_cmp(conditions_newest(&c), other), 0);
    c = (struct conditions){.if_range = mine};
    assert_int_equal(ballot_cmp(conditions_newest(&c), own), 0);
}

static void a_write_goes_on_only_where_its_conditions_hold(void **state)
{
    const struct record none = {0}, there = live(), gone = deleted();
    static char any[] = "*", mine[] = "\"" OWN "\"", other[] = "\"" OTHER "\"";
    static char now[] = "Sun, 06 Nov 1994 08:49:37 GMT", before[] = "Sun, 06 Nov 1994 08:49:36 GMT";
    const struct {
        struct conditions c;
        int on_live, on_absent;
    } cases[] = {
        {{0}, 0, 0},
        {{.if_match = any}, 0, -ECANCELED},
        {{.if_match = mine}, 0, -ECANCELED},
        {{.if_match = other}, -ECANCELED, -ECANCELED},
        {{.if_none_match = any}, -ECANCELED, 0},
        {{.if_none_match = mine}, -ECANCELED, 0},
        {{.if_none_match = other}, 0, 0},
        {{.if_match = mine, .if_none_match = other}, 0, -ECANCELED},
        {{.if_match = mine, .if_none_match = any}, -ECANCELED, -ECANCELED},
        {{.now_us = CHANGED_US, .if_unmodified_since = now}, 0, 0},
        {{.now_us = CHANGED_US, .if_unmodified_since = before}, -ECANCELED, 0},
        {{.now_us = CHANGED_US, .if_unmodified_since = before, .if_match = mine}, 0, -ECANCELED},
        {{.now_us = CHANGED_US, .if_unmodified_since = now, .if_none_match = any}, -ECANCELED, 0},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        assert_int_equal(conditions_write(&cases[i].c, &there), cases[i].on_live);
        assert_int_equal(conditions_write(&cases[i].c, &none), cases[i].on_absent);
        assert_int_equal(conditions_write(&cases[i].c, &gone), cases[i].on_absent);
    }
}

static void dates_are_understood_in_their_three_forms_and_compared_by_the_second(void **state)
{
    static const char *const same[] = {"Sun, 06 Nov 1994 08:49:37 GMT",
                                       "Sunday, 06-Nov-94 08:49:37 GMT",
                                       "Sun Nov  6 08:49:37 1994"};
    char text[HTTP_DATE_LEN];
    int64_t t;

    (void)state;
    for (size_t i = 0; i < sizeof(same) / sizeof(same[0]); i++) {
        assert_int_equal(http_date_parse(same[i], &t), 0);
        assert_int_equal(t, DATE_NS / 1000000000);
    }
    assert_int_equal(http_date_parse("yesterday", &t), -EINVAL);
    assert_int_equal(http_date_parse("Sun, 06 Nov 1994 08:49:37 GMT junk", &t), -EINVAL);
    http_date(DATE_NS + 999999999, text);
    assert_string_equal(text, same[0]);
    http_date(-1, text); /* rounded down before 1970, too */
    assert_string_equal(text, "Wed, 31 Dec 1969 23:59:59 GMT");
}

static void listings_show_every_time_to_the_nanosecond(void **state)
{
    static const struct {
        int64_t ns;
        const char *text;
    } cases[] = {{DATE_NS, "1994-11-06T08:49:37.000000000Z"},
                 {0, "1970-01-01T00:00:00.000000000Z"},
                 {-1, "1969-12-31T23:59:59.999999999Z"},
                 {-1000000000, "1969-12-31T23:59:59.000000000Z"},
                 {INT64_MAX, "2262-04-11T23:47:16.854775807Z"},
                 {INT64_MIN, "1677-09-21T00:12:43.145224192Z"}};

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        char text[LIST_DATE_LEN];

        list_date(cases[i].ns, text);
        assert_string_equal(text, cases[i].text);
    }
}

static void a_read_answers_304_or_412_by_the_order_of_the_standard(void **state)
{
    static char mine[] = "\"" OWN "\"", other[] = "\"" OTHER "\"";
    static char now[] = "Sun, 06 Nov 1994 08:49:37 GMT", before[] = "Sun, 06 Nov 1994 08:49:36 GMT";
    static char no_date[] = "soon";
    const struct record rec = live();
    const struct {
        struct conditions c;
        unsigned status;
    } cases[] = {
        {{0}, 0},
        {{.if_none_match = mine}, 304},
        {{.if_none_match = other}, 0},
        {{.if_none_match = other, .if_modified_since = now}, 0}, /* then the date is ignored */
        {{.if_modified_since = now, .now_us = CHANGED_US}, 304},
        {{.if_modified_since = now, .now_us = CHANGED_US - 1000000}, 0}, /* a future date */
        {{.if_modified_since = before, .now_us = CHANGED_US}, 0},
        {{.if_modified_since = no_date}, 0},
        {{.if_match = mine}, 0},
        {{.if_match = other}, 412},
        {{.if_match = other, .if_none_match = mine}, 412},
        {{.now_us = CHANGED_US, .if_unmodified_since = now}, 0},
        {{.now_us = CHANGED_US, .if_unmodified_since = before}, 412},
        {{.now_us = CHANGED_US, .if_unmodified_since = before, .if_match = mine}, 0},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
        assert_int_equal(conditions_read(&cases[i].c, &rec), cases[i].status);
}

/* Returns the record that a writer whose clock shows clock_us stores on top of prev. */
static struct record overwrite(struct record prev, uint64_t clock_us)
{
    prev.version.counter = ballot_next_counter(prev.version.counter, clock_us);
    prev.ctime_ns = (int64_t)clock_us * 1000;
    prev.seq++;
    return prev;
}

static void last_modified_does_not_validate_the_next_write(void **state)
{
    static const int64_t skews_us[] = {0, -900000, 900000, -3600000000, 3600000000};
    char date[HTTP_DATE_LEN];
    const struct conditions get = {.if_modified_since = date, .now_us = UINT64_MAX};

    (void)state;
    for (size_t i = 0; i < sizeof(skews_us) / sizeof(skews_us[0]); i++) {
        for (uint64_t gap_us = 1; gap_us < 5000000; gap_us += 100000) {
            struct record rec = overwrite(live(), CHANGED_US);

            rec.generation = gap_us / 100000 % 2; /* both formats */
            for (unsigned n = 1; n <= 3; n++) {
                uint64_t now_us = CHANGED_US + n * gap_us;
                const struct conditions put = {.if_unmodified_since = date, .now_us = now_us};

                http_date(conditions_last_modified(&rec, now_us) * 1000000000, date);
                assert_int_equal(conditions_write(&put, &rec), 0);
                if (skews_us[i] == 0 && gap_us > 2000000)
                    assert_int_equal(conditions_read(&get, &rec), 304);
                rec = overwrite(rec, now_us + (uint64_t)skews_us[i]);
                assert_int_equal(conditions_read(&get, &rec), 0);
                if (skews_us[i] == 0 && gap_us > 1000000)
                    assert_int_equal(conditions_write(&put, &rec), -ECANCELED);
            }
        }
    }
}

static void a_value_that_was_written_back_late_gets_304(void **state)
{
    char date[HTTP_DATE_LEN];
    const struct conditions get = {.if_modified_since = date, .now_us = CHANGED_US + 60000000};
    struct record rec = overwrite(live(), CHANGED_US + 30000001);

    (void)state;
    rec.generation = 1;
    rec.ctime_ns = DATE_NS;
    http_date(conditions_last_modified(&rec, get.now_us) * 1000000000, date);
    assert_int_equal(conditions_read(&get, &rec), 304);
}

static void a_part_is_given_only_of_the_version_that_if_range_names(void **state)
{
    static char mine[] = "\"" OWN "\"", weak[] = "W/\"" OWN "\"", other[] = "\"" OTHER "\"";
    const struct record rec = live();

    (void)state;
    assert_true(conditions_range(&(struct conditions){0}, &rec));
    assert_true(conditions_range(&(struct conditions){.if_range = mine}, &rec));
    assert_false(conditions_range(&(struct conditions){.if_range = weak}, &rec));
    assert_false(conditions_range(&(struct conditions){.if_range = other}, &rec));
}

static void a_date_names_no_version_to_give_a_part_of(void **state)
{
    static char its_own[] = "Sun, 06 Nov 1994 08:49:37 GMT";
    const struct record rec = live();

    (void)state;
    assert_false(conditions_range(&(struct conditions){.if_range = its_own}, &rec));
}

static void ranges_resolve_to_exactly_their_bytes(void **state)
{
    static const struct {
        const char *header;
        unsigned status; /* of a value of 100 bytes */
        uint64_t offset, length;
    } cases[] = {
        {"bytes=0-0", 206, 0, 1},
        {"bytes=10-19", 206, 10, 10},
        {"bytes=99-", 206, 99, 1},
        {"bytes=0-", 206, 0, 100},
        {"bytes=50-1000", 206, 50, 50},
        {"bytes=50-99999999999999999999999", 206, 50, 50},
        {"bytes=-1", 206, 99, 1},
        {"bytes=-100", 206, 0, 100},
        {"bytes=-1000", 206, 0, 100},
        {"BYTES= 1-2 ", 206, 1, 2},
        {"bytes=100-", 416, 0, 0},
        {"bytes=100-200", 416, 0, 0},
        {"bytes=-0", 416, 0, 0},
        {"bytes=99999999999999999999999-", 416, 0, 0},
        {NULL, 200, 0, 100},
        {"", 200, 0, 100},
        {"bytes", 200, 0, 100},
        {"bytes=", 200, 0, 100},
        {"bytes=-", 200, 0, 100},
        {"bytes=5-4", 200, 0, 100},
        {"bytes=1-2,4-5", 200, 0, 100},
        {"bytes=1-2x", 200, 0, 100},
        {"bytes=+1-2", 200, 0, 100},
        {"lines=1-2", 200, 0, 100},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct range r = range_parse(cases[i].header);
        uint64_t offset = 0, length = 0;

        assert_int_equal(range_resolve(&r, 100, &offset, &length), cases[i].status);
        assert_int_equal(offset, cases[i].offset);
        assert_int_equal(length, cases[i].length);
    }
}

static void no_part_of_an_empty_value_can_be_given(void **state)
{
    static const char *const headers[] = {"bytes=0-0", "bytes=0-", "bytes=-0"};
    const struct range suffix = range_parse("bytes=-1");
    uint64_t offset, length;

    (void)state;
    for (size_t i = 0; i < sizeof(headers) / sizeof(headers[0]); i++) {
        struct range r = range_parse(headers[i]);

        assert_int_equal(range_resolve(&r, 0, &offset, &length), 416);
    }
    assert_int_equal(range_resolve(&suffix, 0, &offset, &length), 200);
    assert_int_equal(offset + length, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_list_of_tags_is_well_formed_or_refused),
        cmocka_unit_test(a_weak_tag_matches_only_weakly),
        cmocka_unit_test(the_newest_version_in_any_header_is_found),
        cmocka_unit_test(a_write_goes_on_only_where_its_conditions_hold),
        cmocka_unit_test(dates_are_understood_in_their_three_forms_and_compared_by_the_second),
        cmocka_unit_test(listings_show_every_time_to_the_nanosecond),
        cmocka_unit_test(a_read_answers_304_or_412_by_the_order_of_the_standard),
        cmocka_unit_test(last_modified_does_not_validate_the_next_write),
        cmocka_unit_test(a_value_that_was_written_back_late_gets_304),
        cmocka_unit_test(a_part_is_given_only_of_the_version_that_if_range_names),
        cmocka_unit_test(a_date_names_no_version_to_give_a_part_of),
        cmocka_unit_test(ranges_resolve_to_exactly_their_bytes),
        cmocka_unit_test(no_part_of_an_empty_value_can_be_given),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
