/* test_dirty.c - dirty ranges against a model, and the costs and limits of write-back. */
#include "tests/lib/testbed/mounts.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <sys/param.h>

#include <cmocka.h>

#include "common/base/hash.h"
#include "common/host/memory.h"
#include "fs/core/core.h"
#include "fs/file/bound.h"
#include "fs/file/internal.h"
#include "fs/vfs/report.h"

#define MIB ((size_t)1 << 20)
#define MODEL_LEN_MAX (2 * MIB)
#define WRITEBACK_TICKS 8
#define WITHHELD_TICKS 40
#define OVERHEAD_MAX (128u << 10) /* on the network: headers, index blocks, a patched block */

static uint8_t noise[2 * MIB];

static void pass_time(struct world *w)
{
    for (int i = 0; i < WRITEBACK_TICKS; i++)
        (void)testbed_run_delayed(w->bed);
}

static struct span stored(struct world *w, const char *key)
{
    struct span value = {0};

    assert_true(testbed_get(w->bed, key, &value));
    return value;
}

static bool holds(struct world *w, const char *text)
{
    return span_eq(stored(w, "f"), span_str(text));
}

static bool reads(struct mounted *m, struct handle *h, uint64_t off, size_t len, struct span want)
{
    struct value v = {0};
    bool same;

    assert_int_equal(fs_read(m->fs, &m->root, h, off, len, &v), 0);
    same = span_eq(value_span(v), want);
    value_fini(&v);
    return same;
}

static int write_noise(struct mounted *m, struct handle *h, uint64_t off, size_t len)
{
    return fs_write(m->fs, &m->root, h, off, span_of(noise, len), false);
}

static uint64_t n_queued(struct mounted *m)
{
    return report_files(m->fs, NULL).n_queued;
}

static void close_in_outage(struct world *w, struct handle *h)
{
    testbed_fail(w->bed, (struct fault){.err = -EHOSTDOWN});
    assert_int_equal(fs_flush(w->a.fs, &w->a.root, h), -EHOSTDOWN);
    assert_int_equal(fs_release(w->a.fs, &w->a.root, h), -EHOSTDOWN);
    testbed_heal(w->bed);
}

/* --- the model --- */

struct model {
    uint64_t random;
    size_t scale; /* bound of offsets and lengths */
    size_t size;
    uint8_t bytes[MODEL_LEN_MAX]; /* zeros beyond size */
};

static size_t pick(struct model *m, size_t bound)
{
    return hash_fmix64(++m->random) % bound;
}

static void change_both(struct mounted *a, struct handle *h, struct model *m)
{
    size_t off = pick(m, m->scale), len = 1 + pick(m, m->scale), what = pick(m, 24);
    struct span data = span_of(noise + pick(m, MIB), len);

    if (what < 2) {
        off = pick(m, 3) == 0 ? 0 : off;
        assert_int_equal(file_truncate(a->fs, &a->root, h->file, off, false), 0);
        memset(m->bytes + off, 0, MAX(m->size, off) - off);
        m->size = off;
        return;
    }
    if (what < 4) {
        assert_int_equal(fs_fallocate(a->fs, &a->root, h, FALLOC_FL_ZERO_RANGE, off, len), 0);
        memset(m->bytes + off, 0, len);
    } else {
        bool append = what < 8 && m->size + len <= MODEL_LEN_MAX;

        assert_int_equal(file_write(a->fs, &a->root, h->file, off, data, append ? h : NULL), 0);
        off = append ? m->size : off;
        memcpy(m->bytes + off, data.data, len);
    }
    m->size = MAX(m->size, off + len);
}

static void maybe_commit(struct world *w, struct handle *h, struct model *m)
{
    size_t what = pick(m, 30);

    if (what == 0) {
        assert_int_equal(fs_fsync(w->a.fs, &w->a.root, h), 0);
        assert_true(span_eq(stored(w, "f"), span_of(m->bytes, m->size)));
    } else if (what < 3) {
        testbed_fail(w->bed,
                     (struct fault){.err = -EHOSTDOWN, .is_applied = what == 1, .once = true});
        assert_int_equal(fs_fsync(w->a.fs, &w->a.root, h), -EHOSTDOWN);
    } else if (what < 6) {
        (void)testbed_run_delayed(w->bed);
    }
}

static void random_changes_and_failed_commits_match_a_byte_array(void **state)
{
    static const size_t scales[] = {4, 40, 5000, 100000, MIB};
    static struct model m;
    struct world *w = *state;

    for (uint64_t seed = 0; seed < 10; seed++) {
        struct handle *h = mounted_create(&w->a, "f", 0644, O_TRUNC, NULL);

        memset(&m, 0, sizeof(m));
        m.random = seed << 32;
        m.scale = scales[seed % 5];
        for (unsigned step = 0; step < 400; step++) {
            size_t off;

            change_both(&w->a, h, &m);
            maybe_commit(w, h, &m);
            off = pick(&m, m.size + 1);
            if (!reads(&w->a, h, off, MODEL_LEN_MAX, span_of(m.bytes + off, m.size - off)))
                fail_msg("seed %u, step %u", (unsigned)seed, step);
        }
        mounted_close(&w->a, h);
        assert_true(span_eq(stored(w, "f"), span_of(m.bytes, m.size)));
    }
}

/* --- two mounts --- */

static void writes_of_two_mounts_to_different_bytes_merge(void **state)
{
    struct world *w = *state;
    struct handle *a, *b;

    mounted_put(&w->a, "f", "..");
    a = mounted_open(&w->a, "f", O_RDWR, NULL);
    b = mounted_open(&w->b, "f", O_RDWR, NULL);
    mounted_write(&w->a, a, 0, "A");
    mounted_write(&w->b, b, 1, "B");
    mounted_close(&w->a, a);
    mounted_close(&w->b, b);
    assert_true(holds(w, "AB"));
}

static void a_reader_follows_an_overwrite(void **state)
{
    struct world *w = *state;
    struct handle *old, *new;
    uint64_t old_id, new_id;

    mounted_put(&w->a, "f", "AAAA");
    old = mounted_open(&w->b, "f", O_RDONLY, &old_id);
    mounted_put(&w->a, "f", "BBBBBB");
    new = mounted_open(&w->b, "f", O_RDONLY, &new_id);
    assert_int_equal(old_id, new_id);
    assert_true(reads(&w->b, new, 0, 9, span_str("BBBBBB")));
    assert_true(reads(&w->b, old, 0, 9, span_str("BBBBBB")));
}

static void full_disks_do_not_keep_a_lock_from_the_reader_of_a_new_file(void **state)
{
    struct world *w = *state;
    struct handle *alone = mounted_create(&w->a, "f", 0644, O_RDWR, NULL);
    struct handle *joined = mounted_create(&w->a, "g", 0644, O_RDWR, NULL);

    mounted_put(&w->b, "g", "theirs");
    mounted_write(&w->a, joined, 0, "T");
    testbed_fail(w->bed, (struct fault){.err = -ENOSPC});
    assert_true(file_doubt(alone->file) && file_doubt(joined->file));
    assert_int_equal(file_catch_up(&w->a.root, alone->file, COMPANION_FILE), 0);
    assert_int_equal(file_catch_up(&w->a.root, joined->file, COMPANION_FILE), 0);
    assert_true(reads(&w->a, joined, 0, 9, span_str("Theirs")));
}

