/* test_query.c - query strings of URLs, and base64. */
#include "node/http/query.h"

#include <errno.h>
#include <malloc.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>
#include "common/base/base64.h"

void *__real_realloc(void *p, size_t size);
void *__wrap_realloc(void *p, size_t size);

static bool no_memory;

void *__wrap_realloc(void *p, size_t size)
{
    return no_memory ? NULL : __real_realloc(p, size);
}

/* Parses a query that may have the parameters a and bb. */
static int parse(const char *query, struct query_param p[2], struct err *err)
{
    p[0] = (struct query_param){.name = "a", .is_base64 = true};
    p[1] = (struct query_param){.name = "bb"};
    return query_parse(span_str(query), PLUS_SPACE, p, 2, err);
}

static void assert_value(const struct query_param *p, const char *want, size_t len)
{
    assert_true(p->given);
    assert_true(span_eq(buf_span(&p->value), span_of(want, len)));
}

static void values_are_decoded_once_and_a_plus_may_be_a_plus(void **state)
{
    struct query_param p[2];
    struct err err;

    (void)state;
    assert_int_equal(parse("a=x%2525+y%26&bb=%ff/=", p, &err), 0);
    assert_value(&p[0], "x%25+y&", 7);
    assert_value(&p[1], "\xff/=", 3);
    query_fini(p, 2);
    assert_int_equal(parse("bb=x+%2B+y", p, &err), 0);
    assert_value(&p[1], "x + y", 5);
    query_fini(p, 2);
    p[0] = (struct query_param){.name = "a"};
    assert_int_equal(query_parse(span_str("a=x+y"), PLUS_LITERAL, p, 1, &err), 0);
    assert_value(&p[0], "x+y", 3);
    query_fini(p, 2);
}

static void a_name_alone_and_an_empty_value_are_given_and_empty(void **state)
{
    struct query_param p[2];
    struct err err;

    (void)state;
    assert_int_equal(parse("a&bb=", p, &err), 0);
    assert_value(&p[0], "", 0);
    assert_value(&p[1], "", 0);
    query_fini(p, 2);
    assert_int_equal(parse("", p, &err), 0);
    assert_false(p[0].given || p[1].given);
    assert_int_equal(parse("&&a=1&", p, &err), 0);
    assert_value(&p[0], "1", 1);
    query_fini(p, 2);
}

static void a_bad_query_is_refused_with_the_reason(void **state)
{
    static const struct {
        const char *query, *word;
    } cases[] = {{"c=1", "c"},        {"a=1&a=2", "twice"}, {"a=%0", "escape"},
                 {"a=%zz", "escape"}, {"a=%00", "NUL"},     {"bb=1&A=1", "A"},
                 {"=1", "unknown"},   {"aa=1", "aa"},       {"b=1&bb=1", "unknown"}};

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct query_param p[2];
        struct err err = {{0}};

        assert_int_equal(parse(cases[i].query, p, &err), -EINVAL);
        assert_non_null(strstr(err.msg, cases[i].word));
        query_fini(p, 2);
    }
}

static void a_value_may_be_as_long_as_a_key_or_as_its_parameter_allows(void **state)
{
    char query[8192];

    (void)state;
    for (size_t max = 0; max <= 5464; max += 5464) {
        size_t longest = max == 0 ? 4096 : max;
        struct query_param p = {.name = "a", .max = max};
        struct err err;

        memset(query, 'x', sizeof(query));
        memcpy(query, "a=", 2);
        assert_int_equal(query_parse(span_of(query, 2 + longest), PLUS_SPACE, &p, 1, &err), 0);
        assert_int_equal(p.value.len, longest);
        query_fini(&p, 1);
        p = (struct query_param){.name = "a", .max = max};
        assert_int_equal(query_parse(span_of(query, 3 + longest), PLUS_SPACE, &p, 1, &err),
                         -ENAMETOOLONG);
        assert_non_null(strstr(err.msg, "too long"));
        query_fini(&p, 1);
    }
}

