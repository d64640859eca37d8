/*
 * pacing.h - passes large legs through the scheduler, and tracks their progress. A *leg* is one
 * node's part of a round (op.h).
 *
 * A transfer fails when it stalls, not when it is slow: the time up to its last progress counts
 * against neither the message's timeout nor the operation's. Only an ACCEPT has a fixed deadline.
 *
 * All functions run on the client's loop.
 */
#ifndef KVFS_COMMON_CLIENT_ROUND_PACING_H
#define KVFS_COMMON_CLIENT_ROUND_PACING_H

#include "common/client/round/scheduler.h"
#include "common/io/timer_heap.h"
#include "common/proto/message.h"

struct client;
struct leg;

enum pacing_mode {
    PACING_NONE,      /* a small message */
    PACING_FOLLOWED,  /* a message that is sent at once, but whose progress is tracked */
    PACING_SCHEDULED, /* a message that is known to be large, and waits for the scheduler */
};

enum pacing_state { PACING_IDLE, PACING_WAITING, PACING_SENT };

/* The pacing state of one leg. {0} suits a small message. */
struct leg_pacing {
    enum pacing_mode mode;
    enum pacing_state state;
    struct list link; /* in pacer.legs, unless idle */
    struct permit permit;
    uint64_t n_lent;   /* bytes from scheduler_lend(), for the value of a conditional READ */
    unsigned source;   /* for FLOW_PULL, the node that has the blocks */
    uint64_t n_moved;  /* bytes that have crossed the link */
    uint64_t moved_us; /* when the leg last made progress, or else when it started */
    uint64_t grace_us; /* how much longer than a small message the leg may go without progress */
};

/* The paced legs of one client. */
struct pacer {
    struct list legs;
    unsigned n_waiting;
    struct timer timer;
    uint64_t poll_us; /* when progress is next polled */
};

void pacer_init(struct pacer *p);
/* Sends all waiting legs at once, since only sent calls may outlive a stopped client's loop. */
void pacer_stop(struct client *c);

/*
 * Limits the value that a READ with MSG_CONDITIONAL may return to the bytes that the scheduler
 * lends, or to INLINE_VALUE_MAX if that is more. pacing_end() repays the loan. If the node does not
 * support MSG_CONDITIONAL, clears the flag instead.
 */
void pacing_limit_value(struct leg *leg, struct message *m);
/* Classifies an idle leg by the message that it is about to send, and sets its n_bytes. */
void pacing_plan(struct leg *leg, const struct message *m);
/* True if the leg may be sent now. Otherwise the loop later calls leg_admit() or leg_withdraw(). */
bool pacing_begin(struct leg *leg);
/* Call when the leg's call has ended, and its err is set. */
void pacing_end(struct leg *leg, size_t answer_len);

static inline bool pacing_is_pull(const struct leg_pacing *p)
{
    return p->permit.kind == FLOW_PULL;
}

#endif
