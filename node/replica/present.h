/*
 * present.h - a key as this node's store has it now: its record and perhaps its value, whether they
 * are whole, and what the digests say of it. Private to the replica.
 */
#ifndef KVFS_NODE_REPLICA_PRESENT_H
#define KVFS_NODE_REPLICA_PRESENT_H

#include "node/replica/replica.h"
#include "node/replica/tables/leases.h"

enum present_state {
    PRESENT_WHOLE,          /* as far as it was read */
    PRESENT_DAMAGED_VALUE,  /* rec is as it was stored, the value is not */
    PRESENT_DAMAGED_RECORD, /* rec has version none, and says nothing */
};

/*
 * rec borrows from item: it may be copied, but not used after present_fini(). A key that was never
 * written has a whole record of version none.
 */
struct present {
    enum present_state state;
    struct store_item item;
    struct record rec;
};
#define PRESENT_NONE ((struct present){.item = STORE_ITEM_NONE})

/* Loads a key, with or without its lock. 0, also if it is damaged; -EIO, -ENOMEM, -EPROTO, ... */
int present_load(struct replica *r, struct span key, bool want_value, struct present *out);
/*
 * The same without values, for up to STORE_DROP_MAX keys. A newer program's record comes as a
 * damaged one. `out` starts as PRESENT_NONE, and is the caller's to finish either way.
 */
int present_load_many(struct replica *r, const struct span *keys, unsigned n, struct present *out);
void present_fini(struct present *p);
/* Replaces *p by an earlier version of the key, if retained.h or a view has it. 0 or -errno. */
int present_load_retained(struct replica *r, struct span key, struct ballot version,
                          struct present *p);
/* True if the key's record can be read, and names this root. */
bool present_has_root(struct replica *r, struct span key, struct block_ref root);

/*
 * Marks a key as damaged, and reports it: it is refused until it is stored anew.
 * present_damaged_locked(): the caller holds the key's slot. present_damaged() locks the slot and
 * looks again, for the key may have been stored anew since, or even while it was being loaded.
 * version: the one whose value does not match its record; none: the key was loaded as damaged.
 */
void present_damaged_locked(struct replica *r, struct span key);
void present_damaged(struct replica *r, struct span key, struct ballot version);

/*
 * Put and drop of the store, counted in the digests. before: the key as it was loaded under its
 * lock, which the caller still holds. An error leaves the outcome in doubt: see
 * replica_check_certain(). A large value that a put replaces gets a lease.
 */
struct present_put {
    const struct record *rec; /* the caller has pinned its root, if it is a tree */
    struct store_put store;   /* the caller passes it to the store between begin and end */
    struct pin old_root;
    struct pending_put pending;
};
void present_put_begin(struct replica *r, const struct present *before, struct present_put *put);
void present_put_end(struct replica *r, const struct present *before, struct present_put *put);
int present_drop_locked(struct replica *r, struct span key, const struct present *before);
/* Counts a drop that the caller has made itself, and that ended with err. */
void present_dropped_locked(struct replica *r, struct span key, const struct present *before,
                            int err);

/*
 * Counts a key that the walk for the digests has come to. record: as the walk's view of the store
 * has it. Call without a lock.
 */
int present_count(struct replica *r, struct span key, struct span record);

/* True for a marker that is part of a move, and for a journal that holds a batch. */
bool record_is_unfinished(struct span key, const struct record *rec);

#endif
