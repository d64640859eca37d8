/*
 * budget.h - the memory that requests share, and the queue in which they wait for it.
 *
 * A download takes large buffers while memory is plentiful, and otherwise BUDGET_LEAN_LEN. If even
 * that is lacking, a transfer waits. While the queue stands still, slow transfers are shed.
 *
 * A request that fits may pass the head of the queue, but never starves it. Transfers that have
 * passed hold no more in all than the head wants, and smaller requests no more than the eighth of
 * the budget that they have to themselves.
 *
 * An upload claims BUDGET_LEAN_LEN, and borrows the rest of its parts, since short parts cost
 * syncs. Loans have their own room, half as large as the budget, which only uploads share.
 *
 * Nothing can deadlock: a request waits only while it holds nothing, and then gets all that it
 * needs to finish. The replica messages on which it depends never wait, and have their own room.
 *
 * Any thread, but one at a time for each claim. Only budget_stop() and budget_free() block.
 */
#ifndef KVFS_NODE_HTTP_BUDGET_H
#define KVFS_NODE_HTTP_BUDGET_H

#include <stdint.h>

#include "common/base/clock.h"
#include "common/base/list.h"

#define BUDGET_FREE_LEN (64U << 10)  /* is not charged: the number of clients limits the sum */
#define BUDGET_LEAN_LEN (512U << 10) /* suffices for a transfer of any length */
#define BUDGET_STILL_US 10000000U    /* without a grant, before slow transfers are shed */
#define BUDGET_WAIT_US 30000000U     /* half of the time after which S3 clients give up */
#define BUDGET_WAIT 1                /* a result of budget_reserve() */
#define NO_ROOM_TEXT "other transfers fill this node's memory"

struct budget;
struct budget_claim;
struct exchange;

/* Ends a wait with 0 or -EAGAIN, on the budget's thread or in budget_stop(). Must not block. */
typedef void budget_done_fn(struct budget_claim *c, int err);

/* What one request holds. Its owner zeroes it, sets the first fields, and may read two more. */
struct budget_claim {
    struct budget *budget;
    struct exchange *x; /* may be shed while it holds memory */
    bool is_patient;    /* its client is kept alive, so BUDGET_WAIT_US does not apply */

    uint64_t len, borrowed;
    bool is_borrower; /* it counts when the room for loans is divided */
    struct list link; /* in the queue, or among the holders while len > 0 */
    uint64_t wanted, deadline_us;
    uint64_t passed_turn; /* in which it has passed the head of the queue; 0: it has not */
    budget_done_fn *done;
};

/* What memory is taken for without waiting. Each purpose may fill more than the one before. */
enum budget_purpose {
    FOR_LARGE_BUFFERS, /* of a new download */
    FOR_MADE_RESPONSE, /* it exists already, so waiting would save nothing; may exceed the budget */
};

struct budget_opts {
    struct clock *clock;
    uint64_t max;        /* for the requests of clients */
    uint64_t blocks_max; /* for replica messages, which may also use what clients leave */
};

int budget_new(const struct budget_opts *opts, struct budget **out); /* 0 or -errno */
void budget_stop(struct budget *b); /* fails all waits, now and later; accepts NULL */
void budget_free(struct budget *b); /* accepts NULL */
uint64_t budget_used(const struct budget *b);
unsigned budget_n_waiting(const struct budget *b);

/* Raises the claim to len bytes. Returns false, and changes nothing, if there is no room. */
bool budget_try(struct budget_claim *c, uint64_t len, enum budget_purpose purpose);
/*
 * Raises the claim to len bytes, and returns 0. Or else gives up what it holds, and returns
 * BUDGET_WAIT: done() follows, possibly before the return. -EAGAIN: the budget has stopped.
 */
int budget_reserve(struct budget_claim *c, uint64_t len, budget_done_fn *done);
void budget_give(struct budget_claim *c, uint64_t n);

/*
 * Loans are multiples of BUDGET_LEAN_LEN, and never wait. budget_borrow() takes as much of n as is
 * free and within the claim's share. budget_borrow_ahead() is for a buffer that only saves time. It
 * takes all or nothing, and leaves a third of the room to those who have no buffer yet.
 */
void budget_borrow(struct budget_claim *c, uint64_t n);
bool budget_borrow_ahead(struct budget_claim *c, uint64_t n);
void budget_repay(struct budget_claim *c, uint64_t n);

/* Call one of these two before the exchange is freed, and not during a wait. */
void budget_release(struct budget_claim *c); /* gives all back; not for a borrower */
void budget_detach(struct budget_claim *c);  /* keeps the memory, until it is given or repaid */

/*
 * For a read that may bring up to n bytes, before its request knows what to claim. Such reads have
 * their own room, half as large. False: it must ask for no more than BUDGET_FREE_LEN.
 */
bool budget_begin_read(struct budget *b, uint64_t n);
void budget_end_read(struct budget *b, uint64_t n);

/* Shards have their own, since the requests for blocks on other nodes wait for them. */
enum budget_pool { BUDGET_OF_BLOCKS, BUDGET_OF_SHARDS };

/* For the blocks of a replica message. False: its sender must try again. */
bool budget_take_blocks(struct budget *b, enum budget_pool pool, uint64_t n);
void budget_give_blocks(struct budget *b, enum budget_pool pool, uint64_t n);

#endif
