/*
 * keepsake.h - makes the entry that a replica stores together with a write
 * (docs/internals/trash.md).
 */
#ifndef KVFS_NODE_REPLICA_TRASH_KEEPSAKE_H
#define KVFS_NODE_REPLICA_TRASH_KEEPSAKE_H

#include "common/activity/actor.h"
#include "common/proto/message.h"
#include "node/replica/trash/retention.h"

/* All is borrowed. */
struct keepsake_args {
    struct store *store;
    struct retention *retention;
    const struct message *accept;
    const struct record *old;  /* that it replaces; version none if that is damaged */
    const struct actor *actor; /* its sender; NULL: this node */
    bool may_relay;            /* the sender may speak for others */
};

/* {0} is none. */
struct keepsake {
    struct buf key, encoded;
    struct record rec;     /* borrows from `encoded` */
    struct store_item old; /* its value is the entry's, if that is flat, unless ... */
    bool inherits;         /* ... the entry is to be the heir of the write */
};

/*
 * Call under the key's lock, before the write is stored. Blocks on the disk. 1: *out is to be
 * stored; 0: there is nothing to keep; -errno. Finish *out in any case.
 */
int keepsake_make(const struct keepsake_args *a, struct keepsake *out);
void keepsake_fini(struct keepsake *k);

#endif