/* --- write-back --- */

static void write_back_stores_an_overwrite_only_after_ten_seconds(void **state)
{
    struct world *w = *state;
    struct handle *h = mounted_create(&w->a, "f", 0644, O_TRUNC, NULL);

    mounted_write(&w->a, h, 0, "old");
    pass_time(w);
    assert_true(holds(w, "old"));
    mounted_write(&w->a, mounted_open(&w->a, "f", O_WRONLY | O_TRUNC, NULL), 0, "new");
    pass_time(w);
    assert_true(holds(w, "old"));
    for (int i = 0; i < WITHHELD_TICKS / WRITEBACK_TICKS - 1; i++)
        pass_time(w);
    assert_true(holds(w, "new"));
    assert_false(testbed_run_delayed(w->bed));
}

static void an_overdue_overwrite_stays_withheld_while_it_lacks_a_write(void **state)
{
    struct world *w = *state;
    struct handle *h;

    mounted_put(&w->a, "f", "old");
    h = mounted_open(&w->a, "f", O_WRONLY | O_TRUNC, NULL);
    mounted_write(&w->a, h, 0, "ne");
    file_note_failed_write(h->file, 3, -EDQUOT);
    for (int i = 0; i < 2 * WITHHELD_TICKS / WRITEBACK_TICKS; i++)
        pass_time(w);
    assert_int_equal(fs_sync(w->a.fs, &w->a.root), 0);
    assert_true(holds(w, "old"));
    mounted_write(&w->a, h, 2, "w");
    pass_time(w);
    assert_true(holds(w, "new"));
}

/* Lets a background commit take 10 s, and returns whether the next one comes without a pause. */
static bool commits_soon_after_long_commit(struct world *w, bool has_outage)
{
    struct handle *h = mounted_create(&w->a, "f", 0644, 0, NULL);

    mounted_write(&w->a, h, 0, "old");
    testbed_hold(w->bed);
    pass_time(w);
    for (unsigned node = 0; has_outage && node < TESTBED_NODES_MAX; node++)
        testbed_set_node(w->bed, node, TESTBED_NODE_DOWN);
    testbed_pass_time(w->bed, 10 * VT_S);
    pass_time(w);
    for (unsigned node = 0; node < TESTBED_NODES_MAX; node++)
        testbed_set_node(w->bed, node, TESTBED_NODE_UP);
    testbed_deliver(w->bed);
    (void)testbed_heal(w->bed);
    mounted_write(&w->a, h, 0, "new");
    pass_time(w);
    return holds(w, "new");
}

static void write_back_pauses_after_a_slow_commit(void **state)
{
    assert_false(commits_soon_after_long_commit(*state, false));
}

static void write_back_does_not_pause_for_the_time_of_an_outage(void **state)
{
    assert_true(commits_soon_after_long_commit(*state, true));
}

static void a_failed_close_is_retried_unless_the_file_was_overwritten(void **state)
{
    static const struct {
        int flags;
        const char *theirs, *result;
    } cases[] = {{O_APPEND, NULL, "old+"}, {0, NULL, "+ld"},    {O_APPEND, "x", "x"},
                 {O_TRUNC, NULL, "+"},     {O_TRUNC, "x", "x"}, {O_TRUNC, "old", "old"}};
    struct world *w = *state;

    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct handle *h;

        mounted_put(&w->b, "f", "old");
        h = mounted_open(&w->a, "f", O_WRONLY | cases[i].flags, NULL);
        mounted_write(&w->a, h, 0, "+");
        close_in_outage(w, h);
        assert_int_equal(n_queued(&w->a), 1);
        if (cases[i].theirs != NULL)
            mounted_put(&w->b, "f", cases[i].theirs);
        pass_time(w);
        assert_true(holds(w, cases[i].result));
        assert_int_equal(n_queued(&w->a), 0);
    }
}

static void the_queue_keeps_all_files_but_deleted_ones(void **state)
{
    struct world *w = *state;
    const unsigned n = 1500;
    char name[16];

    testbed_fail(w->bed, (struct fault){.err = -EHOSTDOWN});
    for (unsigned i = 0; i < n; i++) {
        struct handle *h;

        (void)snprintf(name, sizeof(name), "%u", i);
        h = mounted_create(&w->a, name, 0644, O_TRUNC, NULL);
        assert_int_equal(fs_flush(w->a.fs, &w->a.root, h), -EHOSTDOWN);
        assert_int_equal(fs_release(w->a.fs, &w->a.root, h), -EHOSTDOWN);
    }
    testbed_heal(w->bed);
    assert_int_equal(n_queued(&w->a), n);
    assert_int_equal(fs_unlink(w->a.fs, &w->a.root, 1, "0"), 0);
    pass_time(w);
    assert_int_equal(testbed_n_live(w->bed), n - 1);
}

static void an_overwrite_that_exceeded_the_dirty_limit_in_an_outage_is_not_published(void **state)
{
    struct world *w = *state;
    struct handle *h;

    mounted_put(&w->a, "f", "old");
    h = mounted_open(&w->a, "f", O_WRONLY | O_TRUNC, NULL);
    testbed_fail(w->bed, (struct fault){.err = -EHOSTDOWN});
    for (size_t n = 0; n < DIRTY_FILE_MAX; n += MIB)
        assert_int_equal(write_noise(&w->a, h, 0, MIB), 0);
    assert_int_equal(write_noise(&w->a, h, 0, MIB), -EHOSTDOWN);
    testbed_heal(w->bed);
    assert_int_equal(fs_flush(w->a.fs, &w->a.root, h), -EHOSTDOWN);
    assert_true(holds(w, "old"));
}

/* --- a small machine --- */

static int small_setup(void **state)
{
    memory_budgets_set_total(256 * MIB);
    host_memory_set_limit(0); /* or the heap of earlier tests would fill the node's store */
    return mounts_setup_one_node(state);
}

static int small_teardown(void **state)
{
    memory_budgets_set_total(0);
    return mounts_teardown(state);
}

