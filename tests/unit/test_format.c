/* test_format.c - how a store gets its cluster id, and which requests it admits. */
#include "node/replica/format.h"

#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#include "tests/lib/unit/layouts.h"

/* cluster: the cluster_id in the file of a new, sole node; or 0. */
static bool founds_cluster(uint64_t cluster)
{
    struct layout *layout = test_layout((const char *[]){"a"}, 1, 1, RING_FNV1A_MIX, 1);
    struct replica_opts opts = {.cluster = cluster};
    struct format *f;
    struct err why;
    bool has_founded;

    assert_int_equal(membership_new(layout, &opts.membership), 0);
    assert_int_equal(store_memory_open(&opts.store), 0);
    assert_int_equal(format_open(&opts, layout, &f, &why), 0);
    has_founded = !format_undecided(f);
    format_close(f);
    opts.store->ops->close(opts.store);
    membership_free(opts.membership);
    layout_free(layout);
    return has_founded;
}

static void a_node_with_a_cluster_id_founds_no_cluster(void **state)
{
    (void)state;
    assert_true(founds_cluster(0));
    assert_false(founds_cluster(7));
}

static void a_store_serves_before_it_has_an_id_and_then_only_its_cluster(void **state)
{
    const char *const ids[] = {"a", "b", "c"};
    const struct message accept = {.kind = MSG_ACCEPT, .record.generation = 1};
    const struct message ours = {.kind = MSG_STAGE, .cluster = 7};
    const struct message foreign = {.kind = MSG_HELLO, .cluster = 8};
    struct replica_opts opts = {.self = 1};
    struct format *f;
    struct layout *layout = test_layout(ids, 3, 1, RING_FNV1A_MIX, 3);
    struct err why;

    (void)state;
    assert_int_equal(membership_new(layout, &opts.membership), 0);
    assert_int_equal(store_memory_open(&opts.store), 0);
    assert_int_equal(format_open(&opts, layout, &f, &why), 0);
    assert_int_equal(format_admit(f, &accept, &why), 0);
    assert_int_equal(format_admit(f, &foreign, &why), 0);
    assert_true(format_undecided(f));

    assert_int_equal(format_learn(f, 0, &(struct answer){.cluster = 7}), 0);
    assert_int_equal(format_learn(f, 2, &(struct answer){.cluster = 8}), 0);
    format_close(f);
    assert_int_equal(format_open(&opts, layout, &f, &why), 0);
    assert_int_equal(format_cluster(f), 7);
    assert_int_equal(format_admit(f, &ours, &why), 0);
    assert_int_equal(format_admit(f, &foreign, &why), -EMEDIUMTYPE);
    format_close(f);
    opts.store->ops->close(opts.store);
    membership_free(opts.membership);
    layout_free(layout);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_node_with_a_cluster_id_founds_no_cluster),
        cmocka_unit_test(a_store_serves_before_it_has_an_id_and_then_only_its_cluster),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
