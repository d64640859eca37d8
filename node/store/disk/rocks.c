/*
 * rocks.c - the part of RocksDB that is used here, through its C API. No other file uses the
 * library.
 */
#include "node/store/disk/rocks.h"

#include <assert.h>
#include <dirent.h>
#include <errno.h>
#include <inttypes.h>
#include <libgen.h>
#include <poll.h>
#include <pthread.h>
#include <rocksdb/c.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/statvfs.h>

#include "common/base/log.h"
#include "common/base/minmax.h"
#include "common/host/budgets.h"
#include "node/store/disk/wal/wal_check.h"
#include "node/store/disk/wal/wal_files.h"

/* A shard must hold several of the 1 MiB indexes and filters that versions up to 0.4.0 wrote. */
#define CACHE_SHARD_BITS 1
#define WAL_LEN_MAX (64u << 20)
#define PREALLOCATING_DISK_MIN (512u << 20)
#define LOG_REMOVAL_MS 1000u
#define OPEN_FILES_MAX 512
#define TABLE_ZSTD_LEVEL 1
#define ZLIB_WINDOW_BITS (-14) /* the default, which cannot be left out */
/* One compaction rewrites at most this much (more if level 0, the newest tables, is large). */
#define REWRITE_LEN_MAX (384ull << 20)
/*
 * Block names are random, so each merge of new tables rewrites the whole next level, of up to
 * 256 MiB. The default of 4 does that three times as often. Writes are slowed down at 20.
 */
#define BLOCK_TABLES_PER_MERGE 12
/* A table with DELETES_MANY deletes among DELETES_WINDOW entries in a row is compacted soon. */
#define DELETES_WINDOW 1000
#define DELETES_MANY 300
#define INFO_LOG_SILENT 5 /* all but the headers; the C API has no name for it */

const char *const rocks_family_names[ROCKS_N_FAMILIES] = {"default", "meta", "data"};

struct rocks {
    rocksdb_t *db;
    rocksdb_column_family_handle_t *families[ROCKS_N_FAMILIES];
    rocksdb_options_t *options[ROCKS_N_FAMILIES];
    rocksdb_block_based_table_options_t *table_options;
    rocksdb_cache_t *cache;
    rocksdb_readoptions_t *read_options;
    rocksdb_writeoptions_t *write_options[2][2]; /* [synced][may wait] */
    rocks_may_wait_fn *may_wait;                 /* NULL: it may */
    void *may_wait_arg;
    atomic_bool *broken;
    atomic_int last_err;       /* logged already */
    _Atomic uint64_t full_log; /* number of the last log that met the end of the disk */
    atomic_int refusal;        /* the error of every write until the database is reopened, or 0 */
    uint64_t first_log;        /* number of the log that opening began */
    bool always_syncs;         /* see rocks_promise_sync() */
    rocks_write_fn *on_write;  /* may be NULL */
    void *on_write_arg;
    struct manifest_prefix manifest; /* as opening wrote it */
    pthread_mutex_t lock;
    struct err damage;          /* under lock, like on_damage: the first that was found, or "" */
    rocks_damage_fn *on_damage; /* NULL: there is none, or it was called already */
    void *on_damage_arg;
};

struct rocks_batch {
    struct rocks *rocks;
    rocksdb_writebatch_t *batch;
};

struct rocks_iter {
    struct rocks *rocks;
    rocksdb_iterator_t *it;
    rocksdb_readoptions_t *bounded; /* or NULL */
};

/* --- errors ---------------------------------------------------------------------------- */

/* The C API tells errors apart only by their text. */
static int errno_of_text(const char *text)
{
    if (strncmp(text, "Corruption", strlen("Corruption")) == 0 ||
        strstr(text, "Column family not found") != NULL ||
        strstr(text, "No such file or directory") != NULL) /* a file that the database names */
        return -EBADMSG;
    if (strstr(text, strerror(EDQUOT)) != NULL)
        return -EDQUOT;
    if (strstr(text, strerror(EMFILE)) != NULL || strstr(text, strerror(ENFILE)) != NULL)
        return -EMFILE;
    return strstr(text, "No space left on device") != NULL ? -ENOSPC : -EIO;
}

/* Calls on_damage if there is damage, but only once. */
static void tell_damage(struct rocks *r)
{
    rocks_damage_fn *tell = NULL;
    struct err why;

    pthread_mutex_lock(&r->lock);
    if (r->damage.msg[0] != '\0') {
        tell = r->on_damage;
        r->on_damage = NULL;
        why = r->damage;
    }
    pthread_mutex_unlock(&r->lock);
    if (tell != NULL)
        tell(r->on_damage_arg, why.msg);
}

