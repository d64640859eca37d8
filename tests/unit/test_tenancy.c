/* test_tenancy.c - exclusive mounts: who may take a tree, the fence, and the seals. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "common/client/register/seals.h"
#include "common/client/round/client_fence.h"
#include "common/proto/key_class.h"
#include "common/proto/scope.h"

static bool allows(enum role role, const char *prefix, struct message m, const char *tree)
{
    struct buf key = {0};
    struct scope scope;
    bool is_allowed;

    assert_int_equal(scope_init(&scope, role, span_str(prefix)), 0);
    key_of_tenancy(&key, span_str(tree));
    m.key = buf_span(&key);
    is_allowed = scope_allows_message(&scope, &m);
    buf_fini(&key);
    return is_allowed;
}

static void a_tenancy_takes_the_rights_of_its_whole_tree(void **state)
{
    struct message read = {.kind = MSG_READ}, list = {.kind = MSG_LIST};
    struct message accept = {.kind = MSG_ACCEPT};

    (void)state;
    assert_true(allows(ROLE_READ_WRITE, "a/", accept, "a/"));
    assert_true(allows(ROLE_READ_WRITE, "a/", accept, "a/b/"));
    assert_false(allows(ROLE_READ_WRITE, "a/", accept, ""));
    assert_false(allows(ROLE_READ_WRITE, "a/h", accept, "a/"));
    assert_false(allows(ROLE_READ_ONLY, "", accept, "a/"));
    assert_true(allows(ROLE_READ_ONLY, "a/b/", read, "a/"));
    assert_false(allows(ROLE_READ_ONLY, "a/b/", list, "a/"));
    assert_false(allows(ROLE_READ_WRITE, "a/", read, "b/"));
}

/* The node's clock showed 5000 at 100, and the lease lasts from 200 to 1200. */
static enum fence_state state_after(unsigned node, struct clock_reading reading)
{
    struct client_fence *f = client_fence_new();
    enum fence_state state;

    client_fence_note_clock(f, 0, (struct clock_reading){5000, 90, 100});
    assert_int_equal(client_fence_state(f, 100), FENCE_OVERDUE);
    client_fence_begin_renewal(f, 200);
    client_fence_renewed(f, 1000);
    client_fence_note_clock(f, node, reading);
    state = client_fence_state(f, reading.received_us);

    client_fence_begin_renewal(f, reading.received_us);
    client_fence_renewed(f, 1000);
    assert_int_equal(client_fence_state(f, reading.received_us), FENCE_VALID);
    client_fence_end(f);
    client_fence_renewed(f, 1000);
    assert_int_equal(client_fence_state(f, reading.received_us), FENCE_ENDED);
    client_fence_free(f);
    return state;
}

static void every_clock_can_end_the_lease(void **state)
{
    (void)state;
    assert_int_equal(state_after(0, (struct clock_reading){6099, 290, 1199}), FENCE_VALID);
    assert_int_equal(state_after(0, (struct clock_reading){5200, 290, 1200}), FENCE_OVERDUE);
    assert_int_equal(state_after(0, (struct clock_reading){6100, 290, 300}), FENCE_OVERDUE);
    /* A restart, a response that was overtaken, and a node that was not known. */
    assert_int_equal(state_after(0, (struct clock_reading){4990, 290, 300}), FENCE_OVERDUE);
    assert_int_equal(state_after(0, (struct clock_reading){4990, 80, 300}), FENCE_VALID);
    assert_int_equal(state_after(2, (struct clock_reading){1, 290, 300}), FENCE_OVERDUE);
}

static void seals_are_bounded_and_keep_the_keys_in_use(void **state)
{
    struct seals *s = seals_new(1000);

    (void)state;
    for (int key = 'A'; key <= 'z'; key++) {
        seals_add(s, span_of(&(uint8_t){(uint8_t)key}, 1), &(struct record){0}, 10);
        assert_true(seals_cover(s, span_str("A"), 10));
    }
    assert_false(seals_cover(s, span_str("A"), 9));
    assert_false(seals_cover(s, span_str("B"), 10));
    assert_true(seals_cover(s, span_str("z"), 10));
    seals_free(s);
}

static void a_name_is_free_if_both_its_keys_were_absent_or_its_directory_is_new(void **state)
{
    const struct record absent = {0}, live = {.version = {.counter = 1, .proposer = 1}};
    struct seals *s = seals_new(SEALS_BYTES_DEFAULT);

    (void)state;
    seals_add(s, span_str("d"), &absent, 10);
    seals_add(s, span_str("d/"), &live, 10);
    assert_false(seals_found_name_absent(s, span_str("d")));
    seals_add(s, span_str("d/"), &absent, 20);
    assert_true(seals_found_name_absent(s, span_str("d")));
    assert_false(seals_found_name_absent(s, span_str("d/e/f")));
    seals_add_new_directory(s, span_str("d/"));
    seals_add(s, span_str("d/"), &live, 30);
    assert_true(seals_found_name_absent(s, span_str("d/e/f")));
    assert_false(seals_found_name_absent(s, span_str("dd/f")));
    seals_free(s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_tenancy_takes_the_rights_of_its_whole_tree),
        cmocka_unit_test(every_clock_can_end_the_lease),
        cmocka_unit_test(seals_are_bounded_and_keep_the_keys_in_use),
        cmocka_unit_test(a_name_is_free_if_both_its_keys_were_absent_or_its_directory_is_new),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
