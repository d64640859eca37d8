/* backing.c - the store that a node keeps its data in. */
#include "node/backing.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/log.h"
#include "common/host/process.h"
#include "common/io/spool.h"
#include "node/salvage/salvage.h"
#include "node/store/data_dir.h"
#include "node/store/disk/damaged_db.h"
#include "node/store/disk/store_open.h"
#include "node/store/redis/store_redis.h"
#include "node/store/set_aside.h"

static int name_dir(struct backing *b, struct err *err)
{
    const struct options *o = b->opts;
    int n = o->data != NULL ? snprintf(b->dir, sizeof(b->dir), "%s", o->data)
                            : snprintf(b->dir, sizeof(b->dir), "data-%s", o->id);

    if (n < 0 || (size_t)n >= sizeof(b->dir))
        return err_set(err, -ENAMETOOLONG, "the name of the data directory is too long");
    return 0;
}

bool backing_exists(const struct options *opts)
{
    struct backing b = {.opts = opts};

    return opts->store != STORE_KIND_MEMORY && name_dir(&b, NULL) == 0 && data_dir_is_bound(b.dir);
}

/* The caller's backing_waits_fn, and its argument. */
struct waiting {
    backing_waits_fn *waits;
    void *arg;
};

/* The node waits for its Redis for as long as it takes. */
static bool may_wait(void *arg, int err, const char *why)
{
    const struct waiting *w = arg;

    (void)err;
    w->waits(w->arg, why);
    return true;
}

static int open_redis(struct backing *b, const struct config *cfg, struct waiting waiting,
                      bool *fresh, struct err *err)
{
    struct store_redis_opts opts = {.url = &b->redis,
                                    .dir = b->dir,
                                    .node_id = b->opts->id,
                                    .mode = b->opts->fsync,
                                    .is_secured = cfg->auth.enabled,
                                    .stopped = process_is_told_to_stop,
                                    .may_wait = may_wait,
                                    .may_wait_arg = &waiting};
    int ret = redis_url_parse(b->opts->redis, &b->redis, err);

    if (ret == 0)
        ret = redis_url_password(&b->redis, b->opts->redis_password_file, err);
    return ret < 0 ? ret : store_redis_open(&opts, &b->store, fresh, &b->distrusted, err);
}

/* Refuses --reinstate for an empty store, which would vote that no key exists. */
static int check_reinstate(const struct backing *b, struct err *err)
{
    const char *name = backing_name(b);
    bool empty = false;
    int ret = store_is_empty(b->store, &empty);

    if (ret < 0)
        return err_set(err, ret, "--reinstate: cannot read %s: %s", name, strerror(-ret));
    if (empty)
        return err_set(err, -EINVAL, "--reinstate: %s holds no keys; is its volume mounted?", name);
    log_event(EVENT_REINSTATING,
              "dir=%s remedy=\"remove --reinstate once the node is healthy\"", log_text(name));
    return 0;
}

static int open_rocksdb(struct backing *b, bool *fresh, struct err *err)
{
    const struct options *o = b->opts;
    bool takes_default = o->compression == COMPRESSION_NOT_GIVEN && !data_dir_is_bound(b->dir);
    int ret = store_rocksdb_open(b->dir, o->id, o->fsync, &b->store, fresh, &b->distrusted, err);

    if (ret < 0)
        return ret;
    store_rocksdb_tune(b->store, o->cache_len, o->spin_down);
    b->doubt = store_rocksdb_doubt(b->store);
    return store_rocksdb_compress(b->store, takes_default ? COMPRESSION_ON : o->compression, err);
}

int backing_open(struct backing *b, const struct options *opts, const struct config *cfg,
                 backing_waits_fn *waits, void *arg, struct err *err)
{
    bool fresh = false;
    int ret;

    *b = (struct backing){.opts = opts};
    if (opts->store == STORE_KIND_MEMORY) {
        ret = store_memory_open(&b->store);
        return ret == 0 ? 0 : err_set(err, ret, "cannot open the store: %s", strerror(-ret));
    }
    ret = name_dir(b, err);
    if (ret == 0)
        spool_set_dir(b->dir);
    if (ret == 0 && opts->store == STORE_KIND_REDIS)
        ret = open_redis(b, cfg, (struct waiting){waits, arg}, &fresh, err);
    else if (ret == 0)
        ret = open_rocksdb(b, &fresh, err);
    b->replaces = opts->store == STORE_KIND_ROCKSDB && set_aside_before(b->dir);
    if (ret == 0 && fresh)
        log_event(EVENT_NEW_DATA_DIRECTORY, "dir=%s", log_text(backing_name(b)));
    if (b->doubt != NULL)
        log_event(EVENT_LOG_DOUBTFUL,
                  "dir=%s reason=%s effect=\"the last writes may be lost; all others are kept\"",
                  log_text(b->dir), log_text(b->doubt));
    else if (ret == 0 && b->distrusted)
        log_event(EVENT_POWER_LOSS,
                  "dir=%s effect=\"recent writes may be lost; recovering from peers\"",
                  log_text(backing_name(b)));
    return ret == 0 && opts->reinstate ? check_reinstate(b, err) : ret;
}

void backing_fini(struct backing *b)
{
    redis_url_fini(&b->redis);
}

const char *backing_name(const struct backing *b)
{
    return b->redis.shown[0] != '\0' ? b->redis.shown : b->dir;
}

int backing_salvage(struct backing *b, const struct config *cfg, struct err *err)
{
    struct salvage_opts opts = {.cfg = cfg,
                                .target = b->store,
                                .target_dir = b->dir,
                                .dirs = b->opts->salvage_dirs,
                                .n_dirs = b->opts->n_salvage_dirs,
                                .open = damaged_db_open};

    (void)process_raise_nofile(); /* each source keeps its tables open */
    return salvage_run(&opts, err);
}

int backing_trust(struct backing *b)
{
    return b->opts->store == STORE_KIND_REDIS ? store_redis_trust(b->store)
                                              : store_rocksdb_trust(b->store);
}

bool backing_renewable(const struct backing *b, struct err *err)
{
    struct err what = *err;

    if (b->opts->store == STORE_KIND_REDIS)
        err_set(err, 0,
                "%s: %s (keep this database; on an unused one the node recovers from its peers)",
                backing_name(b), what.msg);
    return b->opts->store == STORE_KIND_ROCKSDB;
}

int backing_condemn(struct backing *b, const char *why, struct err *err)
{
    return b->opts->store == STORE_KIND_REDIS ? store_redis_condemn(b->dir, b->store, err)
                                              : store_rocksdb_condemn(b->dir, why, err);
}
