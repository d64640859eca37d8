/* snapshot_impl.h - what the client knows of a snapshot. Immutable but for refs. */
#ifndef KVFS_COMMON_CLIENT_BLOCKS_SNAPSHOT_IMPL_H
#define KVFS_COMMON_CLIENT_BLOCKS_SNAPSHOT_IMPL_H

#include "common/client/blocks/snapshot.h"
#include "common/proto/record.h"

struct client;

enum snapshot_kind { SNAPSHOT_LOCAL, SNAPSHOT_TREE, SNAPSHOT_FLAT };

struct snapshot {
    _Atomic unsigned refs;
    enum snapshot_kind kind;
    uint64_t size;
    struct value bytes;    /* LOCAL */
    struct buf key;        /* TREE, FLAT: its replicas have the value */
    struct block_ref root; /* TREE */
    struct ballot version; /* FLAT */
    uint64_t value_id;     /* FLAT: see record_value_id() */
    struct lease *lease;   /* or NULL */
};

/* These two run on the client's thread, and return 0 or -ENOMEM. */
int snapshot_of_tree(struct client *c, struct span key, struct block_ref root, uint64_t size,
                     struct snapshot **out);
/* at_hand: any part of the value, used if it is all of a small one. No value gives NULL. */
int snapshot_of_record(struct client *c, struct span key, const struct record *rec,
                       struct value at_hand, struct snapshot **out);
/* True if the two are known to have the same bytes. */
bool snapshot_same(const struct snapshot *a, const struct snapshot *b);

#endif
