/*
 * scheduler.h - admits the bulk messages of a process, so that they do not swamp a link or a disk
 * (docs/internals/transfers.md).
 *
 * Each node has a *flow* for each kind of bulk traffic. A flow measures its throughput, and limits
 * the bytes in flight to a *window*: what it can move in SCHEDULER_HORIZON_US, but at least one
 * message. Flows that share a link each measure their own share, so they need no common window, and
 * a stalled node delays no other.
 *
 * Any thread. No call blocks or calls back: a sender polls its permit.
 */
#ifndef KVFS_COMMON_CLIENT_ROUND_SCHEDULER_H
#define KVFS_COMMON_CLIENT_ROUND_SCHEDULER_H

#include <stdint.h>

#include "common/base/list.h"

#define SCHEDULER_HORIZON_US 1000000U
/* Unacknowledged uploads are limited to this much link time, so that they finish one by one. */
#define SCHEDULER_UPLINK_HORIZON_US 250000U
/* The smallest window. A flow starts with this window until its throughput is measured. */
#define SCHEDULER_WINDOW_MIN (256U << 10)

enum flow_kind {
    FLOW_COMMIT,   /* ACCEPTs, whose deadlines are fixed */
    FLOW_UPLOAD,   /* STAGEs with their blocks */
    FLOW_PULL,     /* STAGEs whose blocks the node fetches from another */
    FLOW_DOWNLOAD, /* responses */
    N_FLOW_KINDS,
};

enum permit_state { PERMIT_UNUSED, PERMIT_QUEUED, PERMIT_ADMITTED };

/*
 * One message's place in a flow. The owner sets the fields above `state`, and keeps the permit
 * alive until scheduler_leave().
 */
struct permit {
    unsigned node;
    enum flow_kind kind;
    uint64_t n_bytes;
    uint64_t file;     /* identifies the file; different files take turns */
    uint64_t since_us; /* within a turn, the oldest goes first */
    uint64_t rtt_us;   /* the round-trip time to the node */

    _Atomic(enum permit_state) state; /* the owner may read this; the rest is private */
    struct list link;
    uint64_t turn, moved_us;
    uint64_t n_pending, n_unacknowledged; /* bytes pending in the flow's and the uplink's meter */
};

struct flow_status {
    uint64_t rate;        /* bytes completed per second; 0: not measured */
    uint64_t uplink_rate; /* bytes per second that reach the node, in all flows; 0: not measured */
    uint64_t measured_us; /* the busy time over which `rate` was measured */
    uint64_t backlog;     /* bytes queued or in flight */
    bool has_room;        /* a message would be admitted at once */
};

struct scheduler;

struct scheduler *scheduler_new(void);    /* NULL: out of memory */
void scheduler_free(struct scheduler *s); /* all permits must have left; accepts NULL */

/*
 * Queues or admits an unused permit. If memory runs out, the permit stays unused, and the message
 * may be sent at once.
 */
void scheduler_enter(struct scheduler *s, struct permit *t, uint64_t now_us);
/*
 * Records that n_more further bytes, possibly 0, have crossed the link. Returns when this message
 * or an earlier one in its flow last made progress, or else the time of scheduler_enter().
 */
uint64_t scheduler_poll(struct scheduler *s, struct permit *t, uint64_t now_us, uint64_t n_more);
/* Releases a permit, which may be unused. n_done: the bytes moved, or 0 if the message failed. */
void scheduler_leave(struct scheduler *s, struct permit *t, uint64_t now_us, uint64_t n_done);

/*
 * Lends up to n_bytes of a node's unused download window, for a response of unknown size. Returns
 * the bytes lent, which the caller repays when the response has ended. A loan delays no permit, and
 * is not measured: most such responses are short, and would make the link look slow. initial_window
 * applies while the flow has not been measured.
 */
uint64_t scheduler_lend(struct scheduler *s, unsigned node, uint64_t n_bytes,
                        uint64_t initial_window, uint64_t now_us);
void scheduler_repay(struct scheduler *s, unsigned node, uint64_t n_bytes);

struct flow_status scheduler_status(struct scheduler *s, unsigned node, enum flow_kind kind,
                                    uint64_t now_us);
/* Returns the bytes of all messages that have succeeded. */
uint64_t scheduler_n_done(struct scheduler *s);

#endif
