/*
 * test_ring.c - placement of keys: known answers, random rings compared with a naive one, shares,
 * and fingerprints.
 */
#include "common/ring/ring.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/hash.h"
#include "tests/lib/unit/layouts.h"
#include "tests/lib/rng.h"

#define NODES_MAX 1000
#define ID_CAP 16

/* --- fixture ------------------------------------------------------------------------------- */

/* node-1 .. node-n, sorted by bytes as a ring wants them (node-10 before node-2). */
struct ids {
    unsigned n;
    const char *list[NODES_MAX];
    char text[NODES_MAX][ID_CAP];
};

static int id_cmp(const void *a, const void *b)
{
    const char *const *x = a, *const *y = b;

    return strcmp(*x, *y);
}

static struct ids *ids_new(unsigned n)
{
    struct ids *ids = calloc(1, sizeof(*ids));

    assert_non_null(ids);
    assert_true(n <= NODES_MAX);
    ids->n = n;
    for (unsigned i = 0; i < n; i++) {
        (void)snprintf(ids->text[i], ID_CAP, "node-%u", i + 1);
        ids->list[i] = ids->text[i];
    }
    qsort(ids->list, n, sizeof(ids->list[0]), id_cmp);
    return ids;
}

static struct ring *ring_of(const struct ids *ids, unsigned virtual_nodes, enum ring_hash hash,
                            unsigned replication_factor)
{
    struct ring *r;

    assert_int_equal(ring_new(ids->list, ids->n, virtual_nodes, hash, replication_factor, &r), 0);
    return r;
}

/* Makes a ring of node-1 .. node-n for a test that does not need the ids. */
static struct ring *ring_of_n(unsigned n, enum ring_hash hash, unsigned replication_factor)
{
    struct ids *ids = ids_new(n);
    struct ring *r = ring_of(ids, 100, hash, replication_factor);

    free(ids);
    return r;
}

/* --- helpers ------------------------------------------------------------------------------- */

static unsigned draw(struct rng *rng, unsigned below)
{
    return (unsigned)rng_below(rng, below);
}

static void assert_replicas(const struct ring *r, struct span key, unsigned a, unsigned b,
                            unsigned c)
{
    const unsigned *got = ring_replicas(r, key);

    assert_int_equal(ring_n_replicas(r), 3);
    if (got[0] + 1 != a || got[1] + 1 != b || got[2] + 1 != c)
        fail_msg("%.*s: node-%u, node-%u, node-%u instead of node-%u, node-%u, node-%u",
                 (int)key.len, (const char *)key.data, got[0] + 1, got[1] + 1, got[2] + 1, a, b, c);
}

/* The busiest node's share, as a multiple of the average. */
static double busiest(const struct ring *r)
{
    double most = 0;

    for (unsigned i = 0; i < ring_n_nodes(r); i++) {
        if (ring_share(r, i) > most)
            most = ring_share(r, i);
    }
    return most * ring_n_nodes(r);
}

/* --- the naive ring: the definition taken literally, nothing computed ahead ----------------- */

struct naive_point {
    uint64_t hash;
    unsigned node;
};

struct naive {
    const struct ids *ids;
    enum ring_hash hash;
    unsigned n_points, n_replicas;
    struct naive_point *points;
};

static uint64_t naive_hash(const struct naive *nv, struct span s)
{
    return nv->hash == RING_FNV1A ? hash_fnv1a(s) : hash_fmix64(hash_fnv1a(s));
}

static int naive_point_cmp(const void *a, const void *b)
{
    const struct naive_point *x = a, *y = b;

    if (x->hash != y->hash)
        return x->hash < y->hash ? -1 : 1;
    return (int)x->node - (int)y->node;
}

static struct naive naive_of(const struct ids *ids, unsigned virtual_nodes, enum ring_hash hash,
                             unsigned replication_factor)
{
    struct naive nv = {.ids = ids, .hash = hash, .n_points = ids->n * virtual_nodes};

    nv.n_replicas = replication_factor < ids->n ? replication_factor : ids->n;
    nv.points = calloc(nv.n_points, sizeof(*nv.points));
    assert_non_null(nv.points);
    for (unsigned i = 0; i < nv.n_points; i++) {
        char name[ID_CAP + 16];

        (void)snprintf(name, sizeof(name), "%s#%u", ids->list[i / virtual_nodes],
                       i % virtual_nodes);
        nv.points[i] = (struct naive_point){naive_hash(&nv, span_str(name)), i / virtual_nodes};
    }
    qsort(nv.points, nv.n_points, sizeof(*nv.points), naive_point_cmp);
    return nv;
}

