/* test_hash_table.c - the hash table against an array, while it grows and shrinks. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/base/hash_table.h"
#include "tests/lib/rng.h"

#define N_ENTRIES 600U
#define N_HASHES 200U

struct entry {
    struct hash_link link;
    unsigned added; /* the step; 0: it is not in the table */
};

static struct entry entries[N_ENTRIES];

static void assert_holds_the_added(struct hash_table *t)
{
    size_t n_added = 0, n_found = 0, n_walked = 0;

    for (unsigned i = 0; i < N_ENTRIES; i++)
        n_added += entries[i].added != 0;
    for (uint64_t hash = 0; hash < N_HASHES; hash++) {
        unsigned newer = UINT32_MAX;

        for (struct hash_link *l = NULL; (l = hash_table_find(t, hash, l)) != NULL; n_found++) {
            const struct entry *e = (const struct entry *)l;

            assert_int_equal((e - entries) % N_HASHES, hash);
            assert_in_range(e->added, 1, newer - 1);
            newer = e->added;
        }
    }
    for (struct hash_link *l = NULL; (l = hash_table_next(t, l)) != NULL; n_walked++)
        assert_int_not_equal(((const struct entry *)l)->added, 0);
    assert_int_equal(n_found, n_added);
    assert_int_equal(n_walked, n_added);
    assert_true(t->buckets == NULL ? n_added <= 8 : n_added <= t->mask + 1);
    assert_true(t->mask / 8 <= n_added);
}

static void entries_are_found_newest_first_at_every_size(void **state)
{
    struct hash_table t = {0};
    struct rng rng = {1};
    unsigned step = 0;

    (void)state;
    for (unsigned phase = 0; phase < 4; phase++) {
        bool fills = phase % 2 == 0;

        while (fills ? t.n < N_ENTRIES : t.n > 0) {
            size_t i = rng_between(&rng, 0, N_ENTRIES - 1);

            if (fills == (entries[i].added != 0))
                continue;
            entries[i].added = fills ? ++step : 0;
            if (fills)
                hash_table_add(&t, &entries[i].link, i % N_HASHES);
            else
                hash_table_remove(&t, &entries[i].link);
            assert_holds_the_added(&t);
        }
    }
    assert_null(t.buckets);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(entries_are_found_newest_first_at_every_size),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