static void the_timer_stages_the_largest_idle_overwrites_and_publishes_none(void **state)
{
    struct world *w = *state;
    struct handle *h[20];
    char names[20][2] = {{0}};

    for (unsigned i = 0; i < 20; i++) {
        names[i][0] = (char)('a' + i);
        mounted_put(&w->a, names[i], "old");
        h[i] = mounted_open(&w->a, names[i], O_WRONLY | O_TRUNC, NULL);
        assert_int_equal(write_noise(&w->a, h[i], 0, i == 0 ? 100 : MIB), 0);
    }
    pass_time(w);
    assert_int_equal(writeback_level(w->a.fs->writeback, MEMORY_DIRTY), DIRTY_WITHIN_BUDGET);
    assert_int_equal(h[0]->file->wb.memory, 100);
    for (unsigned i = 0; i < 20; i++) {
        assert_true(span_eq(stored(w, names[i]), span_str("old")));
        mounted_close(&w->a, h[i]);
        assert_true(span_eq(stored(w, names[i]), span_of(noise, i == 0 ? 100 : MIB)));
    }
}

static void a_file_takes_as_much_in_an_outage_as_with_ample_memory(void **state)
{
    an_overwrite_that_exceeded_the_dirty_limit_in_an_outage_is_not_published(state);
}

/* Returns the error of the open or write that ends a series of jobs, all of whose closes fail. */
static int run_jobs_in_outage(struct world *w, size_t len, unsigned *n_done)
{
    int err = 0;

    testbed_fail(w->bed, (struct fault){.err = -EHOSTDOWN});
    for (*n_done = 0; err == 0; *n_done += err == 0) {
        struct fs_entry e;
        struct handle *h;
        char name[16];

        assert_in_range(*n_done, 0, 10000);
        (void)snprintf(name, sizeof(name), "%u", *n_done);
        err = fs_create(w->a.fs, &w->a.root, 1, name, 0644, O_WRONLY | O_CREAT, &e, &h);
        if (err < 0)
            break;
        err = len > 0 ? write_noise(&w->a, h, 0, len) : 0;
        assert_int_equal(fs_flush(w->a.fs, &w->a.root, h), -EHOSTDOWN);
        assert_int_equal(fs_release(w->a.fs, &w->a.root, h), -EHOSTDOWN);
    }
    testbed_heal(w->bed);
    return err;
}

static void assert_jobs_are_refused_early(struct world *w, size_t len, unsigned n_min)
{
    unsigned n;

    assert_true(run_jobs_in_outage(w, len, &n) < 0);
    assert_in_range(n, n_min, 2 * n_min);
    while (n_queued(&w->a) > 0)
        pass_time(w);
    assert_int_equal(w->a.fs->losses.n, 0);
    assert_int_equal(testbed_n_live(w->bed), n);
    assert_int_equal(writeback_level(w->a.fs->writeback, MEMORY_DIRTY), DIRTY_WITHIN_BUDGET);
}

static void closed_files_keep_all_that_writes_have_accepted(void **state)
{
    assert_jobs_are_refused_early(*state, MIB, 70);
}

static void empty_closed_files_count_against_the_budget(void **state)
{
    assert_jobs_are_refused_early(*state, 0, 4500);
}

/* --- queued overwrites --- */

static struct handle *overwrite_with(struct world *w, const char *text)
{
    struct handle *h = mounted_open(&w->a, "f", O_WRONLY | O_TRUNC, NULL);

    if (text != NULL)
        mounted_write(&w->a, h, 0, text);
    return h;
}

/* applied: the commit takes effect, but the mount is not told. */
static void fail_fsync(struct world *w, struct handle *h, int err, bool applied)
{
    testbed_fail(w->bed, (struct fault){.err = err, .is_applied = applied});
    assert_int_equal(fs_fsync(w->a.fs, &w->a.root, h), err);
    testbed_heal(w->bed);
}

static void fail_close(struct world *w, struct handle *h, int err, bool applied)
{
    fail_fsync(w, h, err, applied);
    assert_int_equal(fs_release(w->a.fs, &w->a.root, h), err);
}

static void append_on(struct mounted *m, const char *text)
{
    struct handle *h = mounted_open(m, "f", O_WRONLY | O_APPEND, NULL);

    mounted_write(m, h, 0, text);
    mounted_close(m, h);
}

/* Opens the file while the disks are full, so that no commit can help. */
static bool shows_on_full_disks(struct world *w, const char *text)
{
    struct handle *h;
    bool shows;

    testbed_fail(w->bed, (struct fault){.err = -ENOSPC});
    h = mounted_open(&w->a, "f", O_RDONLY, NULL);
    shows = reads(&w->a, h, 0, 100, span_str(text));
    mounted_close(&w->a, h);
    (void)testbed_heal(w->bed);
    return shows;
}

static void an_open_shows_a_kept_append_once_and_those_that_others_have_closed(void **state)
{
    struct world *w = *state;
    struct handle *h;

    mounted_put(&w->a, "f", "0");
    h = mounted_open(&w->a, "f", O_WRONLY | O_APPEND, NULL);
    mounted_write(&w->a, h, 0, "a");
    fail_close(w, h, -ENOSPC, false);
    append_on(&w->b, "b");
    assert_true(shows_on_full_disks(w, "0ba"));
    assert_int_equal(fs_sync(w->a.fs, &w->a.root), 0);
    assert_true(holds(w, "0ba"));

    h = mounted_open(&w->a, "f", O_WRONLY | O_APPEND, NULL);
    mounted_write(&w->a, h, 0, "c");
    fail_fsync(w, h, -EHOSTDOWN, true);
    mounted_write(&w->a, h, 0, "d");
    append_on(&w->b, "e");
    assert_true(shows_on_full_disks(w, "0baced"));
    mounted_close(&w->a, h);
    assert_true(holds(w, "0baced"));
}

/* A node that has restarted responds before a probe has found its store working again. */
static void an_open_shows_kept_data_if_an_outage_ends_on_full_disks(void **state)
{
    struct world *w = *state;
    struct handle *h;
    uint64_t id;

    mounted_put(&w->a, "f", "0");
    h = mounted_open(&w->a, "f", O_WRONLY | O_APPEND, &id);
    mounted_write(&w->a, h, 0, "a");
    close_in_outage(w, h);
    testbed_fail(w->bed, (struct fault){.err = -ENOSPC});
    for (unsigned node = 0; node < TESTBED_NODES_MAX; node++)
        health_store(cluster_health(w->a.cluster), node, clock_now_us(), 0, span_str("memory"),
                     span_str("Input/output error"));
    assert_int_equal(fs_open(w->a.fs, &w->a.root, id, O_RDONLY, &h), 0);
    assert_true(reads(&w->a, h, 0, 100, span_str("0a")));
    mounted_close(&w->a, h);
    assert_true(testbed_heal(w->bed));
}

static void an_open_shows_what_has_overwritten_a_queued_file(void **state)
{
    struct world *w = *state;
    struct handle *h;

    mounted_put(&w->a, "f", "old");
    h = mounted_overwrite(&w->a, "f");
    mounted_write(&w->a, h, 0, "queued");
    fail_close(w, h, -ENOSPC, false);
    mounted_put(&w->b, "f", "newer");
    assert_true(shows_on_full_disks(w, "newer"));
    assert_int_equal(n_queued(&w->a), 0);
}

