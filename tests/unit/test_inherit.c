/*
 * test_inherit.c - what a new key inherits from its directory (docs/internals/names.md,
 * "Inheritance"), with a node's cache and real replicas.
 */
#include "common/client/names/inherit.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <sys/stat.h>

#include <cmocka.h>

#include "common/client/names/known_dirs.h"
#include "node/routes/new_bytes.h"
#include "tests/lib/sim/outcome.h"
#include "tests/lib/sim/sim.h"

#define TEAM 77U

struct fixture {
    struct inheritance cache;
    struct sim *sim;
    struct record next; /* for the next write; without a mode, it inherits */
};

/* Entries last for as long as any node's may. */
static uint64_t generation(struct inheritance *cache)
{
    return 1 + container_of(cache, struct fixture, cache)->sim->now_us / RELIANCE_US;
}

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    struct fixture *f = ctx;

    (void)cur, (void)cur_value;
    next->rec = f->next;
    next->inherits = f->next.mode == 0 ? &f->cache : NULL;
    return 0;
}

/* Returns the key's group. */
static uint32_t put(struct fixture *f, const char *key, uint32_t mode, uint32_t gid)
{
    struct write_args args = {.key = span_str(key), .edit = edit, .ctx = f};
    struct outcome o = {0};
    struct op *op;

    f->next = (struct record){.mode = mode, .gid = gid};
    op = client_write(f->sim->clients[0]->client, &args, note_written, &o);
    assert_int_equal(outcome_await(&o, f->sim, op), 0);
    gid = o.write.rec.rec.gid;
    outcome_fini(&o);
    return gid;
}

static void a_new_key_inherits_from_the_nearest_marker(void **state)
{
    struct fixture f = {.cache = {.plain = known_dirs_new(), .generation = generation},
                        .sim = sim_new_steady(3)};

    (void)state;
    assert_non_null(f.cache.plain);
    put(&f, "d/", S_IFDIR | S_ISGID | 0755, TEAM);
    put(&f, "d/inner/", S_IFDIR | S_ISGID | 0755, TEAM + 1);
    put(&f, "d/plain/", S_IFDIR | 0755, TEAM);
    put(&f, "d/unmarked/old", S_IFREG | 0644, TEAM);
    assert_int_equal(put(&f, "d/x/y/new", 0, 0), TEAM);
    assert_int_equal(put(&f, "d/inner/x/new", 0, 0), TEAM + 1);
    assert_int_equal(put(&f, "d/plain/x/new", 0, 0), 0);
    assert_int_equal(put(&f, "d/unmarked/new", 0, 0), 0);
    sim_drain(f.sim);
    sim_free(f.sim);
    known_dirs_free(f.cache.plain);
}

static void a_directory_with_inheritable_rights_is_not_cached(void **state)
{
    struct fixture f = {.cache = {.plain = known_dirs_new(), .generation = generation},
                        .sim = sim_new_steady(3)};

    (void)state;
    assert_non_null(f.cache.plain);
    put(&f, "d/", S_IFDIR | S_ISGID | 0755, TEAM);
    assert_int_equal(put(&f, "d/before", 0, 0), TEAM);
    assert_false(inherit_is_needless(&f.cache, span_str("d/after")));
    put(&f, "d/", S_IFDIR | S_ISGID | 0755, TEAM + 1);
    assert_int_equal(put(&f, "d/after", 0, 0), TEAM + 1);
    sim_drain(f.sim);
    sim_free(f.sim);
    known_dirs_free(f.cache.plain);
}

static const struct layout *node_layout;

const struct layout *__wrap_cluster_layout(const struct cluster *c);

const struct layout *__wrap_cluster_layout(const struct cluster *c)
{
    (void)c;
    return node_layout;
}

static void a_node_caches_for_up_to_a_second(void **state)
{
    (void)state;
    for (unsigned n_nodes = 3; n_nodes <= 4; n_nodes++) { /* with every key, and with some */
        struct sim *sim = sim_new_steady(n_nodes);
        struct service s = {.clock = &sim->nodes[0].clock.clock};
        struct inheritance *in = &s.inheritance;

        node_layout = sim->layout;
        assert_int_equal(changes_new(1, 16, 1U << 20, &s.changes), 0);
        assert_int_equal(new_bytes_init(&s), 0);
        for (unsigned i = 0; i < 10; i++) {
            known_dirs_add(in->plain, span_str("d/"), in->generation(in));
            assert_true(inherit_is_needless(in, span_str("d/new")));
            sim_run(sim, 1000000);
            assert_false(inherit_is_needless(in, span_str("d/new")));
        }
        new_bytes_fini(&s);
        changes_free(s.changes);
        sim_free(sim);
    }
}

static void a_write_of_inheritable_rights_waits_for_cached_reads(void **state)
{
    struct fixture f = {.cache = {.plain = known_dirs_new(), .generation = generation},
                        .sim = sim_new_steady(3)};

    (void)state;
    assert_non_null(f.cache.plain);
    put(&f, "d/", S_IFDIR | 0755, TEAM);
    sim_run(f.sim, RELIANCE_US - f.sim->now_us % RELIANCE_US);
    assert_int_equal(put(&f, "d/before", 0, 0), 0);
    assert_true(inherit_is_needless(&f.cache, span_str("d/after")));
    put(&f, "d/", S_IFDIR | S_ISGID | 0755, TEAM);
    assert_int_equal(put(&f, "d/after", 0, 0), TEAM);
    sim_drain(f.sim);
    sim_free(f.sim);
    known_dirs_free(f.cache.plain);
}

static void a_directory_without_a_quorum_keeps_its_last_cached_result(void **state)
{
    struct fixture f = {.cache = {.plain = known_dirs_new(), .generation = generation},
                        .sim = sim_new_steady(5)};
    unsigned n_down = 0, down[2] = {0};
    char key[16];

    (void)state;
    assert_non_null(f.cache.plain);
    put(&f, "d/", S_IFDIR | 0755, TEAM);
    assert_int_equal(put(&f, "d/before", 0, 0), 0);
    sim_run(f.sim, 2 * RELIANCE_US);
    assert_false(inherit_is_needless(&f.cache, span_str("d/after")));
    for (unsigned i = 0; n_down < 2; i++) {
        if (ring_is_replica(f.sim->ring, span_str("d/"), i)) {
            f.sim->nodes[i].refuses = true;
            down[n_down++] = i;
        }
    }
    for (unsigned i = 0; n_down == 2; i++) { /* until the key itself has a quorum */
        (void)snprintf(key, sizeof(key), "d/%u", i);
        n_down = ring_is_replica(f.sim->ring, span_str(key), down[0]) +
                 ring_is_replica(f.sim->ring, span_str(key), down[1]);
    }
    assert_int_equal(put(&f, key, 0, 0), 0);
    sim_run(f.sim, RELIANCE_US);
    sim_free(f.sim);
    known_dirs_free(f.cache.plain);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_new_key_inherits_from_the_nearest_marker),
        cmocka_unit_test(a_directory_with_inheritable_rights_is_not_cached),
        cmocka_unit_test(a_node_caches_for_up_to_a_second),
        cmocka_unit_test(a_write_of_inheritable_rights_waits_for_cached_reads),
        cmocka_unit_test(a_directory_without_a_quorum_keeps_its_last_cached_result),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
