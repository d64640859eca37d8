/*
 * test_power.c - the power fails at any moment of a store's work: how much of what was acknowledged
 * may be lost with each --fsync mode.
 *
 * This program starts itself once more as the store at work, and a shim records its calls on the
 * disk. From that record it then makes, many times over, the directory that a power loss at some
 * moment may leave, and opens the store there.
 *
 * POWER_CUTS=5000 makes more cuts. A failure names the POWER_SEED that repeats its random choices.
 * POWER_KEEP=1 keeps its directory.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <errno.h>
#include <fcntl.h>
#include <glob.h>
#include <inttypes.h>
#include <libgen.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "common/base/hash.h"
#include "common/base/limits.h"
#include "common/proto/crc.h"
#include "common/proto/record.h"
#include "node/store/data_dir.h"
#include "node/store/disk/store_open.h"
#include "node/store/expiry_row.h"
#include "node/store/store.h"
#include "tests/lib/stores/exec_self.h"
#include "tests/lib/stores/power.h"
#include "tests/lib/stores/store_blocks.h"
#include "tests/lib/stores/small_reserve.h"
#include "tests/lib/stores/stores.h"

#define N_THREADS 2u
#define N_KEYS 6u /* of each thread */
#define N_LIVES 3u
#define LOG_HEADER_LEN 7u
#define LOG_RECORD_LEN 40u
#define SECTOR_LEN 512u
#define EXPIRY_KEY 998u /* acknowledges that the rows of expiries up to this time are dropped */
#define FLOOR_KEY 999u
#define STAGED_KEY 1000u /* plus a key: acknowledges that the blocks of a version are synced */
/* 2.5 seconds of paced writes. A busy machine makes fewer in that time, never more. */
#define EVERYSEC_LOST_MAX (N_THREADS * 625u)

/* One write that was acknowledged, as the worker notes it. */
struct ack {
    uint32_t key, version;
};

struct fixture {
    char top[64], trace[80], cut[80];
    enum store_fsync mode;
    struct power *power;
    uint64_t seed; /* of the cut that is under way, or has failed */
};

static uint64_t now_us(void)
{
    struct timespec ts;

    clock_gettime(CLOCK_MONOTONIC, &ts);
    return (uint64_t)ts.tv_sec * 1000000 + (uint64_t)ts.tv_nsec / 1000;
}

/* --- what is stored -------------------------------------------------------------------- */

static size_t size_of(uint32_t key, uint32_t version)
{
    uint64_t r = hash_fmix64(key * 7919ull + version);

    if (r % 16 == 0)
        return INLINE_VALUE_MAX + 1 + r % 50000;
    return r % 5 == 0 ? 0 : r % (r % 3 == 0 ? 20000 : 300);
}

/* Writes a valid record of a RocksDB log, of LOG_RECORD_LEN bytes. */
static void make_log_record(uint8_t *out)
{
    uint32_t crc;

    memcpy(out + 4, (uint8_t[]){LOG_RECORD_LEN - LOG_HEADER_LEN, 0, 1}, 3);
    crc = (uint32_t)crc_add(CRC_32C, 0, span_of(out + 6, LOG_RECORD_LEN - 6));
    crc = htole32((crc >> 15 | crc << 17) + 0xa282ead8u);
    memcpy(out, &crc, sizeof(crc));
}

/* A third of the values are logs themselves, and a third are mostly zeros. */
static void fill(uint8_t *out, uint32_t key, uint32_t version)
{
    size_t len = size_of(key, version);

    for (size_t i = 0; i < len; i++)
        out[i] = (uint8_t)(hash_fmix64((uint64_t)key << 32 | version) + i * 31);
    for (size_t at = 0; version % 3 == 1 && at + LOG_RECORD_LEN <= len; at += LOG_RECORD_LEN)
        make_log_record(out + at);
    if (version % 3 == 2)
        memset(out + len / 4, 0, len - len / 4);
}

