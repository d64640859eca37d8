/* test_store_heirs.c - an entry of the trash takes over its file's row, and later gets its own. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <errno.h>
#include <string.h>

#include "common/proto/key_class.h"
#include "common/proto/links.h"
#include "common/proto/removal.h"
#include "node/store/disk/store_disk.h"
#include "node/store/disk/store_open.h"
#include "node/store/feature.h"
#include "tests/lib/stores/stores.h"

#define NAME span_str("d/f")
#define RECORD span_str("r")
#define SUMS span_str("12345678")

static char dir[64];
static struct store *s;
static struct buf keys[3], home;
static uint64_t claimed_size; /* in the heirs' records, by which they are moved */

static void reopen(void)
{
    bool fresh, distrusted;
    struct err err;

    close_store(&s);
    if (store_rocksdb_open(dir, "n", STORE_FSYNC_ALWAYS, &s, &fresh, &distrusted, &err) < 0)
        fail_msg("%s", err.msg);
}

/* The first two are of the name, and the last is of its internal home. */
static struct span entry(unsigned i)
{
    return buf_span(&keys[i]);
}

static int setup(void **state)
{
    (void)state;
    (void)snprintf(dir, sizeof(dir), "/tmp/test-store-heirs-XXXXXX");
    assert_non_null(mkdtemp(dir));
    reopen();
    claimed_size = 1000;
    for (unsigned i = 0; i < 3; i++)
        key_of_trash(&keys[i], (struct trash_place){NAME, i == 2 ? 7 : 0, stamp_make(i + 1, 0)});
    link_internal_key(&home, 7, NAME);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    close_store(&s);
    remove_tree(dir);
    for (unsigned i = 0; i < 3; i++)
        buf_fini(&keys[i]);
    buf_fini(&home);
    return 0;
}

/* Until the store is reopened, no value is moved. */
static void stop_copying(void)
{
    heirs_cancel(disk_of(s)->heirs);
}

static void put(struct span key, const char *value)
{
    assert_int_equal(put_bytes(s, key, RECORD, span_str(value)), 0);
}

/* Returns the heir's error. */
static int replace(struct span key, const char *value, struct span heir_key)
{
    struct store_put heir = {.key = heir_key};
    struct store_put p = {key, RECORD, span_str(value), .heir = &heir};
    struct buf record = {0};

    record_encode(&record, heir_key,
                  &(struct record){.version = {.counter = 1, .proposer = 1},
                                   .size = claimed_size,
                                   .sums = SUMS});
    heir.record = buf_span(&record);
    assert_int_equal(feature_use(s, FEATURE_TRASH), 0);
    store_put_many(s, (struct store_put *[]){&p}, 1);
    assert_int_equal(p.err, 0);
    buf_fini(&record);
    return heir.err;
}

static void assert_value(struct span key, const char *value)
{
    struct store_item item = STORE_ITEM_NONE, viewed = STORE_ITEM_NONE;
    struct store_iter *view;

    assert_int_equal(s->ops->get(s, key, true, &item), 0);
    assert_true(item.record.len > 0);
    assert_true(span_eq(value_span(item.value), span_str(value)));
    assert_int_equal(s->ops->view_new(s, &view), 0);
    assert_int_equal(s->ops->view_get(s, view, key, &viewed), 0);
    assert_true(span_eq(value_span(viewed.value), span_str(value)));
    s->ops->iter_free(view);
    store_item_fini(&viewed);
    store_item_fini(&item);
}

/* Counts the rows of values that begin with the prefix. */
static unsigned n_rows(struct span prefix)
{
    struct rocks_iter *it = rocks_iter_new(disk_of(s)->rocks, ROCKS_DATA);
    unsigned n = 0;

    for (rocks_iter_seek(it, (struct span){0}); rocks_iter_valid(it); rocks_iter_next(it))
        n += span_has_prefix(rocks_iter_key(it), prefix);
    rocks_iter_free(it);
    return n;
}

static unsigned n_rows_of_entries(void)
{
    return n_rows(key_rules(KEY_TRASH)->prefix);
}

