/* test_layout.c - zones, weights, changes, encoding, and which layouts a process adopts. */
#include "common/ring/layout_change.h"

#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/hash.h"
#include "common/ring/config.h"
#include "tests/lib/unit/layouts.h"

#define CLUSTER 0xc1U
#define N_IDS 8U
#define ADD(name, ...) ((struct node_change){.action = NODE_ADD, .id = (name), __VA_ARGS__})
#define UPDATE(name, ...) ((struct node_change){.action = NODE_UPDATE, .id = (name), __VA_ARGS__})
#define REMOVE(name) ((struct node_change){.action = NODE_REMOVE, .id = (name)})

static const char *const ids[N_IDS] = {"a", "b", "c", "d", "e", "f", "g", "h"};
static const char *const zones[] = {"x", "y", "z"};

/* Each step that succeeds replaces the layout. */
struct fixture {
    struct layout *l;
    struct err why;
    uint64_t n_drawn;
};

static int setup(void **state)
{
    static struct fixture f;

    f = (struct fixture){.l = test_layout(ids, 3, 20, RING_FNV1A_MIX, 3)};
    *state = &f;
    return 0;
}

static int teardown(void **state)
{
    layout_free(((struct fixture *)*state)->l);
    return 0;
}

static unsigned draw(struct fixture *f, unsigned below)
{
    return (unsigned)(hash_fmix64(++f->n_drawn) % below);
}

/* Goes on with a decoded copy, so that every test also covers the encoding. */
static void replace(struct fixture *f, struct layout *next)
{
    struct buf bytes = {0};

    assert_int_equal(next->epoch, f->l->epoch + 1);
    for (unsigned i = 0; i < f->l->n_nodes; i++) {
        assert_string_equal(next->nodes[i].id, f->l->nodes[i].id);
        assert_true(layout_is_member(f->l, i) || !layout_is_member(next, i));
    }
    layout_free(f->l);
    layout_encode(&bytes, next);
    assert_int_equal(layout_decode(buf_span(&bytes), &f->l, NULL), 0);
    assert_int_equal(ring_fingerprint(f->l->ring), ring_fingerprint(next->ring));
    layout_free(next);
    buf_fini(&bytes);
}

static int begin(struct fixture *f, struct node_change node)
{
    struct layout_change change = {.cluster = CLUSTER, .nodes = &node, .n_nodes = 1};
    struct layout *next;
    int err = layout_begin(f->l, &change, &next, &f->why);

    if (err == 0)
        replace(f, next);
    return err;
}

static int step(struct fixture *f, int (*fn)(const struct layout *, struct layout **, struct err *))
{
    struct layout *next;
    int err = fn(f->l, &next, &f->why);

    if (err == 0)
        replace(f, next);
    return err;
}

static void complete(struct fixture *f, struct node_change node)
{
    assert_int_equal(begin(f, node), 0);
    while (f->l->phase != LAYOUT_STABLE)
        assert_int_equal(step(f, layout_advance), 0);
}

/* A cluster.json with nodes a, b and c on these hosts. */
static struct config *file_with(const char *a, const char *b, const char *c, const char *more)
{
    struct config *cfg = NULL;
    struct buf text = {0};

    buf_addf(&text,
             "{\"nodes\":[{\"id\":\"a\",\"addr\":\"%s:1\"},{\"id\":\"b\",\"addr\":\"%s:1\"},"
             "{\"id\":\"c\",\"addr\":\"%s:1\"}],\"replication_factor\":3%s}",
             a, b, c, more);
    assert_int_equal(config_parse("/cluster.json", buf_span(&text), &cfg, NULL), 0);
    buf_fini(&text);
    return cfg;
}

/* Zones differ by at most one replica, except that a small one may run out of nodes. */
static void check_spread(const struct ring *r, const unsigned *set, const unsigned *zone_of)
{
    unsigned size[3] = {0}, used[3] = {0};

    for (unsigned i = 0; i < ring_n_nodes(r); i++)
        size[zone_of[i]] += ring_has(r, i);
    for (unsigned i = 0; i < ring_n_replicas(r); i++) {
        assert_true(ring_has(r, set[i]) && (i == 0 || set[i - 1] < set[i]));
        used[zone_of[set[i]]]++;
    }
    for (unsigned a = 0; a < 3; a++)
        for (unsigned b = 0; b < 3; b++)
            assert_true(used[a] + 1 >= used[b] || used[a] == size[a]);
}

