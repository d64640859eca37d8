/*
 * hand.h - a client whose network and time are in the test's hands: each call waits until the test
 * answers it, and timers fire when the test lets time pass.
 */
#ifndef KVFS_TESTS_LIB_UNIT_HAND_H
#define KVFS_TESTS_LIB_UNIT_HAND_H

#include "common/client/client.h"
#include "common/ring/config.h"

#define HAND_CALLS_MAX 256u
#define HAND_TIMERS_MAX 64u
#define HAND_NODES_MAX 8u
#define HAND_START_US 1000000u

struct hand {
    struct transport transport;
    struct clock clock;
    uint64_t now_us;
    struct config *cfg;
    struct membership *membership;
    struct health *health;
    struct client *client;
    struct call *calls[HAND_CALLS_MAX]; /* in the order sent; NULL: has ended */
    unsigned n_calls;                   /* sent so far */
    struct timer *timers[HAND_TIMERS_MAX];
    struct stream *streams[HAND_NODES_MAX]; /* the open stream to each node, or NULL */
    char targets[HAND_NODES_MAX][256];      /* what each stream asks for */
    unsigned n_streams;                     /* opened so far */
};

/* Makes nodes n0, n1, ..., and a client whose operations have this timeout. */
void hand_init(struct hand *h, unsigned n_nodes, unsigned replication_factor, uint32_t timeout_ms);
/* Gives it the layout of kvnode --upgrade, in which a lookup cannot rely on parent records. */
void hand_convert(struct hand *h);
/* Ends calls that are still under way with -ECANCELED. All operations must have ended. */
void hand_fini(struct hand *h);

/* cmocka set-up: allocates a zeroed fixture of `size` bytes whose first member is a struct hand. */
int hand_setup(void **state, size_t size, unsigned n_nodes, unsigned replication_factor,
               uint32_t timeout_ms);
/* cmocka teardown: times out what a failed test left in progress, and frees the fixture. */
int hand_teardown(void **state);

/* Moves the time, and fires the timers that become due on the way. */
void hand_run_until(struct hand *h, uint64_t until_us);
/* Fires the timers that are due now. */
void hand_run(struct hand *h);
/* Moves the time so far that every operation has passed its deadline. */
void hand_run_out(struct hand *h);

/* Returns what the i-th call sent. It borrows from the call. */
struct message hand_message(const struct hand *h, unsigned i);
/* Returns the position of the call's node among the replicas of its key. */
unsigned hand_place(const struct hand *h, unsigned i);
/* Returns a call under way of this kind to this node. Fails the test if there is none. */
unsigned hand_find(const struct hand *h, enum message_kind kind, unsigned node);
/* Returns how many calls are under way. */
unsigned hand_n_open(const struct hand *h);

/* Ends the i-th call with these bytes as its answer. */
void hand_answer_bytes(struct hand *h, unsigned i, struct span bytes);
/* Ends it with this answer of the node, which has this incarnation. */
void hand_answer(struct hand *h, unsigned i, struct answer a, uint64_t incarnation);
/* Ends it with this answer, and the value or entries that follow its head. */
void hand_answer_value(struct hand *h, unsigned i, struct answer a, struct span value);
/* Ends it with an answer of this kind whose other fields are empty. */
void hand_say(struct hand *h, unsigned i, enum answer_kind kind);
void hand_refuse(struct hand *h, unsigned i, struct ballot ballot);
void hand_damaged(struct hand *h, unsigned i);       /* the node's copy is damaged */
void hand_fail(struct hand *h, unsigned i, int err); /* without an answer */

/* The node's stream receives this text, or ends. */
void hand_stream_text(struct hand *h, unsigned node, const char *text);
void hand_stream_end(struct hand *h, unsigned node, int err);

#endif
