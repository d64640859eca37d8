/*
 * pledges.h - seam: what a store adds for parity (docs/internals/parity.md).
 *
 * Other nodes' shards may depend on a *pledged* block. blocks_drop() only *retires* it: all calls
 * of store.h then take it for absent, but its bytes stay until release(). blocks_put() keeps the
 * pledge, and ends the retirement. Threads and blocking are as in store.h.
 */
#ifndef KVFS_NODE_STORE_PLEDGES_H
#define KVFS_NODE_STORE_PLEDGES_H

#include "common/proto/message.h"
#include "node/store/store.h"

/* Stores hold these. The others are set only beside the first. */
enum block_flags { IS_PLEDGED = 1, IS_RETIRED = 2, IS_SHARD = 4, BLOCK_FLAGS_ALL = 7 };

struct pledge_totals {
    int64_t n_pledged;
    int64_t shard_len, saved_len; /* of the shards in use; what they took before, less that */
    int64_t retired_len;
};

/* How often something has happened since the store was opened. */
struct pledge_counts {
    uint64_t n_retirements, n_queued;
    uint64_t n_revivals; /* a retired block was pledged or put */
};

/* A place in the queue of packs whose blocks are whole. {0} is before all. */
struct queue_place {
    uint64_t written_s; /* by the wall clock */
    uint64_t pack;
};

struct pledge_ops {
    /*
     * Sets an enum pledge_state for each block, which is durable by then. pledges: first pledges
     * the data blocks that are here, for which the store must list FEATURE_SHARDS.
     */
    int (*states)(struct store *s, const struct block_ref *refs, unsigned n, bool pledges,
                  uint8_t *out);
    /* As blocks_get(), with retired blocks. */
    int (*get)(struct store *s, const struct block_ref *refs, unsigned n, uint8_t *out, int *lens);
    /* As blocks_list(), for the retired blocks; for the shards in use. */
    int (*list_retired)(struct store *s, struct block_ref after, struct block_ref *out,
                        unsigned cap);
    int (*list_shards)(struct store *s, struct block_ref after, struct block_ref *out,
                       unsigned cap);
    /*
     * These two act on what other nodes have said. They take n_revivals as it was before those were
     * asked, and fail with -EAGAIN if it has changed. Both may use the reserve.
     *
     * replace() stores shards in place of whole blocks; -EAGAIN also if one is no longer in use.
     * release() deletes those of the blocks that are retired.
     */
    int (*replace)(struct store *s, const struct block *shards, unsigned n, uint64_t n_revivals);
    int (*release)(struct store *s, const struct block_ref *refs, unsigned n, uint64_t n_revivals);

    /*
     * Takes a step towards a queue of all packs, old and future, or towards none. Returns 1 if
     * there is more to do, 0, or -errno. One thread at a time, as for the next two.
     */
    int (*queue_follow)(struct store *s, bool is_wanted);
    /* Moves *at to the next pack. Returns 1, 0 at the end, or -errno. */
    int (*queue_next)(struct store *s, struct queue_place *at);
    /*
     * Appends the references of a pack's whole blocks that are in use and worth sharding.
     * -EBUSY: it is about to be compressed.
     */
    int (*queue_blocks)(struct store *s, struct queue_place at, struct buf *out);
    int (*queue_remove)(struct store *s, const struct queue_place *places, unsigned n);

    /* None of these blocks. */
    bool (*syncs_always)(struct store *s); /* otherwise a power cut may cost its pledges */
    struct pledge_totals (*totals)(struct store *s);
    struct pledge_counts (*counts)(struct store *s);
};

/* All zero for a store that takes no part. */
static inline struct pledge_totals store_pledge_totals(struct store *s)
{
    return s->pledges != nullptr ? s->pledges->totals(s) : (struct pledge_totals){};
}

/* As blocks_get(), with retired blocks, for any store. */
static inline int store_get_with_retired(struct store *s, const struct block_ref *refs, unsigned n,
                                         uint8_t *out, int *lens)
{
    return (s->pledges != nullptr ? s->pledges->get : s->ops->blocks_get)(s, refs, n, out, lens);
}

/* --- the rules, for the stores ---------------------------------------------------------------- */

static inline uint8_t flags_after_put(uint8_t flags)
{
    return flags & IS_PLEDGED;
}

/* 0: the block is deleted. */
static inline uint8_t flags_after_drop(uint8_t flags)
{
    return flags & IS_PLEDGED ? flags | IS_RETIRED : 0;
}

/* True if a put or a pledge of such a block counts in n_revivals. */
static inline bool flags_revive(uint8_t flags)
{
    return flags & IS_RETIRED;
}

static inline bool flags_allow_replace(uint8_t flags)
{
    return flags == IS_PLEDGED;
}

/* len is 0 for an absent block, and for the placeholder of a lost one. */
static inline enum pledge_state pledge_state_of(uint8_t flags, size_t len)
{
    if (len == 0)
        return PLEDGE_ABSENT;
    return flags & IS_RETIRED ? PLEDGE_RETIRED : flags & IS_PLEDGED ? PLEDGE_IN_USE : PLEDGE_NONE;
}

/* sign: 1 for a block that now has these flags, -1 for one that had them. */
static inline void pledge_totals_add(struct pledge_totals *t, int64_t sign, uint8_t flags,
                                     int64_t len, int64_t saved_len)
{
    bool is_shard_in_use = flags == (IS_PLEDGED | IS_SHARD);

    t->n_pledged += flags & IS_PLEDGED ? sign : 0;
    t->shard_len += is_shard_in_use ? sign * len : 0;
    t->saved_len += is_shard_in_use ? sign * saved_len : 0;
    t->retired_len += flags & IS_RETIRED ? sign * len : 0;
}

#endif
