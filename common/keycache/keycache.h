/*
 * keycache.h - the keys as one mount knows them: what the change feed vouches for and, with
 * write-behind, the mount's own changes that are not stored yet (docs/internals/journal.md).
 *
 * Each call of the client has two forms here. keycache_try_*() answers from memory on any thread,
 * or returns false. The other is an operation (core.h) that loads what is missing, waits for room,
 * or passes the call on to the cluster once the changes before it are stored. With write-behind
 * these operations must run on the loop of the cache's own client.
 *
 * Edits and the callbacks of a rename may run under the cache's mutex, and must not call it.
 */
#ifndef KVFS_COMMON_KEYCACHE_KEYCACHE_H
#define KVFS_COMMON_KEYCACHE_KEYCACHE_H

#include "common/client/listing/feed.h"
#include "common/client/move/move.h"

#define KEYCACHE_UNSTORED_BYTES_MAX ((size_t)24 << 20) /* a larger change is not deferred */
#define KEYCACHE_UNSTORED_KEYS_MAX 4096U
#define KEYCACHE_CONFLICTS_KEPT 100U

struct keycache;

/* A change that was accepted, and is not under its key after all. */
struct setback {
    enum setback_kind {
        SETBACK_CONFLICT, /* another client's version has the key */
        SETBACK_DIVERTED, /* because of a conflict, the file continues as `rec` under `new_key` */
        SETBACK_LOST,     /* its data has expired or is corrupt, or it relied on such data */
    } kind;
    struct span key;
    uint64_t file; /* record_file_id(), as the cache has shown it; 0 for a deletion */
    struct span new_key;
    const struct record *rec;
    bool is_incomplete; /* that copy lacks the old bytes of the file */
};

struct keycache_opts {
    bool defers_changes;
    struct span tree;  /* borrowed; the prefix of the keys that it caches */
    uint32_t delay_ms; /* how long a change may wait for others to merge with */
    size_t clean_bytes_max;
    /* A key has another record than the cache has shown. On the loop; as feed_opts.changed. */
    void (*changed)(void *arg, struct span key, struct ballot version, enum feed_kind kind);
    void (*diverged)(void *arg); /* the same for any number of keys */
    void *arg;
    /* For the mount's open files. On the loop; both may be NULL. */
    void (*setback)(void *files_arg, const struct setback *s);
    /* A large value is stored, and its provisional record_value_id() gives way to the real one. */
    void (*identified)(void *files_arg, struct span key, uint64_t file, uint64_t provisional,
                       uint64_t real, struct pinned *value);
    /* The cache begins or ceases to hold acknowledged changes. Any thread, under its mutex. */
    void (*unstored)(void *files_arg, bool has_unstored);
    void *files_arg;

    /* With write-behind. cluster_start_keycache() fills these in. */
    struct client *client;        /* borrowed; has no other user, and no reservations */
    struct client *loader;        /* likewise; has STANCE_THOROUGH */
    void (*wake)(void *wake_arg); /* must cause a call of keycache_run(); any thread */
    void *wake_arg;
};

int keycache_new(const struct keycache_opts *opts, struct keycache **out); /* 0 or -ENOMEM */
void keycache_run(struct keycache *kc);                                    /* on the loop */
void keycache_stop(struct keycache *kc); /* on the loop; stores nothing more */
void keycache_free(struct keycache *kc); /* accepts NULL; no operation may be under way */

/* --- what others change; any thread --- */

/* Takes a report of the feed. False: it is of a change that was made through the cache. */
bool keycache_note_change(struct keycache *kc, struct span key, struct ballot version);
void keycache_note_recall(struct keycache *kc, uint64_t tag, struct span prefix); /* on the loop */
void keycache_note_live(struct keycache *kc, bool live);
/* Forgets all that is stored, for a caller that must not rely on the feed's silence. */
void keycache_invalidate(struct keycache *kc);

/* --- calls --- */

bool keycache_try_read(struct keycache *kc, const struct read_args *args, struct read_result *out);
bool keycache_try_list(struct keycache *kc, const struct list_args *args, struct list_result *out);
bool keycache_try_write(struct keycache *kc, const struct write_args *args,
                        struct write_result *out);