static void note_damage(struct rocks *r, const char *text)
{
    pthread_mutex_lock(&r->lock);
    if (r->damage.msg[0] == '\0')
        err_set(&r->damage, -EBADMSG, "%s", text);
    pthread_mutex_unlock(&r->lock);
    tell_damage(r);
}

void rocks_on_damage(struct rocks *r, rocks_damage_fn *fn, void *arg)
{
    pthread_mutex_lock(&r->lock);
    r->on_damage = fn;
    r->on_damage_arg = arg;
    pthread_mutex_unlock(&r->lock);
    tell_damage(r);
}

int rocks_damage(struct rocks *r, struct err *why)
{
    int ret = 0;

    pthread_mutex_lock(&r->lock);
    if (r->damage.msg[0] != '\0')
        ret = err_set(why, -EBADMSG, "%s", r->damage.msg);
    pthread_mutex_unlock(&r->lock);
    return ret;
}

/* Turns an error text, which it frees, into an errno. Logs it, and notes damage. */
static int take_error(struct rocks *r, char *text)
{
    int err;

    if (text == NULL)
        return 0;
    err = errno_of_text(text);
    if (err == -EBADMSG)
        note_damage(r, text);
    if (atomic_exchange(&r->last_err, err) != err)
        log_event(EVENT_ROCKSDB, "error=%s", log_text(text));
    rocksdb_free(text);
    return err;
}

/*
 * Ends a write. A shortage breaks nothing. RocksDB recovers from a full disk by itself once there
 * is room, but takes the other shortages for fatal.
 */
static int end_write(struct rocks *r, char *text)
{
    int err = take_error(r, text);

    if (err == 0 && atomic_load(&r->last_err) != 0)
        atomic_store(&r->last_err, 0);
    if (err == 0 || err == -ENOSPC)
        return err;
    if (err == -EDQUOT || err == -EMFILE) {
        atomic_store(&r->refusal, err);
        return err;
    }
    atomic_store(r->broken, true);
    return -EIO;
}

/* --- opening and closing --------------------------------------------------------------- */

/* For options that have no setter in the C API. */
static void set_by_name(rocksdb_options_t *o, const char *setting)
{
    char *text = NULL;

    rocksdb_get_options_from_string(o, setting, o, &text);
    assert(text == NULL);
}

/*
 * Indexes and filters are in the cache, so memory does not grow with the number of keys. They are
 * partitioned, so a miss loads 4 KiB of each.
 */
static rocksdb_block_based_table_options_t *make_table_options(rocksdb_cache_t *cache)
{
    rocksdb_block_based_table_options_t *t = rocksdb_block_based_options_create();

    rocksdb_block_based_options_set_block_cache(t, cache);
    rocksdb_block_based_options_set_filter_policy(t, rocksdb_filterpolicy_create_bloom_full(10));
    rocksdb_block_based_options_set_format_version(t, 5);
    rocksdb_block_based_options_set_index_type(
        t, rocksdb_block_based_table_index_type_two_level_index_search);
    rocksdb_block_based_options_set_partition_filters(t, 1);
    rocksdb_block_based_options_set_cache_index_and_filter_blocks(t, 1);
    rocksdb_block_based_options_set_pin_l0_filter_and_index_blocks_in_cache(t, 1);
    return t;
}

static rocksdb_options_t *make_family_options(rocksdb_block_based_table_options_t *t,
                                              enum rocks_family family)
{
    rocksdb_options_t *o = rocksdb_options_create();

    /* Lookups of new keys and blocks then skip the search of the memtable. */
    rocksdb_options_set_memtable_prefix_bloom_size_ratio(o, 0.01);
    rocksdb_options_set_memtable_whole_key_filtering(o, 1);
    rocksdb_options_set_block_based_table_factory(o, t);
    rocksdb_options_set_compression(o, rocksdb_no_compression); /* until rocks_compress() */
    rocksdb_options_set_compression_options(o, ZLIB_WINDOW_BITS, TABLE_ZSTD_LEVEL, 0, 0);
    rocksdb_options_set_write_buffer_size(
        o, memory_budget(MEMORY_WRITE_BUFFER) / (family == ROCKS_META ? 2 : 1));
    rocksdb_options_set_max_write_buffer_number(o, 2);
    rocksdb_options_set_target_file_size_base(o, 32u << 20);
    rocksdb_options_set_level_compaction_dynamic_level_bytes(o, 1);
    rocksdb_options_set_max_compaction_bytes(o, REWRITE_LEN_MAX);
    rocksdb_options_set_disable_auto_compactions(o, 1); /* until rocks_let_rewrite() */
    if (family == ROCKS_STATE)
        rocksdb_options_set_level0_file_num_compaction_trigger(o, BLOCK_TABLES_PER_MERGE);
    if (family == ROCKS_DATA)
        rocksdb_options_add_compact_on_deletion_collector_factory(o, DELETES_WINDOW, DELETES_MANY);
    return o;
}

