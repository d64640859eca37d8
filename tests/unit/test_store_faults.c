/*
 * test_store_faults.c - the store on a disk whose calls fail or take long, as each test wants: no
 * data is lost, and no file is left behind.
 *
 * This program runs itself once more, with the shim (disk_shim.c) preloaded.
 */
/* Needs real time: the database has timers of its own. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <libgen.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "common/base/limits.h"
#include "node/store/disk/store_open.h"
#include "node/store/store.h"
#include "tests/lib/stores/exec_self.h"
#include "tests/lib/stores/store_blocks.h"
#include "tests/lib/stores/stores.h"

#define LARGE (INLINE_VALUE_MAX + 1000u) /* a value that is a file */
#define LIMIT_MS 30000                   /* for what should happen soon */
#define RECOVERS_MS 1000                 /* by then the database has recovered, if there is room */
#define REFUSED_MS 300                   /* by then a write that is refused at once has returned */

struct fixture {
    enum store_fsync mode;
    struct store *s;
};

/* --- fixture --------------------------------------------------------------------------- */

static const char *path_of(const char *name)
{
    static char path[4][200];
    static unsigned n;
    char *out = path[n++ % 4];

    (void)snprintf(out, sizeof(path[0]), "%s/%s", getenv("DISK_DIR"), name);
    return out;
}

static void open_at(struct fixture *f, const char *name)
{
    bool fresh, distrusted;
    struct err err;

    if (store_rocksdb_open(path_of(name), "node-1", f->mode, &f->s, &fresh, &distrusted, &err) < 0)
        fail_msg("%s", err.msg);
    assert_int_equal(sweep_store(f->s), 0);
}

static int setup_mode(void **state, enum store_fsync mode)
{
    struct fixture *f = calloc(1, sizeof(*f));

    assert_non_null(f);
    f->mode = mode;
    open_at(f, "data");
    *state = f;
    return 0;
}

static int setup(void **state)
{
    return setup_mode(state, STORE_FSYNC_ALWAYS);
}

static int setup_everysec(void **state)
{
    return setup_mode(state, STORE_FSYNC_EVERYSEC);
}

static void no_fault(void)
{
    (void)unlink(getenv("DISK_FAULT"));
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    no_fault();
    close_store(&f->s);
    remove_tree(path_of("data"));
    remove_tree(path_of("crashed"));
    remove_tree(path_of("crashed-later"));
    free(f);
    return 0;
}

/* --- helpers --------------------------------------------------------------------------- */

/* Replaces the list of faults in one step, because the shim reads it at every call. */
static void fault(const char *lines)
{
    char fresh[200];
    FILE *out;

    (void)snprintf(fresh, sizeof(fresh), "%s.new", getenv("DISK_FAULT"));
    out = fopen(fresh, "w");
    assert_non_null(out);
    assert_true(fputs(lines, out) >= 0);
    assert_int_equal(fclose(out), 0);
    assert_int_equal(rename(fresh, getenv("DISK_FAULT")), 0);
}

static char newest_log[40];

static int find_log(const char *path, const struct stat *st, int type, struct FTW *ftw)
{
    const char *name = path + ftw->base;

    (void)st;
    if (type == FTW_F && strstr(name, ".log") != NULL && strcmp(name, newest_log) > 0)
        (void)snprintf(newest_log, sizeof(newest_log), "%s", name);
    return 0;
}

/* The disk is full for the database: it can neither sync its log nor write a table. */
static void fill_under_log(void)
{
    char lines[120];

    newest_log[0] = '\0';
    (void)nftw(path_of("data/db"), find_log, 16, FTW_PHYS);
    (void)snprintf(lines, sizeof(lines), "sync %s 28\ncreate .sst 28\n", newest_log);
    fault(lines);
}

/* Copies the directory as it would be left if the process were killed now. */
static void crash_to(const char *from, const char *to)
{
    int status;
    pid_t pid = fork();

    assert_true(pid >= 0);
    if (pid == 0) {
        (void)unsetenv("LD_PRELOAD");
        (void)execlp("cp", "cp", "-a", path_of(from), path_of(to), (char *)NULL);
        _exit(127);
    }
    assert_int_equal(waitpid(pid, &status, 0), pid);
    assert_int_equal(status, 0);
}

/* Puts a value of LARGE bytes, all of them c. */
static int put_large(struct fixture *f, const char *key, const char *record, char c)
{
    static char bytes[LARGE];

    memset(bytes, c, LARGE);
    return put_file(f->s, span_str(key), span_str(record), span_of(bytes, LARGE));
}

