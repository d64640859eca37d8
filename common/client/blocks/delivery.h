/*
 * delivery.h - gets an ACCEPT of a tree, or a STAGE, to a replica that may lack blocks which the
 * message refers to. The operation sees only a leg that takes longer, and never NEED_VALUE.
 *
 * A replica that answers NEED_VALUE is sent the missing blocks, and then the message again. This
 * goes on in the background once a majority has stored the message. Meanwhile later messages about
 * the key queue behind it, since each builds on the blocks of those before. So a slow replica gets
 * each block once, and one that was away catches up with a file that never stops changing.
 *
 * A replica that fails to pull the blocks of a STAGE (MSG_FROM) is sent them. One that cannot
 * expand deltas, even after a transfer of their origins, is sent whole blocks. One that refuses
 * compressed blocks is sent plain ones.
 *
 * Small ACCEPTs that queue for a replica merge into the last of them, which then takes one sync,
 * and leaves out the blocks that were replaced meanwhile. In a rapid series of patches, those to a
 * replica beyond the quorum (call.spare) wait up to CALL_SPARE_US for that.
 */
#ifndef KVFS_COMMON_CLIENT_BLOCKS_DELIVERY_H
#define KVFS_COMMON_CLIENT_BLOCKS_DELIVERY_H

#include "common/base/list.h"
#include "common/client/blocks/block_batch.h"
#include "common/io/timer_heap.h"
#include "common/proto/record.h"

struct client;
struct leg;
struct round;

/* A node has had no space for a transfer, and has stored none since. */
struct refusal {
    unsigned node;
    uint64_t at_us; /* 0: the entry is free */
};

#define REFUSALS_MAX 8U /* by node number, modulo this */

/* Of one client. */
struct deliveries {
    struct client *c;
    struct list all; /* oldest first */
    struct timer timer;
    uint64_t series_until_us;      /* a spare patch before then is part of a series */
    uint64_t unthrottled_until_us; /* see delivery_should_throttle() */
    uint64_t direct_until_us;      /* a pull has stalled: no STAGE is relayed before then */
    struct refusal refusals[REFUSALS_MAX];
};

/*
 * Makes the batch the body of a round that has sent nothing yet. root: of the record in an ACCEPT,
 * else a hole. donors (blocks_impl.h): where missing blocks can be found. 0 or -ENOMEM.
 */
int delivery_attach(struct round *r, const struct block_batch *batch, struct block_ref root,
                    struct span donors);
/* Lets a leg that is not sent yet carry the plain form of a compressed batch. 0 or -ENOMEM. */
int delivery_use_plain(struct leg *leg);
/* As delivery_attach(), for the ACCEPT of a stored record. flat: its value, unless a tree. */
int delivery_attach_record(struct round *r, const struct record *rec, struct value flat);
/* Returns -ESTALE or -EBADMSG if a leg failed since no replica has some block intact; else 0. */
int delivery_lost_blocks(const struct round *r);

/* True if so much is on its way to the node that it should be left out of a STAGE. */
bool delivery_is_congested(struct client *c, unsigned node);
/* True if a STAGE that has waited since since_us should wait on for the slowest of these nodes. */
bool delivery_should_throttle(struct client *c, const unsigned *nodes, unsigned n,
                              uint64_t since_us);

void deliveries_init(struct deliveries *all, struct client *c);
/* Sends what waits only to be merged, and abandons the rest of what no operation waits for. */
void deliveries_stop(struct client *c);

/* These are round_hooks. */
void delivery_begin(struct leg *leg);
bool delivery_continues(struct leg *leg);
bool delivery_is_deferred(const struct leg *leg);
void delivery_moved(struct leg *leg, uint64_t from_us, uint64_t to_us);
void delivery_detach(struct round *r);
void delivery_free(struct round *r);

#endif