static void a_refused_base64_leaves_no_memory_behind(void **state)
{
    size_t before = 0, now; /* always 0 under a sanitizer, which looks for leaks itself */

    (void)state;
    for (unsigned i = 0; i < 10; i++) {
        struct query_param p[2];
        struct span out;
        struct err err;

        assert_int_equal(parse("bb=Zm9vYmE*", p, &err), 0);
        assert_int_equal(query_bytes(&p[0], &p[1], &out, &err), -EINVAL);
        assert_non_null(strstr(err.msg, "bb is not base64"));
        query_fini(p, 2);
        now = mallinfo2().uordblks;
        if (i > 0) /* the first round leaves freed blocks in malloc's cache, which count as used */
            assert_int_equal(now, before);
        before = now;
    }
}

static void lack_of_memory_is_not_blamed_on_the_query(void **state)
{
    struct query_param p[2];
    struct span out;
    struct err err;

    (void)state;
    no_memory = true;
    assert_int_equal(parse("a=1", p, &err), -ENOMEM);
    assert_string_equal(err.msg, "out of memory");
    query_fini(p, 2);
    no_memory = false;
    assert_int_equal(parse("bb=Zm9v", p, &err), 0);
    no_memory = true;
    assert_int_equal(query_bytes(&p[0], &p[1], &out, &err), -ENOMEM);
    no_memory = false;
    query_fini(p, 2);
}

static void base64_round_trips_every_length(void **state)
{
    uint8_t bytes[256];

    (void)state;
    for (size_t i = 0; i < sizeof(bytes); i++)
        bytes[i] = (uint8_t)(i * 37 + 11);
    for (size_t n = 0; n <= sizeof(bytes); n++) {
        struct buf text = {0}, back = {0};

        base64_encode(&text, span_of(bytes, n));
        assert_int_equal(text.len, (n + 2) / 3 * 4);
        assert_int_equal(base64_decode(&back, buf_span(&text)), 0);
        assert_true(span_eq(buf_span(&back), span_of(bytes, n)));
        buf_fini(&back);
        buf_fini(&text);
    }
}

static void base64_knows_the_vectors_of_the_standard_and_both_alphabets(void **state)
{
    struct buf out = {0};

    (void)state;
    base64_encode(&out, span_str("fooba"));
    assert_true(span_eq(buf_span(&out), span_str("Zm9vYmE=")));
    buf_clear(&out);
    base64_encode(&out, span_str("\xfb\xff"));
    assert_true(span_eq(buf_span(&out), span_str("+/8=")));
    buf_clear(&out);
    assert_int_equal(base64_decode(&out, span_str("-_8")), 0);
    assert_true(span_eq(buf_span(&out), span_str("\xfb\xff")));
    buf_fini(&out);
}

static void what_is_no_base64_leaves_the_buffer_as_it_was(void **state)
{
    static const char *const bad[] = {"Z", "Zm9v*", "Zm9vY", "====", "Zm=v", "Zm9vYm E="};

    (void)state;
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        struct buf out = {0};

        buf_add_str(&out, "before");
        assert_int_equal(base64_decode(&out, span_str(bad[i])), -EINVAL);
        assert_true(span_eq(buf_span(&out), span_str("before")));
        buf_fini(&out);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(values_are_decoded_once_and_a_plus_may_be_a_plus),
        cmocka_unit_test(a_name_alone_and_an_empty_value_are_given_and_empty),
        cmocka_unit_test(a_bad_query_is_refused_with_the_reason),
        cmocka_unit_test(a_value_may_be_as_long_as_a_key_or_as_its_parameter_allows),
        cmocka_unit_test(a_refused_base64_leaves_no_memory_behind),
        cmocka_unit_test(lack_of_memory_is_not_blamed_on_the_query),
        cmocka_unit_test(base64_round_trips_every_length),
        cmocka_unit_test(base64_knows_the_vectors_of_the_standard_and_both_alphabets),
        cmocka_unit_test(what_is_no_base64_leaves_the_buffer_as_it_was),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
