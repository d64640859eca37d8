/* test_store_large.c - what lets the disk store grow: a late sweep, small reads, an idle disk. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <errno.h>
#include <fcntl.h>
#include <glob.h>
#include <string.h>
#include <unistd.h>

#include "node/store/data_dir.h"
#include "node/store/disk/store_disk.h"
#include "node/store/disk/store_open.h"
#include "tests/lib/stores/store_blocks.h"
#include "tests/lib/stores/stores.h"

#define ORPHAN "values/34/0123456789abcd34"
#define N_ROWS 100000u

static char dir[64];
static struct store *s;
static const uint8_t large[INLINE_VALUE_MAX + 1] = {1};

static void reopen(void)
{
    bool fresh, distrusted;
    struct err err;

    close_store(&s);
    if (store_rocksdb_open(dir, "n", STORE_FSYNC_ALWAYS, &s, &fresh, &distrusted, &err) < 0)
        fail_msg("%s", err.msg);
}

static void put_large(const char *key)
{
    assert_int_equal(put_bytes(s, span_str(key), span_str("r"), span_of(large, sizeof(large))), 0);
}

static void put_pack(unsigned seed)
{
    struct sample *blocks = sample_new(seed, SAMPLE_PACKED);

    assert_int_equal(sample_put(s, blocks, true), 0);
    free(blocks);
}

/* The store has two files, and is the working directory. */
static int setup(void **state)
{
    (void)state;
    (void)snprintf(dir, sizeof(dir), "/tmp/test-store-large-XXXXXX");
    assert_true(mkdtemp(dir) != NULL && chdir(dir) == 0);
    reopen();
    put_large("old");
    put_pack(1);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    close_store(&s);
    remove_tree(dir);
    return 0;
}

static size_t n_files(void)
{
    glob_t found = {0};
    size_t n = glob("values/*/*", 0, NULL, &found) == 0 ? found.gl_pathc : 0;

    globfree(&found);
    return n;
}

static uint64_t files_size(void)
{
    return value_dir_size(disk_of(s)->values);
}

/* Leaves an orphan, and the note of an earlier stop. */
static void crash(void)
{
    reopen();
    assert_int_equal(rename("swept", "earlier"), 0);
    close_store(&s);
    assert_int_equal(rename("earlier", "swept"), 0);
    assert_int_equal(close(creat(ORPHAN, 0600)), 0);
    reopen();
}

static void a_clean_stop_leaves_nothing_to_sweep_or_measure(void **state)
{
    uint64_t size = files_size();

    (void)state;
    reopen();
    assert_int_equal(s->ops->sweep(s, true), 0);
    assert_int_equal(files_size(), size);
}

static void a_sweep_spares_all_that_is_written_meanwhile(void **state)
{
    uint64_t size = files_size();
    struct store_file *unnamed;

    (void)state;
    crash();
    assert_int_equal(s->ops->sweep(s, true), 1);
    reopen(); /* an unfinished sweep begins again */
    assert_int_equal(n_files(), 3);
    put_large("new");
    assert_int_equal(s->ops->sweep(s, true), 1);
    put_pack(1); /* replaces the blocks, whose old pack is the collector's to remove */
    assert_int_equal(s->ops->file_begin(s, sizeof(large), &unnamed), 0);
    assert_int_equal(sweep_store(s), 0);
    assert_int_equal(access(ORPHAN, F_OK), -1);
    assert_int_equal(n_files(), 5);
    assert_int_equal(files_size(), 2 * size);
    s->ops->file_abort(unnamed);
}

static void nothing_is_removed_while_the_store_is_in_doubt(void **state)
{
    (void)state;
    crash();
    assert_int_equal(close(creat("in-doubt", 0600)), 0);
    reopen();
    assert_int_equal(sweep_store(s), -EAGAIN);
    assert_int_equal(store_rocksdb_trust(s), 0);
    assert_int_equal(s->ops->sweep(s, false), -EAGAIN);
    assert_int_equal(n_files(), 3);
    assert_int_equal(sweep_store(s), 0);
    assert_int_equal(n_files(), 2);
}

static void nothing_is_removed_after_an_unreadable_record(void **state)
{
    struct rocks_batch *batch = rocks_batch_new(disk_of(s)->rocks);

    (void)state;
    rocks_batch_put(batch, ROCKS_META, span_str("old"), span_str("?"), (struct span){0});
    assert_int_equal(rocks_write(batch, true), 0);
    rocks_batch_free(batch);
    crash();
    assert_int_equal(sweep_store(s), 0);
    assert_int_equal(n_files(), 3);
}

static uint64_t writes_of_probes(void)
{
    uint64_t before = rocks_sequence(disk_of(s)->rocks);

    for (unsigned i = 0; i < 3; i++)
        assert_int_equal(s->ops->probe(s), 0);
    return rocks_sequence(disk_of(s)->rocks) - before;
}

static void a_disk_that_may_spin_down_is_probed_only_after_a_write(void **state)
{
    (void)state;
    assert_int_equal(writes_of_probes(), 3);
    store_rocksdb_tune(s, 0, true);
    assert_int_equal(writes_of_probes(), 0);
    put_large("new");
    assert_int_equal(writes_of_probes(), 1);
    assert_int_equal(rename("db", "away"), 0);
    assert_int_equal(s->ops->probe(s), -EIO);
}

static uint64_t bytes_read(void)
{
    char text[64] = "";

    if (data_dir_read(AT_FDCWD, "/proc/thread-self/io", text, sizeof(text)) < 0)
        skip();
    return strtoull(text + strlen("rchar:"), NULL, 10);
}

static void a_cache_miss_loads_a_small_part_of_a_table(void **state)
{
    struct rocks *rocks = disk_of(s)->rocks;
    struct rocks_batch *batch = rocks_batch_new(rocks);
    struct rocks_slice row;
    uint32_t key = N_ROWS / 2;
    uint64_t before;

    (void)state;
    for (uint32_t i = 0; i < N_ROWS; i++)
        rocks_batch_put(batch, ROCKS_DATA, span_of(&i, sizeof(i)), span_str("v"), (struct span){0});
    assert_int_equal(rocks_write(batch, true), 0);
    rocks_batch_free(batch);
    assert_int_equal(rocks_compact(rocks, ROCKS_DATA, (struct span){0}, (struct span){0}), 0);
    reopen();
    store_rocksdb_tune(s, 1, false);
    before = bytes_read();
    assert_int_equal(rocks_get(disk_of(s)->rocks, ROCKS_DATA, span_of(&key, sizeof(key)), &row), 0);
    assert_in_range(bytes_read() - before, 4 << 10, 32 << 10); /* the whole filter has 122 KiB */
    rocks_slice_fini(&row);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_clean_stop_leaves_nothing_to_sweep_or_measure),
        TEST(a_sweep_spares_all_that_is_written_meanwhile),
        TEST(nothing_is_removed_while_the_store_is_in_doubt),
        TEST(nothing_is_removed_after_an_unreadable_record),
        TEST(a_disk_that_may_spin_down_is_probed_only_after_a_write),
        TEST(a_cache_miss_loads_a_small_part_of_a_table),
    };

    return cmocka_run_group_tests_name("large store", tests, NULL, NULL);
}
