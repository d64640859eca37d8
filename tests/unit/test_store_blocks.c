/* test_store_blocks.c - the block operations of every kind of store. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <errno.h>
#include <glob.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <string.h>
#include <unistd.h>

#include "node/store/disk/store_open.h"
#include "node/store/redis/store_redis.h"
#include "tests/lib/stores/redis_server.h"
#include "tests/lib/rng.h"
#include "tests/lib/stores/store_blocks.h"
#include "tests/lib/stores/stores.h"

#define MIB (1ull << 20)

enum kind { MEMORY, DISK, EVERYSEC, REDIS };

struct fixture {
    enum kind kind;
    char dir[64], path[128];
    struct redis_server redis;
    struct redis_url url;
    struct store *s;
    struct sample *small, *large;
    atomic_bool stop;
    atomic_uint n_wrong;
};

/* Opens the store, or closes and opens it. One in memory stays as it is. */
static void reopen(struct fixture *f)
{
    struct store_redis_opts opts = {
        .url = &f->url, .dir = f->dir, .node_id = "n", .mode = STORE_FSYNC_NEVER};
    enum store_fsync mode = f->kind == DISK ? STORE_FSYNC_ALWAYS : STORE_FSYNC_EVERYSEC;
    bool fresh, distrusted;
    struct err err;

    if (f->kind == MEMORY)
        return;
    close_store(&f->s);
    if ((f->kind == REDIS
             ? store_redis_open(&opts, &f->s, &fresh, &distrusted, &err)
             : store_rocksdb_open(f->dir, "n", mode, &f->s, &fresh, &distrusted, &err)) < 0)
        fail_msg("%s", err.msg);
    assert_int_equal(sweep_store(f->s), 0);
}

static const char *path_of(struct fixture *f, const char *name)
{
    (void)snprintf(f->path, sizeof(f->path), "%s/%s", f->dir, name);
    return f->path;
}

static int setup(void **state)
{
    static const char *const no_sync[] = {"--appendfsync", "no", NULL};
    struct fixture *f = *state;

    assert_non_null(mkdtemp(f->dir));
    if (f->kind == REDIS) {
        redis_server_start(&f->redis, path_of(f, "server"), no_sync);
        f->url = redis_server_url(&f->redis);
    } else if (f->kind == MEMORY) {
        assert_int_equal(store_memory_open(&f->s), 0);
    }
    reopen(f);
    f->small = sample_new(1, SAMPLE_INLINE);
    f->large = sample_new(2, SAMPLE_MAX);
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    close_store(&f->s);
    redis_server_kill(&f->redis, SIGKILL);
    redis_url_fini(&f->url);
    remove_tree(f->dir);
    free(f->small);
    free(f->large);
    return 0;
}

/* Returns the space that the matching files take. Leaves the name of the last in f->path. */
static uint64_t space_of(struct fixture *f, const char *pattern)
{
    uint64_t sum = 0;
    struct stat st;
    glob_t files;

    if (glob(path_of(f, pattern), 0, NULL, &files) != 0)
        return 0;
    for (size_t i = 0; i < files.gl_pathc; i++) {
        (void)snprintf(f->path, sizeof(f->path), "%s", files.gl_pathv[i]);
        if (stat(f->path, &st) == 0)
            sum += (uint64_t)st.st_blocks * S_BLKSIZE;
    }
    globfree(&files);
    return sum;
}

static uint64_t pack_space(struct fixture *f)
{
    return space_of(f, "values/*/*");
}

static uint64_t n_bytes(struct store *s)
{
    struct store_stats stats;

    assert_int_equal(s->ops->stats(s, &stats), 0);
    return stats.n_bytes;
}

static void assert_holds(struct store *s, const struct sample *b, const bool *model)
{
    struct sample_found found = sample_read(s, b);
    struct block_ref listed[SAMPLE_MAX + 50];
    unsigned n = 0, n_listed = 0;
    bool has[SAMPLE_MAX];
    int got;

    assert_int_equal(s->ops->blocks_has(s, b->refs, b->n, has), 0);
    assert_memory_equal(has, model, b->n);
    while ((got = s->ops->blocks_list(s, n_listed > 0 ? listed[n_listed - 1] : BLOCK_HOLE,
                                      listed + n_listed, 50)) > 0)
        n_listed += (unsigned)got;
    assert_int_equal(got, 0);
    for (unsigned i = 0; i < b->n; i++)
        if (model[i])
            assert_memory_equal(&listed[n++], &b->refs[i], sizeof(listed[0]));
    assert_int_equal(n_listed, n);
    assert_int_equal(found.intact, n);
    assert_int_equal(found.absent, b->n - n);
}

