/* test_tenant.c - how exclusive mounts take, revoke and release a tenancy, in virtual time. */
#include "common/cluster/tenant.h"

#include <errno.h>
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>

#include <cmocka.h>

#include "common/client/round/client_fence.h"
#include "common/cluster/tenancies.h"
#include "common/proto/key_class.h"
#include "tests/lib/testbed/testbed.h"

#define N_MOUNTS 2U
#define LEASE_MS 15000U
#define TIMEOUT_MS 1000U
#define TREE span_str("a/")

struct mount {
    struct cluster *cluster;
    struct tenant *tenant;
    pthread_t thread;
    int err; /* of tenant_take() */
};

struct fixture {
    struct testbed *bed;
    struct mount mounts[N_MOUNTS];
    struct tenancies io; /* of a holder that the test plays */
    struct tenancy own;
};

static int setup(void **state)
{
    struct fixture *f = *state = calloc(1, sizeof(*f));

    assert_non_null(f);
    f->bed = testbed_new(TESTBED_NODES_MAX, 1 << 20);
    for (struct mount *m = f->mounts; m < f->mounts + N_MOUNTS; m++) {
        struct cluster_opts opts = {.cfg = testbed_config(f->bed),
                                    .n_threads = 1,
                                    .timeout_ms = TIMEOUT_MS,
                                    .self = MESSAGE_NODE_NONE,
                                    .is_fenced = true};

        assert_int_equal(cluster_open(&opts, &m->cluster, &(struct err){0}), 0);
        assert_int_equal(cluster_wait_ready(m->cluster, TIMEOUT_MS, &(struct err){0}), 0);
    }
    f->io = (struct tenancies){.cluster = f->mounts[0].cluster, .timeout_ms = TIMEOUT_MS};
    f->own = (struct tenancy){.id = 1, .lease_ms = LEASE_MS};
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    for (struct mount *m = f->mounts; m < f->mounts + N_MOUNTS; m++) {
        tenant_free(m->tenant);
        cluster_close(m->cluster);
    }
    testbed_free(f->bed);
    free(f);
    return 0;
}

static bool never(void)
{
    return false;
}

static void on_lost(void *arg)
{
    ((struct mount *)arg)->err = -ENOLCK;
}

/* Like a standby, it tries again after an outage. */
static void *take(void *arg)
{
    struct mount *m = arg;

    do
        m->err = tenant_take(m->tenant, &(struct err){0});
    while (m->err == -EHOSTDOWN);
    return NULL;
}

static void begin_taking(struct mount *m, struct span tree)
{
    struct tenant_opts opts = {.cluster = m->cluster,
                               .tree = tree,
                               .lease_ms = LEASE_MS,
                               .timeout_ms = TIMEOUT_MS,
                               .is_interrupted = never,
                               .lost = on_lost,
                               .arg = m};

    assert_int_equal(tenant_new(&opts, &m->tenant), 0);
    assert_int_equal(pthread_create(&m->thread, NULL, take, m), 0);
}

static int end_taking(struct mount *m)
{
    assert_int_equal(pthread_join(m->thread, NULL), 0);
    return m->err;
}

static void set_all_nodes(struct fixture *f, enum testbed_node_state state)
{
    for (unsigned i = 0; i < TESTBED_NODES_MAX; i++)
        testbed_set_node(f->bed, i, state);
}

/* Both find their trees free. Their tenancies are different keys, so both can store them. */
static void of_two_overlapping_mounts_that_start_together_one_withdraws(void **state)
{
    struct fixture *f = *state;

    begin_taking(&f->mounts[0], TREE);
    begin_taking(&f->mounts[1], span_str("a/b/"));
    assert_int_equal(end_taking(&f->mounts[0]) + end_taking(&f->mounts[1]), -EBUSY);
}

/* Returns when the next renewal was seen. */
static uint64_t await_renewal(struct fixture *f)
{
    struct stored_tenancy before, seen;
    uint64_t end_us = vt_now() + LEASE_MS * VT_MS;

    assert_int_equal(tenancies_read(&f->io, TREE, &before), 0);
    do {
        assert_true(vt_now() < end_us);
        vt_sleep(10 * VT_MS);
        assert_int_equal(tenancies_read(&f->io, TREE, &seen), 0);
    } while (seen.seq == before.seq);
    return vt_now();
}