static void replicas_spread_evenly_over_zones(void **state)
{
    struct fixture *f = *state;

    for (unsigned round = 0; round < 300; round++) {
        struct ring_node nodes[N_IDS];
        struct ring_spec spec = {nodes, N_IDS, 10, RING_FNV1A_MIX, 1 + draw(f, 6)};
        unsigned zone_of[N_IDS];
        struct ring *r;

        for (unsigned i = 0; i < N_IDS; i++) {
            zone_of[i] = draw(f, 3);
            nodes[i] = (struct ring_node){ids[i], zones[zone_of[i]], 1 + draw(f, 3000)};
        }
        nodes[draw(f, N_IDS)].id = NULL;
        assert_int_equal(ring_build(&spec, &r), 0);
        for (uint32_t set = 0; set < ring_n_sets(r); set++)
            check_spread(r, ring_set(r, set), zone_of);
        ring_free(r);
    }
}

static void weight_scales_a_nodes_share(void **state)
{
    struct fixture *f = *state;

    complete(f, UPDATE("a", .weight = 18));
    assert_int_equal(ring_n_points(f->l->ring), 400);
    assert_in_range((unsigned)(ring_share(f->l->ring, 0) * 100), 85, 95);
}

static void a_change_passes_through_every_phase(void **state)
{
    struct fixture *f = *state;
    const bool two_founders[] = {true, true, false, false};

    assert_int_equal(begin(f, ADD("d", .addr = "new:1")), 0);
    assert_int_equal(f->l->phase, LAYOUT_JOINING);
    assert_int_equal(f->l->nodes[3].state, MEMBER_JOINING);
    assert_true(layout_covered(f->l, two_founders));
    assert_int_equal(step(f, layout_advance), 0);
    assert_false(layout_covered(f->l, two_founders));
    assert_int_equal(begin(f, REMOVE("a")), -EBUSY);
    assert_int_equal(begin(f, UPDATE("a", .zone = "x")), -EBUSY);
    assert_int_equal(begin(f, UPDATE("a", .addr = "moved:1")), 0);
    assert_int_equal(f->l->phase, LAYOUT_MOVING);
    assert_int_equal(step(f, layout_advance), 0);
    assert_int_equal(f->l->nodes[3].state, MEMBER_ACTIVE);
    assert_int_equal(step(f, layout_abort), -EALREADY);
    assert_int_equal(step(f, layout_advance), 0);
    assert_int_equal(step(f, layout_advance), -EALREADY);
}

static void an_abort_restores_the_ring_and_retires_the_number(void **state)
{
    struct fixture *f = *state;
    uint64_t before = ring_fingerprint(f->l->ring);

    assert_int_equal(begin(f, ADD("d", .addr = "new:1")), 0);
    assert_int_equal(step(f, layout_abort), 0);
    assert_true(f->l->aborted);
    assert_int_equal(f->l->phase, LAYOUT_CLEANUP);
    assert_int_equal(ring_fingerprint(f->l->ring), before);
    assert_int_equal(f->l->nodes[3].state, MEMBER_LEAVING);
    complete(f, ADD("d", .addr = "new:1"));
    assert_false(f->l->aborted);
    assert_int_equal(layout_find(f->l, "d"), 4);
}

static void invalid_changes_are_refused_with_the_reason(void **state)
{
    struct fixture *f = *state;
    const struct {
        struct node_change change;
        const char *reason;
    } cases[] = {
        {ADD("a", .addr = "new:1"), "a: already a member"},
        {ADD("d", .addr = "H1:1"), "have the same address"},
        {ADD("d", .addr = "new"), "d: new is not HOST:PORT"},
        {ADD("d", .zone = "x"), "needs an address"},
        {ADD("\xff", .addr = "new:1"), "UTF-8"},
        {UPDATE("a", .weight = -1), "a: weight: -1"},
        {UPDATE("a", .weight = 1.0001), "a multiple of 0.001"},
        {REMOVE("d"), "d: not a member"},
        {REMOVE("a"), "3 is above the number of nodes, 2"},
    };

    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        assert_int_equal(begin(f, cases[i].change), -EINVAL);
        assert_non_null(strstr(f->why.msg, cases[i].reason));
    }
    assert_int_equal(begin(f, UPDATE("a", .addr = "h0:1")), -EALREADY);
}

static void parent_records_are_off_while_every_node_holds_every_key(void **state)
{
    struct fixture *f = *state;
    struct node_change node = ADD("d", .addr = "new:1");
    struct layout_change change = {.cluster = CLUSTER, .nodes = &node, .n_nodes = 1};
    struct layout *next;

    assert_int_equal(layout_parents(f->l), PARENTS_OFF);
    assert_int_equal(layout_begin(f->l, &change, &next, &f->why), 0);
    replace(f, next);
    while (f->l->phase != LAYOUT_STABLE) {
        assert_int_equal(layout_parents(f->l), PARENTS_KEPT);
        assert_int_equal(step(f, layout_advance), 0);
    }
    assert_int_equal(layout_parents(f->l), PARENTS_TRUSTED);
    complete(f, REMOVE("d"));
    assert_int_equal(layout_parents(f->l), PARENTS_OFF);
}