static void set_database_options(rocksdb_options_t *o, enum rocks_replay replay)
{
    static const int recovery_modes[] = {
        [ROCKS_REPLAY_STRICT] = rocksdb_tolerate_corrupted_tail_records_recovery,
        [ROCKS_REPLAY_PREFIX] = rocksdb_point_in_time_recovery,
        [ROCKS_REPLAY_SALVAGE] = rocksdb_skip_any_corrupted_records_recovery,
    };

    rocksdb_options_set_create_if_missing(o, 1);
    rocksdb_options_set_create_missing_column_families(o, 1);
    rocksdb_options_set_paranoid_checks(o, replay != ROCKS_REPLAY_SALVAGE);
    rocksdb_options_set_wal_recovery_mode(o, recovery_modes[replay]);
    if (replay != ROCKS_REPLAY_SALVAGE) /* detects the loss of a log between two others */
        set_by_name(o, "track_and_verify_wals_in_manifest=true");
    rocksdb_options_set_max_total_wal_size(o, WAL_LEN_MAX);
    rocksdb_options_set_max_open_files(o, OPEN_FILES_MAX);
    rocksdb_options_set_max_background_jobs(o, 3);
    rocksdb_options_set_bytes_per_sync(o, 1u << 20);
    rocksdb_options_set_manifest_preallocation_size(o, 64u << 10);
    /*
     * In effect only opening begins a new MANIFEST. When RocksDB 7.8 does so while it runs, it can
     * forget that a log was deleted, and the next start reports that log as missing.
     */
    rocksdb_options_set_max_manifest_file_size(o, 1u << 30);
    /*
     * The library's own log, in the same directory, stays silent: on a full disk the second line
     * that it cannot write ends the process with an assertion. What matters comes back as an error
     * text, which we log.
     */
    rocksdb_options_set_info_log_level(o, INFO_LOG_SILENT);
    rocksdb_options_set_keep_log_file_num(o, 2);
    rocksdb_options_set_stats_dump_period_sec(o, 0);
    rocksdb_options_set_stats_persist_period_sec(o, 0);
    rocksdb_options_set_skip_stats_update_on_db_open(o, 1);
}

/* Two threads for compaction and one for flushes, shared by all databases of the process. */
static void set_background_threads(void)
{
    rocksdb_env_t *env = rocksdb_create_default_env();

    rocksdb_env_set_background_threads(env, 2);
    rocksdb_env_set_high_priority_background_threads(env, 1);
    rocksdb_env_destroy(env);
}

static rocksdb_cache_t *make_cache(void)
{
    rocksdb_lru_cache_options_t *o = rocksdb_lru_cache_options_create();
    rocksdb_cache_t *cache;

    rocksdb_lru_cache_options_set_capacity(o, memory_budget(MEMORY_TABLE_CACHE));
    rocksdb_lru_cache_options_set_num_shard_bits(o, CACHE_SHARD_BITS);
    cache = rocksdb_cache_create_lru_opts(o);
    rocksdb_lru_cache_options_destroy(o);
    return cache;
}

/*
 * The library preallocates some 20 to 35 MiB for each log and table that it writes. On a small disk
 * that exceeds the reserve, and a flush would run out of space that its data does not need.
 */
static void fit_to_disk(rocksdb_options_t *o, const char *path)
{
    char *copy = strdup(path);
    struct statvfs fs;

    if (copy != NULL && (statvfs(path, &fs) == 0 || statvfs(dirname(copy), &fs) == 0) &&
        (uint64_t)fs.f_blocks * fs.f_frsize < PREALLOCATING_DISK_MIN)
        set_by_name(o, "allow_fallocate=false");
    free(copy);
}