static void a_tenancy_is_renewed_after_2_s_and_usable_for_9_s(void **state)
{
    struct fixture *f = *state;
    struct client_fence *fence = cluster_fence(f->mounts[1].cluster);
    uint64_t first_us, second_us;

    begin_taking(&f->mounts[1], TREE);
    assert_int_equal(end_taking(&f->mounts[1]), 0);
    first_us = await_renewal(f);
    second_us = await_renewal(f);
    assert_in_range(second_us - first_us, 1900 * VT_MS, 2100 * VT_MS);
    set_all_nodes(f, TESTBED_NODE_DOWN);
    vt_sleep(8900 * VT_MS);
    assert_int_equal(client_fence_state(fence, clock_now_us()), FENCE_VALID);
    vt_sleep(101 * VT_MS);
    assert_int_equal(client_fence_state(fence, clock_now_us()), FENCE_OVERDUE);
}

static void a_renewal_defeats_a_revocation_that_has_not_seen_it(void **state)
{
    struct fixture *f = *state;
    struct stored_tenancy seen;

    assert_int_equal(tenancies_begin(&f->io, TREE, &f->own), 0);
    assert_int_equal(tenancies_read(&f->io, TREE, &seen), 0);
    assert_int_equal(tenancies_renew(&f->io, TREE, &f->own), 0);
    assert_int_equal(tenancies_revoke(&f->io, TREE, &seen), -ESTALE);
    assert_int_equal(tenancies_read(&f->io, TREE, &seen), 0);
    assert_int_equal(tenancies_revoke(&f->io, TREE, &seen), 0);
    assert_int_equal(tenancies_renew(&f->io, TREE, &f->own), -ESTALE);
}

static void an_outage_restarts_the_wait_for_the_expiry(void **state)
{
    struct fixture *f = *state;
    uint64_t back_us;

    assert_int_equal(tenancies_begin(&f->io, TREE, &f->own), 0);
    begin_taking(&f->mounts[1], TREE);
    vt_sleep(10 * VT_S);
    set_all_nodes(f, TESTBED_NODE_DOWN);
    vt_sleep(3 * VT_S);
    set_all_nodes(f, TESTBED_NODE_UP);
    back_us = vt_now();
    assert_int_equal(end_taking(&f->mounts[1]), 0);
    assert_in_range(vt_now() - back_us, 14 * VT_S, 16 * VT_S);
}

static void an_eviction_fails_the_next_renewal_but_does_not_free_the_tree(void **state)
{
    struct fixture *f = *state;
    struct tenancy holder = f->own;
    uint64_t evicted_us;

    assert_int_equal(tenancies_begin(&f->io, TREE, &f->own), 0);
    assert_int_equal(tenancies_evict(&f->io, TREE, &holder), 0);
    evicted_us = vt_now();
    assert_int_equal(tenancies_renew(&f->io, TREE, &f->own), -ESTALE);
    begin_taking(&f->mounts[1], TREE);
    assert_int_equal(end_taking(&f->mounts[1]), 0);
    assert_in_range(vt_now() - evicted_us, 14 * VT_S, 16 * VT_S);
}

/* Only a stored tombstone outbids a commit that is still on its way. */
static void the_deletion_of_a_write_behind_tenancy_settles_its_journal(void **state)
{
    struct fixture *f = *state;
    struct read_result journal = {0};
    struct stored_tenancy seen;
    struct buf key = {0};

    f->own.tree_lease = 7;
    assert_int_equal(tenancies_begin(&f->io, TREE, &f->own), 0);
    assert_int_equal(tenancies_read(&f->io, TREE, &seen), 0);
    assert_int_equal(tenancies_revoke(&f->io, TREE, &seen), 0);
    key_of_journal(&key, TREE, 0);
    assert_int_equal(
        cluster_read(f->io.cluster, &(struct read_args){.key = buf_span(&key)}, NULL, &journal), 0);
    assert_false(ballot_is_none(journal.rec.rec.version) || record_is_live(&journal.rec.rec));
    read_result_fini(&journal);
    buf_fini(&key);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(of_two_overlapping_mounts_that_start_together_one_withdraws),
        TEST(a_tenancy_is_renewed_after_2_s_and_usable_for_9_s),
        TEST(a_renewal_defeats_a_revocation_that_has_not_seen_it),
        TEST(an_outage_restarts_the_wait_for_the_expiry),
        TEST(an_eviction_fails_the_next_renewal_but_does_not_free_the_tree),
        TEST(the_deletion_of_a_write_behind_tenancy_settles_its_journal),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
