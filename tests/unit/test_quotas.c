/* test_quotas.c - sizes, the table of quotas, and what a replica admits under them. */
#include "node/replica/tables/quotas.h"

#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/quantity.h"
#include "node/replica/tables/uploads.h"
#include "tests/lib/unit/replica_rig.h"

static void sizes_are_parsed_exactly(void **state)
{
    static const struct {
        const char *text;
        int64_t bytes, count; /* or -errno */
    } cases[] = {
        {"0", 0, 0},
        {"12b", 12, -EINVAL},
        {"20G", 21474836480, 20000000000},
        {"20GB", 20000000000, -EINVAL},
        {"20 GiB", 21474836480, -EINVAL},
        {"1.5t", 1649267441664, 1500000000000},
        {"1.1P", 1238489897526886, 1100000000000000},
        {".5k", 512, 500},
        {"2E", -ERANGE, -ERANGE},
        {"99999999999999999999", -ERANGE, -ERANGE},
        {"1.5", -EINVAL, -EINVAL},
        {"-1", -EINVAL, -EINVAL},
        {"G", -EINVAL, -EINVAL},
        {"1iB", -EINVAL, -EINVAL},
        {"", -EINVAL, -EINVAL},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        int64_t n = 0;
        int err = quantity_parse(cases[i].text, QUANTITY_BYTES, &n);

        assert_int_equal(err < 0 ? err : n, cases[i].bytes);
        err = quantity_parse(cases[i].text, QUANTITY_COUNT, &n);
        assert_int_equal(err < 0 ? err : n, cases[i].count);
    }
    assert_string_equal(quantity_exact(QUANTITY_MAX).text,
                        "1.0 EiB (1,152,921,504,606,846,976 bytes)");
}

static void add(struct usage_table *t, const char *prefix, int64_t max_bytes)
{
    usage_table_add(
        t, (struct usage_row){.prefix = span_str(prefix), .limit = {max_bytes, QUOTA_NO_LIMIT}});
}

static void a_table_nests_and_refuses_a_part_of_itself(void **state)
{
    struct usage_table t = {0}, got;
    struct buf bytes = {0};

    (void)state;
    add(&t, "a/b/", 1);
    add(&t, "a/b/c/", 2);
    add(&t, "a/", 3);
    usage_table_sort(&t);
    usage_table_encode(&bytes, &t);
    assert_int_equal(usage_table_decode(buf_span(&bytes), &got), 0);
    assert_int_equal(usage_table_innermost(&got, span_str("a/b/d"))->limit.bytes, 1);
    assert_int_equal(usage_table_innermost(&got, span_str("a/b/d"))->outer->limit.bytes, 3);
    assert_int_equal(usage_table_innermost(&got, span_str("a/c"))->limit.bytes, 3);
    assert_null(usage_table_innermost(&got, span_str("ab")));
    usage_table_fini(&got);
    while (--bytes.len > 0)
        assert_int_equal(usage_table_decode(buf_span(&bytes), &got), -EBADMSG);
    usage_table_fini(&t);
    buf_fini(&bytes);
}

/* Sets a quota on "q/", and counts the store for it. */
static struct quotas *limit_to(struct rig *f, int64_t max_bytes)
{
    struct quotas *q = replica_quotas(f->r);
    struct usage_table t = {.serial = quotas_serial(q) + 1};

    add(&t, "q/", max_bytes);
    if (quotas_install(q, &t))
        assert_int_equal(replica_index(f->r, NULL), 0);
    quotas_set_use(q, (struct quota_census){&t, replica_layout(f->r)->ring, true});
    return q;
}

static void only_growth_is_refused_and_older_clients_see_a_full_disk(void **state)
{
    struct rig *f = *state;
    struct got g = {0};

    assert_int_equal(rig_accept_value(f, "q/a", 10, "123", &g), ANS_ACCEPTED);
    limit_to(f, 5);
    assert_int_equal(rig_accept_value(f, "q/b", 20, "123", &g), ANS_ERROR);
    assert_int_equal(g.a.status, 507);
    assert_true(extension_is_set(&g.a.ext, EXT_OVER_QUOTA));
    assert_int_equal(rig_accept_value(f, "q/b", 30, "12", &g), ANS_ACCEPTED);
    assert_int_equal(rig_accept_value(f, "r/a", 40, "123", &g), ANS_ACCEPTED);
    assert_int_equal(rig_restore(f, "q/c", 50, "1", &g), ANS_ACCEPTED);
    assert_int_equal(rig_accept_value(f, "q/a", 60, "abc", &g), ANS_ACCEPTED);
    assert_int_equal(rig_accept_value(f, "q/a", 55, "too late", &g), ANS_REFUSE);
    assert_int_equal(rig_accept_tombstone(f, "q/a", 70, &g), ANS_ACCEPTED);
    assert_int_equal(rig_accept_value(f, "q/d", 80, "123", &g), ANS_ERROR);
    assert_int_equal(rig_accept_value(f, "q/d", 90, "12", &g), ANS_ACCEPTED);
    got_fini(&g);
}

static int stage(struct quotas *q, const char *key, int64_t n_bytes, int64_t credit,
                 uint64_t now_us)
{
    return quotas_admit_blocks(q, span_str(key), n_bytes, credit, now_us, NULL);
}

static void uploads_share_the_room_until_they_are_refused_or_idle(void **state)
{
    struct quotas *q = limit_to(*state, 100);

    assert_int_equal(stage(q, "q/a", 60, 0, 1), 0);
    assert_int_equal(stage(q, "q/b", 30, 0, 1), 0);
    assert_int_equal(stage(q, "q/replaced", 500, 500, 1), 0);
    assert_int_equal(stage(q, "q/b", 30, 0, 1), -EDQUOT);
    assert_int_equal(stage(q, "q/b", 30, 0, 2), -EDQUOT);
    assert_int_equal(stage(q, "q/a", 40, 0, 2), 0);
    assert_int_equal(stage(q, "q/c", 1, 0, 2), -EDQUOT);
    assert_int_equal(stage(q, "q/c", 100, 0, 3 + UPLOAD_IDLE_US), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(sizes_are_parsed_exactly),
        cmocka_unit_test(a_table_nests_and_refuses_a_part_of_itself),
        cmocka_unit_test_setup_teardown(only_growth_is_refused_and_older_clients_see_a_full_disk,
                                        rig_setup, rig_teardown),
        cmocka_unit_test_setup_teardown(uploads_share_the_room_until_they_are_refused_or_idle,
                                        rig_setup, rig_teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
