/* test_move_sources.c - a node's part of a ring change includes each key that concerns it. */
#include "common/ring/move.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "common/ring/layout_change.h"
#include "tests/lib/unit/layouts.h"

#define N_NODES 30U
#define N_KEYS 3000U

static struct layout *moving(struct layout_change change)
{
    char names[N_NODES][8];
    const char *ids[N_NODES];
    struct layout *first, *joining, *l;

    for (unsigned i = 0; i < N_NODES; i++) {
        (void)snprintf(names[i], sizeof(names[i]), "n%02u", i);
        ids[i] = names[i];
    }
    first = test_layout(ids, N_NODES, 3, RING_FNV1A_MIX, 3);
    change.cluster = 1;
    assert_int_equal(layout_begin(first, &change, &joining, NULL), 0);
    assert_int_equal(layout_advance(joining, &l, NULL), 0);
    layout_free(first);
    layout_free(joining);
    return l;
}

static void check_key(const struct layout *l, const struct move *m, struct span key)
{
    const unsigned *old = ring_replicas(l->ring, key);
    bool answered[N_NODES + 1];

    memset(answered, true, sizeof(answered));
    assert_true(move_needs(m, old[0]) && move_needs(m, old[1]) && move_needs(m, old[2]));
    answered[old[0]] = false;
    assert_true(move_covered(m, answered));
    answered[old[2]] = false;
    assert_false(move_covered(m, answered));
}

/* Returns how many nodes have sources. */
static unsigned check(struct layout_change change)
{
    struct layout *l = moving(change);
    unsigned n_busy = 0, n_concerned = 0;
    const bool nobody[N_NODES + 1] = {false};

    for (unsigned node = 0; node < l->n_nodes; node++) {
        struct move *m = move_new(l, node);

        for (uint32_t i = 0; i < N_KEYS; i++) {
            struct span key = span_of(&i, sizeof(i));
            bool gains =
                ring_is_replica(l->next, key, node) && !ring_is_replica(l->ring, key, node);

            assert_true(!gains || move_concerns(l, key, node));
            if (move_concerns(l, key, node))
                check_key(l, m, key);
            n_concerned += move_concerns(l, key, node);
        }
        n_busy += !move_covered(m, nobody);
        move_free(m);
    }
    assert_true(n_concerned > 0);
    layout_free(l);
    return n_busy;
}

static void one_node_more_or_less_concerns_only_its_neighbours(void **state)
{
    const struct node_change add = {NODE_ADD, "new", "new:1", NULL, 0};
    const struct node_change removal = {.action = NODE_REMOVE, .id = "n07"};

    (void)state;
    assert_in_range(check((struct layout_change){.nodes = &add, .n_nodes = 1}), 3, 15);
    assert_in_range(check((struct layout_change){.nodes = &removal, .n_nodes = 1}), 3, 18);
}

static void a_key_whose_replicas_stay_concerns_no_node(void **state)
{
    const struct node_change add = {NODE_ADD, "new", "new:1", NULL, 0};
    struct layout *l = moving((struct layout_change){.nodes = &add, .n_nodes = 1});

    (void)state;
    for (uint32_t i = 0; i < N_KEYS; i++) {
        struct span key = span_of(&i, sizeof(i));
        bool stays = !ring_is_replica(l->next, key, N_NODES);

        for (unsigned place = 0; place < 3; place++)
            assert_int_equal(move_concerns(l, key, ring_replicas(l->next, key)[place]), !stays);
    }
    layout_free(l);
}

static void another_hash_or_factor_concerns_all(void **state)
{
    const enum ring_hash hash = RING_FNV1A;

    (void)state;
    assert_int_equal(check((struct layout_change){.hash = &hash}), N_NODES);
    assert_int_equal(check((struct layout_change){.replication_factor = 2}), N_NODES);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(one_node_more_or_less_concerns_only_its_neighbours),
        cmocka_unit_test(a_key_whose_replicas_stay_concerns_no_node),
        cmocka_unit_test(another_hash_or_factor_concerns_all),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