static void epoch_0_trusts_parent_records(void **state)
{
    struct layout *l = test_layout(ids, 4, 20, RING_FNV1A_MIX, 3);

    (void)state;
    assert_int_equal(layout_parents(l), PARENTS_TRUSTED);
    layout_free(l);
}

/* Tries to grow the fixture's three nodes to n, and leaves its layout as it is. */
static int try_size(struct fixture *f, unsigned n, unsigned virtual_nodes)
{
    static struct node_change nodes[4097];
    static char names[4097][16];
    struct layout_change change = {
        .cluster = CLUSTER, .nodes = nodes, .n_nodes = n - 3, .virtual_nodes = virtual_nodes};
    struct layout *next;
    int err;

    for (unsigned i = 0; i < change.n_nodes; i++) {
        (void)snprintf(names[i], sizeof(names[i]), "n%u:1", i);
        nodes[i] = ADD(names[i], .addr = names[i]);
    }
    err = layout_begin(f->l, &change, &next, &f->why);
    if (err == 0)
        layout_free(next);
    return err;
}

static void a_layout_has_a_limit_of_nodes_and_of_points(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(try_size(f, 4096, 1), 0);
    assert_int_equal(try_size(f, 4097, 1), -EINVAL);
    assert_non_null(strstr(f->why.msg, "over 4096 nodes"));
    assert_int_equal(try_size(f, 128, (1U << 20) / 128), 0);
    assert_int_equal(try_size(f, 128, (1U << 20) / 128 + 1), -EINVAL);
    assert_non_null(strstr(f->why.msg, "points is too large"));
}

/* The printed file numbers the nodes anew, but must place every key on the same ids. */
static void check_printed_file(const struct config *old, const struct layout *l)
{
    struct config *cfg;
    struct buf text = {0}, want = {0}, got = {0};

    config_current_json(old, l, CLUSTER, &text);
    assert_int_equal(config_parse(old->path, buf_span(&text), &cfg, NULL), 0);
    assert_int_equal(cfg->cluster_id, CLUSTER);
    assert_string_equal(cfg->tls.ca_file, "/ca.pem");
    assert_int_equal(cfg->flat_size_max, old->flat_size_max);
    for (unsigned i = 0; i < N_IDS; i++) {
        layout_owners_json(l, span_str(ids[i]), &want);
        layout_owners_json(cfg->layout, span_str(ids[i]), &got);
    }
    assert_true(span_eq(buf_span(&got), buf_span(&want)));
    config_free(cfg);
    buf_fini(&text);
    buf_fini(&want);
    buf_fini(&got);
}

static void placement_does_not_depend_on_the_history(void **state)
{
    struct fixture *f = *state;
    struct config *old = file_with("h0", "h1", "h2", ",\"tls\":{\"ca_file\":\"ca.pem\"}");

    for (unsigned i = 0; i < 1000; i++) {
        char addr[TEST_ADDR_LEN];
        struct node_change change = {.action = draw(f, 3), .addr = addr};
        int err;

        (void)snprintf(addr, sizeof(addr), "h%u:1", draw(f, 12));
        change.id = ids[draw(f, N_IDS)];
        change.zone = draw(f, 2) ? zones[draw(f, 3)] : NULL;
        change.weight = draw(f, 2000) / 1000.0;
        (void)begin(f, change);
        err = step(f, draw(f, 5) == 0 ? layout_abort : layout_advance);
        assert_true(err == 0 || err == -EALREADY);
        if (f->l->target == NULL)
            check_printed_file(old, f->l);
    }
    assert_true(f->l->n_nodes > 3 * N_IDS);
    config_free(old);
}

static void truncated_and_overlong_encodings_are_refused(void **state)
{
    struct fixture *f = *state;
    struct buf bytes = {0};
    struct layout *l;

    assert_int_equal(begin(f, ADD("d", .addr = "[::1]:1", .zone = "x")), 0);
    layout_encode(&bytes, f->l);
    for (size_t len = 0; len < bytes.len; len++)
        assert_int_equal(layout_decode(span_of(bytes.data, len), &l, NULL), -EBADMSG);
    buf_u8(&bytes, 0);
    assert_int_equal(layout_decode(buf_span(&bytes), &l, NULL), -EBADMSG);
    buf_fini(&bytes);
}