/* Finds the distinct nodes from point `first` on, clockwise. */
static void naive_walk(const struct naive *nv, unsigned first, unsigned *out)
{
    bool seen[NODES_MAX] = {false};
    unsigned n = 0;

    for (unsigned i = first; n < nv->n_replicas; i = (i + 1) % nv->n_points) {
        unsigned node = nv->points[i].node;

        if (!seen[node])
            out[n++] = node;
        seen[node] = true;
    }
}

static void naive_replicas(const struct naive *nv, struct span key, unsigned *out)
{
    uint64_t hash = naive_hash(nv, key);
    unsigned first = 0;

    while (first < nv->n_points && nv->points[first].hash < hash)
        first++;
    naive_walk(nv, first % nv->n_points, out);
}

static bool naive_covered(const struct naive *nv, const bool *answered)
{
    for (unsigned i = 0; i < nv->n_points; i++) {
        unsigned list[NODES_MAX], n = 0;

        naive_walk(nv, i, list);
        for (unsigned j = 0; j < nv->n_replicas; j++)
            n += answered[list[j]];
        if (n < nv->n_replicas / 2 + 1)
            return false;
    }
    return true;
}

/* --- known answers ------------------------------------------------------------------------- */

static void three_nodes_place_the_known_keys(void **state)
{
    struct ring *r = ring_of_n(3, RING_FNV1A, 3);

    (void)state;
    assert_replicas(r, span_str("user:42"), 1, 3, 2);
    assert_replicas(r, span_str("order:1"), 3, 1, 2);
    assert_replicas(r, span_str("order:2"), 3, 1, 2);
    assert_replicas(r, span_str("order:3"), 3, 1, 2);
    assert_replicas(r, span_str("session:abc"), 3, 1, 2);
    assert_replicas(r, span_str("cart:99"), 2, 1, 3);
    assert_int_equal(ring_n_points(r), 300);
    assert_int_equal(ring_n_nodes(r), 3);
    assert_int_equal(ring_majority(r), 2);
    ring_free(r);
}

static void keys_are_unsigned_bytes(void **state)
{
    struct ring *r = ring_of_n(3, RING_FNV1A, 3);

    (void)state;
    assert_replicas(r, span_of("\xff\xfe", 2), 2, 3, 1);
    assert_replicas(r, span_of("\x80", 1), 1, 3, 2);
    ring_free(r);
}

static void a_key_that_falls_on_a_point_belongs_to_it(void **state)
{
    struct ids *ids = ids_new(5);
    struct ring *r = ring_of(ids, 100, RING_FNV1A, 3);

    (void)state;
    for (unsigned node = 0; node < 5; node++) {
        for (unsigned i = 0; i < 100; i++) {
            char key[ID_CAP + 16]; /* has the hash of the point of this name */

            (void)snprintf(key, sizeof(key), "%s#%u", ids->list[node], i);
            assert_int_equal(ring_replicas(r, span_str(key))[0], node);
        }
    }
    ring_free(r);
    free(ids);
}

static void points_of_one_hash_are_in_order_of_their_ids(void **state)
{
    static const char *const ids[] = {"plbQoVjl2D9", "whl8LQ87uAB"};

    (void)state;
    /* The FNV-1a of both ids is the same, so all their points coincide. */
    assert_true(hash_fnv1a(span_str(ids[0])) == hash_fnv1a(span_str(ids[1])));
    for (unsigned virtual_nodes = 1; virtual_nodes <= 100; virtual_nodes++) {
        struct ring *r;

        assert_int_equal(ring_new(ids, 2, virtual_nodes, RING_FNV1A, 2, &r), 0);
        for (uint64_t key = 0; key < 100; key++) {
            assert_int_equal(ring_replicas(r, span_of(&key, sizeof(key)))[0], 0);
            assert_int_equal(ring_replicas(r, span_of(&key, sizeof(key)))[1], 1);
        }
        assert_true(ring_share(r, 0) > 1 - 1e-9 && ring_share(r, 1) == 0);
        ring_free(r);
    }
}

static void a_sixth_node_moves_13890_of_100000_keys(void **state)
{
    struct ring *five = ring_of_n(5, RING_FNV1A, 3), *six = ring_of_n(6, RING_FNV1A, 3);
    unsigned moved = 0;

    (void)state;
    for (unsigned i = 0; i < 100000; i++) {
        char key[16];
        unsigned before, after;

        (void)snprintf(key, sizeof(key), "key-%u", i);
        before = ring_replicas(five, span_str(key))[0];
        after = ring_replicas(six, span_str(key))[0];
        if (before != after)
            assert_int_equal(after, 5); /* keys move only to the new node */
        moved += before != after;
    }
    assert_int_equal(moved, 13890);
    ring_free(five);
    ring_free(six);
}

