/* test_upgrade.c - converts a store of format 1 or 2, interrupted at each of its writes. */
#include "node/upgrade.h"

#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#include "node/replica/format.h"
#include "node/store/placement.h"

#define OLD_ID 77U
#define NODE(n) "{\"id\":\"n" #n "\",\"addr\":\"h" #n ":1\"}"
#define THREE NODE(1) "," NODE(2) "," NODE(3)
#define RING(nodes, more) "{\"nodes\":[" nodes "],\"replication_factor\":3" more "}"

static const char full_ring[] = RING(THREE, ""), wide_ring[] = RING(THREE "," NODE(4), "");
static const char wide_ring_with_id[] =
    RING(THREE "," NODE(4), ",\"cluster_id\":\"0000000000000009\"");
static const char *const state_names[] = {"cluster", "format", "layout", "ring"};

static const struct store_ops *real_ops;
static unsigned n_puts_left;

/* A put is atomic and durable, so a kill looks like the failure of this put and all later ones. */
static int put_until_killed(struct store *s, const char *name, struct span value)
{
    if (n_puts_left == 0)
        return -EIO;
    n_puts_left--;
    return real_ops->state_put(s, name, value);
}

static struct config *parse(const char *json)
{
    struct config *cfg;
    struct err why;

    assert_int_equal(config_parse("test", span_str(json), &cfg, &why), 0);
    return cfg;
}

/* Writes the state that 0.1.0 or 0.2.0 leaves in epoch 0. */
static struct store *old_store(unsigned format, const char *json)
{
    struct config *cfg = parse(json);
    struct buf bytes = {0};
    struct store *s;

    assert_int_equal(store_memory_open(&s), 0);
    assert_int_equal(placement_check(s, cfg, &bytes, NULL), 0);
    assert_int_equal(s->ops->state_put(s, "incarnation", span_str("any")), 0);
    buf_u64(&bytes, OLD_ID);
    buf_u8(&bytes, 0);
    buf_u64(&bytes, ring_fingerprint(cfg->ring));
    if (format == 2)
        assert_int_equal(s->ops->state_put(s, "cluster", buf_span(&bytes)), 0);
    buf_fini(&bytes);
    config_free(cfg);
    return s;
}

static int start(struct store *s, const char *json, const char *id, bool upgrades, unsigned n_puts)
{
    struct store_ops ops = *s->ops;
    struct config *cfg = parse(json);
    struct err why;
    int err;

    real_ops = s->ops;
    ops.state_put = put_until_killed;
    s->ops = &ops;
    n_puts_left = n_puts;
    err = upgrade_store(s, cfg, &(struct options){.id = id, .upgrade = upgrades}, &why);
    s->ops = real_ops;
    config_free(cfg);
    return err;
}

static void assert_same_state(struct store *a, struct store *b)
{
    for (size_t i = 0; i < sizeof(state_names) / sizeof(state_names[0]); i++) {
        struct buf x = {0}, y = {0};

        assert_int_equal(a->ops->state_get(a, state_names[i], &x),
                         b->ops->state_get(b, state_names[i], &y));
        assert_true(span_eq(buf_span(&x), buf_span(&y)));
        buf_fini(&x);
        buf_fini(&y);
    }
}

static uint64_t id_of(struct store *s)
{
    uint64_t id;

    assert_int_equal(format_read_cluster(s, &id), 0);
    return id;
}

/* Returns the number of writes. */
static unsigned sweep(unsigned format, const char *json)
{
    struct store *whole = old_store(format, json);
    unsigned n = 0;

    assert_int_equal(start(whole, json, "n2", true, UINT32_MAX), 0);
    for (bool was_killed = true; was_killed; n += was_killed) {
        struct store *s = old_store(format, json);

        was_killed = start(s, json, "n2", true, n) < 0;
        assert_int_equal(start(s, json, "n2", false, 0), was_killed ? -EPROTONOSUPPORT : 0);
        assert_int_equal(start(s, json, "n2", true, was_killed ? UINT32_MAX : 0), 0);
        assert_same_state(s, whole);
        s->ops->close(s);
    }
    whole->ops->close(whole);
    return n;
}

static void a_conversion_can_be_killed_at_any_write_and_repeated(void **state)
{
    (void)state;
    for (unsigned format = 1; format <= 2; format++) {
        assert_int_equal(sweep(format, full_ring), 2);
        assert_int_equal(sweep(format, wide_ring), 3); /* also a layout */
    }
}

static void all_nodes_arrive_at_one_id(void **state)
{
    struct store *stores[] = {old_store(1, wide_ring), old_store(1, wide_ring),
                              old_store(1, wide_ring), old_store(2, wide_ring)};

    (void)state;
    assert_int_equal(start(stores[0], wide_ring, "n1", true, UINT32_MAX), 0);
    /* Once the layout is stored, its id stays, even if the file changes before the next start. */
    assert_int_equal(start(stores[1], wide_ring, "n2", true, 1), -EIO);
    assert_int_equal(start(stores[1], wide_ring_with_id, "n2", true, UINT32_MAX), 0);
    assert_true(id_of(stores[0]) != 0 && id_of(stores[0]) == id_of(stores[1]));
    assert_int_equal(start(stores[2], wide_ring_with_id, "n3", true, UINT32_MAX), 0);
    assert_int_equal(id_of(stores[2]), 9);
    assert_int_equal(start(stores[3], wide_ring, "n4", true, UINT32_MAX), 0);
    assert_int_equal(id_of(stores[3]), OLD_ID);
    for (size_t i = 0; i < sizeof(stores) / sizeof(stores[0]); i++)
        stores[i]->ops->close(stores[i]);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_conversion_can_be_killed_at_any_write_and_repeated),
        cmocka_unit_test(all_nodes_arrive_at_one_id),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