static void make_all_options(struct rocks *r, const char *path, enum rocks_replay replay)
{
    r->cache = make_cache();
    r->table_options = make_table_options(r->cache);
    for (unsigned i = 0; i < ROCKS_N_FAMILIES; i++)
        r->options[i] = make_family_options(r->table_options, (enum rocks_family)i);
    /* The options of the first family are the database's, too. */
    set_database_options(r->options[ROCKS_STATE], replay);
    fit_to_disk(r->options[ROCKS_STATE], path);
    r->read_options = rocksdb_readoptions_create();
    for (unsigned i = 0; i < 4; i++) {
        rocksdb_writeoptions_t *o = rocksdb_writeoptions_create();

        rocksdb_writeoptions_set_sync(o, i / 2);
        rocksdb_writeoptions_set_no_slowdown(o, i % 2 == 0);
        r->write_options[i / 2][i % 2] = o;
    }
}

/* Looks for the file CURRENT, which leads to all others, and for tables and logs. */
static int find_files(const char *path, bool *current, bool *tables)
{
    const struct dirent *e;
    DIR *dir = opendir(path);

    *current = *tables = false;
    if (dir == NULL)
        return errno == ENOENT ? 0 : -errno;
    while ((e = readdir(dir)) != NULL) {
        const char *end = strrchr(e->d_name, '.');

        *current |= strcmp(e->d_name, "CURRENT") == 0;
        *tables |= end != NULL && (strcmp(end, ".sst") == 0 || strcmp(end, ".log") == 0);
    }
    closedir(dir);
    return 0;
}

bool rocks_is_missing(const char *path)
{
    bool current, tables;

    return find_files(path, &current, &tables) == 0 && !current && !tables;
}

/* Without CURRENT the library would create a new database over the other files, and delete them. */
static int check_current(const char *path, struct err *err)
{
    bool current, tables;
    int ret = find_files(path, &current, &tables);

    if (ret < 0)
        return err_set(err, ret, "%s: %s", path, strerror(-ret));
    return tables && !current ? err_set(err, -EBADMSG, "%s/CURRENT is gone", path) : 0;
}

static int find_log(const char *path, uint64_t limit, uint64_t *out, struct err *err)
{
    int ret = wal_files_find(path, limit, out);

    return ret < 0 ? err_set(err, ret, "%s: %s", path, strerror(-ret)) : 0;
}

void rocks_resize_cache(struct rocks *r, uint64_t len)
{
    rocksdb_cache_set_capacity(r->cache, len);
}

uint64_t rocks_sequence(struct rocks *r)
{
    return rocksdb_get_latest_sequence_number(r->db);
}

static struct rocks_position position(struct rocks *r, bool write_failed)
{
    uint64_t log = 0;

    /* Until the first flush this is only a lower bound, and not the number of a file. */
    (void)rocksdb_property_int(r->db, "rocksdb.min-log-number-to-keep", &log);
    return (struct rocks_position){.sequence = rocks_sequence(r),
                                   .oldest_log = log > r->first_log ? log : r->first_log,
                                   .flushed_logs = log,
                                   .manifest = r->manifest,
                                   .write_failed = write_failed};
}

static int open_database(const char *path, enum rocks_replay replay, bool read_only,
                         struct rocks **out, struct err *err)
{
    const rocksdb_options_t *const *options;
    struct rocks *r;
    char *text = NULL;
    int ret = check_current(path, err);

    if (ret < 0)
        return ret;
    r = calloc(1, sizeof(*r));
    if (r == NULL)
        return err_set(err, -ENOMEM, "no memory");
    pthread_mutex_init(&r->lock, NULL);
    set_background_threads();
    make_all_options(r, path, replay);
    options = (const rocksdb_options_t *const *)r->options;
    if (read_only)
        r->db = rocksdb_open_for_read_only_column_families(options[ROCKS_STATE], path,
                                                           ROCKS_N_FAMILIES, rocks_family_names,
                                                           options, r->families, 0, &text);
    else
        r->db = rocksdb_open_column_families(options[ROCKS_STATE], path, ROCKS_N_FAMILIES,
                                             rocks_family_names, options, r->families, &text);
    if (text != NULL) {
        r->db = NULL;
        ret = err_set(err, errno_of_text(text), "%s: %s", path, text);
        rocksdb_free(text);
        rocks_close(r);
        return ret;
    }
    *out = r;
    return 0;
}

int rocks_open(const char *path, enum rocks_replay replay, atomic_bool *broken, struct rocks **out,
               struct err *err)
{
    struct rocks *r = NULL;
    int ret = open_database(path, replay, false, &r, err);