/* --- against the naive ring ---------------------------------------------------------------- */

static void random_rings_place_keys_as_the_naive_walk_does(void **state)
{
    struct rng rng = {1};

    (void)state;
    for (int round = 0; round < 200; round++) {
        struct ids *ids = ids_new(1 + draw(&rng, 12));
        unsigned virtual_nodes = 1 + draw(&rng, 20), replication_factor = 1 + draw(&rng, 14),
                 want[NODES_MAX];
        enum ring_hash hash = draw(&rng, 2) == 0 ? RING_FNV1A : RING_FNV1A_MIX;
        struct ring *r = ring_of(ids, virtual_nodes, hash, replication_factor);
        struct naive nv = naive_of(ids, virtual_nodes, hash, replication_factor);

        assert_int_equal(ring_n_replicas(r), nv.n_replicas);
        for (int i = 0; i < 50; i++) {
            uint64_t key = rng_next(&rng);
            const unsigned *got = ring_replicas(r, span_of(&key, sizeof(key)));

            naive_replicas(&nv, span_of(&key, sizeof(key)), want);
            assert_memory_equal(got, want, nv.n_replicas * sizeof(*got));
            for (unsigned node = 0; node < ids->n; node++) {
                bool is = false;

                for (unsigned j = 0; j < nv.n_replicas; j++)
                    is |= want[j] == node;
                assert_int_equal(ring_is_replica(r, span_of(&key, sizeof(key)), node), is);
            }
        }
        free(nv.points);
        ring_free(r);
        free(ids);
    }
}

static void a_listing_is_covered_exactly_when_every_set_has_its_majority(void **state)
{
    struct rng rng = {2};
    unsigned n_covered = 0, n_not = 0;

    (void)state;
    for (int round = 0; round < 100; round++) {
        struct ids *ids = ids_new(1 + draw(&rng, 10));
        unsigned virtual_nodes = 1 + draw(&rng, 8), replication_factor = 1 + draw(&rng, 6);
        enum ring_hash hash = draw(&rng, 2) == 0 ? RING_FNV1A : RING_FNV1A_MIX;
        struct ring *r = ring_of(ids, virtual_nodes, hash, replication_factor);
        struct naive nv = naive_of(ids, virtual_nodes, hash, replication_factor);

        for (int i = 0; i < 30; i++) {
            bool answered[NODES_MAX], want;

            for (unsigned node = 0; node < ids->n; node++)
                answered[node] = draw(&rng, 4) != 0;
            want = naive_covered(&nv, answered);
            assert_int_equal(ring_covered(r, answered), want);
            n_covered += want;
            n_not += !want;
        }
        free(nv.points);
        ring_free(r);
        free(ids);
    }
    assert_true(n_covered > 300 && n_not > 300); /* both outcomes were tested */
}

static void three_nodes_cover_without_any_one_but_not_without_two(void **state)
{
    struct ring *r = ring_of_n(3, RING_FNV1A, 3);

    (void)state;
    for (unsigned down = 0; down < 8; down++) {
        bool answered[3] = {!(down & 1), !(down & 2), !(down & 4)};

        assert_int_equal(ring_covered(r, answered), __builtin_popcount(down) <= 1);
    }
    ring_free(r);
}

/* --- sets ---------------------------------------------------------------------------------- */

static int node_cmp(const void *a, const void *b)
{
    unsigned x = *(const unsigned *)a, y = *(const unsigned *)b;

    return x < y ? -1 : x > y;
}

static unsigned times_found(const struct ring *r, const unsigned *sorted)
{
    unsigned n = 0;

    for (uint32_t i = 0; i < ring_n_sets(r); i++)
        n += memcmp(ring_set(r, i), sorted, ring_n_replicas(r) * sizeof(*sorted)) == 0;
    return n;
}

