/* test_format.c - which requests a node admits before, during and after an upgrade. */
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

/* Asks a node in format 2 and epoch 0, with three copies of each key, to enter format 3. */
static unsigned format_after_upgrade(unsigned n_nodes)
{
    const char *const ids[] = {"a", "b", "c", "d"};
    struct layout *layout = test_layout(ids, n_nodes, 1, RING_FNV1A_MIX, 3);
    struct replica_opts opts = {.self = 1, .format = 1};
    struct format *f;
    struct err why;
    unsigned number;

    assert_int_equal(membership_new(layout, &opts.membership), 0);
    assert_int_equal(store_memory_open(&opts.store), 0);
    assert_int_equal(format_open(&opts, layout, &f, &why), 0);
    assert_int_equal(format_upgrade(f, &(struct message){.cluster = 7, .format = 2}), 0);
    (void)format_upgrade(f, &(struct message){.cluster = 7, .format = 3});
    number = format_number(f);
    format_close(f);
    opts.store->ops->close(opts.store);
    membership_free(opts.membership);
    layout_free(layout);
    return number;
}

static void a_cluster_that_needs_parent_records_is_not_upgraded_in_epoch_0(void **state)
{
    (void)state;
    assert_int_equal(format_after_upgrade(3), 3);
    assert_int_equal(format_after_upgrade(4), 2);
}

static void only_an_expected_format_is_taken_from_a_request(void **state)
{
    const char *const ids[] = {"a", "b", "c"};
    const struct message stage = {.kind = MSG_STAGE, .cluster = 7};
    const struct message accept = {.kind = MSG_ACCEPT, .cluster = 7, .record.generation = 1};
    const struct message legacy = {.kind = MSG_ACCEPT, .frame = FRAME_1};
    const struct message second = {.kind = MSG_ACCEPT, .frame = FRAME_2, .cluster = 7};
    const struct message third = {.kind = MSG_ACCEPT, .format = 3, .cluster = 7};
    const struct message foreign = {.kind = MSG_HELLO, .cluster = 8};
    struct replica_opts opts = {.self = 1, .format = 1};
    struct format *f;
    struct layout *layout = test_layout(ids, 3, 1, RING_FNV1A_MIX, 3);
    struct err why;

    (void)state;
    assert_int_equal(membership_new(layout, &opts.membership), 0);
    assert_int_equal(store_memory_open(&opts.store), 0);
    assert_int_equal(format_open(&opts, layout, &f, &why), 0);
    assert_int_equal(format_admit(f, &stage, &why), -EAGAIN);
    assert_int_equal(format_admit(f, &accept, &why), -EAGAIN);

    assert_int_equal(format_upgrade(f, &(struct message){.frame = FRAME_2}), 0);
    assert_int_equal(format_admit(f, &legacy, &why), 0);
    assert_int_equal(format_admit(f, &accept, &why), 0);
    assert_int_equal(format_admit(f, &foreign, &why), -EMEDIUMTYPE);

    format_close(f);
    assert_int_equal(format_open(&opts, layout, &f, &why), 0);
    assert_int_equal(format_cluster(f), 7);
    assert_int_equal(format_admit(f, &legacy, &why), -EOPNOTSUPP);

    assert_int_equal(format_admit(f, &third, &why), -EAGAIN);
    assert_int_equal(format_upgrade(f, &(struct message){.cluster = 7, .format = 2}), 0);
    assert_int_equal(format_admit(f, &second, &why), 0);
    assert_int_equal(format_admit(f, &third, &why), 0);
    format_close(f);
    assert_int_equal(format_open(&opts, layout, &f, &why), 0);
    assert_int_equal(format_number(f), 3);
    assert_int_equal(format_admit(f, &second, &why), -EOPNOTSUPP);
    format_close(f);
    opts.store->ops->close(opts.store);
    membership_free(opts.membership);
    layout_free(layout);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_node_with_a_cluster_id_founds_no_cluster),
        cmocka_unit_test(a_cluster_that_needs_parent_records_is_not_upgraded_in_epoch_0),
        cmocka_unit_test(only_an_expected_format_is_taken_from_a_request),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
