/* store_open.c - opens and closes the store on disk. A damaged one is set aside. */
#include "node/store/disk/store_open.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/log.h"
#include "node/store/data_dir.h"
#include "node/store/disk/blocks.h"
#include "node/store/disk/boot_mark.h"
#include "node/store/disk/wal/doubt.h"
#include "node/store/disk/feature_file.h"
#include "node/store/disk/store_disk.h"
#include "node/store/feature.h"
#include "node/store/set_aside.h"

void disk_close(struct store *base)
{
    struct disk *s = disk_of(base);
    bool all_synced;
    int err = 0;

    heirs_stop(s->heirs);
    compactor_stop(s->compactor);
    if (s->flusher != NULL)
        (void)disk_blocks_flush(s); /* they were never promised to be durable */
    flusher_stop(s->flusher);
    /* A stop in good order loses nothing, whatever the mode. rocks_sync() logs its failure. */
    if (s->rocks != NULL && s->mode != STORE_FSYNC_ALWAYS)
        err = rocks_sync(s->rocks);
    all_synced = s->trusted && err == 0 && !atomic_load(&s->broken);
    if (all_synced)
        sweeper_save(s->sweeper);
    sweeper_free(s->sweeper);
    rocks_close(s->rocks);
    high_water_close(s->high_water);
    value_dir_close(s->values);
    reserve_close(s->reserve);
    if (all_synced)
        (void)boot_mark_clear(s->dir); /* if it stays, the next start is just more careful */
    if (s->db_fd >= 0)
        close(s->db_fd);
    if (s->lock_fd >= 0)
        close(s->lock_fd);
    block_queue_free(s->queue);
    pthread_mutex_destroy(&s->denied_lock);
    pthread_mutex_destroy(&s->pledges.lock);
    pthread_rwlock_destroy(&s->pack_readers);
    free(s->dir);
    free(s);
}

/*
 * Writes the format into a new database, and refuses one that a newer program wrote.
 *
 * An old one gets it again: if the first write of all meets the end of the disk, the library goes
 * on with a log that it takes for broken, and ends the process with an assertion. Here that write
 * only fails.
 */
static int check_format(struct disk *s, bool *fresh, struct err *err)
{
    struct buf format = {0};
    uint64_t listed = 0, used = 0;
    int ret = feature_file_check(s->dir, &listed, err); /* the store may be a new one by now */

    if (ret < 0)
        return ret;
    ret = disk_state_get(&s->base, STATE_FORMAT, &format);
    if (ret == -ENOENT) {
        *fresh = true;
        buf_u8(&format, STORE_FORMAT_FLAT);
        ret = format.err;
    }
    if (ret == 0 && (ret = feature_set_in_use(buf_span(&format), listed, &used, err)) < 0)
        err_wrap(err, ret, "%s", s->dir);
    else if (ret < 0 || (ret = disk_state_put(&s->base, STATE_FORMAT, buf_span(&format))) < 0)
        err_set(err, ret, "%s: cannot read or write its format: %s", s->dir, strerror(-ret));
    s->base.features = used;
    buf_fini(&format);
    return ret;
}

char *disk_path(const struct disk *s, const char *name)
{
    struct buf path = {0};

    buf_addf(&path, "%s/%s", s->dir, name);
    buf_u8(&path, 0);
    if (path.err < 0)
        buf_fini(&path);
    return (char *)path.data;
}

/*
 * RocksDB makes its directory and files readable for everybody, and the data directory around them
 * may be open as well: a mount point, say. An error here shows when the database is opened.
 */
static void make_private(const char *db)
{
    if (mkdir(db, 0700) < 0 && errno == EEXIST)
        (void)chmod(db, 0700);
}

/*
 * Without the database nobody knows whose the value files are. They must not be swept, as the
 * database may come back: from a backup, or a disk that is not mounted yet. For the same reason it
 * does not count as damaged: if all nodes replaced theirs after a power cut, none could recover.
 */