static void the_replica_sets_of_all_keys_are_listed_once_each(void **state)
{
    static const struct {
        unsigned n, replication_factor;
    } cases[] = {{1, 1}, {1, 3}, {2, 2}, {3, 3}, {5, 2}, {6, 3}, {7, 5}};

    (void)state;
    for (size_t c = 0; c < sizeof(cases) / sizeof(cases[0]); c++) {
        struct ring *r = ring_of_n(cases[c].n, RING_FNV1A, cases[c].replication_factor);
        bool shares[7][7] = {{false}};

        for (uint64_t key = 0; key < 3000; key++) {
            const unsigned *list = ring_replicas(r, span_of(&key, sizeof(key)));
            unsigned sorted[7];

            memcpy(sorted, list, ring_n_replicas(r) * sizeof(*list));
            qsort(sorted, ring_n_replicas(r), sizeof(*sorted), node_cmp);
            assert_int_equal(times_found(r, sorted), 1);
        }
        for (uint32_t i = 0; i < ring_n_sets(r); i++) {
            assert_int_equal(times_found(r, ring_set(r, i)), 1);
            for (unsigned a = 0; a < ring_n_replicas(r); a++)
                for (unsigned b = 0; b < ring_n_replicas(r); b++)
                    shares[ring_set(r, i)[a]][ring_set(r, i)[b]] = true;
        }
        for (unsigned a = 0; a < cases[c].n; a++)
            for (unsigned b = 0; b < cases[c].n; b++)
                assert_int_equal(ring_shares(r, a, b), shares[a][b]);
        ring_free(r);
    }
}

static void nodes_that_hold_no_key_together_share_nothing(void **state)
{
    struct ring *r = ring_of_n(9, RING_FNV1A, 1);

    (void)state;
    assert_int_equal(ring_n_sets(r), 9);
    assert_true(ring_shares(r, 4, 4));
    assert_false(ring_shares(r, 4, 5));
    ring_free(r);
}

/* --- shape --------------------------------------------------------------------------------- */

static void replicas_are_distinct_and_as_many_as_there_can_be(void **state)
{
    static const struct {
        unsigned n, replication_factor, want;
    } cases[] = {{1, 1, 1}, {1, 3, 1}, {2, 3, 2},  {3, 3, 3},
                 {3, 5, 3}, {5, 3, 3}, {40, 7, 7}, {4, UINT32_MAX, 4}};

    (void)state;
    for (size_t c = 0; c < sizeof(cases) / sizeof(cases[0]); c++) {
        struct ring *r = ring_of_n(cases[c].n, RING_FNV1A, cases[c].replication_factor);

        assert_int_equal(ring_n_replicas(r), cases[c].want);
        assert_int_equal(ring_majority(r), cases[c].want / 2 + 1);
        for (uint64_t key = 0; key < 500; key++) {
            const unsigned *list = ring_replicas(r, span_of(&key, sizeof(key)));
            bool seen[NODES_MAX] = {false};

            for (unsigned i = 0; i < cases[c].want; i++) {
                assert_true(list[i] < cases[c].n);
                assert_false(seen[list[i]]);
                seen[list[i]] = true;
            }
        }
        ring_free(r);
    }
}

static void a_node_of_one_point_owns_everything(void **state)
{
    static const char *const ids[] = {"only"};
    struct ring *r;

    (void)state;
    assert_int_equal(ring_new(ids, 1, 1, RING_FNV1A, 1, &r), 0);
    assert_true(ring_share(r, 0) == 1);
    assert_int_equal(ring_replicas(r, span_str("a"))[0], 0);
    assert_int_equal(ring_replicas(r, span_str(""))[0], 0);
    ring_free(r);
    ring_free(NULL);
}

static void shares_are_the_part_of_the_keys_that_a_node_owns_first(void **state)
{
    struct ring *r = ring_of_n(7, RING_FNV1A_MIX, 3);
    unsigned count[7] = {0};
    double sum = 0;

    (void)state;
    for (uint64_t key = 0; key < 100000; key++)
        count[ring_replicas(r, span_of(&key, sizeof(key)))[0]]++;
    for (unsigned i = 0; i < 7; i++) {
        double difference = ring_share(r, i) - count[i] / 100000.0;

        sum += ring_share(r, i);
        assert_true(difference > -0.005 && difference < 0.005);
    }
    assert_true(sum > 1 - 1e-9 && sum < 1 + 1e-9);
    ring_free(r);
}

static void mixing_spreads_the_keys_and_raw_fnv1a_does_not(void **state)
{
    static const unsigned usual[] = {3, 5, 10, 30};

    (void)state;
    for (unsigned n = 3; n <= 30; n++) {
        struct ring *raw = ring_of_n(n, RING_FNV1A, 3), *mix = ring_of_n(n, RING_FNV1A_MIX, 3);

        assert_true(busiest(raw) >= 1.5);
        assert_true(busiest(mix) <= 1.42); /* the worst is the ring of 24 */
        assert_true(busiest(mix) < busiest(raw));
        ring_free(raw);
        ring_free(mix);
    }
    for (size_t i = 0; i < sizeof(usual) / sizeof(usual[0]); i++) {
        struct ring *mix = ring_of_n(usual[i], RING_FNV1A_MIX, 3);

        assert_true(busiest(mix) > 1.03 && busiest(mix) < 1.26);
        ring_free(mix);
    }
}

