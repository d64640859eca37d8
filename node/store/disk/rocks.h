/*
 * rocks.h - the part of RocksDB that is used here: sorted keys in a few families, changed together
 * in atomic batches.
 *
 * rocks.c is the only user of the library. All calls may come from any thread; an iterator or batch
 * belongs to one thread at a time. Errors: -EBADMSG (damage: a checksum failed, or a file is gone),
 * -ENOSPC, -EDQUOT, -EMFILE, -EIO. The library's error text is logged, once for a row of errors of
 * one kind.
 */
#ifndef KVFS_NODE_STORE_DISK_ROCKS_H
#define KVFS_NODE_STORE_DISK_ROCKS_H

#include <stdatomic.h>
#include <stdbool.h>

#include "common/base/buf.h"
#include "common/base/err.h"
#include "node/store/disk/wal/manifest.h"

enum rocks_family { ROCKS_STATE, ROCKS_META, ROCKS_DATA, ROCKS_N_FAMILIES };

/* By enum rocks_family, which is also the id that logs and tables use. */
extern const char *const rocks_family_names[ROCKS_N_FAMILIES];

struct rocks;
struct rocks_batch;
struct rocks_iter;

/* What opening does about flaws in the logs. */
enum rocks_replay {
    ROCKS_REPLAY_STRICT,  /* refuses them, unless a log seems to end within a record */
    ROCKS_REPLAY_PREFIX,  /* stops at the first */
    ROCKS_REPLAY_SALVAGE, /* skips them, and accepts that files are missing */
};

/* True if there is no database in the directory `path`, or no such directory. */
bool rocks_is_missing(const char *path);
/*
 * Opens or creates the database in the directory `path`. -EBADMSG: it is there and damaged.
 * *broken must outlive the database; it is set when a write or sync fails, here or elsewhere on the
 * same disk.
 */
int rocks_open(const char *path, enum rocks_replay replay, atomic_bool *broken, struct rocks **out,
               struct err *err);
void rocks_close(struct rocks *r);
/* Opens a database that the caller only reads. Changes no file. */
int rocks_open_read_only(const char *path, enum rocks_replay replay, struct rocks **out,
                         struct err *err);
/* Writes a MANIFEST of the intact tables in `path`, which has no other files. Reads them all. */
int rocks_repair(const char *path, struct err *err);

void rocks_resize_cache(struct rocks *r, uint64_t len);
uint64_t rocks_sequence(struct rocks *r); /* the number of the last write */

/* How far a database has come. */
struct rocks_position {
    uint64_t sequence;     /* of the last write */
    uint64_t flushed_logs; /* by the MANIFEST, all logs below this number are in tables */
    uint64_t oldest_log;   /* number of the oldest log file that is not */
    bool write_failed;     /* only versions up to 0.4.0 read this */

    struct manifest_prefix manifest; /* as opening wrote it */
};

/*
 * Checks that the closed database in `path` still holds every write up to `reached`; -EBADMSG if
 * not. Replays the logs but changes nothing, whereas rocks_open() would delete the tables that a
 * damaged MANIFEST no longer names. Sets *oldest_log to the first log that opening will replay.
 */
int rocks_verify(const char *path, struct rocks_position reached, uint64_t *oldest_log,
                 struct err *err);
/*
 * Promises that every rocks_write() will sync, which the logs then record for wal_check(). Only
 * before the first write.
 */
void rocks_promise_sync(struct rocks *r);
/* Registers fn, which rocks_write() calls before it returns. Only before the first write. */
typedef void rocks_write_fn(void *arg, struct rocks_position reached);
void rocks_on_write(struct rocks *r, rocks_write_fn *fn, void *arg);

/*
 * Registers fn, which is called once with what rocks_damage() says: right away if damage is known
 * already, else when it is first found. It runs on the thread that found the damage, which may hold
 * any lock but those of this module.
 */
typedef void rocks_damage_fn(void *arg, const char *why);
void rocks_on_damage(struct rocks *r, rocks_damage_fn *fn, void *arg);

/*
 * Bytes in the database's own memory, valid until rocks_slice_fini(). data NULL: the key is absent.
 */
struct rocks_slice {
    struct span bytes;
    void *pin;
};
#define ROCKS_SLICE_NONE ((struct rocks_slice){0})
int rocks_get(struct rocks *r, enum rocks_family family, struct span key, struct rocks_slice *out);
/* The same for up to ROCKS_GET_MAX keys; cheaper if they lie close. After an error out is empty. */
#define ROCKS_GET_MAX 255u
int rocks_get_many(struct rocks *r, enum rocks_family family, const struct span *keys, unsigned n,
                   struct rocks_slice *out);
void rocks_slice_fini(struct rocks_slice *s);