/* The first key of each thread has blocks as well, as a tree does. */
static bool has_blocks(uint32_t key)
{
    return key % N_KEYS == 0;
}

static struct sample *blocks_of(uint32_t key, uint32_t version)
{
    return sample_new(key << 16 | version, version % 3 == 0 ? SAMPLE_PACKED : SAMPLE_INLINE);
}

static int put(struct store *s, uint32_t key, uint32_t version)
{
    static _Thread_local uint8_t bytes[2 * INLINE_VALUE_MAX];
    uint32_t rec[2] = {key, version};
    struct span value = span_of(bytes, size_of(key, version)), k = span_of(&key, sizeof(key));

    fill(bytes, key, version);
    return put_bytes(s, k, span_of(rec, sizeof(rec)), value);
}

/*
 * Returns the stored version; 0: none. -EBADMSG: it is damaged, or a large value is not the one
 * that was written: only its record would show that. A small one is stored together with its
 * record.
 */
static int64_t look(struct store *s, uint32_t key)
{
    static uint8_t want[2 * INLINE_VALUE_MAX], got[2 * INLINE_VALUE_MAX];
    struct store_item item = STORE_ITEM_NONE;
    struct span value;
    uint32_t rec[2];
    int64_t ret = s->ops->get(s, span_of(&key, sizeof(key)), true, &item);

    if (ret < 0 || item.record.len == 0)
        return ret;
    assert_int_equal(item.record.len, sizeof(rec));
    memcpy(rec, item.record.data, sizeof(rec));
    assert_int_equal(rec[0], key);
    value = value_span(item.value);
    if (item.large != NULL) {
        size_t n = item.large->size < sizeof(got) ? (size_t)item.large->size : sizeof(got);

        value = span_of(got, item.large->ops->read(item.large, got, n, 0) < 0 ? 0 : n);
    }
    fill(want, key, rec[1]);
    ret = span_eq(value, span_of(want, size_of(key, rec[1]))) ? (int64_t)rec[1] : -EBADMSG;
    if (ret < 0 && item.large == NULL)
        fail_msg("key %u has version %u, but another value", key, rec[1]);
    store_item_fini(&item);
    return ret;
}

/* --- the store at work, as a program of its own ---------------------------------------- */

#define WORK "--work"

struct worker {
    struct store *store;
    int acks;
    unsigned number, n;
    uint32_t *versions; /* of its keys */
    uint64_t end_us;
};

static void acknowledge(const struct worker *w, uint32_t key, uint32_t version)
{
    struct ack a = {key, version};

    if (write(w->acks, &a, sizeof(a)) != sizeof(a))
        abort();
}

static void stage_blocks(const struct worker *w, uint32_t key, uint32_t version)
{
    struct sample *b = blocks_of(key, version);
    bool sync = version % 2 == 0;

    if (sample_put(w->store, b, sync) < 0)
        abort();
    if (sync)
        acknowledge(w, STAGED_KEY + key, version);
    free(b);
}

/* Drops from the last to the first, in two steps: a pack gets a hole before it is removed. */
static void collect_blocks(const struct worker *w, uint32_t key, uint32_t version)
{
    struct sample *b = blocks_of(key, version);
    unsigned bounds[] = {b->n, b->n / 2, 0};
    struct store *s = w->store;

    for (unsigned i = 1; i < 3; i++) {
        if (s->ops->blocks_drop(s, b->refs + bounds[i], bounds[i - 1] - bounds[i]) < 0)
            abort();
        /* Compaction syncs. If it went on, it would hide whether everysec does. */
        if (w->number == 0 && (w->n > 0 || version < 20) && compact_blocks(s) < 0)
            abort();
    }
    free(b);
}

