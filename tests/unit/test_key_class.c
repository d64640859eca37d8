/* test_key_class.c - a derived key is placed, scoped and limited as its subject is. */
#include "common/proto/key_class.h"

#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "common/proto/scope.h"
#include "common/ring/ring.h"
#include "tests/lib/unit/layouts.h"

#define BYTES(s) span_of(s, sizeof(s) - 1)

static struct span derived(enum key_class class, uint64_t number, struct span subject)
{
    static uint8_t room[STORED_KEY_LEN_MAX + 1];
    struct buf key = {.data = room, .cap = sizeof(room)};

    key_derive(&key, class, number, subject);
    assert_ptr_equal(key.data, room);
    return buf_span(&key);
}

static void a_derived_key_gives_back_its_parts(void **state)
{
    struct span key = derived(KEY_SNAPSHOT, 0xfedcba9876543210, BYTES("a/b")), subject;

    (void)state;
    assert_true(span_eq(key, BYTES("\0snap/fedcba9876543210/a/b")));
    assert_int_equal(key_class_of(key), KEY_SNAPSHOT);
    assert_int_equal(key_number(key), 0xfedcba9876543210);
    assert_true(key_subject(key, &subject) && span_eq(subject, BYTES("a/b")));
    assert_false(key_subject(BYTES("\0layout"), &subject));
    assert_int_equal(key_class_of(BYTES("\0layout")), KEY_SYSTEM);
}

static void a_derived_key_has_the_replicas_of_its_subject(void **state)
{
    static const char *const ids[] = {"a", "b", "c", "d", "e", "f", "g"};
    struct ring *ring;
    char name[16];

    (void)state;
    assert_int_equal(ring_new(ids, 7, 100, RING_FNV1A_MIX, 3, &ring), 0);
    for (unsigned i = 0; i < 200; i++) {
        struct span key = span_of(name, (size_t)snprintf(name, sizeof(name), "k%u", i));

        assert_memory_equal(ring_replicas(ring, derived(i % 2 ? KEY_HOME : KEY_SNAPSHOT, i, key)),
                            ring_replicas(ring, key), 3 * sizeof(unsigned));
    }
    ring_free(ring);
}

static void the_subject_must_be_a_users_key(void **state)
{
    uint8_t bytes[KEY_LEN_MAX + 1];

    (void)state;
    memset(bytes, 'k', sizeof(bytes));
    assert_int_equal(key_check_stored(derived(KEY_HOME, 1, span_of(bytes, KEY_LEN_MAX))), 0);
    assert_int_equal(key_check_stored(derived(KEY_HOME, 1, span_of(bytes, KEY_LEN_MAX + 1))),
                     -ENAMETOOLONG);
    assert_int_equal(key_check_stored(derived(KEY_HOME, 1, BYTES(""))), -EINVAL);
    assert_int_equal(key_check_stored(derived(KEY_SNAPSHOT, 1, BYTES("\0tokens"))), -EINVAL);
    assert_int_equal(key_check_stored(BYTES("\0snap/123/k")), -EINVAL);
}

static void a_token_reaches_what_derives_from_its_keys(void **state)
{
    struct scope s;

    (void)state;
    assert_int_equal(scope_init(&s, ROLE_READ_WRITE, BYTES("a/")), 0);
    assert_true(scope_allows_key(&s, ROLE_READ_WRITE, derived(KEY_HOME, 1, BYTES("a/f"))));
    assert_false(scope_allows_key(&s, ROLE_READ_ONLY, derived(KEY_HOME, 1, BYTES("b/f"))));
    assert_true(scope_allows_key(&s, ROLE_READ_ONLY, derived(KEY_SNAPSHOT, 1, BYTES("a/f"))));
    assert_false(scope_allows_key(&s, ROLE_READ_WRITE, derived(KEY_SNAPSHOT, 1, BYTES("a/f"))));
    assert_true(scope_allows_list(&s, derived(KEY_SNAPSHOT, 1, BYTES("a/"))));
    assert_false(scope_allows_list(&s, derived(KEY_SNAPSHOT, 1, BYTES(""))));
    assert_int_equal(scope_init(&s, ROLE_READ_WRITE, BYTES("")), 0);
    assert_true(scope_allows_list(&s, derived(KEY_SNAPSHOT, 1, BYTES(""))));
    assert_false(scope_allows_list(&s, key_rules(KEY_SNAPSHOT)->prefix));
    assert_false(scope_allows_key(&s, ROLE_READ_ONLY, BYTES("\0tokens")));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_derived_key_gives_back_its_parts),
        cmocka_unit_test(a_derived_key_has_the_replicas_of_its_subject),
        cmocka_unit_test(the_subject_must_be_a_users_key),
        cmocka_unit_test(a_token_reaches_what_derives_from_its_keys),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
