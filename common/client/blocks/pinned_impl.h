/* pinned_impl.h - what the client knows of a pinned value. Immutable but for refs. */
#ifndef KVFS_COMMON_CLIENT_BLOCKS_PINNED_IMPL_H
#define KVFS_COMMON_CLIENT_BLOCKS_PINNED_IMPL_H

#include "common/client/blocks/pinned.h"
#include "common/proto/record.h"

struct client;

enum pinned_kind { PINNED_LOCAL, PINNED_TREE, PINNED_FLAT, PINNED_PATCHED };

struct pinned {
    _Atomic unsigned refs;
    enum pinned_kind kind;
    uint64_t size;
    struct value bytes;        /* LOCAL */
    struct buf key;            /* TREE, FLAT: its replicas have the value */
    struct block_ref root;     /* TREE */
    struct ballot version;     /* FLAT */
    uint64_t value_id;         /* FLAT: see record_value_id() */
    struct block_lease *lease; /* or NULL */
    struct patched *patched;   /* PATCHED */
};

/* These two run on the client's thread, and return 0 or -ENOMEM. */
int pinned_of_tree(struct client *c, struct span key, struct block_ref root, uint64_t size,
                   struct pinned **out);
/* at_hand: any part of the value, used if it is all of a small one. No value gives NULL. */
int pinned_of_record(struct client *c, struct span key, const struct record *rec,
                     struct value at_hand, struct pinned **out);
/* True if the two are known to have the same bytes. */
bool pinned_same(const struct pinned *a, const struct pinned *b);

#endif
