/*
 * plain_packs.h - compresses the packs whose blocks have arrived plain, as they do over a fast
 * link. That happens in the background, so that it does not hold up their write.
 */
#ifndef KVFS_NODE_STORE_DISK_PLAIN_PACKS_H
#define KVFS_NODE_STORE_DISK_PLAIN_PACKS_H

#include <stdatomic.h>

#include "node/store/disk/block_rows.h"
#include "node/store/store.h"

/* {0} has not looked at the rows of the kind ROW_PLAIN_PACK yet. A pass goes over them once. */
struct plain_packs {
    _Atomic uint64_t put_us; /* when the last such pack was written */
    _Atomic uint64_t n_puts;
    /* The rest is for the thread that compresses. */
    enum { PASS_DUE, PASS_RUNNING, PASS_DONE } state;
    uint64_t n_puts_seen;      /* when the pass began */
    uint64_t waiting_since_us; /* for a lull; 0: it does not wait */
    uint64_t retry_us;         /* after a failure */
    struct row_key after;
};

/* True if these blocks are all plain, and a sample of them shrinks enough. Any thread. */
bool plain_pack_is_promising(const struct block *blocks, unsigned n);
void plain_packs_note_put(struct plain_packs *p); /* any thread */
/* This is store_ops.blocks_compress. */
int plain_packs_compress(struct store *base, bool is_urgent);

#endif