    if (ret == 0)
        ret = find_log(path, UINT64_MAX, &r->first_log, err);
    if (ret == 0)
        ret = manifest_fingerprint(path, UINT64_MAX, &r->manifest, err);
    if (ret < 0) {
        rocks_close(r);
        return ret;
    }
    r->broken = broken;
    *out = r;
    return 0;
}

int rocks_open_read_only(const char *path, enum rocks_replay replay, struct rocks **out,
                         struct err *err)
{
    return open_database(path, replay, true, out, err);
}

int rocks_repair(const char *path, struct err *err)
{
    rocksdb_options_t *o = rocksdb_options_create();
    char *text = NULL;
    int ret = 0;

    set_database_options(o, ROCKS_REPLAY_SALVAGE);
    rocksdb_repair_db(o, path, &text);
    if (text != NULL)
        ret = err_set(err, errno_of_text(text), "%s: %s", path, text);
    rocksdb_free(text);
    rocksdb_options_destroy(o);
    return ret;
}

/*
 * The sequence number shows whether the logs have lost their end; wal_check() finds gaps before it.
 * Neither shows tables that the MANIFEST has forgotten. If they were written by opening, its
 * fingerprint differs; if by a flush before `reached`, flushed_logs has gone back; if by a later
 * one, the log that they replaced is missing.
 */
int rocks_verify(const char *path, struct rocks_position reached, uint64_t *oldest_log,
                 struct err *err)
{
    struct rocks_position found;
    struct rocks *r = NULL;
    uint64_t log = 0;
    int ret = find_log(path, reached.oldest_log, &log, err);

    if (ret == 0)
        ret = rocks_open_read_only(path, ROCKS_REPLAY_STRICT, &r, err);
    if (ret == -EBADMSG)
        ret = rocks_open_read_only(path, ROCKS_REPLAY_PREFIX, &r, err);
    if (ret < 0)
        return ret;
    found = position(r, false);
    rocks_close(r);
    ret = manifest_fingerprint(path, reached.manifest.len, &found.manifest, err);
    if (ret < 0)
        return ret;
    if (found.sequence < reached.sequence)
        return err_set(err, -EBADMSG,
                       "%s: Corruption: it ends at write %" PRIu64 " of %" PRIu64 " acknowledged",
                       path, found.sequence, reached.sequence);
    if (found.oldest_log <= reached.oldest_log && log != reached.oldest_log)
        return err_set(err, -EBADMSG, "%s: Corruption: log %" PRIu64 " is missing", path,
                       reached.oldest_log);
    if (found.flushed_logs < reached.flushed_logs ||
        (found.manifest.number == reached.manifest.number &&
         found.manifest.hash != reached.manifest.hash))
        return err_set(err, -EBADMSG, "%s: Corruption: the MANIFEST has lost its end", path);
    *oldest_log = max_u64(found.flushed_logs, reached.oldest_log);
    return 0;
}

void rocks_close(struct rocks *r)
{
    if (r == NULL)
        return;
    if (r->db != NULL) {
        rocksdb_cancel_all_background_work(r->db, 1);
        for (unsigned i = 0; i < ROCKS_N_FAMILIES; i++)
            rocksdb_column_family_handle_destroy(r->families[i]);
        rocksdb_close(r->db);
    }
    rocksdb_readoptions_destroy(r->read_options);
    for (unsigned i = 0; i < 4; i++)
        rocksdb_writeoptions_destroy(r->write_options[i / 2][i % 2]);
    for (unsigned i = 0; i < ROCKS_N_FAMILIES; i++)
        rocksdb_options_destroy(r->options[i]);
    rocksdb_block_based_options_destroy(r->table_options);
    rocksdb_cache_destroy(r->cache);
    pthread_mutex_destroy(&r->lock);
    free(r);
}

/* --- reading --------------------------------------------------------------------------- */

static struct rocks_slice slice_of(rocksdb_pinnableslice_t *pin)
{
    size_t len;
    const char *data;

    if (pin == NULL)
        return ROCKS_SLICE_NONE;
    data = rocksdb_pinnableslice_value(pin, &len);
    return (struct rocks_slice){span_of(data, len), pin};
}

int rocks_get(struct rocks *r, enum rocks_family family, struct span key, struct rocks_slice *out)
{
    char *text = NULL;
    rocksdb_pinnableslice_t *pin = rocksdb_get_pinned_cf(
        r->db, r->read_options, r->families[family], (const char *)key.data, key.len, &text);

    if (text != NULL)
        return take_error(r, text);
    *out = slice_of(pin);
    return 0;
}