/* Leaves a stale row in the index of expiries, and drops it. */
static void drop_expiry(const struct worker *w, uint32_t time)
{
    struct record rec = {.version = {1, 1, 0}, .seq = 1, .generation = 1, .expires_ns = time};
    struct buf record = {0}, row = {0};
    struct span key = span_str("expiring");

    record_encode(&record, key, &rec);
    expiry_row_add(&row, time, key);
    if (expiry_of_stored(key, buf_span(&record)) != time ||
        put_bytes(w->store, key, buf_span(&record), (struct span){0}) < 0 ||
        w->store->ops->expiries_drop(w->store, buf_span(&row)) < 0)
        abort();
    acknowledge(w, EXPIRY_KEY, time);
    buf_fini(&record);
    buf_fini(&row);
}

static void *work_thread(void *arg)
{
    struct worker *w = arg;

    for (unsigned i = 0; i < w->n || now_us() < w->end_us; i++) {
        uint32_t k = (uint32_t)(hash_fmix64(i * 31 + w->number) % N_KEYS);
        uint32_t key = w->number * N_KEYS + k, version = ++w->versions[k];

        if (has_blocks(key))
            stage_blocks(w, key, version);
        if (put(w->store, key, version) < 0)
            abort();
        acknowledge(w, key, version);
        if (has_blocks(key))
            collect_blocks(w, key, version - 1);
        if (w->number == 0 && i % (w->n > 0 ? 16 : 400) == 0) {
            uint32_t floor = ++w->versions[N_KEYS];

            if (w->store->ops->state_put(w->store, "floor", span_of(&floor, sizeof(floor))) < 0)
                abort();
            acknowledge(w, FLOOR_KEY, floor);
        }
        if (w->number == 1 && w->n > 0)
            drop_expiry(w, ++w->versions[N_KEYS]);
        if (w->n == 0) { /* it runs for a fixed time, and must not write too much */
            const struct timespec pause = {.tv_nsec = 4000000};

            (void)nanosleep(&pause, NULL);
        }
    }
    return NULL;
}

/* Runs the store N_LIVES times, with n operations in each thread; n = 0: once, for some seconds. */
static int work(const char *top, enum store_fsync mode, unsigned n)
{
    uint32_t versions[N_THREADS][N_KEYS + 1] = {0};
    char dir[80], path[80];
    int acks;

    snprintf(dir, sizeof(dir), "%s/data", top);
    snprintf(path, sizeof(path), "%s/acks", top);
    acks = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    for (unsigned life = 0; life < (n == 0 ? 1 : N_LIVES); life++) {
        struct worker workers[N_THREADS];
        pthread_t threads[N_THREADS];
        bool fresh, distrusted;
        struct store *s;
        struct err err;

        if (store_rocksdb_open(dir, "node-1", mode, &s, &fresh, &distrusted, &err) < 0)
            return 1;
        for (unsigned i = 0; i < N_THREADS; i++) {
            workers[i] =
                (struct worker){s, acks, i, n, versions[i], n == 0 ? now_us() + 3500000 : 0};
            if (pthread_create(&threads[i], NULL, work_thread, &workers[i]) != 0)
                abort();
        }
        for (unsigned i = 0; i < N_THREADS; i++)
            (void)pthread_join(threads[i], NULL);
        if (life + 1 < N_LIVES && n > 0)
            s->ops->close(s);
    }
    return 0; /* the last time, the process ends without closing the store */
}

/* Runs this program in a role, with the shim preloaded. */
static void record(struct fixture *f, const char *role, unsigned n)
{
    char self[300] = "", shim[320], mode[12], count[12];
    int status;
    pid_t pid;

    assert_true(readlink("/proc/self/exe", self, sizeof(self) - 1) > 0);
    snprintf(shim, sizeof(shim), "%s/libkvdisk.so", dirname(self));
    snprintf(mode, sizeof(mode), "%d", (int)f->mode);
    snprintf(count, sizeof(count), "%u", n);
    pid = fork();
    assert_true(pid >= 0);
    if (pid == 0) {
        (void)setenv("LD_PRELOAD", shim, 1);
        (void)setenv("DISK_DIR", f->top, 1);
        (void)setenv("DISK_TRACE", f->trace, 1);
        EXEC_SELF(role, f->top, mode, count);
        _exit(127);
    }
    assert_int_equal(waitpid(pid, &status, 0), pid);
    assert_true(WIFEXITED(status));
    assert_int_equal(WEXITSTATUS(status), 0);
    f->power = power_load(f->trace);
}