static int put_none(struct fixture *f, const char *key)
{
    return f->s->ops->put(f->s, span_str(key), span_str("gone"), (struct span){0}, NULL, false);
}

/* Returns the byte that a key's large value consists of. */
static char get_large(struct fixture *f, const char *key)
{
    struct store_item item = STORE_ITEM_NONE;
    char bytes[LARGE];

    assert_int_equal(f->s->ops->get(f->s, span_str(key), true, &item), 0);
    assert_non_null(item.large);
    assert_int_equal(item.large->size, LARGE);
    assert_int_equal(item.large->ops->read(item.large, bytes, LARGE, 0), 0);
    store_item_fini(&item);
    for (size_t i = 1; i < LARGE; i++)
        assert_int_equal(bytes[i], bytes[0]);
    return bytes[0];
}

static unsigned n_files;

static int count_one(const char *path, const struct stat *st, int type, struct FTW *ftw)
{
    (void)path;
    (void)st;
    (void)ftw;
    n_files += type == FTW_F;
    return 0;
}

static unsigned n_value_files(void)
{
    n_files = 0;
    (void)nftw(path_of("data/values"), count_one, 16, FTW_PHYS);
    return n_files;
}

static void assert_files_soon(unsigned n)
{
    AWAIT(n_value_files() == n);
    assert_int_equal(n_value_files(), n);
}

static void assert_works_soon(struct fixture *f)
{
    AWAIT(f->s->ops->probe(f->s) >= 0);
    assert_int_equal(f->s->ops->probe(f->s), 0);
}

/* --- claims ---------------------------------------------------------------------------- */

/* A full disk needs the space of deleted values. */
static void deleted_values_are_removed_although_a_sync_met_the_full_disk(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(put_large(f, "a", "r", 'a'), 0);
    fill_under_log();
    assert_int_equal(put_none(f, "a"), 0);
    /* Once the sync has failed, no write is acknowledged any more. */
    AWAIT(put_none(f, "b") != 0);
    assert_int_equal(put_none(f, "b"), -ENOSPC);
    assert_int_equal(n_value_files(), 1);
    no_fault();
    assert_files_soon(0);
}

/* Removing a gigabyte takes half a second, and other calls wait for the key's lock. */
static void no_call_waits_until_a_replaced_value_is_removed(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(put_large(f, "a", "r", 'a'), 0);
    assert_int_equal(put_large(f, "b", "r", 'b'), 0);
    fault("unlink values -1\n");
    assert_int_equal(put_none(f, "a"), 0);
    assert_int_equal(f->s->ops->drop(f->s, span_str("b")), 0);
    assert_int_equal(n_value_files(), 2);
    no_fault();
    assert_files_soon(0);
}

struct writer {
    struct fixture *f;
    atomic_bool done;
    int err;
};

static void *write_large(void *arg)
{
    struct writer *w = arg;

    w->err = put_large(w->f, "b", "r", 'b');
    atomic_store(&w->done, true);
    return NULL;
}

/* A delete is answered before its file is removed, so a new value may have to wait for the room. */
static void a_large_value_gets_the_room_of_one_that_was_just_deleted(void **state)
{
    struct fixture *f = *state;
    struct writer w = {.f = f};
    uint64_t end_ms = now_ms() + REFUSED_MS;
    pthread_t thread;

    assert_int_equal(put_large(f, "a", "r", 'a'), 0);
    fault("unlink values -1\nroom reserve 28\n");
    assert_int_equal(f->s->ops->drop(f->s, span_str("a")), 0);
    assert_int_equal(pthread_create(&thread, NULL, write_large, &w), 0);
    while (!atomic_load(&w.done) && now_ms() < end_ms)
        (void)poll(NULL, 0, 10);
    no_fault();
    pthread_join(thread, NULL);
    assert_int_equal(w.err, 0);
    assert_int_equal(get_large(f, "b"), 'b');
}

/*
 * The log may have the whole record, and a start after a crash would read it. The store is reopened
 * first: with hardly anything in memory, the database does not begin a new log.
 */
static void a_values_file_stays_while_its_record_may_still_count(void **state)
{
    struct fixture *f = *state;
    char found;

    assert_int_equal(put_large(f, "a", "r1", '1'), 0);
    close_store(&f->s);
    open_at(f, "data");
    fill_under_log();
    assert_int_equal(put_large(f, "a", "r2", '2'), -ENOSPC);
    crash_to("data", "crashed");
    no_fault();
    assert_works_soon(f);
    assert_int_equal(get_large(f, "a"), '1');
    assert_files_soon(1);
    crash_to("data", "crashed-later");
    close_store(&f->s);
    open_at(f, "crashed");
    found = get_large(f, "a");
    assert_true(found == '1' || found == '2');
    close_store(&f->s);
    open_at(f, "crashed-later");
    assert_int_equal(get_large(f, "a"), '1');
}

