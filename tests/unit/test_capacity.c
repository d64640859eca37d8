/* test_capacity.c - the capacity that disks allow, and the weights that reach it. */
#include "common/ring/capacity.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

#include "common/ring/layout_draft.h"

#define NODES_MAX 12
#define TB (1ULL << 40)

struct mix {
    unsigned copies;
    unsigned sizes[NODES_MAX]; /* in TB; 0: the ring leaves this number out */
    const char *zones;         /* a letter for each node; NULL: none */
    double possible;           /* in TB, worked out by hand */
};

static const struct mix mixes[] = {
    {3, {8, 8, 4, 2, 2}, NULL, 8},
    {3, {8, 4, 2}, NULL, 2},
    {3, {4, 4, 4, 4, 4, 4}, NULL, 8},
    {3, {16, 4, 4, 4}, NULL, 6},
    {3, {12, 0, 8, 4, 4, 0, 2, 1}, NULL, 9.5},
    {3, {18, 18, 12, 12, 8, 8, 4, 4, 2, 2, 1, 1}, NULL, 30},
    {1, {8, 2, 1}, NULL, 11},
    {2, {8, 2, 1}, NULL, 3},
    {5, {8, 8, 8, 4, 4, 4, 2, 2}, NULL, 8},
    {3, {8, 2, 6, 4, 9, 3}, "aabbcc", 10}, /* each zone holds one copy */
    {3, {8, 8, 8, 2, 1, 1}, "aaabbb", 4},  /* zone b holds at least one */
    {3, {8, 4, 4, 6, 3, 2}, "aaabbb", 9},
    {3, {8, 8, 4, 2, 2, 2}, "aabccd", 5}, /* zone a holds at most one */
};

static struct ring *ring_of(const struct mix *m, unsigned cluster, uint64_t *sizes)
{
    struct ring_node nodes[NODES_MAX] = {0};
    struct ring_spec spec = {nodes, NODES_MAX, 100, RING_FNV1A_MIX, m->copies};
    char ids[NODES_MAX][32], zones[NODES_MAX][2] = {0};
    struct ring *ring;

    for (unsigned i = 0; i < NODES_MAX; i++) {
        sizes[i] = m->sizes[i] * TB;
        if (sizes[i] == 0)
            continue;
        (void)snprintf(ids[i], sizeof(ids[i]), "c%u-n%u", cluster, i);
        nodes[i] = (struct ring_node){ids[i], NULL, RING_WEIGHT_ONE};
        if (m->zones != NULL) {
            zones[i][0] = m->zones[i];
            nodes[i].zone = zones[i];
        }
    }
    assert_int_equal(ring_build(&spec, &ring), 0);
    return ring;
}

static void the_possible_capacity_follows_from_disks_zones_and_copies(void **state)
{
    (void)state;
    for (const struct mix *m = mixes; m < mixes + sizeof(mixes) / sizeof(*mixes); m++) {
        uint64_t sizes[NODES_MAX];
        struct ring *ring = ring_of(m, 0, sizes);
        struct capacity c;
        double copies = 0;

        assert_int_equal(capacity_init(&c, ring, sizes), 0);
        assert_float_equal(c.possible / TB, m->possible, 0.001);
        assert_true(c.current <= c.possible * 1.001);
        for (unsigned i = 0; i < ring_n_nodes(ring); i++) {
            assert_true(c.loads[i] * c.possible <= (double)sizes[i] * 1.001);
            copies += c.loads[i];
        }
        assert_float_equal(copies, m->copies, 0.001);
        capacity_fini(&c);
        ring_free(ring);
    }
}

static void fitted_weights_reach_95_percent_of_it(void **state)
{
    (void)state;
    for (const struct mix *m = mixes; m < mixes + sizeof(mixes) / sizeof(*mixes); m++) {
        for (unsigned cluster = 0; cluster < 2; cluster++) {
            uint64_t sizes[NODES_MAX];
            struct ring *ring = ring_of(m, cluster, sizes), *fitted;
            struct capacity c;
            struct err why;
            double reached;

            assert_int_equal(capacity_init(&c, ring, sizes), 0);
            assert_int_equal(capacity_fit(&c, ring, sizes, 0.99 * c.possible, &fitted), 0);
            reached = capacity_of(fitted, sizes) / c.possible;
            if (reached < 0.95)
                fail_msg("mix %td, cluster %u: %.3f", m - mixes, cluster, reached);
            assert_int_equal(layout_check_size(ring_spec(fitted), &why), 0);
            for (unsigned i = 0; i < ring_n_nodes(ring); i++)
                if (ring_has(ring, i))
                    assert_in_range(ring_spec(fitted)->nodes[i].weight, 1, RING_WEIGHT_MAX);
            capacity_fini(&c);
            ring_free(fitted);
            ring_free(ring);
        }
    }
}

static void weights_stay_if_every_node_holds_every_key(void **state)
{
    uint64_t sizes[NODES_MAX];
    struct ring *ring = ring_of(&(struct mix){3, .sizes = {8, 4, 2}}, 0, sizes), *fitted;
    struct capacity c;

    (void)state;
    assert_int_equal(capacity_init(&c, ring, sizes), 0);
    assert_int_equal(capacity_fit(&c, ring, sizes, 2 * c.possible, &fitted), 0);
    assert_true(ring_matches(fitted, ring_spec(ring)));
    capacity_fini(&c);
    ring_free(fitted);
    ring_free(ring);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_possible_capacity_follows_from_disks_zones_and_copies),
        cmocka_unit_test(fitted_weights_reach_95_percent_of_it),
        cmocka_unit_test(weights_stay_if_every_node_holds_every_key),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