/* The first value is from before the trash, so its row has no number. */
static void make_heirs(void)
{
    put(NAME, "first");
    assert_int_equal(replace(NAME, "second", entry(0)), 0);
    assert_int_equal(replace(NAME, "", entry(1)), 0);
    put(buf_span(&home), "linked");
    assert_int_equal(replace(buf_span(&home), "", entry(2)), 0);
}

static void assert_heirs(void)
{
    assert_value(entry(0), "first");
    assert_value(entry(1), "second");
    assert_value(entry(2), "linked");
}

static void an_heir_keeps_its_value_whatever_the_key_gets(void **state)
{
    (void)state;
    stop_copying();
    make_heirs();
    assert_int_equal(n_rows_of_entries(), 0);
    assert_int_equal(s->ops->drop(s, NAME), 0);
    put(NAME, "third");
    put(NAME, "fourth");
    assert_heirs();
    assert_value(NAME, "fourth");
    assert_int_equal(n_rows((struct span){0}), 4);
    assert_int_equal(s->ops->drop(s, NAME), 0);
    assert_heirs();
}

static void an_heir_that_goes_frees_only_its_row(void **state)
{
    (void)state;
    stop_copying();
    make_heirs();
    put(NAME, "third");
    assert_int_equal(store_drop_many(s, (struct span[]){entry(0), entry(2)}, 2), 0);
    put(entry(1), "a better copy");
    assert_value(NAME, "third");
    assert_value(entry(1), "a better copy");
    assert_int_equal(n_rows((struct span){0}), 2);
}

static void there_is_nothing_to_inherit_from_an_empty_key(void **state)
{
    struct store_item item = STORE_ITEM_NONE;

    (void)state;
    assert_int_equal(replace(NAME, "new", entry(0)), -ENOENT);
    assert_value(NAME, "new");
    assert_int_equal(s->ops->get(s, entry(0), true, &item), 0);
    assert_int_equal(item.record.len, 0);
}

static void an_heir_fails_with_its_write(void **state)
{
    static const uint8_t large[INLINE_VALUE_MAX + 1] = {0};
    struct store_put heir = {entry(0), .record = RECORD};
    struct store_put p = {NAME, RECORD, span_of(large, sizeof(large)), .heir = &heir};

    (void)state;
    put(NAME, "first");
    assert_int_equal(feature_use(s, FEATURE_TRASH), 0);
    store_put_many(s, (struct store_put *[]){&p}, 1);
    assert_int_equal(p.err, -EFBIG);
    assert_int_equal(heir.err, -EFBIG);
    assert_value(NAME, "first");
}

static void assert_moved(void)
{
    AWAIT(n_rows_of_entries() == 3);
    assert_int_equal(n_rows_of_entries(), 3);
    assert_int_equal(n_rows((struct span){0}), 3);
    assert_heirs();
}

static void values_move_among_the_entries(void **state)
{
    (void)state;
    make_heirs();
    assert_moved();
}

static void a_tiny_value_stays(void **state)
{
    (void)state;
    put(NAME, "first");
    assert_int_equal(replace(NAME, "second", entry(0)), 0);
    claimed_size = 6;
    assert_int_equal(replace(NAME, "", entry(1)), 0);
    reopen();
    AWAIT(n_rows_of_entries() > 0); /* one batch would have both */
    assert_int_equal(n_rows_of_entries(), 1);
    assert_value(entry(1), "second");
}

static void a_restart_moves_those_that_were_left(void **state)
{
    (void)state;
    stop_copying();
    make_heirs();
    reopen();
    assert_moved();
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(an_heir_keeps_its_value_whatever_the_key_gets),
        TEST(an_heir_that_goes_frees_only_its_row),
        TEST(there_is_nothing_to_inherit_from_an_empty_key),
        TEST(an_heir_fails_with_its_write),
        TEST(values_move_among_the_entries),
        TEST(a_tiny_value_stays),
        TEST(a_restart_moves_those_that_were_left),
    };

    return cmocka_run_group_tests_name("heirs", tests, NULL, NULL);
}