int rocks_get_many(struct rocks *r, enum rocks_family family, const struct span *keys, unsigned n,
                   struct rocks_slice *out)
{
    const char *names[ROCKS_GET_MAX] = {0};
    size_t lens[ROCKS_GET_MAX] = {0};
    rocksdb_pinnableslice_t *pins[ROCKS_GET_MAX];
    char *texts[ROCKS_GET_MAX];
    int err = 0;

    assert(n <= ROCKS_GET_MAX);
    for (unsigned i = 0; i < n; i++) {
        names[i] = (const char *)keys[i].data;
        lens[i] = keys[i].len;
    }
    rocksdb_batched_multi_get_cf(r->db, r->read_options, r->families[family], n, names, lens, pins,
                                 texts, false);
    for (unsigned i = 0; i < n; i++) {
        if (texts[i] != NULL)
            err = take_error(r, texts[i]);
        out[i] = slice_of(pins[i]);
    }
    for (unsigned i = 0; err < 0 && i < n; i++)
        rocks_slice_fini(&out[i]);
    return err;
}

void rocks_slice_fini(struct rocks_slice *s)
{
    if (s->pin != NULL)
        rocksdb_pinnableslice_destroy(s->pin);
    *s = ROCKS_SLICE_NONE;
}

struct rocks_iter *rocks_iter_new(struct rocks *r, enum rocks_family family)
{
    struct rocks_iter *it = calloc(1, sizeof(*it));

    if (it == NULL)
        return NULL;
    it->rocks = r;
    it->it = rocksdb_create_iterator_cf(r->db, r->read_options, r->families[family]);
    return it;
}

struct rocks_iter *rocks_iter_below(struct rocks *r, enum rocks_family family, struct span end)
{
    struct rocks_iter *it = calloc(1, sizeof(*it));

    if (it == NULL)
        return NULL;
    it->rocks = r;
    it->bounded = rocksdb_readoptions_create();
    rocksdb_readoptions_set_iterate_upper_bound(it->bounded, (const char *)end.data, end.len);
    it->it = rocksdb_create_iterator_cf(r->db, it->bounded, r->families[family]);
    return it;
}

void rocks_iter_free(struct rocks_iter *it)
{
    if (it == NULL)
        return;
    rocksdb_iter_destroy(it->it);
    if (it->bounded != NULL)
        rocksdb_readoptions_destroy(it->bounded);
    free(it);
}

void rocks_iter_seek(struct rocks_iter *it, struct span key)
{
    rocksdb_iter_seek(it->it, (const char *)key.data, key.len);
}

bool rocks_iter_valid(struct rocks_iter *it)
{
    return rocksdb_iter_valid(it->it);
}

void rocks_iter_next(struct rocks_iter *it)
{
    rocksdb_iter_next(it->it);
}

struct span rocks_iter_key(struct rocks_iter *it)
{
    size_t len;
    const char *key = rocksdb_iter_key(it->it, &len);

    return span_of(key, len);
}

struct span rocks_iter_value(struct rocks_iter *it)
{
    size_t len;
    const char *value = rocksdb_iter_value(it->it, &len);

    return span_of(value, len);
}

int rocks_iter_err(struct rocks_iter *it)
{
    char *text = NULL;

    rocksdb_iter_get_error(it->it, &text);
    return take_error(it->rocks, text);
}

int rocks_n_keys(struct rocks *r, enum rocks_family family, uint64_t *out)
{
    return rocksdb_property_int_cf(r->db, r->families[family], "rocksdb.estimate-num-keys", out) ==
                   0
               ? 0
               : -EIO;
}

uint64_t rocks_range_size(struct rocks *r, enum rocks_family family, struct span from,
                          struct span to)
{
    const char *start = (const char *)from.data, *limit = (const char *)to.data;
    char *text = NULL;
    uint64_t size = 0;

    rocksdb_approximate_sizes_cf(r->db, r->families[family], 1, &start, &from.len, &limit, &to.len,
                                 &size, &text);
    rocksdb_free(text);
    return size;
}

int rocks_family_size(struct rocks *r, enum rocks_family family, uint64_t *out)
{
    static const char name[] = "rocksdb.live-sst-files-size";

    return rocksdb_property_int_cf(r->db, r->families[family], name, out) == 0 ? 0 : -EIO;
}

/* Sums some of the library's numbers over all families. 0 or -EIO. */
static int sum_properties(struct rocks *r, const char *const *names, unsigned n_names,
                          uint64_t *out)
{
    uint64_t sum = 0, n;

    for (unsigned f = 0; f < ROCKS_N_FAMILIES; f++)
        for (unsigned i = 0; i < n_names; i++) {
            if (rocksdb_property_int_cf(r->db, r->families[f], names[i], &n) != 0)
                return -EIO;
            sum += n;
        }
    *out = sum;
    return 0;
}

