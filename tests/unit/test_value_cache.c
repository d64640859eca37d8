/* test_value_cache.c - the value cache returns only the version asked for, within its budget. */
#include "fs/cache/value_cache.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#define VALUE_LEN ((size_t)10000)

static void put(struct value_cache *c, uint64_t inode, uint64_t content_id)
{
    static const uint8_t zeros[VALUE_LEN];
    struct value bytes = {0};
    struct pinned *s;

    assert_int_equal(value_copy(span_of(zeros, VALUE_LEN), &bytes), 0);
    s = pinned_of_value(bytes);
    value_cache_put(c, inode, content_id, s);
    pinned_unref(s);
    value_fini(&bytes);
}

static bool has(struct value_cache *c, uint64_t inode, uint64_t content_id)
{
    struct pinned *s = value_cache_get(c, inode, content_id);
    bool hit = pinned_size(s) == VALUE_LEN;

    pinned_unref(s);
    return hit;
}

static void the_least_recently_used_value_is_evicted(void **state)
{
    struct value_cache *c = value_cache_new(VALUE_LEN * 5 / 2);

    (void)state;
    put(c, 1, 1);
    put(c, 2, 1);
    put(c, 2, 2);
    assert_false(has(c, 2, 1));
    assert_false(has(c, 2 + (UINT64_C(1) << 32), 2));
    assert_true(has(c, 2, 2));
    assert_true(has(c, 1, 1));
    put(c, 3, 1);
    assert_false(has(c, 2, 2));
    assert_true(has(c, 1, 1));
    assert_true(has(c, 3, 1));
    value_cache_free(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(the_least_recently_used_value_is_evicted)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