static int check_database(const struct disk *s, const char *db, struct err *err)
{
    if (!rocks_is_missing(db) || value_dir_used(s->values) != 1)
        return 0;
    return err_set(err, -ENOENT,
                   "there is no database in %s, but there are values: mount its disk or bring it "
                   "back, or move %s/values away to begin without both",
                   db, s->dir);
}

/* Leaves *out as it is if there is no valid mark. is_void: starts a new one. */
static int open_high_water(struct disk *s, bool is_void, struct rocks_position *out,
                           struct err *err)
{
    int ret = high_water_open(s->dir, &s->high_water);

    if (ret == 0)
        ret = is_void ? high_water_clear(s->high_water) : high_water_read(s->high_water, out);
    if (ret == -EBADMSG)
        log_event(EVENT_HIGH_WATER_CORRUPT,
                  "dir=%s effect=\"this start cannot check for lost writes\"", log_text(s->dir));
    else if (ret < 0 && ret != -ENODATA)
        return err_set(err, ret, "%s/" HIGH_WATER_NAME ": %s", s->dir, strerror(-ret));
    return 0;
}

int disk_check_logs(const char *db, struct rocks_position reached, struct wal_report *out,
                    struct err *err)
{
    uint64_t oldest_log = 0;
    int ret = rocks_verify(db, reached, &oldest_log, err);

    if (ret < 0 && reached.sequence > 0) /* without a mark, its creation may be unfinished */
        return ret;
    ret = wal_check(db, oldest_log, out);
    if (ret < 0)
        return err_set(err, ret, "%s: cannot read the logs: %s", db, strerror(-ret));
    if (out->verdict == WAL_DOUBTFUL && out->next_write != 0 && out->next_write <= reached.sequence)
        return err_set(err, -EBADMSG, "%s: Corruption: log %" PRIu64 " lacks acknowledged writes",
                       db, out->log);
    return 0;
}

static int note_flaw(struct disk *s, const char *db, const struct wal_report *logs, struct err *err)
{
    int ret = logs->verdict == WAL_DOUBTFUL ? doubt_raise(s->dir, db, logs) : 0;

    if (ret < 0)
        return err_set(err, ret, "%s: cannot save a doubtful log: %s", s->dir, strerror(-ret));
    if (logs->verdict == WAL_TORN)
        log_event(EVENT_LOG_TORN,
                  "dir=%s effect=\"its last write, which was not acknowledged, is dropped\"",
                  log_text(db));
    return 0;
}

/* lossy: a power loss may have taken unsynced writes, so holes in the logs are expected. */
static int open_database(struct disk *s, const char *db, bool lossy, struct err *err)
{
    bool recovers_anyway = lossy || rocks_is_missing(db);
    struct rocks_position reached = {0};
    struct wal_report logs = {.verdict = WAL_INTACT};
    int ret = open_high_water(s, recovers_anyway, &reached, err);

    if (ret == 0 && !recovers_anyway)
        ret = disk_check_logs(db, reached, &logs, err);
    if (ret == 0)
        ret = note_flaw(s, db, &logs, err);
    if (ret < 0)
        return ret;
    make_private(db);
    /* Only a strict replay accepts tables that are newer than a record cut short by a full disk. */
    ret = rocks_open(db, lossy ? ROCKS_REPLAY_PREFIX : ROCKS_REPLAY_STRICT, &s->broken, &s->rocks,
                     err);
    if (ret == -EBADMSG && logs.verdict != WAL_INTACT)
        ret = rocks_open(db, ROCKS_REPLAY_PREFIX, &s->broken, &s->rocks, err);
    if (ret == 0 &&
        sweeper_new(s, reached.sequence > 0 && logs.verdict == WAL_INTACT, &s->sweeper) < 0)
        return err_set(err, -ENOMEM, "no memory");
    return ret;
}

static void on_write(void *arg, struct rocks_position reached)
{
    struct disk *s = arg;

    high_water_advance(s->high_water, reached);
    atomic_fetch_add(&s->n_writes, 1);
}