bool keycache_try_rename(struct keycache *kc, const struct rename_args *args,
                         struct write_result *out);
bool keycache_try_link(struct keycache *kc, const struct link_args *args, struct write_result *out);
bool keycache_try_move(struct keycache *kc, const struct move_args *args); /* true: it has moved */
bool keycache_try_barrier(struct keycache *kc); /* true: there is nothing to wait for or report */

struct op *keycache_read(struct keycache *kc, struct client *c, const struct read_args *args,
                         read_done_fn *done, void *arg);
struct op *keycache_list(struct keycache *kc, struct client *c, const struct list_args *args,
                         list_done_fn *done, void *arg);
struct op *keycache_write(struct keycache *kc, struct client *c, const struct write_args *args,
                          write_done_fn *done, void *arg);
struct op *keycache_rename(struct keycache *kc, struct client *c, const struct rename_args *args,
                           write_done_fn *done, void *arg);
struct op *keycache_link(struct keycache *kc, struct client *c, const struct link_args *args,
                         write_done_fn *done, void *arg);
struct op *keycache_move(struct keycache *kc, struct client *c, const struct move_args *args,
                         op_done_fn *done, void *arg);
/*
 * Ends once all earlier changes are stored. Reports once what has happened since the last barrier:
 * -ESTALE for a conflict, -EIO for a loss. Any other error is that which keeps the changes
 * from being stored; they are retried.
 */
struct op *keycache_barrier(struct keycache *kc, struct client *c, op_done_fn *done, void *arg);
/* The same for a caller that cannot report a conflict, which is left to the next barrier. */
struct op *keycache_drain(struct keycache *kc, struct client *c, op_done_fn *done, void *arg);

/* True if the cache has the key's record and value. Any thread. */
bool keycache_has_value(struct keycache *kc, struct span key);
/* Call before a program hears that its change has succeeded, for opts.unstored. Any thread. */
void keycache_acknowledge(struct keycache *kc);
/* Makes further changes fail with err, until it is called with 0. Any thread. */
void keycache_refuse_changes(struct keycache *kc, int err, const char *why);
/* Makes them fail with -ESTALE for ever, and drops each unsent one as SETBACK_LOST. Any thread. */
void keycache_abandon(struct keycache *kc);

/* --- delegations; with write-behind --- */

/* True if a delegation covers the key, or changes at or below it are unstored. Any thread. */
bool keycache_owns(struct keycache *kc, struct span key);
/* Returns all, and takes no more. An operation that gives up after a second. */
struct op *keycache_return_all(struct keycache *kc, struct client *c, op_done_fn *done, void *arg);

/* --- status; any thread --- */

struct keycache_status {
    uint64_t n_keys, n_bytes, age_us; /* of the changes that are not stored; the oldest one's age */
    uint64_t memory_bytes;            /* the part of n_bytes that is not staged on the replicas */
    uint64_t clean_bytes;
    uint64_t n_batches, n_barriers, n_conflicts;       /* since the start */
    uint64_t n_grants, n_denials, n_recalls, n_lapses; /* of delegations, likewise */
    int err; /* of the last try to store; 0: it has succeeded */
    struct err why;
};

struct conflict {
    struct span key;
    struct span copy_key; /* empty: the change was left out */
    uint64_t time_us;     /* wall clock */
};
typedef void conflict_fn(void *arg, const struct conflict *c);

/* visit gets the latest conflicts, oldest first, under the cache's mutex. It may be NULL. */
struct keycache_status keycache_status(struct keycache *kc, conflict_fn *visit, void *arg);
/* Calls visit for each change that is not stored, oldest first, under the cache's mutex. */
void keycache_each_unstored(struct keycache *kc, void (*visit)(void *arg, struct span key),
                            void *arg);
/* Likewise for each delegation, and for the clients that have recalled most, in falling order. */
typedef void delegation_fn(void *arg, struct span prefix, bool is_returning);
typedef void recaller_fn(void *arg, struct span client, uint64_t n_recalls);
void keycache_each_delegation(struct keycache *kc, delegation_fn *visit, void *arg);
void keycache_each_recaller(struct keycache *kc, recaller_fn *visit, void *arg);

#endif
