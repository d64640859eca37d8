/*
 * store.h - seam: one node's durable map of key -> (record, value), and a few named values of the
 * node itself.
 *
 * store_rocksdb.c keeps it on disk, store_redis.c in a Redis of the node's own, store_memory.c in
 * memory. All calls may come from any thread. They block on the disk, or on that Redis for some
 * seconds at most, but never on other nodes. The replica's locks serialise changes of one key, so a
 * store only has to make each call atomic.
 */
#ifndef KVFS_NODE_STORE_STORE_H
#define KVFS_NODE_STORE_STORE_H

#include <pthread.h>
#include <stdbool.h>

#include "common/base/buf.h"
#include "common/base/err.h"
#include "common/proto/block.h"

struct store;
struct store_iter;
struct store_file;
struct store_reader;

struct store_reader_ops {
    /*
     * Reads exactly len bytes at offset. 0; -EBADMSG: the value is shorter, or the disk cannot read
     * it; any other error: the store cannot be asked now, which says nothing about the value.
     */
    int (*read)(struct store_reader *r, void *out, size_t len, uint64_t offset);
    void (*close)(struct store_reader *r);
};

/*
 * A large value, open for reading. Its bytes never change, whatever is put meanwhile. One thread at
 * a time.
 */
struct store_reader {
    const struct store_reader_ops *ops;
    uint64_t size;
};

/* One key at one moment: record and value belong together. */
struct store_item {
    /*
     * Encoded (record.h), as it was put; len 0: the key is absent. The caller decodes it, which
     * also verifies it.
     */
    struct buf record;
    struct value value;         /* with want_value: an inline value */
    struct store_reader *large; /* with want_value: a large one, else NULL */
};

#define STORE_ITEM_NONE ((struct store_item){.large = NULL})

struct store_stats {
    /* Free and total bytes of the file system below; about how many keys, tombstones included. */
    uint64_t disk_free, disk_total, n_keys;
    uint64_t disk_room; /* of disk_free: what new data may still take */
    uint64_t n_bytes; /* roughly what keys, records and values take */
    uint64_t n_saved; /* what its blocks would take beyond that if none were compressed */
    uint64_t n_doubled; /* of n_bytes: for these it keeps as much room again, to compact them */
};

#define STORE_DROP_MAX 255U

/* The arguments and the result of one put(). */
struct store_put {
    struct span key, record, value;
    struct store_file *file;
    bool keep;
    int err;
    /*
     * With has_heirs, and not with `keep`: NULL, or the put of an entry of the trash for this key.
     * It has no value, and gets the inline one that this put replaces. If this fails, so does that.
     */
    struct store_put *heir;
};

/* What must stay free after a write from the space that is kept for deletes. */
struct reserve_floor {
    unsigned sixty_fourths; /* of that space */
    bool spares_compaction; /* and beside it, the room that compaction needs */
};

struct store_ops {
    /* 0, also for an absent key; -EBADMSG: what is stored is damaged; -EIO, -EHOSTDOWN, ... */
    int (*get)(struct store *s, struct span key, bool want_value, struct store_item *out);
    /*
     * The records of up to STORE_DROP_MAX keys. The items start as STORE_ITEM_NONE, and are the
     * caller's to finish either way. After an error get() tells which key it concerns. May be NULL.
     */
    int (*get_many)(struct store *s, const struct span *keys, unsigned n, struct store_item *out);
    /*
     * Replaces record and value in one atomic step, durable (as far as the fsync mode promises)
     * when this returns 0. The value is exactly one of these: inline bytes (up to INLINE_VALUE_MAX;
     * none for the empty value and tombstones); `file`, which the store takes over on success and
     * leaves to the caller on failure; or, with keep, the value that is there already.
     *
     * An error means that the change may or may not be stored. Once a later write succeeds, get()
     * gives the final answer; after -EHOSTDOWN (the store cannot be reached) any successful call
     * will do. After a failed write or sync every later put fails with -EIO until the store is
     * reopened, unless the disk was merely full (-ENOSPC).
     */
    int (*put)(struct store *s, struct span key, struct span record, struct span value,
               struct store_file *file, bool keep);
    /* Puts distinct keys with one sync. Each may fail alone. NULL: see store_put_many(). */
    void (*put_many)(struct store *s, struct store_put *const *puts, unsigned n);
    /*
     * Repeats a put that failed with -ENOSPC, from the space that is kept for deletes. NULL: the
     * store keeps none.
     */
    void (*put_essential)(struct store *s, struct store_put *put);
    /* True if that space can spare len bytes. NULL: it has no limit of its own. */
    bool (*reserve_lends)(struct store *s, uint64_t len, struct reserve_floor floor);
    /* Optional. A client has withheld a write for lack of room: act as after a refusal. */
    void (*note_shortage)(struct store *s);
    /* Optional. True while any write would release the last reserve: postpone routine writes. */
    bool (*reserve_is_at_stake)(struct store *s);
    /* Removes a key and its record altogether. */
    int (*drop)(struct store *s, struct span key);
    /* Drops up to STORE_DROP_MAX distinct keys with one sync. NULL: see store_drop_many(). */
    int (*drop_many)(struct store *s, const struct span *keys, unsigned n);
    /* Gives back the space of dropped keys in from..to, if it can. NULL: dropping does that. */
    void (*compact)(struct store *s, struct span from, struct span to);
    /* Estimates what the records and inline values in from..to take. NULL: their length. */
    uint64_t (*range_len)(struct store *s, struct span from, struct span to);