/* NULL without memory. */
struct rocks_batch *rocks_batch_new(struct rocks *r);
void rocks_batch_free(struct rocks_batch *b); /* accepts NULL */
bool rocks_batch_is_empty(const struct rocks_batch *b);
/* The value is `head` followed by `body`. */
void rocks_batch_put(struct rocks_batch *b, enum rocks_family family, struct span key,
                     struct span head, struct span body);
void rocks_batch_delete(struct rocks_batch *b, enum rocks_family family, struct span key);
/*
 * Writes the whole batch or nothing. sync: it is durable when this returns 0; concurrent writes of
 * other threads share the sync. After -EIO (*broken is set) every later write fails too, because
 * nobody knows what is on the disk. A full disk works again once there is room, unless
 * rocks_must_reopen().
 */
int rocks_write(struct rocks_batch *b, bool sync);
/*
 * True if writes fail until the database is reopened, even after the shortage that caused it has
 * passed: after -EDQUOT, -EMFILE, or -ENOSPC in the first write to a new log. Any thread.
 */
bool rocks_must_reopen(const struct rocks *r);
/*
 * If writes come faster than the library can write tables and compact them, a write has to wait,
 * and on a full disk perhaps for ever. fn, called by the writing thread, says whether it may;
 * otherwise the write fails with -ENOSPC. Without fn it may.
 */
typedef bool rocks_may_wait_fn(void *arg);
void rocks_on_stall(struct rocks *r, rocks_may_wait_fn *fn, void *arg);
/* Makes all earlier writes durable. Fails as rocks_write() does. */
int rocks_sync(struct rocks *r);

/*
 * Allows or forbids compaction, the rewriting of tables in the background. It is forbidden after
 * rocks_open(). A compaction that is running goes on to its end.
 *
 * Compaction must never hit the end of the disk: the library then refuses all writes, even deletes,
 * until as much is free as all that it was rewriting. This call itself writes a little to the disk.
 */
void rocks_let_rewrite(struct rocks *r, bool may);
/* Compresses the tables that are written from now on, but not the records', which lookups read. */
void rocks_compress(struct rocks *r);
/* For two compactions at a time, the first of all of level 0 and of the next. */
#define REWRITE_ROOM_MAX (1ull << 30)
/*
 * Sets *out to the most bytes that compaction needs until the tables that it replaces are removed.
 */
int rocks_rewrite_room(struct rocks *r, uint64_t *out);
/*
 * Sets *out to the bytes that the memtables will take as tables. Their log may outlast the flush,
 * because all families share it.
 */
int rocks_flush_room(struct rocks *r, uint64_t *out);
/*
 * Starts to reclaim the space of deleted values, which only compaction gives back, and does not
 * wait for it. False: not now, because an earlier table is still being written.
 */
bool rocks_give_back(struct rocks *r, enum rocks_family family);
/*
 * Writes all families to tables and waits for it. That frees the logs, each of which stays until
 * every family has flushed its part.
 */
int rocks_flush(struct rocks *r);
/*
 * Compacts the keys from..to and waits for it, even while rocks_let_rewrite() forbids compaction:
 * the caller checks for room. Fails as rocks_write() does.
 */
int rocks_compact(struct rocks *r, enum rocks_family family, struct span from, struct span to);
/* 0, or -EBADMSG for good once damage was found; `why` describes the first. Any thread. */
int rocks_damage(struct rocks *r, struct err *why);

/* A consistent view of one family; NULL without memory. Seek before any other call. */
struct rocks_iter *rocks_iter_new(struct rocks *r, enum rocks_family family);
/*
 * The same for the keys below `end`, which is borrowed as long as it lives. Without a bound, the
 * step beyond the last wanted key walks over all deleted keys that follow.
 */
struct rocks_iter *rocks_iter_below(struct rocks *r, enum rocks_family family, struct span end);
void rocks_iter_free(struct rocks_iter *it);
void rocks_iter_seek(struct rocks_iter *it, struct span key);
bool rocks_iter_valid(struct rocks_iter *it);
void rocks_iter_next(struct rocks_iter *it);
struct span rocks_iter_key(struct rocks_iter *it);
struct span rocks_iter_value(struct rocks_iter *it);
int rocks_iter_err(struct rocks_iter *it);

/* Estimates how many keys a family has. 0 or -EIO. */
int rocks_n_keys(struct rocks *r, enum rocks_family family, uint64_t *out);
/* Sets *out to the bytes in the tables of a family, garbage included. 0 or -EIO. */
int rocks_family_size(struct rocks *r, enum rocks_family family, uint64_t *out);
/* Estimates the bytes that the keys from..to take in the tables of a family. */
uint64_t rocks_range_size(struct rocks *r, enum rocks_family family, struct span from,
                          struct span to);
/* Estimates how many bytes all families take, those in memory included. 0 or -EIO. */
int rocks_size(struct rocks *r, uint64_t *out);

#endif