static void a_reader_gets_its_mounts_appends_at_their_final_offsets(void **state)
{
    struct world *w = *state;
    struct handle *writer, *reader;

    mounted_put(&w->a, "f", "0");
    writer = mounted_open(&w->a, "f", O_WRONLY | O_APPEND, NULL);
    reader = mounted_open(&w->a, "f", O_RDONLY, NULL);
    mounted_write(&w->a, writer, 0, "a");
    assert_true(reads(&w->a, reader, 0, 100, span_str("0a")));
    append_on(&w->b, "b");
    mounted_close(&w->a, writer);
    mounted_close(&w->a, reader);
    assert_true(holds(w, "0ab"));
}

static struct fake_kernel {
    struct mounted *opens_on; /* during the next extension; or NULL */
    struct handle *opened;
    uint64_t size, dropped_from;
    uint8_t last_byte;
    unsigned n_drops, max_threads;
    bool is_served; /* by a thread beyond those */
} kernel;

static void on_drop_pages(void *arg, uint64_t id, uint64_t from)
{
    (void)arg, (void)id;
    kernel.dropped_from = from;
    kernel.n_drops++;
}

static bool on_extend(void *arg, uint64_t id, uint64_t size, uint8_t last_byte)
{
    struct mounted *m = kernel.opens_on;

    (void)arg;
    kernel.size = size;
    kernel.last_byte = last_byte;
    kernel.opens_on = NULL;
    if (m != NULL)
        assert_int_equal(fs_open(m->fs, &m->root, id, O_RDONLY, &kernel.opened), 0);
    return true;
}

static bool on_keep_served(void *arg)
{
    const struct fs *fs = arg;

    return kernel.is_served || fs->n_syncing < kernel.max_threads;
}

/* Returns an appender on mount a of the file "0", of which its kernel has no pages yet. */
static struct handle *append_under_kernel(struct world *w, unsigned max_threads)
{
    struct mounted *m = &w->a;

    mounted_put(&w->b, "f", "0");
    kernel = (struct fake_kernel){.dropped_from = PAGES_NONE, .max_threads = max_threads};
    kernel_set_ops(m->fs->inodes, (struct kernel_ops){.drop_pages = on_drop_pages,
                                                      .extend = on_extend,
                                                      .keep_served = on_keep_served,
                                                      .arg = m->fs});
    m->root.call = CALL_OPEN;
    return mounted_open(m, "f", O_WRONLY | O_APPEND, NULL);
}

static void the_byte_that_extends_the_kernels_file_keeps_its_offset(void **state)
{
    struct world *w = *state;
    struct handle *writer = append_under_kernel(w, 2);
    struct handle *reader = mounted_open(&w->a, "f", O_RDONLY, NULL);

    mounted_write(&w->a, writer, 1, "a");
    append_on(&w->b, "b");
    mounted_close(&w->a, mounted_open(&w->a, "f", O_RDONLY, NULL));
    assert_int_equal(kernel.size, 3);
    append_on(&w->b, "c");
    assert_true(reads(&w->a, reader, 2, 1, span_of(&kernel.last_byte, 1)));
    mounted_close(&w->a, writer);
    mounted_close(&w->a, reader);
}

/* After a reply has raised the size, Linux zeroes what later appends have put into that page. */
static void a_reader_learns_the_size_of_a_direct_append_by_a_notification(void **state)
{
    struct world *w = *state;
    struct handle *writer = append_under_kernel(w, 2);
    struct handle *reader = mounted_open(&w->a, "f", O_RDONLY, NULL);
    uint64_t id = file_inode(reader->file)->id;
    unsigned n_drops;
    struct stat st;

    assert_true(reads(&w->a, reader, 0, 100, span_str("0")));
    mounted_write(&w->a, writer, 1, "ab");
    assert_int_equal(fs_getattr(w->a.fs, &w->a.root, id, NULL, &st), 0);
    assert_true(file_status(writer->file).dirty);
    assert_int_equal(fs_getattr(w->a.fs, &w->a.root, id, reader, &st), 0);
    assert_int_equal(kernel.size, 3);
    assert_int_equal(kernel.last_byte, 'b');
    n_drops = kernel.n_drops;
    assert_int_equal(fs_getattr(w->a.fs, &w->a.root, id, reader, &st), 0);
    assert_int_equal(kernel.n_drops, n_drops);
    mounted_close(&w->a, writer);
    mounted_close(&w->a, reader);
}

static void the_reply_to_a_stat_cannot_raise_a_pending_size(void **state)
{
    struct world *w = *state;
    struct handle *writer = append_under_kernel(w, 2);
    struct handle *reader = mounted_open(&w->a, "f", O_RDONLY, NULL);
    struct attr_change ch = {.set = CHANGE_MODE, .mode = 0600};
    uint64_t id = file_inode(reader->file)->id;
    unsigned n_drops;
    struct stat st;

    assert_true(reads(&w->a, reader, 0, 100, span_str("0")));
    mounted_write(&w->a, writer, 1, "ab");
    n_drops = kernel.n_drops;
    assert_int_equal(fs_getattr(w->a.fs, &w->a.root, id, NULL, &st), 0);
    assert_int_equal(st.st_size, 3);
    assert_int_equal(kernel.n_drops, n_drops + 1);
    assert_true(kernel.dropped_from == PAGES_NONE && file_status(writer->file).dirty);
    inode_change_locally(w->a.fs->inodes, file_inode(reader->file), &ch); /* it must learn that */
    assert_int_equal(fs_getattr(w->a.fs, &w->a.root, id, NULL, &st), 0);
    assert_int_equal(kernel.n_drops, n_drops + 1);
    mounted_close(&w->a, writer);
    mounted_close(&w->a, reader);
}

static void appends_drop_pages_only_after_a_read(void **state)
{
    struct world *w = *state;
    struct handle *writer = append_under_kernel(w, 2);
    struct handle *reader = mounted_open(&w->a, "f", O_RDONLY, NULL);
    uint64_t size = 1;

    for (unsigned round = 0; round < 3; round++) {
        unsigned n_drops = kernel.n_drops;

        assert_true(reads(&w->a, reader, 0, 1, span_str("0")));
        for (unsigned i = 0; i < 100; i++)
            mounted_write(&w->a, writer, size++, "a");
        assert_int_equal(kernel.n_drops, n_drops + 1);
        assert_int_equal(kernel.dropped_from, size - 100);
    }
    mounted_close(&w->a, writer);
    mounted_close(&w->a, reader);
}

static void no_byte_is_stored_over_a_pending_append_that_may_be_mapped(void **state)
{
    struct world *w = *state;
    struct handle *writer = append_under_kernel(w, 2);
    struct handle *mapper = mounted_open(&w->a, "f", O_RDWR, NULL);
    struct stat st;

    mounted_write(&w->a, writer, 1, "ab");
    assert_true(reads(&w->a, mapper, 0, 100, span_str("0ab")));
    kernel.size = 0;
    assert_int_equal(fs_getattr(w->a.fs, &w->a.root, file_inode(mapper->file)->id, mapper, &st), 0);
    assert_int_equal(kernel.size, 0);
    mounted_close(&w->a, writer);
    mounted_close(&w->a, mapper);
}