int rocks_size(struct rocks *r, uint64_t *out)
{
    static const char *const parts[] = {"rocksdb.estimate-live-data-size",
                                        "rocksdb.cur-size-all-mem-tables"};

    return sum_properties(r, parts, 2, out);
}

/* --- writing --------------------------------------------------------------------------- */

/* Returns the number of the log that an error text names, or 0. */
static uint64_t log_in(const char *text)
{
    const char *end = strstr(text, ".log: "), *number = end;

    while (number != NULL && number > text && number[-1] >= '0' && number[-1] <= '9')
        number--;
    return number == end ? 0 : strtoull(number, NULL, 10);
}

/*
 * Call when a write met the end of the disk. The library recovers by writing all that is in memory
 * to tables, and begins another log with that. If nothing is in memory, it goes on with the log
 * that failed, and ends the process with an assertion at the next write. So there must be none.
 */
static void judge_log(struct rocks *r, const char *text)
{
    static const char *const in_memory[] = {"rocksdb.num-entries-active-mem-table",
                                            "rocksdb.num-entries-imm-mem-tables"};
    uint64_t log = log_in(text), n;

    if (log != 0 && atomic_exchange(&r->full_log, log) != log &&
        sum_properties(r, in_memory, 2, &n) == 0 && n == 0)
        atomic_store(&r->refusal, -ENOSPC);
}

struct rocks_batch *rocks_batch_new(struct rocks *r)
{
    struct rocks_batch *b = calloc(1, sizeof(*b));

    if (b == NULL)
        return NULL;
    b->rocks = r;
    b->batch = rocksdb_writebatch_create();
    return b;
}

void rocks_batch_free(struct rocks_batch *b)
{
    if (b == NULL)
        return;
    rocksdb_writebatch_destroy(b->batch);
    free(b);
}

bool rocks_batch_is_empty(const struct rocks_batch *b)
{
    return rocksdb_writebatch_count(b->batch) == 0;
}

void rocks_batch_put(struct rocks_batch *b, enum rocks_family family, struct span key,
                     struct span head, struct span body)
{
    const char *keys[] = {(const char *)key.data};
    const char *parts[] = {(const char *)head.data, (const char *)body.data};
    size_t lens[] = {head.len, body.len};

    rocksdb_writebatch_putv_cf(b->batch, b->rocks->families[family], 1, keys, &key.len, 2, parts,
                               lens);
}

void rocks_batch_delete(struct rocks_batch *b, enum rocks_family family, struct span key)
{
    rocksdb_writebatch_delete_cf(b->batch, b->rocks->families[family], (const char *)key.data,
                                 key.len);
}

void rocks_promise_sync(struct rocks *r)
{
    r->always_syncs = true;
}

void rocks_on_write(struct rocks *r, rocks_write_fn *fn, void *arg)
{
    r->on_write = fn;
    r->on_write_arg = arg;
}

void rocks_on_stall(struct rocks *r, rocks_may_wait_fn *fn, void *arg)
{
    r->may_wait = fn;
    r->may_wait_arg = arg;
}

/* Returns the error text, which the caller frees, or NULL. */
static char *write_batch(struct rocks_batch *b, bool sync, bool may_wait)
{
    struct rocks *r = b->rocks;
    char *text = NULL;

    rocksdb_write(r->db, r->write_options[sync][may_wait], b->batch, &text);
    return text;
}

int rocks_write(struct rocks_batch *b, bool sync)
{
    static const char stalled[] = "Result incomplete";
    struct rocks *r = b->rocks;
    const char *end = r->always_syncs ? WAL_SYNCED_END : WAL_RECORD_END;
    char *text = NULL;

    assert(sync || !r->always_syncs);
    if (atomic_load(r->broken))
        return -EIO;
    if (rocks_must_reopen(r))
        return atomic_load(&r->refusal);
    /* Only the log gets these bytes. */
    rocksdb_writebatch_put_log_data(b->batch, end, strlen(end));
    text = write_batch(b, sync, false);
    if (text != NULL && strncmp(text, stalled, sizeof(stalled) - 1) == 0) {
        rocksdb_free(text);
        if (r->may_wait != NULL && !r->may_wait(r->may_wait_arg))
            return -ENOSPC;
        text = write_batch(b, sync, true);
    }
    if (text != NULL && errno_of_text(text) == -ENOSPC)
        judge_log(r, text);
    if (r->on_write != NULL)
        r->on_write(r->on_write_arg, position(r, text != NULL));
    return end_write(r, text);
}