static void await_new_log(void)
{
    uint64_t end_ms = now_ms() + LIMIT_MS;
    char before[sizeof(newest_log)];

    memcpy(before, newest_log, sizeof(before));
    while (strcmp(newest_log, before) == 0 && now_ms() < end_ms) {
        (void)poll(NULL, 0, 1);
        (void)nftw(path_of("data/db"), find_log, 16, FTW_PHYS);
    }
    assert_string_not_equal(newest_log, before);
}

/* The log can take no more, but there is room for tables. */
static void fail_log(void)
{
    char lines[120];

    (void)snprintf(lines, sizeof(lines), "write %s 28\n", newest_log);
    fault(lines);
}

/*
 * By then the database has recovered by itself, and has nothing in memory. At a second write to the
 * log that failed, it would end the process.
 */
static void the_first_write_after_a_full_disk_may_meet_it_again(void **state)
{
    struct fixture *f = *state;
    uint64_t end_ms;

    newest_log[0] = '\0';
    await_new_log();
    fail_log();
    assert_int_equal(put_none(f, "a"), -ENOSPC);
    await_new_log();
    fail_log();
    end_ms = now_ms() + RECOVERS_MS;
    while (now_ms() < end_ms) {
        assert_int_equal(put_none(f, "a"), -ENOSPC);
        (void)poll(NULL, 0, 20);
    }
    no_fault();
    for (unsigned i = 0; i < 10 && !f->s->ops->stuck(f->s); i++) {
        assert_int_equal(f->s->ops->probe(f->s), -ENOSPC);
        f->s->ops->tend(f->s);
    }
    assert_true(f->s->ops->stuck(f->s)); /* so the node opens it anew */
    close_store(&f->s);
    open_at(f, "data");
    assert_int_equal(put_none(f, "a"), 0);
}

static uint64_t n_bytes(struct fixture *f)
{
    struct store_stats stats;

    assert_int_equal(f->s->ops->stats(f->s, &stats), 0);
    return stats.n_bytes;
}

static void the_size_counts_large_values_although_a_directory_cannot_be_read(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(put_large(f, "a", "r", 'a'), 0);
    assert_int_equal(put_large(f, "b", "r", 'b'), 0);
    close_store(&f->s);
    assert_int_equal(unlink(path_of("data/swept")), 0);
    fault("open values/00 13\n"); /* the first directory, with one of the two at most */
    open_at(f, "data");
    no_fault();
    assert_true(n_bytes(f) >= LARGE);
    assert_int_equal(put_none(f, "a"), 0);
    assert_int_equal(put_none(f, "b"), 0);
    assert_files_soon(0);
    assert_true(n_bytes(f) < 100 * LARGE);
}

static void a_failed_put_of_blocks_leaves_all_or_none_and_no_orphan(void **state)
{
    static const struct {
        const char *fault;
        int err;
        bool passes; /* the store works again without being reopened */
    } cases[] = {
        {"room reserve 28", -ENOSPC, true},  {"create values 24", -EMFILE, true},
        {"open values 24", -EMFILE, true},   {"write values 28", -ENOSPC, true},
        {"write values 122", -ENOSPC, true}, {"sync values 28", -ENOSPC, true},
        {"write values 5", -EIO, false},     {"sync values 5", -EIO, false},
        {"write .log 5", -EIO, false},       {"sync .log 5", -EIO, false},
    };
    struct fixture *f = *state;
    unsigned n_stored = 0;

    for (unsigned i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct sample *b = sample_new(i, SAMPLE_PACKED);
        struct sample_found found;

        fault(cases[i].fault);
        assert_int_equal(sample_put(f->s, b, true), cases[i].err);
        no_fault();
        assert_int_equal(f->s->ops->probe(f->s), cases[i].passes ? 0 : -EIO);
        if (!cases[i].passes) {
            close_store(&f->s);
            open_at(f, "data");
        }
        found = sample_read(f->s, b);
        assert_true(found.intact == b->n || found.absent == b->n);
        n_stored += found.intact > 0;
        assert_int_equal(n_value_files(), n_stored);
        free(b);
    }
}

