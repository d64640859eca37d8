/*
 * changes.h - the last changes that this node stored, in order and in bounded memory, for GET
 * /watch.
 *
 * Changes are numbered from 1 on without gaps. The numbers start again with each life, which is
 * that of this structure and so of the process. Any thread.
 */
#ifndef KVFS_NODE_REPLICA_TABLES_CHANGES_H
#define KVFS_NODE_REPLICA_TABLES_CHANGES_H

#include <stdbool.h>

#include "common/base/buf.h"
#include "common/proto/ballot.h"
#include "common/ring/layout.h"

struct changes;

enum change_cause {
    CAUSE_WRITE,
    CAUSE_UNSTAMPED, /* a write with MSG_UNSTAMPED that creates or deletes the key */
    CAUSE_REPAIR,    /* a copy of a version that other replicas had stored before */
    CAUSE_SETTLE,    /* a new version of the state that this replica already had */
    CAUSE_RECALL,    /* no change: the key is a delegated prefix, and `group` its holder's tag */
};

struct change {
    uint64_t number;
    struct ballot version;
    bool deleted;
    enum change_cause cause;
    bool departs;    /* it is a marker that is deleted or moving; only for changes_add() */
    bool keeps_rights; /* it is a marker that stays, and hands down the same; likewise */
    uint64_t group;  /* of a file with several names (links.h); otherwise 0 */
    uint64_t audience; /* of a lock register (audience.h); otherwise 0 */
    struct span key; /* empty: the layout of version.epoch was installed */
};

#define CHANGES_MAX 65536u           /* how many changes a node keeps at most */
#define CHANGES_BYTES_MAX (4u << 20) /* and in how much memory: 100 of the longest keys fit */

/* life must be unique for ever. Uses memory only as it fills. Returns 0 or -ENOMEM. */
int changes_new(uint64_t life, unsigned n_max, size_t bytes_max, struct changes **out);
void changes_free(struct changes *c); /* accepts NULL */
uint64_t changes_life(const struct changes *c);

/*
 * Adds a change and forgets the oldest ones if there is no room. Wakes only the thread in
 * changes_await(). Does not block.
 */
void changes_add(struct changes *c, struct change change); /* its number is ignored */
/*
 * Tells watchers of a gap, before the node answers any request in this layout, which must outlive
 * them. Does nothing in epoch 0. Does not block.
 */
void changes_gap(struct changes *c, const struct layout *installed);
/* Returns that layout (NULL: epoch 0), and changes_latest() of the same moment. */
const struct layout *changes_layout(struct changes *c, uint64_t *latest);
/* Returns the number of the last change, 0 if there is none yet. */
uint64_t changes_latest(struct changes *c);
/*
 * The same for those that concern some watchers, without a lock: of files; of locks, with this slot
 * or with 0 for none.
 */
uint64_t changes_latest_of_files(const struct changes *c);
uint64_t changes_latest_of_locks(const struct changes *c, unsigned slot);
/* Counts the changes of markers of directories, without `keeps_rights`. Takes no lock. */
uint32_t changes_n_markers(const struct changes *c);
uint64_t changes_departure(const struct changes *c); /* the number of the last with `departs` */

/*
 * Appends the changes after number `after` to out, for changes_next(): as many as fit into max
 * bytes, but at least one. Returns 0 and sets *upto to the number of the last one, or to `after` if
 * there are none. Returns -ENODATA if the next change is already forgotten or `after` does not
 * exist yet, or -ENOMEM.
 */
int changes_read(struct changes *c, uint64_t after, size_t max, struct buf *out, uint64_t *upto);
/* Steps through what changes_read() appended. Returns false at the end. out->key is borrowed. */
bool changes_next(struct cursor *from, struct change *out);

/*
 * Waits for a change with a number above `seen`, for changes_kick(), or until for_us have passed
 * (UINT64_MAX: no limit). Only one thread may wait. A kick while nobody waits ends the next wait.
 * A change of an internal key also ends a pause (seen: UINT64_MAX), as lock waiters depend on it.
 */
void changes_await(struct changes *c, uint64_t seen, uint64_t for_us);
void changes_kick(struct changes *c);
/* Returns changes_latest(), and has all watchers told of that position without the usual pause. */
uint64_t changes_flush(struct changes *c);
uint64_t changes_flushed(const struct changes *c); /* its last result, or 0 */

#endif