static void record_work(struct fixture *f, unsigned n)
{
    record(f, WORK, n);
    assert_true(power_n(f->power) > 200);
}

/* --- fixture --------------------------------------------------------------------------- */

int __wrap_fstatvfs64(int fd, struct statvfs *out)
{
    return fstatvfs_for_small_reserve(fd, out);
}

static int setup(void **state)
{
    struct fixture *f = calloc(1, sizeof(*f));
    const char *in = access("/dev/shm", W_OK) == 0 ? "/dev/shm" : "/tmp";

    assert_non_null(f);
    snprintf(f->top, sizeof(f->top), "%s/test-power-XXXXXX", in);
    assert_non_null(mkdtemp(f->top));
    snprintf(f->trace, sizeof(f->trace), "%s.trace", f->top);
    snprintf(f->cut, sizeof(f->cut), "%s.cut", f->top);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    if (f->seed != 0)
        print_message("repeat this cut with POWER_SEED=%" PRIu64 " POWER_CUTS=1\n", f->seed);
    power_free(f->power);
    remove_tree(f->top);
    if (getenv("POWER_KEEP") == NULL)
        remove_tree(f->cut);
    (void)unlink(f->trace);
    free(f);
    return 0;
}

/* --- after the loss -------------------------------------------------------------------- */

struct after {
    unsigned n_lost, n_damaged, n_set_aside;
    unsigned most_lost; /* by a single cut */
};

/* Returns the newest version of the key that was acknowledged; 0: none. */
static uint32_t newest_ack(const struct ack *acks, size_t n, uint32_t key)
{
    uint32_t version = 0;

    for (size_t i = 0; i < n; i++)
        if (acks[i].key == key && acks[i].version > version)
            version = acks[i].version;
    return version;
}

static void judge(uint32_t key, int64_t found, const struct ack *acks, size_t n,
                  struct after *after)
{
    if (found < 0) {
        after->n_damaged++;
        return;
    }
    if (found > (int64_t)newest_ack(acks, n, key) + 1)
        fail_msg("key %u has version %lld, which was never tried", key, (long long)found);
    for (size_t i = 0; i < n; i++) {
        if (acks[i].key != key || acks[i].version <= found)
            continue;
        after->n_lost++;
    }
}

/*
 * The stored version must have all of its blocks, and so must the next if it was staged. Of other
 * versions, whatever is there must be intact, and an index block must have its data blocks.
 */
static void check_blocks(struct store *s, uint32_t key, uint32_t staged, struct after *after)
{
    int64_t stored = look(s, key);

    for (int64_t version = stored > 1 ? stored - 1 : 1; version <= stored + 1; version++) {
        struct sample *b = blocks_of(key, (uint32_t)version);
        struct sample_found found = sample_read(s, b);
        bool has_index;

        assert_int_equal(s->ops->blocks_has(s, &b->refs[b->n - 1], 1, &has_index), 0);
        if (version == stored || has_index)
            assert_int_equal(found.absent, 0);
        after->n_lost += version > stored && version == staged && found.absent > 0;
        after->n_damaged += found.damaged;
        free(b);
    }
}

static unsigned count_expiries(struct store *s, uint32_t until)
{
    struct buf end = {0}, rows = {0};
    int n;

    expiry_row_add(&end, (int64_t)until + 1, (struct span){0});
    n = s->ops->expiries_list(s, (struct span){0}, buf_span(&end), 1, &rows);
    assert_true(n >= 0);
    buf_fini(&end);
    buf_fini(&rows);
    return (unsigned)n;
}

/* The store's mark names the present boot of the machine. Makes it look like an earlier one. */
static void other_boot(struct fixture *f)
{
    char path[120];
    int fd;

    snprintf(path, sizeof(path), "%s/data/in-use", f->cut);
    fd = open(path, O_WRONLY | O_CLOEXEC);
    if (fd < 0)
        return;
    assert_int_equal(pwrite(fd, "x", 1, 0), 1);
    close(fd);
}