    /*
     * The index of expiries (expiry_row.h), which put() and drop() change in the same atomic step.
     * This appends up to cap rows between `after` and `before`, both exclusive, each as by
     * buf_bytes16(). It reads no record. Returns how many, or -errno.
     */
    int (*expiries_list)(struct store *s, struct span after, struct span before, unsigned cap,
                         struct buf *out);
    /* Removes a row that is left of a record which was damaged when it was replaced. */
    int (*expiries_drop)(struct store *s, struct span row);

    /*
     * A large value on its way in: written piece by piece, made durable by put(). One thread at a
     * time per file.
     */
    int (*file_begin)(struct store *s, uint64_t size, struct store_file **out);
    int (*file_write)(struct store_file *f, struct span part);
    /*
     * All bytes are written: syncs them if the fsync mode asks for it. Comes before put() and
     * outside any lock, because it takes long.
     */
    int (*file_finish)(struct store_file *f);
    void (*file_abort)(struct store_file *f); /* NULL is allowed */

    /*
     * Blocks, by reference. The store neither verifies them nor knows which are in use.
     *
     * Puts and drops of blocks survive a crash in the order in which they were made, also within
     * one call, and no later put() survives without them. So they need no sync of their own unless
     * `sync` asks for one (as far as the fsync mode promises). A block that is there is replaced.
     */
    int (*blocks_put)(struct store *s, const struct block *blocks, unsigned n, bool sync);
    /* The same for the blocks of an essential key. NULL: blocks_put() refuses nothing that fits. */
    int (*blocks_put_essential)(struct store *s, const struct block *blocks, unsigned n, bool sync);
    /* The same for blocks that nobody will read soon. NULL: the store has no cache to spare. */
    int (*blocks_put_uncached)(struct store *s, const struct block *blocks, unsigned n, bool sync);
    int (*blocks_drop)(struct store *s, const struct block_ref *refs, unsigned n);
    /* Sets has[i] for each reference, without reading the blocks. */
    int (*blocks_has)(struct store *s, const struct block_ref *refs, unsigned n, bool *has);
    /*
     * Reads the blocks back to back into out, which has room for n * BLOCK_LEN_MAX bytes. lens[i]:
     * the length, -ENOENT, or -EBADMSG if it cannot be read. An error says nothing of any block.
     */
    int (*blocks_get)(struct store *s, const struct block_ref *refs, unsigned n, uint8_t *out,
                      int *lens);
    /* Lists up to cap references above `after` in byte order. Returns how many, or -errno. */
    int (*blocks_list)(struct store *s, struct block_ref after, struct block_ref *out,
                       unsigned cap);
    /*
     * Gives back some of the space of dropped blocks. Returns 1 if there is more to do, 0, or
     * -errno, which is -EAGAIN if it is put off. One thread at a time. NULL: dropping does that.
     */
    int (*blocks_compact)(struct store *s);
    /*
     * Compresses some blocks that were put plain. Waits for a lull in the puts, unless is_urgent.
     * Returns as blocks_compact() does, and never runs beside it. May be NULL.
     */
    int (*blocks_compress)(struct store *s, bool is_urgent);

    /*
     * A consistent view of all keys in byte order. iter_record() returns the record as it was put.
     * Spans are valid until the next call on the iterator.
     */
    int (*iter_new)(struct store *s, struct store_iter **out);
    void (*iter_seek)(struct store_iter *it, struct span key); /* to the first key >= key */
    bool (*iter_valid)(struct store_iter *it);
    void (*iter_next)(struct store_iter *it);
    struct span (*iter_key)(struct store_iter *it);
    struct span (*iter_record)(struct store_iter *it);
    int (*iter_err)(struct store_iter *it); /* why it is invalid; 0: it reached the end */
    void (*iter_free)(struct store_iter *it);
    /*
     * A view is an iterator that keeps the values too, except on a full disk. It shows one moment
     * for the keys that had no put in flight when it was made. view_get() is get() with the value,
     * as of then; seek after it. -ENOBUFS, also from iter_err(): too much has changed since.
     */
    int (*view_new)(struct store *s, struct store_iter **out);
    int (*view_get)(struct store *s, struct store_iter *view, struct span key,
                    struct store_item *out);

