/* test_media_types.c - the table of media types, with and without the system's file. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "node/http/media_types.h"

static void the_first_valid_line_decides(void **state)
{
    static const char *const cases[][2] = {
        {"d/x.one", "a/first"},
        {"x.css.TWO", "a/first"},
        {"x.png", "a/second"},
        {"x.css", "text/css; charset=utf-8"},
        {"x.comment", MEDIA_TYPE_DEFAULT},
        {"x.one/two", MEDIA_TYPE_DEFAULT},
        {"one", MEDIA_TYPE_DEFAULT},
        {"x.", MEDIA_TYPE_DEFAULT},
    };
    struct media_types *t = media_types_parse(span_str(
        "#a/b one\ninvalid one\n\na/none\n a/first\tone two\r\na/second ONE png # comment"));

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
        assert_string_equal(media_types_find(t, span_str(cases[i][0])), cases[i][1]);
    media_types_free(t);
}

static void pages_have_types_without_a_readable_file(void **state)
{
    static const char *const paths[] = {"/nonexistent/mime.types", "/", "/dev/null"};

    (void)state;
    for (size_t i = 0; i < sizeof(paths) / sizeof(paths[0]); i++) {
        struct media_types *t = media_types_load(paths[i]);

        assert_string_equal(media_types_find(t, span_str("index.html")), "text/html");
        media_types_free(t);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_first_valid_line_decides),
        cmocka_unit_test(pages_have_types_without_a_readable_file),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