static void cut_and_look(struct fixture *f, size_t at, enum power_mode mode, struct rng *rng,
                         struct after *after)
{
    struct store *s;
    struct err err;
    char dir[100];
    size_t len;
    struct ack *acks = (struct ack *)(void *)power_written(f->power, at, "acks", &len);
    size_t n = len / sizeof(*acks);
    struct buf floor = {0};
    bool fresh, distrusted;
    uint32_t value = 0;

    power_cut(f->power, at, mode, rng, f->cut);
    other_boot(f);
    snprintf(dir, sizeof(dir), "%s/data", f->cut);
    if (store_rocksdb_open(dir, "node-1", f->mode, &s, &fresh, &distrusted, &err) < 0)
        fail_msg("%s", err.msg);
    assert_true(sweep_store(s) == 0 || distrusted);
    after->n_set_aside += fresh && n > 0;
    for (uint32_t key = 0; key < N_THREADS * N_KEYS; key++)
        judge(key, look(s, key), acks, n, after);
    for (uint32_t key = 0; key < N_THREADS * N_KEYS; key += N_KEYS)
        check_blocks(s, key, newest_ack(acks, n, STAGED_KEY + key), after);
    after->n_lost += count_expiries(s, newest_ack(acks, n, EXPIRY_KEY));
    if (f->mode == STORE_FSYNC_ALWAYS && mode != POWER_MIX)
        assert_false(distrusted); /* only a hole leaves a doubt */
    if ((!distrusted || f->mode == STORE_FSYNC_ALWAYS) && !fresh)
        assert_int_equal(after->n_lost + after->n_damaged, 0); /* a trusted store is whole */
    if (s->ops->state_get(s, "floor", &floor) == 0)
        memcpy(&value, floor.data, sizeof(value));
    if (value < newest_ack(acks, n, FLOOR_KEY) && !fresh)
        fail_msg("the floor is %u, but a higher one was acknowledged", value);
    buf_fini(&floor);
    s->ops->close(s);
    if (after->n_set_aside == 0 || f->mode != STORE_FSYNC_ALWAYS) /* POWER_KEEP shows a failure */
        remove_tree(f->cut);
    free(acks);
}

static struct after cut_often(struct fixture *f, unsigned n)
{
    const char *more = getenv("POWER_CUTS"), *again = getenv("POWER_SEED");
    uint64_t seed = again != NULL ? strtoull(again, NULL, 10) : 1;
    struct after sum = {0};

    if (more != NULL)
        n = (unsigned)strtoul(more, NULL, 10);
    for (unsigned i = 0; i < n; i++) {
        struct rng rng = {seed + i};
        size_t at = 1 + rng_below(&rng, power_n(f->power));
        enum power_mode mode = (enum power_mode)((seed + i) % POWER_N_MODES);
        struct after after = {0};

        f->seed = seed + i;
        cut_and_look(f, at, mode, &rng, &after);
        if (f->mode == STORE_FSYNC_ALWAYS &&
            (after.n_lost > 0 || after.n_damaged > 0 || after.n_set_aside > 0))
            fail_msg("cut at %zu of %zu, mode %u: %u lost, %u damaged, %u set aside", at,
                     power_n(f->power), mode, after.n_lost, after.n_damaged, after.n_set_aside);
        sum.n_lost += after.n_lost;
        sum.n_damaged += after.n_damaged;
        sum.n_set_aside += after.n_set_aside;
        if (after.n_lost > sum.most_lost)
            sum.most_lost = after.n_lost;
    }
    f->seed = 0;
    print_message("%u cuts of %zu calls: %u lost, %u damaged, %u set aside, largest loss %u\n", n,
                  power_n(f->power), sum.n_lost, sum.n_damaged, sum.n_set_aside, sum.most_lost);
    return sum;
}