static int open_parts(struct disk *s, bool lossy, bool *fresh, struct err *err)
{
    char *db = disk_path(s, "db"), *values = disk_path(s, "values");
    int ret;

    if (db == NULL || values == NULL) {
        ret = err_set(err, -ENOMEM, "no memory");
        goto out;
    }
    /*
     * With everysec large values are synced as with always. Otherwise the log that names a value
     * could reach the disk before the value itself, and a power loss would leave a damaged value in
     * place of the old one.
     */
    ret = value_dir_open(values, s->mode != STORE_FSYNC_NEVER, &s->broken, &s->values, err);
    if (ret == 0)
        ret = check_database(s, db, err);
    if (ret == 0)
        ret = open_database(s, db, lossy, err);
    if (ret == 0) {
        if (s->mode == STORE_FSYNC_ALWAYS)
            rocks_promise_sync(s->rocks);
        rocks_on_write(s->rocks, on_write, s);
        ret = data_dir_sync(s->dir, err);
    }
    if (ret == 0)
        ret = check_format(s, fresh, err);
    if (ret == 0)
        disk_blocks_load_saved(s);
    if (ret == 0 && ((ret = disk_pledges_load(s)) < 0 || (ret = whole_packs_load(s)) < 0))
        err_set(err, ret, "%s: cannot read the state of parity: %s", s->dir, strerror(-ret));
    if (ret == 0)
        s->db_fd = open(db, O_PATH | O_DIRECTORY | O_CLOEXEC);
out:
    free(db);
    free(values);
    return ret;
}

int disk_new(const char *dir, enum store_fsync mode, struct disk **out)
{
    struct disk *s = calloc(1, sizeof(*s));

    if (s == NULL)
        return -ENOMEM;
    s->dir = strdup(dir);
    s->queue = block_queue_new();
    if (s->dir == NULL || s->queue == NULL) {
        block_queue_free(s->queue);
        free(s->dir);
        free(s);
        return -ENOMEM;
    }
    s->base.ops = &disk_ops;
    s->base.pledges = &disk_pledge_ops;
    s->mode = mode;
    pthread_mutex_init(&s->denied_lock, NULL);
    pthread_mutex_init(&s->pledges.lock, NULL);
    s->pack_readers = (pthread_rwlock_t)PTHREAD_RWLOCK_WRITER_NONRECURSIVE_INITIALIZER_NP;
    s->lock_fd = s->db_fd = -1;
    *out = s;
    return 0;
}

static void close_parts(struct disk *s)
{
    sweeper_free(s->sweeper);
    rocks_close(s->rocks);
    high_water_close(s->high_water);
    value_dir_close(s->values);
    s->sweeper = NULL;
    s->rocks = NULL;
    s->high_water = NULL;
    s->values = NULL;
}

/* Adds to err what a person can do about it. */
static int explain(int ret, struct err *err)
{
    const char *how = ret == -EIO ? "if the disk is dying, start on a new one, and keep this one "
                                    "until the node has recovered"
                      : ret == -ENOSPC || ret == -EDQUOT ? "opening needs some room"
                                                         : NULL;
    struct err what = *err;

    return how == NULL ? ret : err_set(err, ret, "%s (nothing was changed; %s)", what.msg, how);
}

/*
 * Opens the store. If it is damaged, sets it aside and opens a new one in its place, but only once.
 */
static int open_or_set_aside(struct disk *s, bool lossy, bool *fresh, struct err *err)
{
    int ret = set_aside_noted(s->dir, err);

    if (ret == 0)
        ret = open_parts(s, lossy, fresh, err);
    if (ret != -EBADMSG)
        return explain(ret, err);
    close_parts(s);
    ret = store_rocksdb_condemn(s->dir, err->msg, err);
    if (ret == 0)
        ret = set_aside_noted(s->dir, err);
    if (ret == 0)
        ret = open_parts(s, false, fresh, err);
    return ret;
}

/* Sets or removes the boot mark, as the mode needs it. */
static int set_mark(struct disk *s)
{
    int err = s->mode == STORE_FSYNC_ALWAYS ? boot_mark_clear(s->dir) : boot_mark_set(s->dir);

    s->trusted = err == 0;
    return err;
}

int store_rocksdb_trust(struct store *base)
{
    struct disk *s = disk_of(base);
    int err = doubt_clear(s->dir);

    return err < 0 ? err : set_mark(s);
}

