/* test_displacement.c - which files put a cluster at other addresses than its layout. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "common/ring/displacement.h"
#include "common/ring/layout_change.h"

#define CLUSTER_ID ", \"cluster_id\": \"0000000000000051\""

/* Each letter is the host of the node with that position; '-': the file lacks that node. */
static struct config *file_of(const char *hosts, const char *more)
{
    struct buf text = {0};
    struct config *cfg;
    struct err err;

    buf_add_str(&text, "{\"nodes\": [");
    for (unsigned i = 0, n = 0; hosts[i] != '\0'; i++)
        if (hosts[i] != '-')
            buf_addf(&text, "%s{\"id\": \"n%u\", \"addr\": \"%c:1\"}", n++ > 0 ? "," : "", i,
                     hosts[i]);
    buf_addf(&text, "], \"replication_factor\": 1%s}", more);
    assert_int_equal(config_parse("cluster.json", buf_span(&text), &cfg, &err), 0);
    buf_fini(&text);
    return cfg;
}

/* The founders are at a, b and c. */
static bool displaces(const struct node_change *changes, unsigned n, const char *hosts,
                      const char *more, enum former_addresses former)
{
    struct config *founders = file_of("abc", ""), *file = file_of(hosts, more);
    struct layout_change change = {.cluster = 0x51, .nodes = changes, .n_nodes = n};
    struct layout *l;
    bool result;

    assert_int_equal(layout_begin(founders->layout, &change, &l, NULL), 0);
    result = config_displaces(file, l, former);
    layout_free(l);
    config_free(file);
    config_free(founders);
    return result;
}

static void it_takes_most_addresses(void **state)
{
    const struct node_change zone = {NODE_UPDATE, "n0", .zone = "east"};

    (void)state;
    assert_false(displaces(&zone, 1, "abc", CLUSTER_ID, FORMER_DIFFER));
    assert_false(displaces(&zone, 1, "xbc", CLUSTER_ID, FORMER_DIFFER));
    assert_false(displaces(&zone, 1, "abcxyzw", CLUSTER_ID, FORMER_DIFFER));
    assert_true(displaces(&zone, 1, "xyc", CLUSTER_ID, FORMER_AGREE));
    assert_true(displaces(&zone, 1, "bca", CLUSTER_ID, FORMER_AGREE));
    assert_true(displaces(&zone, 1, "x--", CLUSTER_ID, FORMER_AGREE));
}

static void a_file_that_decides_every_address_may_differ_as_behind_nat(void **state)
{
    const struct node_change zone = {NODE_UPDATE, "n0", .zone = "east"};
    const struct node_change added = {NODE_ADD, "n3", .addr = "d:1"};

    (void)state;
    assert_false(displaces(&zone, 1, "xyz", "", FORMER_DIFFER));
    assert_false(displaces(&added, 1, "xyzd", "", FORMER_DIFFER));
    assert_true(displaces(&added, 1, "xyzw", "", FORMER_AGREE));
    assert_true(displaces(&added, 1, "xyz", "", FORMER_AGREE));
}

static void former_addresses_may_be_those_of_a_stale_file(void **state)
{
    const struct node_change moves[] = {{NODE_UPDATE, "n0", .addr = "x:1"},
                                        {NODE_UPDATE, "n1", .addr = "y:1"}};

    (void)state;
    assert_false(displaces(moves, 2, "abc", "", FORMER_AGREE));
    assert_true(displaces(moves, 2, "abc", "", FORMER_DIFFER));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(it_takes_most_addresses),
        cmocka_unit_test(a_file_that_decides_every_address_may_differ_as_behind_nat),
        cmocka_unit_test(former_addresses_may_be_those_of_a_stale_file),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
