/* table.h - the locks of one file, and their encoding (docs/internals/lock-protocol.md). Pure. */
#ifndef KVFS_COMMON_LOCK_TABLE_H
#define KVFS_COMMON_LOCK_TABLE_H

#include "common/base/buf.h"

#define LOCK_EOF ((uint64_t)INT64_MAX) /* the highest offset */
#define LOCK_HOST_LEN_MAX 64u

enum lock_type { LOCK_NONE, LOCK_SHARED, LOCK_EXCLUSIVE }; /* by strength */

enum lock_flags {
    LOCK_FLOCK = 1,     /* of flock(2), which is independent of byte-range locks */
    LOCK_ONE_MOUNT = 2, /* shared only within its mount */
    LOCK_CLOSING = 4,   /* a descriptor was closed, so its release may be imminent */
};

struct lock {
    uint64_t lease;      /* identifies the mount */
    uint64_t owner;      /* unique within the mount */
    uint64_t start, end; /* inclusive */
    uint64_t wait_id;    /* of a waiter, unique within the mount; 0: the lock is held */
    enum lock_type type;
    unsigned flags;
    uint32_t pid; /* for display, as is host */
    char host[LOCK_HOST_LEN_MAX + 1];
};

/* {0} is empty. */
struct lock_table {
    struct lock *locks; /* waiters are in order of arrival */
    size_t n, cap;
    uint64_t delegate;   /* the lease that grants all locks from its own memory; 0: none */
    uint64_t delegation; /* differs from one delegation to the next */
    bool recalled;       /* the delegate is asked to publish them */
    struct buf key;      /* of the file */
};

bool lock_same_owner(const struct lock *a, const struct lock *b);
bool lock_conflicts(const struct lock *a, const struct lock *b);
/* True if a holder or earlier waiter is of another mount, and has the very same exclusive lock. */
bool lock_goes_first(const struct lock *earlier, const struct lock *l);

void lock_table_fini(struct lock_table *t); /* leaves {0} */
size_t lock_table_n_waiters(const struct lock_table *t);
/* Ensures room for n more entries. This and the next two return 0, or -ENOMEM without a change. */
int lock_table_reserve(struct lock_table *t, size_t n);
int lock_table_append(struct lock_table *t, const struct lock *l);
/* Gives l's owner l->type on the range, splitting and merging as POSIX does. Checks no conflict. */
int lock_table_set(struct lock_table *t, const struct lock *l);
void lock_table_remove(struct lock_table *t, size_t index);

/* True if the lease is the delegate, or has an entry. */
bool lock_table_names(const struct lock_table *t, uint64_t lease);
/* Returns the strongest type that l's owner holds anywhere in l's range. */
enum lock_type lock_table_strongest(const struct lock_table *t, const struct lock *l);
/* True if l's owner holds all of the range at least as strongly as l asks. */
bool lock_table_covers(const struct lock_table *t, const struct lock *l);
/*
 * Returns what keeps l from being granted, or NULL: a held lock, or an earlier waiter that is about
 * to get its lock. Waiters that are blocked themselves do not count, as that could cause deadlocks.
 */
const struct lock *lock_table_blocker(const struct lock_table *t, const struct lock *l);

void lock_table_encode(struct buf *out, const struct lock_table *t);
/* No bytes are an empty table. Replaces *t on success. -EBADMSG, -EPROTO, -ENOMEM. */
int lock_table_decode(struct span bytes, struct lock_table *t);
/* Only the entries, which need no lease, for a hand-over. Decoding appends. -EBADMSG, -ENOMEM. */
void lock_list_encode(struct buf *out, const struct lock_table *t);
int lock_list_decode(struct cursor *c, struct lock_table *t);

#endif