void store_rocksdb_tune(struct store *base, uint64_t cache_len, bool spins_down)
{
    struct disk *s = disk_of(base);

    if (cache_len != 0)
        rocks_resize_cache(s->rocks, cache_len);
    s->spins_down = spins_down;
}

const char *store_rocksdb_doubt(struct store *base)
{
    const struct disk *s = disk_of(base);

    return s->doubt.msg[0] != '\0' ? s->doubt.msg : NULL;
}

int store_rocksdb_condemn(const char *dir, const char *why, struct err *err)
{
    struct err reason;

    (void)err_set(&reason, 0, "%s", why); /* why may point into err */
    return set_aside_note(dir, reason.msg, err);
}

/*
 * Notes damage at once when it shows while the store is in use: even if this process is killed
 * before it has stopped by itself, the next start must not take the store for a good one. If the
 * limits forbid the note, the main thread, which stops the node because of the damage (store.h,
 * damage()), reports that.
 */
static void on_damage(void *arg, const char *why)
{
    const struct disk *s = arg;
    struct err err;

    if (set_aside_note(s->dir, why, &err) < 0)
        log_event(EVENT_STORE_DAMAGE_NOT_NOTED, "error=%s", log_text(err.msg));
}

/*
 * On a full disk the database may never catch up, and a request that waits for it would block its
 * thread for good.
 */
static bool may_wait(void *arg)
{
    const struct disk *s = arg;

    return reserve_has_room(s->reserve);
}

/*
 * Opens the store in the directory, which is locked. If a power loss may have taken unsynced
 * writes, the log may have holes; what is before the first hole is the best that can be had.
 */
static int open_locked(struct disk *s, bool *fresh, bool *distrusted, struct err *err)
{
    bool lost = false;
    int ret = reserve_open(s->dir, &s->reserve, err);

    if (ret < 0)
        return ret;
    ret = boot_mark_check(s->dir, &lost);
    if (ret == 0) {
        ret = open_or_set_aside(s, lost, fresh, err);
        if (ret < 0)
            return ret;
        ret = boot_mark_check(s->dir, distrusted); /* the mark may have been set aside, too */
    }
    if (ret == 0)
        ret = doubt_read(s->dir, &s->doubt);
    *distrusted |= store_rocksdb_doubt(&s->base) != NULL;
    if (ret == 0 && !*distrusted)
        ret = set_mark(s);
    if (ret < 0)
        return err_set(err, ret, "%s: cannot check for an unclean shutdown: %s", s->dir,
                       strerror(-ret));
    rocks_on_damage(s->rocks, on_damage, s);
    rocks_on_stall(s->rocks, may_wait, s);
    reserve_tend(s->reserve); /* only now: under a quota, opening may have needed its space */
    disk_tend_room(s);
    ret = flusher_start(s->rocks, s->values, &s->flusher);
    if (ret == 0)
        ret = compactor_start(s->rocks, s->reserve, &s->compactor);
    if (ret == 0)
        ret = heirs_start(s, &s->heirs);
    return ret < 0 ? err_set(err, ret, "cannot start a thread: %s", strerror(-ret)) : 0;
}

int store_rocksdb_open(const char *dir, const char *node_id, enum store_fsync mode,
                       struct store **out, bool *fresh, bool *distrusted, struct err *err)
{
    struct disk *s;
    bool is_new = false, is_lossy = false;
    int ret = disk_new(dir, mode, &s);

    if (ret < 0)
        return err_set(err, ret, "no memory");
    ret = set_aside_refuse(dir, err);
    if (ret == 0)
        ret = data_dir_open(dir, node_id, &s->lock_fd, err);
    if (ret == 0) /* before anything changes, or is taken for damaged */
        ret = explain(feature_file_check(dir, &(uint64_t){0}, err), err);
    if (ret == 0)
        ret = open_locked(s, &is_new, &is_lossy, err);
    if (ret < 0) {
        disk_close(&s->base);
        return ret;
    }
    *fresh = is_new;
    *distrusted = is_lossy;
    *out = &s->base;
    return 0;
}