    /*
     * Values of the node itself: identity, incarnations, floor. state_put() syncs whatever the
     * fsync mode (a Redis syncs as it is configured); state_get() returns -ENOENT if there is none.
     */
    int (*state_get)(struct store *s, const char *name, struct buf *out);
    int (*state_put)(struct store *s, const char *name, struct span value);

    /* Answers at once: a store behind a network reports what it saw last. */
    int (*stats)(struct store *s, struct store_stats *out);
    int (*probe)(struct store *s); /* 0: it can write and sync right now */
    /*
     * Housekeeping. One thread calls this from time to time, and may wait for the disk in it. NULL:
     * there is none to do.
     */
    void (*tend)(struct store *s);
    /*
     * Takes a step towards removing what a crash has left. Returns 1 if there is more to do, 0, or
     * -errno, after which the step may be repeated. -EAGAIN: only removals are left, and the caller
     * forbids them or the store is distrusted. One thread at a time. NULL: it needs no such calls.
     */
    int (*sweep)(struct store *s, bool may_remove);
    /*
     * -EBADMSG once the store as a whole, not just one record, was found damaged, and ever after;
     * else 0. why, which may be NULL, says how.
     */
    int (*damage)(struct store *s, struct err *why);
    /*
     * True if it refuses writes for a reason that has passed, and only closing and reopening it
     * helps. tend() finds that out. NULL: it never happens.
     */
    bool (*stuck)(struct store *s);
    /* Says in words why calls fail right now; "" if they do not. NULL: the errno says it all. */
    void (*explain)(struct store *s, struct err *out);
    void (*close)(struct store *s);
    const char *kind; /* as --store names it */
    bool has_heirs;   /* put_many() takes them, which saves reading and writing a value */
};

struct store {
    const struct store_ops *ops;
    const struct pledge_ops *pledges; /* pledges.h; NULL: it takes no part in parity */
    bool compresses; /* it is given blocks in their compressed form (compressed.h) */
    /* Both are for feature.h, and start zeroed. */
    _Atomic uint64_t features;     /* the set in use */
    pthread_mutex_t features_lock; /* for a first use */
};

/* As --compress gives it. Not given: as before, and on in a new data directory. */
enum store_compression { COMPRESSION_NOT_GIVEN, COMPRESSION_ON, COMPRESSION_OFF };

enum store_fsync { STORE_FSYNC_ALWAYS, STORE_FSYNC_EVERYSEC, STORE_FSYNC_NEVER };
extern const char *const store_fsync_names[]; /* as --fsync names them; ends with NULL */

/* Opens an empty store that forgets everything when closed. */
int store_memory_open(struct store **out);

/*
 * True for the keys that only administration writes: the layout, the tokens, the catalog of
 * snapshots, and the settings of trash and parity. They may use the space that a full store keeps
 * for deletes, since they are needed to end the shortage.
 */
bool store_key_is_essential(struct span key);
/*
 * Returns the bytes for which a put must be admitted. 0: it may take the room that is kept for
 * deletes, because it makes room, takes hardly more than the record that it replaces, or is
 * essential. The room of a file was admitted when that was begun.
 */
size_t store_room_for(const struct store_put *p, size_t old_record_len);
size_t store_find_room_for(struct store *s, const struct store_put *p); /* reads that record */
/* Calls put_many() if there is one and put() would not do, or else put() for each. */
void store_put_many(struct store *s, struct store_put *const *puts, unsigned n);
void store_item_fini(struct store_item *item);
/* Calls drop_many(), or else drop() for each. After an error any of the keys may be left. */
int store_drop_many(struct store *s, const struct span *keys, unsigned n);
void store_reader_close(struct store_reader *r); /* NULL is allowed */
/* Makes a reader of an open file. Takes over fd, and closes it on failure. 0 or -errno. */
int store_reader_of_fd(int fd, struct store_reader **out);
/*
 * Sets *out to whether there is no key at all, tombstones included. Looks, where stats() only
 * estimates. Blocks.
 */
int store_is_empty(struct store *s, bool *out);
/* Says in words what a call's error means: what the store explains, or else the errno's text. */
void store_explain(struct store *s, int error, struct err *out);
bool store_is_stuck(struct store *s); /* false where the store has no stuck() */
/* Writes all bytes to fd. 0 or -errno. */
int store_write_all(int fd, struct span bytes);

#endif