static void a_bad_sector_in_a_pack_is_damage_but_a_shortage_is_not(void **state)
{
    struct fixture *f = *state;
    struct sample *b = sample_new(1, SAMPLE_PACKED);
    uint8_t bytes[BLOCK_LEN_MAX];
    int len;

    assert_int_equal(sample_put(f->s, b, true), 0);
    fault("open values 24");
    assert_int_equal(f->s->ops->blocks_get(f->s, b->refs, 1, bytes, &len), -EMFILE);
    fault("read values 5");
    assert_int_equal(sample_read(f->s, b).damaged, b->n - 1);
    no_fault();
    assert_int_equal(sample_read(f->s, b).intact, b->n);
    free(b);
}

static void blocks_are_dropped_and_reclaimed_on_a_full_disk(void **state)
{
    struct fixture *f = *state;
    struct sample *b = sample_new(1, SAMPLE_PACKED);

    assert_int_equal(sample_put(f->s, b, true), 0);
    fault("room reserve 28");
    assert_int_equal(f->s->ops->blocks_put(f->s, b->blocks, 1, false), -ENOSPC);
    assert_int_equal(f->s->ops->blocks_drop(f->s, b->refs, b->n), 0);
    assert_int_equal(compact_blocks(f->s), 0);
    assert_int_equal(n_value_files(), 0);
    free(b);
}

static void a_pack_stays_until_the_drop_of_its_blocks_is_synced(void **state)
{
    struct fixture *f = *state;
    struct sample *b = sample_new(1, SAMPLE_PACKED);

    assert_int_equal(sample_put(f->s, b, true), 0);
    assert_int_equal(f->s->ops->blocks_drop(f->s, b->refs, b->n), 0);
    fault("sync .log 5");
    assert_int_equal(compact_blocks(f->s), -EIO);
    assert_int_equal(n_value_files(), 1);
    free(b);
}

static void a_small_patch_reaches_the_disk_with_its_record(void **state)
{
    struct fixture *f = *state;
    struct sample *b = sample_new(1, SAMPLE_INLINE);

    fault("write data 5\nsync data 5");
    assert_int_equal(sample_put(f->s, b, false), 0);
    no_fault();
    assert_int_equal(put_none(f, "a"), 0);
    crash_to("data", "crashed");
    close_store(&f->s);
    open_at(f, "crashed");
    assert_int_equal(sample_read(f->s, b).intact, b->n);
    free(b);
}

/* --- the shim -------------------------------------------------------------------------- */

static int run_shimmed(char **argv)
{
    char self[300] = "", shim[320], dir[] = "/tmp/test-store-faults-XXXXXX", faults[60];
    int status = 1;
    pid_t pid;

    if (readlink("/proc/self/exe", self, sizeof(self) - 1) < 0 || mkdtemp(dir) == NULL)
        return 1;
    (void)snprintf(shim, sizeof(shim), "%s/libkvdisk.so", dirname(self));
    (void)snprintf(faults, sizeof(faults), "%s.faults", dir);
    pid = fork();
    if (pid == 0) {
        (void)setenv("LD_PRELOAD", shim, 1);
        (void)setenv("DISK_DIR", dir, 1);
        (void)setenv("DISK_FAULT", faults, 1);
        exec_self((const char *const *)argv + 1);
        _exit(127);
    }
    if (pid > 0)
        (void)waitpid(pid, &status, 0);
    remove_tree(dir);
    (void)unlink(faults);
    return WIFEXITED(status) ? WEXITSTATUS(status) : 1;
}

#define CLAIM(claim) cmocka_unit_test_setup_teardown(claim, setup, teardown)
#define EVERYSEC(claim) cmocka_unit_test_setup_teardown(claim, setup_everysec, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        EVERYSEC(deleted_values_are_removed_although_a_sync_met_the_full_disk),
        CLAIM(no_call_waits_until_a_replaced_value_is_removed),
        CLAIM(a_large_value_gets_the_room_of_one_that_was_just_deleted),
        EVERYSEC(a_large_value_gets_the_room_of_one_that_was_just_deleted),
        CLAIM(a_values_file_stays_while_its_record_may_still_count),
        CLAIM(the_first_write_after_a_full_disk_may_meet_it_again),
        CLAIM(the_size_counts_large_values_although_a_directory_cannot_be_read),
        CLAIM(a_failed_put_of_blocks_leaves_all_or_none_and_no_orphan),
        CLAIM(a_bad_sector_in_a_pack_is_damage_but_a_shortage_is_not),
        CLAIM(blocks_are_dropped_and_reclaimed_on_a_full_disk),
        EVERYSEC(a_pack_stays_until_the_drop_of_its_blocks_is_synced),
        CLAIM(a_small_patch_reaches_the_disk_with_its_record),
    };

    (void)argc;
    if (getenv("DISK_DIR") == NULL)
        return run_shimmed(argv);
    return cmocka_run_group_tests_name("store_faults", tests, NULL, NULL);
}