static void random_operations_agree_with_a_model(void **state)
{
    struct fixture *f = *state;
    const struct sample *b = f->large;
    bool model[SAMPLE_MAX] = {false}, empty;
    struct rng rng = {1};

    for (unsigned step = 1; step <= 90; step++) {
        unsigned n = 1 + (unsigned)rng_below(&rng, step % 2 == 0 ? 6 : 70);
        unsigned at = (unsigned)rng_below(&rng, b->n - n + 1);
        bool put = rng_below(&rng, 3) > 0;

        assert_int_equal(put ? f->s->ops->blocks_put(f->s, b->blocks + at, n, step % 7 == 0)
                             : f->s->ops->blocks_drop(f->s, b->refs + at, n),
                         0);
        memset(model + at, put, n);
        if (step % 4 == 0)
            assert_int_equal(compact_blocks(f->s), 0);
        if (step % 30 == 0)
            reopen(f);
        if (step % 5 == 0)
            assert_holds(f->s, b, model);
    }
    assert_int_equal(store_is_empty(f->s, &empty), 0);
    assert_true(empty); /* blocks are not keys */
    assert_int_equal(f->s->ops->blocks_drop(f->s, b->refs, b->n), 0);
    assert_int_equal(compact_blocks(f->s), 0);
    assert_int_equal(sample_read(f->s, b).absent, b->n);
    assert_int_equal(pack_space(f), 0);
}

static void the_last_put_of_a_block_wins(void **state)
{
    struct fixture *f = *state;
    struct block other = {.ref = f->large->refs[7], .bytes = span_str("other")};

    assert_int_equal(sample_put(f->s, f->large, false), 0);
    assert_int_equal(f->s->ops->blocks_put(f->s, &other, 1, false), 0);
    assert_int_equal(sample_read(f->s, f->large).damaged, 1);
    assert_int_equal(sample_put(f->s, f->large, false), 0);
    reopen(f);
    assert_int_equal(sample_read(f->s, f->large).intact, SAMPLE_MAX);
}

static void any_number_of_puts_may_go_without_a_sync(void **state)
{
    struct fixture *f = *state;

    for (unsigned i = 0; i < SAMPLE_MAX; i++)
        assert_int_equal(f->s->ops->blocks_put(f->s, &f->large->blocks[i], 1, false), 0);
    assert_int_equal(sample_read(f->s, f->large).intact, SAMPLE_MAX);
}

static void *read_until_stopped(void *arg)
{
    struct fixture *f = arg;

    do
        f->n_wrong += f->large->n - sample_read(f->s, f->large).intact;
    while (!f->stop);
    return NULL;
}

static void blocks_stay_readable_while_they_are_replaced_and_reclaimed(void **state)
{
    struct fixture *f = *state;
    pthread_t reader;

    f->large->n = 2 * SAMPLE_PACKED;
    assert_int_equal(sample_put(f->s, f->large, false), 0);
    assert_int_equal(pthread_create(&reader, NULL, read_until_stopped, f), 0);
    for (unsigned i = 0; i < 40; i++) {
        unsigned n = i % 2 == 0 ? SAMPLE_PACKED : SAMPLE_INLINE;

        f->n_wrong += f->s->ops->blocks_put(f->s, f->large->blocks + i % 11, n, false) < 0;
        f->n_wrong += compact_blocks(f->s) < 0;
    }
    f->stop = true;
    assert_int_equal(pthread_join(reader, NULL), 0);
    assert_int_equal(f->n_wrong, 0);
}

static void a_pack_gives_back_the_space_of_dropped_blocks(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(sample_put(f->s, f->large, true), 0);
    assert_in_range(n_bytes(f->s), 7 * MIB, 9 * MIB);
    for (unsigned i = 0; i < SAMPLE_MAX; i += 20)
        assert_int_equal(f->s->ops->blocks_drop(f->s, f->large->refs + i, 15), 0);
    reopen(f); /* the work that is left survives */
    assert_int_equal(compact_blocks(f->s), 0);
    assert_in_range(pack_space(f), MIB, 2 * MIB);
    assert_in_range(n_bytes(f->s), MIB, 3 * MIB);
    reopen(f);
    assert_in_range(n_bytes(f->s), MIB, 3 * MIB);
    assert_int_equal(sample_read(f->s, f->large).intact, SAMPLE_MAX / 4);
}

static void the_database_gives_back_the_space_of_dropped_blocks(void **state)
{
    struct fixture *f = *state;

    any_number_of_puts_may_go_without_a_sync(state);
    reopen(f);
    assert_true(space_of(f, "db/*.sst") > 7 * MIB);
    assert_int_equal(f->s->ops->blocks_drop(f->s, f->large->refs, SAMPLE_MAX - 10), 0);
    assert_int_equal(compact_blocks(f->s), 0);
    reopen(f);
    assert_true(space_of(f, "db/*.sst") < MIB);
    assert_int_equal(sample_read(f->s, f->large).intact, 10);
}