/* Without a spare thread, a reply tells the size. A mapping can then write the last byte. */
static void a_mapped_last_page_is_written_back_before_a_byte_is_stored_in_it(void **state)
{
    struct world *w = *state;
    struct handle *writer = append_under_kernel(w, 1);
    struct handle *mapper = mounted_open(&w->a, "f", O_RDWR, NULL);
    uint64_t id = file_inode(mapper->file)->id;
    struct stat st;

    append_on(&w->b, "b");
    assert_int_equal(fs_getattr(w->a.fs, &w->a.root, id, NULL, &st), 0);
    assert_int_equal(st.st_size, 2);
    assert_true(reads(&w->a, mapper, 0, 100, span_str("0b")));
    kernel.is_served = true;
    assert_int_equal(fs_getattr(w->a.fs, &w->a.root, id, NULL, &st), 0);
    assert_int_equal(kernel.size, 2);
    assert_true(kernel.dropped_from <= 1);
    mounted_close(&w->a, writer);
    mounted_close(&w->a, mapper);
}

/* Linux would otherwise cache the reply to a GETATTR that the fallocate has overtaken. */
static void a_fallocate_that_keeps_the_size_outdates_earlier_attributes(void **state)
{
    struct world *w = *state;
    struct handle *writer = append_under_kernel(w, 2);
    unsigned n_drops = kernel.n_drops;

    w->a.fs->policy.defers_changes = true;
    assert_int_equal(fs_fallocate(w->a.fs, &w->a.root, writer, FALLOC_FL_KEEP_SIZE, 5, 5), 0);
    w->a.fs->policy.defers_changes = false;
    assert_int_equal(kernel.n_drops, n_drops + 1);
    assert_true(kernel.dropped_from == PAGES_NONE);
    mounted_close(&w->a, writer);
}

/* With a third thread, that open would wait for the end of the sync instead. */
static void an_open_does_not_trust_pages_that_are_getting_a_false_last_byte(void **state)
{
    struct world *w = *state;
    struct handle *writer = append_under_kernel(w, 2);

    append_on(&w->b, "b");
    kernel.opens_on = &w->a;
    mounted_close(&w->a, mounted_open(&w->a, "f", O_WRONLY | O_APPEND, NULL));
    assert_non_null(kernel.opened);
    assert_int_equal(kernel.opened->page_use, PAGES_DROP);
    mounted_close(&w->a, kernel.opened);
    mounted_close(&w->a, writer);
}

static void the_last_thread_drops_pages_if_another_can_take_its_place(void **state)
{
    struct world *w = *state;
    struct handle *writer = append_under_kernel(w, 1);
    struct handle *reader = mounted_open(&w->a, "f", O_RDONLY, NULL);

    assert_true(reads(&w->a, reader, 0, 100, span_str("0")));
    kernel.is_served = true;
    mounted_write(&w->a, writer, 1, "a");
    assert_true(kernel.dropped_from <= 1);
    mounted_close(&w->a, writer);
    mounted_close(&w->a, reader);
}

/* The kernel would ignore the reply after a sync, and lseek(SEEK_END) would use its old size. */
static void the_reply_with_a_lower_size_needs_no_sync_once_the_mount_has_followed(void **state)
{
    struct world *w = *state;
    struct handle *writer = append_under_kernel(w, 2);
    struct inode *in = file_inode(writer->file);
    struct stat st;

    mounted_put(&w->b, "f", "");
    cache_on_live(w->a.fs->inodes, true);
    assert_true(file_follow(w->a.fs, &w->a.root, writer->file));
    kernel.n_drops = 0;
    assert_int_equal(fs_getattr(w->a.fs, &w->a.root, in->id, writer, &st), 0);
    assert_int_equal(st.st_size, 0);
    assert_int_equal(kernel.n_drops, 0);
    kernel_extended(w->a.fs->inodes, in, 19); /* as after an append at the kernel's old size */
    assert_int_equal(fs_getattr(w->a.fs, &w->a.root, in->id, writer, &st), 0);
    assert_int_equal(kernel.n_drops, 0);
    mounted_close(&w->a, writer);
}

static void a_failed_truncation_leaves_the_kernel_its_size(void **state)
{
    struct world *w = *state;
    struct handle *writer = append_under_kernel(w, 2);
    struct inode *in = file_inode(writer->file);
    struct stat st;

    testbed_fail(w->bed, (struct fault){.err = -ENOSPC});
    assert_int_equal(
        fs_setattr(w->a.fs, &w->a.root, in->id, NULL, &(struct attr_change){0}, 100, &st), -ENOSPC);
    testbed_heal(w->bed);
    assert_int_equal(kernel_state(w->a.fs->inodes, in).size_min, 1);
    (void)fs_release(w->a.fs, &w->a.root, writer);
}

/* Writes in an outage until the file may take no more memory. */
static void fail_write(struct world *w, struct handle *h)
{
    for (size_t n = 0; n <= DIRTY_FILE_MAX; n += MIB) {
        int err;

        testbed_fail(w->bed, (struct fault){.err = -EHOSTDOWN});
        err = write_noise(&w->a, h, 0, MIB);
        testbed_heal(w->bed);
        if (err == -EHOSTDOWN)
            return;
    }
    fail();
}

static void assert_settles(struct world *w, const char *text, uint64_t n_discards)
{
    for (int i = 0; i < 10 && n_queued(&w->a) > 0; i++)
        pass_time(w);
    assert_int_equal(n_queued(&w->a), 0);
    assert_true(holds(w, text));
    assert_int_equal(w->a.fs->losses.n, n_discards);
}

static void an_overwrite_is_queued_after_any_refusal_and_shows_on_its_mount(void **state)
{
    static const int errors[] = {-ENOSPC, -EACCES};
    struct world *w = *state;

    for (size_t i = 0; i < sizeof(errors) / sizeof(errors[0]); i++) {
        struct handle *reader;

        mounted_put(&w->b, "f", "the old");
        fail_close(w, overwrite_with(w, "new"), errors[i], false);
        reader = mounted_open(&w->a, "f", O_RDONLY, NULL);
        assert_true(reads(&w->a, reader, 0, 100, span_str("new")));
        mounted_close(&w->a, reader);
        assert_true(holds(w, "the old"));
        assert_settles(w, "new", 0);
    }
}

/* The mount checks quotas when it takes a write. */
static void a_full_quota_does_not_refuse_a_commit(void **state)
{
    struct world *w = *state;
    struct handle *h;

    mounted_put(&w->b, "f", "old");
    h = overwrite_with(w, "longer");
    testbed_fail(w->bed, (struct fault){.err = -EDQUOT});
    mounted_close(&w->a, h);
    assert_int_equal(fs_mkdir(w->a.fs, &w->a.root, 1, "d", 0755, &(struct fs_entry){0}), -EDQUOT);
    testbed_heal(w->bed);
    assert_settles(w, "longer", 0);
}

