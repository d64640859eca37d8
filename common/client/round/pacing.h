/*
 * pacing.h - takes the legs that may move much data through the scheduler, and follows their
 * progress. A transfer fails when it stalls, not when it is slow: the time up to its last progress
 * counts neither against the message nor against its operation. Only an ACCEPT keeps its deadline.
 *
 * Runs on the client's loop.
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
    PACING_FOLLOWED,  /* it never waits, but may take long */
    PACING_SCHEDULED, /* it is known to be large */
};

enum pacing_state { PACING_IDLE, PACING_WAITING, PACING_SENT };

/* Of one leg. {0} is that of a small message. */
struct leg_pacing {
    enum pacing_mode mode;
    enum pacing_state state;
    struct list link; /* in pacer.legs, unless idle */
    struct permit permit;
    uint64_t n_lent;   /* by the scheduler, for the value of a conditional READ */
    unsigned source;   /* of a FLOW_PULL */
    uint64_t n_moved;  /* bytes that have crossed the link */
    uint64_t moved_us; /* its last progress, or its start */
    uint64_t grace_us; /* how much longer than a small message it may go without progress */
};

/* Of one client. */
struct pacer {
    struct list legs;
    unsigned n_waiting;
    struct timer timer;
    uint64_t poll_us; /* when progress is next looked at */
};

void pacer_init(struct pacer *p);
/* Sends what waits: only calls may outlive a stopped client's loop. */
void pacer_stop(struct client *c);

/*
 * Limits the value of a READ with MSG_CONDITIONAL to what the scheduler can lend, but never a small
 * value. Clears the flag if the node does not support it. pacing_end() repays the loan.
 */
void pacing_limit_value(struct leg *leg, struct message *m);
/* Classifies an idle leg by the message that it is about to send, and sets its n_bytes. */
void pacing_plan(struct leg *leg, const struct message *m);
/* True: send the leg's call now. Otherwise leg_admit() or leg_withdraw() follows from the loop. */
bool pacing_begin(struct leg *leg);
/* Call when the leg's call has ended, and its err is set. */
void pacing_end(struct leg *leg, size_t answer_len);

static inline bool pacing_is_pull(const struct leg_pacing *p)
{
    return p->permit.kind == FLOW_PULL;
}

#endif
