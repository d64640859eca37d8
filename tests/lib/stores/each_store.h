/* each_store.h - a cmocka fixture that runs one test on each kind of store. */
#ifndef KVFS_TESTS_LIB_STORES_EACH_STORE_H
#define KVFS_TESTS_LIB_STORES_EACH_STORE_H

#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "node/store/disk/store_open.h"
#include "node/store/redis/store_redis.h"
#include "tests/lib/stores/redis_server.h"
#include "tests/lib/stores/stores.h"

enum kind { MEMORY, DISK, REDIS };

struct fixture {
    enum kind kind;
    char dir[64];
    struct redis_server redis;
    struct redis_url url;
    struct store *s;
    struct err why; /* of the last reopen() that failed */
};

/* url NULL: on disk. */
static inline int open_store(const char *dir, const char *id, const struct redis_url *url,
                             struct store **out, struct err *err)
{
    struct store_redis_opts opts = {
        .url = url, .dir = dir, .node_id = id, .mode = STORE_FSYNC_NEVER};
    bool fresh, distrusted;

    return url != nullptr ? store_redis_open(&opts, out, &fresh, &distrusted, err)
                          : store_rocksdb_open(dir, id, opts.mode, out, &fresh, &distrusted, err);
}

/* Opens the store, or closes and opens it. One in memory stays as it is. */
[[nodiscard]] static inline int reopen(struct fixture *f)
{
    if (f->kind == MEMORY)
        return f->s != nullptr ? 0 : store_memory_open(&f->s);
    close_store(&f->s);
    return open_store(f->dir, "n", f->kind == REDIS ? &f->url : nullptr, &f->s, &f->why);
}

static inline int each_store_setup(void **state)
{
    static const char *const no_sync[] = {"--appendfsync", "no", nullptr};
    struct fixture *f = *state;
    char path[128];

    assert_non_null(mkdtemp(f->dir));
    if (f->kind == REDIS) {
        (void)snprintf(path, sizeof(path), "%s/server", f->dir);
        redis_server_start(&f->redis, path, no_sync);
        f->url = redis_server_url(&f->redis);
    }
    if (reopen(f) < 0)
        fail_msg("%s", f->why.msg);
    return 0;
}

static inline int each_store_teardown(void **state)
{
    struct fixture *f = *state;

    close_store(&f->s);
    if (f->kind == REDIS) {
        redis_server_kill(&f->redis, SIGKILL);
        redis_url_fini(&f->url);
    }
    remove_tree(f->dir);
    return 0;
}

#define FIXTURE(k) (&(struct fixture){.kind = (k), .dir = "/tmp/test-store-XXXXXX"})
#define IN_STORE(k, test, setup)                                                                   \
    ((struct CMUnitTest){#k ": " #test, test, setup, each_store_teardown, FIXTURE(k)})

#endif