static void a_truncating_open_without_writes_is_queued(void **state)
{
    struct world *w = *state;

    mounted_put(&w->b, "f", "old");
    fail_close(w, overwrite_with(w, NULL), -EHOSTDOWN, false);
    assert_settles(w, "", 0);
}

static void a_failed_truncate_is_not_queued(void **state)
{
    struct world *w = *state;

    for (unsigned i = 0; i < 4; i++) {
        bool after_queued = i >= 2;
        struct handle *h;

        mounted_put(&w->b, "f", "old");
        if (after_queued)
            fail_close(w, overwrite_with(w, "new"), -EACCES, false);
        h = mounted_open(&w->a, "f", O_WRONLY, NULL);
        assert_int_equal(file_truncate(w->a.fs, &w->a.root, h->file, i % 2, true), 0);
        fail_close(w, h, -EHOSTDOWN, false);
        assert_settles(w, after_queued ? "new" : "old", i + 1);
    }
}

static void a_write_that_fails_after_a_failed_flush_leaves_the_old_contents(void **state)
{
    struct world *w = *state;
    struct handle *h;

    mounted_put(&w->b, "f", "old");
    h = overwrite_with(w, NULL);
    fail_fsync(w, h, -EHOSTDOWN, false);
    fail_write(w, h);
    close_in_outage(w, h);
    assert_settles(w, "old", 1);
}

static void an_overwrite_that_is_too_large_leaves_the_old_contents(void **state)
{
    struct world *w = *state;
    struct handle *h;

    mounted_put(&w->b, "f", "old");
    h = overwrite_with(w, "new");
    assert_int_equal(write_noise(&w->a, h, MOUNTS_VALUE_MAX, 1), -EFBIG);
    assert_int_equal(fs_release(w->a.fs, &w->a.root, h), -EFBIG);
    assert_settles(w, "old", 1);
}

static void a_copy_whose_source_fails_leaves_the_old_contents(void **state)
{
    struct world *w = *state;
    struct handle *from = mounted_create(&w->b, "source", 0644, 0, NULL), *to;
    uint64_t n;

    assert_int_equal(write_noise(&w->b, from, 0, 2 * MIB), 0);
    mounted_close(&w->b, from);
    mounted_put(&w->b, "f", "old");
    from = mounted_open(&w->a, "source", O_RDONLY, NULL);
    to = overwrite_with(w, NULL);
    testbed_fail(w->bed, (struct fault){.err = -EHOSTDOWN});
    assert_int_equal(fs_copy_range(w->a.fs, &w->a.root, from, 1, to, 0, MIB, &n), -EHOSTDOWN);
    fail_close(w, to, -EHOSTDOWN, false);
    assert_settles(w, "old", 1);
}

static void the_last_of_many_queued_overwrites_wins(void **state)
{
    struct world *w = *state;
    char text[16];

    for (unsigned applied = 0; applied < 20; applied += 3) {
        mounted_put(&w->b, "f", "old");
        for (unsigned i = 0; i < 20; i++) {
            (void)snprintf(text, sizeof(text), "%u", i);
            fail_close(w, overwrite_with(w, text), -EHOSTDOWN, i == applied);
        }
        assert_settles(w, "19", 0);
    }
}

static void a_failed_overwrite_leaves_the_queued_one_before_it(void **state)
{
    struct world *w = *state;

    for (unsigned late_release = 0; late_release < 2; late_release++) {
        struct handle *first, *second;

        mounted_put(&w->b, "f", "old");
        first = overwrite_with(w, "first");
        fail_fsync(w, first, -EHOSTDOWN, false);
        if (!late_release)
            (void)fs_release(w->a.fs, &w->a.root, first);
        second = overwrite_with(w, "second");
        if (late_release)
            (void)fs_release(w->a.fs, &w->a.root, first);
        testbed_fail(w->bed, (struct fault){.err = -EHOSTDOWN});
        pass_time(w);
        fail_write(w, second);
        close_in_outage(w, second);
        assert_settles(w, "first", late_release + 1);
    }
}

static void sync_stores_a_queued_overwrite_and_the_next_unless_that_has_failed(void **state)
{
    struct world *w = *state;
    struct handle *h;

    mounted_put(&w->b, "f", "old");
    close_in_outage(w, overwrite_with(w, "first"));
    h = overwrite_with(w, "second");
    file_note_failed_write(h->file, 7, -EDQUOT);
    assert_int_equal(fs_sync(w->a.fs, &w->a.root), 0);
    assert_true(holds(w, "first"));
    mounted_write(&w->a, h, 6, "!");
    assert_int_equal(fs_sync(w->a.fs, &w->a.root), 0);
    assert_true(holds(w, "second!"));
}

static void queued_data_does_not_block_a_truncation_on_full_disks(void **state)
{
    struct world *w = *state;
    struct handle *h;

    mounted_put(&w->b, "f", "old");
    fail_close(w, overwrite_with(w, "new"), -ENOSPC, false);
    h = overwrite_with(w, NULL);
    testbed_fail(w->bed, (struct fault){.err = -ENOSPC, .once = true});
    assert_int_equal(fs_fsync(w->a.fs, &w->a.root, h), 0);
    assert_true(holds(w, ""));
}

static void the_rest_of_a_queued_overwrite_follows_unless_the_file_was_overwritten(void **state)
{
    struct world *w = *state;

    for (unsigned theirs = 0; theirs < 2; theirs++) {
        struct handle *h;

        mounted_put(&w->b, "f", "old");
        h = overwrite_with(w, NULL);
        fail_fsync(w, h, -EHOSTDOWN, true);
        mounted_write(&w->a, h, 0, "new");
        close_in_outage(w, h);
        if (theirs)
            mounted_put(&w->b, "f", "theirs");
        assert_settles(w, theirs ? "theirs" : "new", theirs);
    }
}

static void the_rest_of_a_queued_overwrite_follows_after_a_touch(void **state)
{
    struct world *w = *state;
    struct attr_change touch = {.set = CHANGE_MTIME, .mtime_ns = 12345};
    struct handle *h;
    struct stat st;
    uint64_t id;

    mounted_put(&w->b, "f", "old");
    h = overwrite_with(w, NULL);
    fail_fsync(w, h, -EHOSTDOWN, true);
    mounted_write(&w->a, h, 0, "new");
    close_in_outage(w, h);
    mounted_close(&w->b, mounted_open(&w->b, "f", O_RDONLY, &id));
    assert_int_equal(fs_setattr(w->b.fs, &w->b.user, id, NULL, &touch, UINT64_MAX, &st), 0);
    assert_settles(w, "new", 0);
}

/* --- times --- */

static int64_t ctime_on(struct mounted *m)
{
    struct fs_entry e;

    assert_int_equal(fs_lookup(m->fs, &m->root, 1, "f", &e), 0);
    return attr_ns_of(e.st.st_ctim);
}

