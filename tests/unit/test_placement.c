/* test_placement.c - a store remembers the ring that its data was placed by, and reports others. */
#include "node/store/placement.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <errno.h>

#define THREE(more) "{\"nodes\": [" NODE("a") "," NODE("b") "," NODE("c") "], " more "}"
#define NODE(id) "{\"id\": \"" id "\", \"addr\": \"" id ":1\"}"

static const char *const usual = THREE("\"replication_factor\": 3");
static const char *const two = THREE("\"replication_factor\": 2");

static int setup(void **state)
{
    struct store *s;

    assert_int_equal(store_memory_open(&s), 0);
    *state = s;
    return 0;
}

static int teardown(void **state)
{
    struct store *s = *state;

    s->ops->close(s);
    return 0;
}

/*
 * Checks the store as a node does when it starts with this cluster.json. *foreign: how long the
 * description of the other ring is; 0: the ring is the same.
 */
static int start(struct store *s, const char *text, size_t *foreign)
{
    struct config *cfg;
    struct buf placed_by = {0};
    struct err err;
    int ret;

    assert_int_equal(config_parse("cluster.json", span_str(text), &cfg, &err), 0);
    ret = placement_check(s, cfg, &placed_by, &err);
    *foreign = placed_by.len;
    if (placed_by.len > 0) {
        config_ring_compare(cfg, buf_span(&placed_by), &err);
        assert_string_equal(err.msg,
                            "another ring: replication_factor: 3 there, 2 in cluster.json");
    }
    buf_fini(&placed_by);
    config_free(cfg);
    return ret;
}

static void put_a_key(struct store *s)
{
    assert_int_equal(s->ops->put(s, span_str("k"), span_str("r"), span_str(""), NULL, false), 0);
}

static void data_of_another_ring_is_reported_with_the_difference(void **state)
{
    size_t foreign;

    assert_int_equal(start(*state, usual, &foreign), 0);
    assert_int_equal(foreign, 0);
    put_a_key(*state);
    for (int again = 0; again < 2; again++) { /* the check itself changes nothing */
        assert_int_equal(start(*state, two, &foreign), 0);
        assert_true(foreign > 0);
    }
    assert_int_equal(start(*state, usual, &foreign), 0);
    assert_int_equal(foreign, 0);
}

static void data_without_a_stored_ring_gets_the_ring_it_is_started_with(void **state)
{
    size_t foreign;

    put_a_key(*state);
    assert_int_equal(start(*state, usual, &foreign), 0);
    assert_int_equal(foreign, 0);
    assert_int_equal(start(*state, two, &foreign), 0);
    assert_true(foreign > 0);
}

/* A first start with a wrong file must not spoil the directory. */
static void a_store_without_keys_takes_another_ring(void **state)
{
    size_t foreign;

    assert_int_equal(start(*state, two, &foreign), 0);
    assert_int_equal(start(*state, usual, &foreign), 0);
    assert_int_equal(foreign, 0);
    put_a_key(*state);
    assert_int_equal(start(*state, two, &foreign), 0);
    assert_true(foreign > 0);
}

static void a_stored_ring_that_makes_no_sense_is_damage(void **state)
{
    struct store *s = *state;
    size_t foreign;

    assert_int_equal(s->ops->state_put(s, "ring", span_str("short")), 0);
    assert_int_equal(start(s, usual, &foreign), -EBADMSG);
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(data_of_another_ring_is_reported_with_the_difference, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(data_without_a_stored_ring_gets_the_ring_it_is_started_with,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(a_store_without_keys_takes_another_ring, setup, teardown),
        cmocka_unit_test_setup_teardown(a_stored_ring_that_makes_no_sense_is_damage, setup,
                                        teardown),
    };

    return cmocka_run_group_tests_name("placement", tests, NULL, NULL);
}
