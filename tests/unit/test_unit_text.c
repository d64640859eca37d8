/* test_unit_text.c - a backup job's units and variables, after somebody has edited them. */
#include "ctl/offsite/job/unit_text.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

static void whitespace_around_a_variable_makes_no_difference(void **state)
{
    static const char want[] = "A\0one\0B\0 two \0C\0a b\0D\0\\$x\0E\0";
    struct buf got = {0};

    (void)state;
    unit_split_variables(&got, span_str("\xef\xbb\xbf"
                                        "A=one\r\n# X=y\r\n\r\n  B=\" two \"\r\nC = a b \n"
                                        "D='\\$x'\nE=\r\n"));
    assert_true(span_eq(buf_span(&got), span_of(want, sizeof(want))));
    buf_fini(&got);
}

static void a_setting_may_end_in_crlf(void **state)
{
    (void)state;
    assert_true(span_eq(unit_setting(span_str("[Timer]\r\nA = b\r\n"), "A"), span_str("b")));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(whitespace_around_a_variable_makes_no_difference),
        cmocka_unit_test(a_setting_may_end_in_crlf),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