static void a_retried_overwrite_keeps_the_times_of_its_first_commit(void **state)
{
    struct world *w = *state;

    for (int applied = 0; applied < 2; applied++) {
        struct handle *h;
        int64_t idle_until_ns, first_ns;

        mounted_put(&w->b, "f", "old");
        h = overwrite_with(w, "new");
        testbed_pass_time(w->bed, 2 * VT_S);
        idle_until_ns = attr_now_ns();
        fail_fsync(w, h, -EHOSTDOWN, applied);
        first_ns = file_status(h->file).meta.ctime_ns;
        assert_true(first_ns >= idle_until_ns);
        testbed_pass_time(w->bed, 2 * VT_S);
        assert_int_equal(ctime_on(&w->a), first_ns);
        mounted_close(&w->a, h);
        assert_int_equal(ctime_on(&w->b), first_ns);
    }
}

static void a_segment_is_the_whole_calls_that_fit_or_else_one(void **state)
{
    enum { CALL_LEN = 100001, LEN = 4 * CALL_LEN };
    static uint8_t bytes[CALL_LEN];
    struct batch *b = batch_new(BATCH_APPEND, 0);

    (void)state;
    memset(bytes, 'x', sizeof(bytes));
    for (uint64_t at = 0; at < LEN; batch_note_call_end(b))
        for (struct span rest = span_of(bytes, sizeof(bytes)); rest.len > 0;)
            assert_int_equal(batch_write(b, &at, &rest), 0);
    batch_choose_segment(b, 0, CALL_LEN * 5 / 2);
    assert_int_equal(b->segment_end, 2 * CALL_LEN);
    batch_choose_segment(b, 0, 1);
    assert_int_equal(b->segment_end, CALL_LEN);
    batch_choose_segment(b, 0, LEN);
    assert_int_equal(b->segment_end, 0); /* the whole batch */
    batch_free(b);
}

static void each_segment_advances_the_ctime_up_to_that_of_its_batch(void **state)
{
    enum { N_APPENDS = 3 };
    static const int64_t stored_ns = 1000000000, clocks_ns[] = {1, 2000000000};

    (void)state;
    for (unsigned i = 0; i < 2; i++) {
        struct batch *b = batch_new(BATCH_APPEND, 0);
        struct meta m = {.ctime_ns = stored_ns};

        for (unsigned n = 0; n < N_APPENDS; n++) {
            assert_int_equal(batch_put(b, (struct extent){.offset = n * MIB, .length = MIB}), 0);
            batch_count_change(b, clocks_ns[i]);
        }
        b->attrs.ctime_ns = batch_ctime(b, stored_ns, N_APPENDS);
        for (unsigned n = 1; n <= N_APPENDS; n++) {
            int64_t before_ns = m.ctime_ns;

            batch_set_phase(b, BATCH_COMMITTING);
            b->segment_end = n < N_APPENDS ? n * MIB : 0;
            batch_apply_attrs(b, &m);
            assert_true(m.ctime_ns > before_ns);
            if (n < N_APPENDS)
                batch_drop_segment(b);
        }
        assert_int_equal(m.ctime_ns, b->attrs.ctime_ns);
        batch_free(b);
    }
}

/* --- costs --- */

static void each_byte_of_a_large_file_travels_once(void **state)
{
    struct world *w = *state;
    struct mounted *a = &w->a;
    struct handle *h = mounted_create(a, "f", 0644, 0, NULL);
    struct handle *copy = mounted_create(a, "copy", 0644, 0, NULL);
    unsigned n_calls;
    uint64_t n;

    for (size_t i = 0; i < 9; i++)
        assert_int_equal(write_noise(a, h, i * MIB, MIB), 0);
    assert_in_range(testbed_n_sent(w->bed), 8 * MIB, 8 * MIB + OVERHEAD_MAX); /* staged */
    assert_int_equal(fs_rename(a->fs, &a->root, 1, "f", 1, "g", false), 0);
    n_calls = testbed_n_calls(w->bed);
    assert_int_equal(write_noise(a, h, MIB, 10), 0);
    assert_int_equal(fs_fsync(a->fs, &a->root, h), 0);
    assert_int_equal(testbed_n_calls(w->bed), n_calls + 1);
    assert_int_equal(fs_copy_range(a->fs, &a->root, h, 0, copy, 0, 99 * MIB, &n), 0);
    mounted_close(a, copy);
    assert_true(span_eq(stored(w, "copy"), stored(w, "g")));
    assert_in_range(testbed_n_sent(w->bed), 9 * MIB, 9 * MIB + OVERHEAD_MAX);
    for (size_t off = 0; off < 9 * MIB; off += MIB / 8)
        assert_true(reads(a, h, off, MIB / 8, span_of(noise + off % MIB, MIB / 8)));
    assert_in_range(testbed_n_received(w->bed), 9 * MIB, 9 * MIB + OVERHEAD_MAX);
}

/* A long write folds its staged values into one now and then, so that few leases need renewing. */
static void folding_stages_keeps_the_newest_bytes_and_sends_none_again(void **state)
{
    struct world *w = *state;
    struct mounted *a = &w->a;
    struct handle *h = mounted_create(a, "f", 0644, 0, NULL);
    const struct extents *map;
    struct span all;

    for (size_t i = 0; i < 8; i++)
        assert_int_equal(write_noise(a, h, i * MIB, MIB), 0);
    h->file->batches[0]->n_stages = UINT_MAX; /* the next stage folds, without a GiB of writes */
    for (size_t i = 2; i < 6; i++)            /* over a half of each of the two stages */
        assert_int_equal(fs_write(a->fs, &a->root, h, i * MIB, span_of(noise + i, MIB), false), 0);
    map = &h->file->batches[0]->extents;
    for (size_t i = 0; i < map->n; i++)
        assert_ptr_equal(map->at[i].source, map->at[0].source);
    mounted_close(a, h);
    assert_in_range(testbed_n_sent(w->bed), 0, 12 * MIB + OVERHEAD_MAX);
    all = stored(w, "f");
    assert_int_equal(all.len, 8 * MIB);
    for (size_t i = 0; i < 8; i++)
        assert_memory_equal(all.data + i * MIB, noise + (i >= 2 && i < 6 ? i : 0), MIB);
}

static void a_large_flat_file_stays_readable_after_its_unlink(void **state)
{
    struct world *w = *state;
    struct handle *h;

    testbed_plant(w->bed, "f", span_of(noise, sizeof(noise)));
    h = mounted_open(&w->a, "f", O_RDONLY, NULL);
    assert_int_equal(fs_unlink(w->a.fs, &w->a.root, 1, "f"), 0);
    assert_false(testbed_get(w->bed, "f", NULL));
    mounted_put(&w->b, "f", "another file");
    for (size_t off = 0; off < sizeof(noise); off += MIB)
        assert_true(reads(&w->a, h, off, MIB, span_of(noise + off, MIB)));
    mounted_close(&w->a, h);
    assert_true(holds(w, "another file"));
}

