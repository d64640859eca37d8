/* store_disk.h - internals of the store on disk, shared by store_rocksdb.c and store_open.c. */
#ifndef KVFS_NODE_STORE_DISK_STORE_DISK_H
#define KVFS_NODE_STORE_DISK_STORE_DISK_H

#include <stdatomic.h>

#include "common/base/list.h"
#include "node/store/disk/flusher.h"
#include "node/store/disk/high_water.h"
#include "node/store/disk/reserve.h"
#include "node/store/disk/rocks.h"
#include "node/store/disk/value_file.h"
#include "node/store/store.h"

enum place { PLACE_NONE, PLACE_INLINE, PLACE_FILE };
#define PLACE_LEN 1u /* bytes of an encoded place; the id follows */

struct where {
    enum place place;
    uint64_t id;
};

struct disk {
    struct store base;
    enum store_fsync mode;
    char *dir;
    int lock_fd;
    int db_fd; /* of the directory DIR/db, to recognise it */
    struct rocks *rocks;
    struct high_water *high_water;
    struct value_dir *values;
    struct reserve *reserve;
    struct flusher *flusher;
    /* A write or sync failed, in the database or in a value file: all later ones fail as well. */
    atomic_bool broken;
    atomic_bool has_waste; /* deleted inline values still take space on the disk */
    bool trusted;          /* the boot mark is what this mode needs */
    bool rewriting;        /* compaction is allowed; tending thread only, like the next */
    bool rest_told;        /* the log says that it is not */
    atomic_int probed;     /* result of the last probe */
    atomic_bool worked;    /* a probe has succeeded since the store was opened */
    atomic_uint n_refused; /* tends in a row that found that reopening would help */
};

static inline struct disk *disk_of(struct store *s)
{
    return container_of(s, struct disk, base);
}

extern const struct store_ops disk_ops;

/* Splits a row of the family meta into the place of the value and the record. 0 or -EBADMSG. */
int where_decode(struct span meta, struct where *out, struct span *record);
int disk_state_get(struct store *base, const char *name, struct buf *out);
int disk_state_put(struct store *base, const char *name, struct span value);
void disk_close(struct store *base);
/* Returns DIR/name, which the caller frees, or NULL without memory. */
char *disk_path(const struct disk *s, const char *name);
/* Allows compaction while there is room for it. Called when the store is opened, then by tend(). */
void disk_tend_room(struct disk *s);

#endif