/* --- tests ----------------------------------------------------------------------------- */

static void with_fsync_always_nothing_acknowledged_is_lost(void **state)
{
    struct fixture *f = *state;

    f->mode = STORE_FSYNC_ALWAYS;
    record_work(f, 60);
    (void)cut_often(f, 60);
}

static void with_fsync_everysec_about_a_second_is_lost_and_nothing_is_damaged(void **state)
{
    struct fixture *f = *state;
    struct after after;

    f->mode = STORE_FSYNC_EVERYSEC;
    record_work(f, 0);
    after = cut_often(f, 40);
    assert_true(after.n_lost > 0); /* otherwise this test proves nothing */
    assert_true(after.most_lost < EVERYSEC_LOST_MAX);
    assert_int_equal(after.n_damaged, 0);
    assert_int_equal(after.n_set_aside, 0);
}

static void with_fsync_never_old_versions_may_return_but_no_invented_ones(void **state)
{
    struct fixture *f = *state;

    f->mode = STORE_FSYNC_NEVER;
    record_work(f, 60);
    (void)cut_often(f, 24);
}

/* --- a flaw in the last record, and a second cut during the recovery ------------------- */

#define RECOVER "--recover"
#define RECOVERY_CUTS 12u

enum flaw { CUT_SHORT, ZEROED_END, FLIPPED_LENGTH, FLIPPED_BIT, LOST_SECTOR, LOST_HEADER, N_FLAWS };

static bool is_doubtful(enum flaw flaw)
{
    return flaw >= FLIPPED_LENGTH;
}

/* last: where the log's last record begins. */
static void apply_flaw(struct buf *log, size_t last, enum flaw flaw)
{
    size_t sector = (last / SECTOR_LEN + 2) * SECTOR_LEN;

    if (flaw == CUT_SHORT)
        log->len = sector;
    else if (flaw == ZEROED_END)
        memset(log->data + sector, 0, log->len - sector);
    else if (flaw == FLIPPED_LENGTH)
        log->data[last + 5] ^= 0x10;
    else if (flaw == FLIPPED_BIT)
        log->data[sector] ^= 1;
    else if (flaw == LOST_SECTOR)
        memset(log->data + sector, 0, SECTOR_LEN);
    else
        memset(log->data + last, 0, sector - last);
}

/* Stores keys, spoils one further write, and opens the store again. */
static int recover(const char *top, enum flaw flaw)
{
    const enum store_fsync mode = STORE_FSYNC_ALWAYS;
    uint8_t value[100 * LOG_RECORD_LEN] = {0};
    struct buf mark = {0}, log = {0};
    bool fresh, distrusted;
    struct store *s;
    struct stat st;
    struct err err;
    glob_t logs;
    char dir[80];

    snprintf(dir, sizeof(dir), "%s/data", top);
    for (size_t at = 0; at < sizeof(value) / 2; at += LOG_RECORD_LEN)
        make_log_record(value + at);
    assert_int_equal(store_rocksdb_open(dir, "node-1", mode, &s, &fresh, &distrusted, &err), 0);
    for (uint32_t key = 0; key < N_KEYS; key++)
        assert_int_equal(put(s, key, 1), 0);
    assert_true(chdir(dir) == 0 && chdir("db") == 0 && glob("*.log", 0, NULL, &logs) == 0);
    assert_int_equal(stat(logs.gl_pathv[0], &st), 0);
    assert_int_equal(data_dir_load(dir, "high-water", &mark), 0);
    assert_int_equal(put_bytes(s, span_str("last"), span_str("r"), span_of(value, sizeof(value))),
                     0);
    s->ops->close(s);
    assert_int_equal(data_dir_load(".", logs.gl_pathv[0], &log), 0);
    apply_flaw(&log, (size_t)st.st_size, flaw);
    assert_int_equal(data_dir_save(data_dir_fd("."), logs.gl_pathv[0], buf_span(&log)), 0);
    assert_int_equal(data_dir_save(data_dir_fd(dir), "high-water", buf_span(&mark)), 0);
    assert_int_equal(data_dir_write(data_dir_fd(top), "spoiled", "x"), 0);
    return store_rocksdb_open(dir, "node-1", mode, &s, &fresh, &distrusted, &err) < 0;
}