static void holes_are_found_before_and_after_the_commit(void **state)
{
    struct mounted *a = &((struct world *)*state)->a;
    struct handle *h = mounted_create(a, "f", 0644, 0, NULL);
    uint64_t at;

    assert_int_equal(write_noise(a, h, MIB, MIB), 0);
    assert_int_equal(fs_fallocate(a->fs, &a->root, h, 0, 0, 3 * MIB), 0);
    for (int i = 0; i < 2; i++) {
        assert_int_equal(fs_lseek(a->fs, &a->root, h, 1, false, &at), 0);
        assert_int_equal(at, MIB);
        assert_int_equal(fs_lseek(a->fs, &a->root, h, at, true, &at), 0);
        assert_int_equal(at, 2 * MIB);
        assert_int_equal(fs_lseek(a->fs, &a->root, h, at, false, &at), -ENXIO);
        assert_int_equal(fs_fsync(a->fs, &a->root, h), 0);
    }
}

/* The first attempt has created the file, although the last one had drafted to join a rival's. */
static void a_superseded_creation_keeps_its_own_inode_number(void **state)
{
    struct mounted *m = &((struct world *)*state)->a;
    struct write_result res = {.rec_is = WRITE_SUPERSEDED, .rec.rec.version.counter = 1};
    struct bound_write w;
    struct meta drafted;
    struct found now;
    uint64_t id;
    struct handle *h = mounted_create(m, "f", 0644, O_RDWR, &id);
    struct inode *in = inode_get(fs_inodes(m->fs), id);

    assert_int_equal(in->state, INODE_NEW);
    assert_int_equal(bound_write_init(&w, m->fs, in, 0, &(struct write_args){0}), 0);
    meta_to_record(&w.file.meta, &res.rec.rec);
    drafted = w.file.meta;
    drafted.ino++;
    assert_int_equal(bound_write_end(&w, &res, &drafted, &now), 0);
    assert_int_equal(now.meta.ino, w.file.meta.ino);
    assert_int_equal(inode_attrs(fs_inodes(m->fs), in).meta.ino, w.file.meta.ino);
    bound_write_fini(&w);
    inode_put(fs_inodes(m->fs), in);
    (void)fs_release(m->fs, &m->root, h);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, mounts_setup, mounts_teardown)
#define ON_ONE_NODE(name)                                                                          \
    cmocka_unit_test_setup_teardown(name, mounts_setup_one_node, mounts_teardown)
#define ON_SMALL_MACHINE(name) cmocka_unit_test_setup_teardown(name, small_setup, small_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        ON_ONE_NODE(random_changes_and_failed_commits_match_a_byte_array),
        TEST(writes_of_two_mounts_to_different_bytes_merge),
        TEST(a_reader_follows_an_overwrite),
        TEST(full_disks_do_not_keep_a_lock_from_the_reader_of_a_new_file),
        TEST(write_back_stores_an_overwrite_only_after_ten_seconds),
        TEST(an_overdue_overwrite_stays_withheld_while_it_lacks_a_write),
        TEST(write_back_pauses_after_a_slow_commit),
        TEST(write_back_does_not_pause_for_the_time_of_an_outage),
        TEST(a_failed_close_is_retried_unless_the_file_was_overwritten),
        ON_ONE_NODE(the_queue_keeps_all_files_but_deleted_ones),
        TEST(an_overwrite_that_exceeded_the_dirty_limit_in_an_outage_is_not_published),
        ON_SMALL_MACHINE(the_timer_stages_the_largest_idle_overwrites_and_publishes_none),
        ON_SMALL_MACHINE(a_file_takes_as_much_in_an_outage_as_with_ample_memory),
        ON_SMALL_MACHINE(closed_files_keep_all_that_writes_have_accepted),
        ON_SMALL_MACHINE(empty_closed_files_count_against_the_budget),
        TEST(an_overwrite_is_queued_after_any_refusal_and_shows_on_its_mount),
        TEST(an_open_shows_a_kept_append_once_and_those_that_others_have_closed),
        TEST(an_open_shows_kept_data_if_an_outage_ends_on_full_disks),
        TEST(an_open_shows_what_has_overwritten_a_queued_file),
        TEST(a_reader_gets_its_mounts_appends_at_their_final_offsets),
        TEST(the_byte_that_extends_the_kernels_file_keeps_its_offset),
        TEST(a_reader_learns_the_size_of_a_direct_append_by_a_notification),
        TEST(the_reply_to_a_stat_cannot_raise_a_pending_size),
        TEST(appends_drop_pages_only_after_a_read),
        TEST(no_byte_is_stored_over_a_pending_append_that_may_be_mapped),
        TEST(a_mapped_last_page_is_written_back_before_a_byte_is_stored_in_it),
        TEST(a_fallocate_that_keeps_the_size_outdates_earlier_attributes),
        TEST(an_open_does_not_trust_pages_that_are_getting_a_false_last_byte),
        TEST(the_last_thread_drops_pages_if_another_can_take_its_place),
        TEST(a_failed_truncation_leaves_the_kernel_its_size),
        TEST(the_reply_with_a_lower_size_needs_no_sync_once_the_mount_has_followed),
        TEST(a_full_quota_does_not_refuse_a_commit),
        TEST(a_truncating_open_without_writes_is_queued),
        TEST(a_failed_truncate_is_not_queued),
        TEST(a_write_that_fails_after_a_failed_flush_leaves_the_old_contents),
        TEST(an_overwrite_that_is_too_large_leaves_the_old_contents),
        TEST(a_copy_whose_source_fails_leaves_the_old_contents),
        TEST(the_last_of_many_queued_overwrites_wins),
        TEST(a_failed_overwrite_leaves_the_queued_one_before_it),
        TEST(sync_stores_a_queued_overwrite_and_the_next_unless_that_has_failed),
        TEST(queued_data_does_not_block_a_truncation_on_full_disks),
        TEST(the_rest_of_a_queued_overwrite_follows_unless_the_file_was_overwritten),
        TEST(the_rest_of_a_queued_overwrite_follows_after_a_touch),
        TEST(a_retried_overwrite_keeps_the_times_of_its_first_commit),
        cmocka_unit_test(a_segment_is_the_whole_calls_that_fit_or_else_one),
        cmocka_unit_test(each_segment_advances_the_ctime_up_to_that_of_its_batch),
        TEST(each_byte_of_a_large_file_travels_once),
        ON_ONE_NODE(folding_stages_keeps_the_newest_bytes_and_sends_none_again),
        TEST(a_large_flat_file_stays_readable_after_its_unlink),
        TEST(holes_are_found_before_and_after_the_commit),
        TEST(a_superseded_creation_keeps_its_own_inode_number),
    };

    for (size_t i = 0; i < sizeof(noise); i++)
        noise[i] = (uint8_t)hash_fmix64(i);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