/* --- identity ------------------------------------------------------------------------------ */

static uint64_t fingerprint_of(const char *a, const char *b, unsigned virtual_nodes,
                               enum ring_hash hash, unsigned replication_factor)
{
    const char *ids[] = {a, b};
    struct ring *r;
    uint64_t fingerprint;

    assert_int_equal(ring_new(ids, 2, virtual_nodes, hash, replication_factor, &r), 0);
    fingerprint = ring_fingerprint(r);
    ring_free(r);
    return fingerprint;
}

static void the_fingerprint_changes_with_everything_that_places_keys(void **state)
{
    const uint64_t prints[] = {
        fingerprint_of("a", "bc", 100, RING_FNV1A, 3),
        fingerprint_of("ab", "c", 100, RING_FNV1A, 3), /* the same letters in a row */
        fingerprint_of("a", "bd", 100, RING_FNV1A, 3),
        fingerprint_of("a", "bc", 101, RING_FNV1A, 3),
        fingerprint_of("a", "bc", 100, RING_FNV1A_MIX, 3),
        fingerprint_of("a", "bc", 100, RING_FNV1A, 2),
    };

    (void)state;
    assert_true(prints[0] == fingerprint_of("a", "bc", 100, RING_FNV1A, 3));
    for (size_t i = 0; i < sizeof(prints) / sizeof(prints[0]); i++) {
        for (size_t j = 0; j < i; j++)
            assert_true(prints[i] != prints[j]);
    }
}

static void the_fingerprint_is_the_hash_of_a_fixed_encoding(void **state)
{
    /* clang-format off */
    static const uint8_t bytes[] = {
        2, 0, 0, 0, 1, 0, 'a', 2, 0, 'b', 'c', /* ids */
        100, 0, 0, 0,                          /* virtual_nodes */
        1, 0, 0, 0,                            /* fnv1a-mix */
        3, 0, 0, 0,                            /* replication_factor */
    };
    /* clang-format on */
    struct ring *r = ring_of_n(3, RING_FNV1A, 3);

    (void)state;
    assert_true(fingerprint_of("a", "bc", 100, RING_FNV1A_MIX, 3) ==
                hash_xxh3(span_of(bytes, sizeof(bytes))));
    /* If this changes, nodes of two releases no longer work together. */
    assert_true(ring_fingerprint(r) == 0xcd8682b5ba12e55a);
    ring_free(r);
}

/* --- size ---------------------------------------------------------------------------------- */

static void a_lookup_among_1000_nodes_finds_three_different_replicas(void **state)
{
    struct ring *r = ring_of_n(1000, RING_FNV1A_MIX, 3);

    (void)state;
    assert_int_equal(ring_n_points(r), 100000);
    for (uint64_t key = 0; key < 1000; key++) {
        struct span k = span_of(&key, sizeof(key));

        for (unsigned i = 0; i < 3; i++) {
            assert_in_range(ring_replicas(r, k)[i], 0, 999);
            assert_int_not_equal(ring_replicas(r, k)[i], ring_replicas(r, k)[(i + 1) % 3]);
        }
    }
    ring_free(r);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(three_nodes_place_the_known_keys),
        cmocka_unit_test(keys_are_unsigned_bytes),
        cmocka_unit_test(a_key_that_falls_on_a_point_belongs_to_it),
        cmocka_unit_test(points_of_one_hash_are_in_order_of_their_ids),
        cmocka_unit_test(a_sixth_node_moves_13890_of_100000_keys),
        cmocka_unit_test(random_rings_place_keys_as_the_naive_walk_does),
        cmocka_unit_test(a_listing_is_covered_exactly_when_every_set_has_its_majority),
        cmocka_unit_test(three_nodes_cover_without_any_one_but_not_without_two),
        cmocka_unit_test(the_replica_sets_of_all_keys_are_listed_once_each),
        cmocka_unit_test(nodes_that_hold_no_key_together_share_nothing),
        cmocka_unit_test(replicas_are_distinct_and_as_many_as_there_can_be),
        cmocka_unit_test(a_node_of_one_point_owns_everything),
        cmocka_unit_test(shares_are_the_part_of_the_keys_that_a_node_owns_first),
        cmocka_unit_test(mixing_spreads_the_keys_and_raw_fnv1a_does_not),
        cmocka_unit_test(the_fingerprint_changes_with_everything_that_places_keys),
        cmocka_unit_test(the_fingerprint_is_the_hash_of_a_fixed_encoding),
        cmocka_unit_test(a_lookup_among_1000_nodes_finds_three_different_replicas),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