bool rocks_must_reopen(const struct rocks *r)
{
    return atomic_load(&r->refusal) != 0;
}

/*
 * Writes an empty batch with a sync, which takes all that is before it in the log to the disk.
 * rocksdb_flush_wal() is meant for this, but it does not check whether an earlier write failed, and
 * then ends the process with an assertion.
 */
int rocks_sync(struct rocks *r)
{
    struct rocks_batch *b = rocks_batch_new(r);
    int err;

    if (b == NULL)
        return -ENOMEM;
    err = rocks_write(b, true);
    rocks_batch_free(b);
    return err;
}

static void set_option(struct rocks *r, unsigned family, const char *name, const char *value)
{
    char *text = NULL;

    rocksdb_set_options_cf(r->db, r->families[family], 1, &name, &value, &text);
    (void)take_error(r, text); /* logged; it takes effect in memory all the same */
}

void rocks_let_rewrite(struct rocks *r, bool may)
{
    for (unsigned f = 0; f < ROCKS_N_FAMILIES; f++)
        set_option(r, f, "disable_auto_compactions", may ? "false" : "true");
}

void rocks_compress(struct rocks *r)
{
    set_option(r, ROCKS_DATA, "compression", "kZSTD");
    set_option(r, ROCKS_STATE, "compression", "kZSTD");
}

int rocks_rewrite_room(struct rocks *r, uint64_t *out)
{
    static const char *const parts[] = {"rocksdb.live-sst-files-size",
                                        "rocksdb.cur-size-all-mem-tables"};
    uint64_t sum;
    int err = sum_properties(r, parts, 2, &sum);

    if (err == 0)
        *out = sum < REWRITE_ROOM_MAX ? sum : REWRITE_ROOM_MAX;
    return err;
}

int rocks_flush_room(struct rocks *r, uint64_t *out)
{
    static const char *const memtables = "rocksdb.cur-size-all-mem-tables";

    return sum_properties(r, &memtables, 1, out);
}

/*
 * Flushes the deletes in memory to a table, which is then picked for compaction.
 *
 * If an earlier table is still to be written, the library would wait for that first, whatever the
 * options say: on a full disk for ever.
 */
bool rocks_give_back(struct rocks *r, enum rocks_family family)
{
    rocksdb_flushoptions_t *o;
    char *text = NULL;
    uint64_t n_waiting;

    if (rocksdb_property_int_cf(r->db, r->families[family], "rocksdb.num-immutable-mem-table",
                                &n_waiting) != 0 ||
        n_waiting > 0)
        return false;
    o = rocksdb_flushoptions_create();
    rocksdb_flushoptions_set_wait(o, 0);
    rocksdb_flush_cf(r->db, o, r->families[family], &text);
    rocksdb_flushoptions_destroy(o);
    (void)take_error(r, text); /* logged; the next write shows what it means */
    return true;
}

int rocks_flush(struct rocks *r)
{
    rocksdb_flushoptions_t *o = rocksdb_flushoptions_create();
    int err = rocks_sync(r); /* a database that cannot write might wait for its flush for ever */
    uint64_t n;

    for (unsigned f = 0; f < ROCKS_N_FAMILIES && err == 0; f++) {
        char *text = NULL;

        rocksdb_flush_cf(r->db, o, r->families[f], &text);
        err = take_error(r, text);
    }
    rocksdb_flushoptions_destroy(o);
    /* A flush reports its end before it has removed the logs. */
    for (unsigned ms = 0; err == 0 && ms < LOG_REMOVAL_MS; ms++) {
        if (rocksdb_property_int(r->db, "rocksdb.num-running-flushes", &n) != 0 || n == 0)
            break;
        (void)poll(NULL, 0, 1);
    }
    return err;
}

int rocks_compact(struct rocks *r, enum rocks_family family, struct span from, struct span to)
{
    rocksdb_compactoptions_t *o = rocksdb_compactoptions_create();

    rocksdb_compactoptions_set_exclusive_manual_compaction(o, 0);
    rocksdb_compact_range_cf_opt(r->db, r->families[family], o, (const char *)from.data, from.len,
                                 (const char *)to.data, to.len);
    rocksdb_compactoptions_destroy(o);
    return rocks_sync(r); /* the C API reports a failure only through the next write */
}