/* Returns the number of calls before the recovery. */
static size_t find_recovery(const struct power *p)
{
    size_t at = 0, len = 0;

    while (len == 0) {
        assert_true(++at < power_n(p));
        free(power_written(p, at, "spoiled.new", &len));
    }
    return at;
}

static void cut_recovery(struct fixture *f, size_t at, enum flaw flaw)
{
    struct rng rng = {at};
    bool fresh, distrusted;
    struct store *s;
    struct err err;
    char dir[100];

    power_cut(f->power, at, (enum power_mode)rng_below(&rng, POWER_N_MODES), &rng, f->cut);
    snprintf(dir, sizeof(dir), "%s/data", f->cut);
    if (store_rocksdb_open(dir, "node-1", f->mode, &s, &fresh, &distrusted, &err) < 0)
        fail_msg("%s", err.msg);
    if (fresh || distrusted != is_doubtful(flaw))
        fail_msg("flaw %u, cut at %zu: fresh %d, distrusted %d", flaw, at, fresh, distrusted);
    for (uint32_t key = 0; key < N_KEYS; key++)
        assert_int_equal(look(s, key), 1);
    s->ops->close(s);
    remove_tree(f->cut);
}

static void a_cut_during_recovery_changes_neither_the_keys_nor_the_verdict(void **state)
{
    struct fixture *f = *state;

    for (enum flaw flaw = 0; flaw < N_FLAWS; flaw++) {
        size_t first, step;

        record(f, RECOVER, flaw);
        first = find_recovery(f->power);
        step = getenv("POWER_CUTS") != NULL ? 1 : (power_n(f->power) - first) / RECOVERY_CUTS;
        for (size_t at = first + flaw % step; at <= power_n(f->power); at += step)
            cut_recovery(f, at, flaw);
        power_free(f->power);
        f->power = NULL;
        remove_tree(f->top);
        assert_true(mkdir(f->top, 0700) == 0 && unlink(f->trace) == 0);
    }
}

#define CUT "--cut"

/* For scripts: --cut TRACE US MODE SEED DIR makes DIR as a power loss at that time may leave it. */
static int cut_for_script(char **argv)
{
    struct power *p = power_load(argv[0]);
    uint64_t us = strtoull(argv[1], NULL, 10);
    struct rng rng = {strtoull(argv[3], NULL, 10)};
    size_t at = power_n(p);

    while (at > 0 && power_us(p, at) > us)
        at--;
    power_cut(p, at, (enum power_mode)(strtoul(argv[2], NULL, 10) % POWER_N_MODES), &rng, argv[4]);
    power_free(p);
    return 0;
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(with_fsync_always_nothing_acknowledged_is_lost, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(
            with_fsync_everysec_about_a_second_is_lost_and_nothing_is_damaged, setup, teardown),
        cmocka_unit_test_setup_teardown(
            with_fsync_never_old_versions_may_return_but_no_invented_ones, setup, teardown),
        cmocka_unit_test_setup_teardown(
            a_cut_during_recovery_changes_neither_the_keys_nor_the_verdict, setup, teardown),
    };

    if (argc == 5 && strcmp(argv[1], WORK) == 0)
        _exit(work(argv[2], (enum store_fsync)strtoul(argv[3], NULL, 10),
                   (unsigned)strtoul(argv[4], NULL, 10)));
    if (argc == 5 && strcmp(argv[1], RECOVER) == 0)
        _exit(recover(argv[2], (unsigned)strtoul(argv[4], NULL, 10)));
    if (argc == 7 && strcmp(argv[1], CUT) == 0)
        return cut_for_script(argv + 2);
    return cmocka_run_group_tests_name("power", tests, NULL, NULL);
}