static void invalid_fields_of_the_file_are_named(void **state)
{
    struct fixture *f = *state;
    const char *const cases[][2] = {
        {",\"weight\":0}]", "nodes[0]: weight: 0 is not"},
        {",\"weight\":\"2\"}]", "nodes[0]: weight: needs a number, found a string"},
        {",\"weight\":1e30}]", "nodes[0]: weight: 1e30 is not"},
        {",\"zone\":1}]", "nodes[0]: zone: needs a string"},
        {"}],\"cluster_id\":\"c1\"", "cluster_id: \"c1\" needs 16"},
    };

    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct buf text = {0};
        struct config *cfg;

        buf_addf(&text, "{\"replication_factor\":1,\"nodes\":[{\"id\":\"a\",\"addr\":\"h:1\"%s}",
                 cases[i][0]);
        assert_int_equal(config_parse("file", buf_span(&text), &cfg, &f->why), -EINVAL);
        assert_non_null(strstr(f->why.msg, cases[i][1]));
        buf_fini(&text);
    }
}

/* Offers l to a process that began with this file, which it frees. */
static int offer(const struct layout *l, struct config *cfg, uint64_t pinned, uint64_t vouched)
{
    struct membership *m;
    int result;

    assert_int_equal(membership_new(cfg->layout, &m), 0);
    membership_pin(m, pinned);
    membership_vouch(m, vouched);
    result = test_adopt(m, l);
    assert_int_equal(membership_layout(m)->epoch, result == 1 ? l->epoch : 0);
    assert_int_equal(test_adopt(m, l), result == 1 ? 0 : result);
    membership_free(m);
    config_free(cfg);
    return result;
}

static void epoch_0_is_the_founding_file(void **state)
{
    struct config *cfg = file_with("h0", "h1", "h2", ",\"virtual_nodes\":7");
    const struct layout *l = cfg->layout;

    (void)state;
    assert_int_equal(l->epoch, 0);
    assert_int_equal(l->phase, LAYOUT_STABLE);
    assert_null(l->target);
    assert_int_equal(l->n_nodes, 3);
    for (unsigned i = 0; i < 3; i++)
        assert_string_equal(l->nodes[i].id, ids[i]);
    assert_string_equal(l->nodes[2].addr, "h2:1");
    assert_int_equal(ring_replication_factor(l->ring), 3);
    assert_int_equal(ring_virtual_nodes(l->ring), 7);
    config_free(cfg);
}

static void a_stale_file_finds_its_cluster_and_no_other(void **state)
{
    struct fixture *f = *state;

    complete(f, ADD("d", .addr = "new:1"));
    complete(f, REMOVE("a"));
    complete(f, UPDATE("b", .addr = "moved:1"));
    assert_int_equal(offer(f->l, file_with("h0", "h1", "typo", ""), 0, 0), 1);
    assert_int_equal(offer(f->l, file_with("o0", "o1", "h2", ""), 0, 0), -EMEDIUMTYPE);
    assert_int_equal(offer(f->l, file_with("o0", "o1", "h2", ""), CLUSTER, 7), 1);
    assert_int_equal(offer(f->l, file_with("o0", "o1", "o2", ""), 0, CLUSTER), 1);
    assert_int_equal(offer(f->l, file_with("h0", "h1", "h2", ""), 0, 7), -EMEDIUMTYPE);
    assert_int_equal(offer(f->l, file_with("h0", "h1", "h2", ""), 7, CLUSTER), -EMEDIUMTYPE);
}

static void a_files_own_addresses_hold_until_the_cluster_assigns_one(void **state)
{
    struct fixture *f = *state;
    struct config *cfg = file_with("tunnel0", "tunnel1", "tunnel2", "");

    complete(f, ADD("d", .addr = "new:1"));
    complete(f, UPDATE("b", .addr = "moved:1"));
    assert_string_equal(config_locate(cfg, f->l, 0)->addr, "tunnel0:1");
    assert_string_equal(config_locate(cfg, f->l, 1)->addr, "moved:1");
    assert_string_equal(config_locate(cfg, f->l, 3)->addr, "new:1");
    cfg->cluster_id = CLUSTER;
    assert_string_equal(config_locate(cfg, f->l, 0)->addr, "h0:1");
    config_free(cfg);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(replicas_spread_evenly_over_zones),
        TEST(weight_scales_a_nodes_share),
        TEST(a_change_passes_through_every_phase),
        TEST(an_abort_restores_the_ring_and_retires_the_number),
        TEST(invalid_changes_are_refused_with_the_reason),
        TEST(parent_records_are_off_while_every_node_holds_every_key),
        TEST(epoch_0_trusts_parent_records),
        TEST(a_layout_has_a_limit_of_nodes_and_of_points),
        TEST(placement_does_not_depend_on_the_history),
        TEST(truncated_and_overlong_encodings_are_refused),
        TEST(invalid_fields_of_the_file_are_named),
        TEST(epoch_0_is_the_founding_file),
        TEST(a_stale_file_finds_its_cluster_and_no_other),
        TEST(a_files_own_addresses_hold_until_the_cluster_assigns_one),
    };

    return cmocka_run_group_tests_name("layout", tests, NULL, NULL);
}