static void a_cut_or_missing_pack_damages_only_its_blocks(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(sample_put(f->s, f->small, true), 0);
    assert_int_equal(sample_put(f->s, f->large, true), 0);
    assert_true(pack_space(f) > 0);
    assert_int_equal(truncate(f->path, (off_t)2 * BLOCK_LEN_MAX), 0);
    assert_int_equal(sample_read(f->s, f->large).damaged, SAMPLE_MAX - 3);
    assert_int_equal(unlink(f->path), 0);
    reopen(f);
    assert_int_equal(sample_read(f->s, f->large).damaged, SAMPLE_MAX - 1);
    assert_int_equal(sample_read(f->s, f->small).intact, SAMPLE_INLINE);
    assert_int_equal(f->s->ops->damage(f->s, NULL), 0);
    for (unsigned i = 0; i < SAMPLE_MAX; i += 100) {
        assert_int_equal(f->s->ops->blocks_put(f->s, f->large->blocks + i, 100, true), 0);
        assert_int_equal(compact_blocks(f->s), 0);
    }
    assert_int_equal(sample_read(f->s, f->large).intact, SAMPLE_MAX);
}

static int64_t format_after_reopening(struct fixture *f)
{
    struct buf format = {0};
    int64_t number;

    reopen(f);
    if (f->kind == REDIS)
        return redis_server_number(&f->redis, "HGET", "kvfs:owner", "format", NULL);
    assert_int_equal(f->s->ops->state_get(f->s, "format", &format), 0);
    number = format.data[0];
    buf_fini(&format);
    return number;
}

static void the_first_block_raises_the_format(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(format_after_reopening(f), 1);
    assert_int_equal(sample_put(f->s, f->small, true), 0);
    assert_int_equal(format_after_reopening(f), 2);
}

static void an_upgrade_raises_the_format(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(f->s->ops->state_put(f->s, "format", span_str("\3")), 0);
    assert_int_equal(sample_put(f->s, f->small, true), 0);
    assert_int_equal(format_after_reopening(f), 3);
}

static void a_full_redis_refuses_blocks_but_reads_and_drops_them(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(sample_put(f->s, f->large, true), 0);
    redis_reply_free(redis_server_ask(&f->redis, "CONFIG", "SET", "maxmemory", "6mb", NULL));
    assert_int_equal(sample_put(f->s, f->small, true), -ENOSPC);
    assert_int_equal(sample_read(f->s, f->large).intact, SAMPLE_MAX);
    assert_int_equal(f->s->ops->blocks_drop(f->s, f->large->refs, SAMPLE_MAX), 0);
    assert_int_equal(sample_read(f->s, f->large).absent, SAMPLE_MAX);
}

static void a_block_deleted_from_redis_is_damage(void **state)
{
    static const char script[] = "return redis.call('DEL', redis.call('KEYS', 'kvfs:b:*')[1])";
    struct fixture *f = *state;

    assert_int_equal(sample_put(f->s, f->small, true), 0);
    assert_int_equal(redis_server_number(&f->redis, "EVAL", script, "0", NULL), 1);
    assert_int_equal(sample_read(f->s, f->small).damaged, 1);
}

static void a_redis_that_went_back_before_a_block_is_detected(void **state)
{
    struct fixture *f = *state;
    long long seq = redis_server_number(&f->redis, "GET", "kvfs:seq", NULL);
    char text[24];
    bool has;

    assert_int_equal(sample_put(f->s, f->small, true), 0);
    (void)snprintf(text, sizeof(text), "%lld", seq);
    redis_reply_free(redis_server_ask(&f->redis, "SET", "kvfs:seq", text, NULL));
    assert_true(f->s->ops->blocks_has(f->s, f->small->refs, 1, &has) < 0);
    assert_int_equal(f->s->ops->damage(f->s, NULL), -EBADMSG);
}

#define FIXTURE(k) (&(struct fixture){.kind = (k), .dir = "/tmp/test-store-blocks-XXXXXX"})
#define IN(k, test) ((struct CMUnitTest){#k ": " #test, test, setup, teardown, FIXTURE(k)})
#define IN_ALL(test) IN(MEMORY, test), IN(DISK, test), IN(REDIS, test)

int main(void)
{
    const struct CMUnitTest tests[] = {
        IN_ALL(random_operations_agree_with_a_model),
        IN(EVERYSEC, random_operations_agree_with_a_model),
        IN_ALL(the_last_put_of_a_block_wins),
        IN_ALL(any_number_of_puts_may_go_without_a_sync),
        IN_ALL(blocks_stay_readable_while_they_are_replaced_and_reclaimed),
        IN(DISK, a_pack_gives_back_the_space_of_dropped_blocks),
        IN(DISK, the_database_gives_back_the_space_of_dropped_blocks),
        IN(DISK, a_cut_or_missing_pack_damages_only_its_blocks),
        IN(DISK, the_first_block_raises_the_format),
        IN(DISK, an_upgrade_raises_the_format),
        IN(REDIS, the_first_block_raises_the_format),
        IN(REDIS, an_upgrade_raises_the_format),
        IN(REDIS, a_full_redis_refuses_blocks_but_reads_and_drops_them),
        IN(REDIS, a_block_deleted_from_redis_is_damage),
        IN(REDIS, a_redis_that_went_back_before_a_block_is_detected),
    };

    return cmocka_run_group_tests_name("store_blocks", tests, NULL, NULL);
}
