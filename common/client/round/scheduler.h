/*
 * scheduler.h - admits the bulk messages of a process, so that they do not swamp a link or a disk
 * (docs/internals/transfers.md).
 *
 * Each node has a *flow* for each kind of bulk traffic. A flow measures its throughput, and keeps
 * about SCHEDULER_HORIZON_US of that in flight, but at least one message. Flows that share a link
 * measure their shares of it, so they need no common window, and a stalled node holds up no other.
 *
 * Any thread. No call blocks or calls back: the owner of a permit polls it.
 */
#ifndef KVFS_COMMON_CLIENT_ROUND_SCHEDULER_H
#define KVFS_COMMON_CLIENT_ROUND_SCHEDULER_H

#include <stdint.h>

#include "common/base/list.h"

#define SCHEDULER_HORIZON_US 1000000U
/* Only this much of the uploads is unacknowledged, so that they end one after another. */
#define SCHEDULER_UPLINK_HORIZON_US 250000U
/* The smallest window, which is also that of a flow that has not been measured. */
#define SCHEDULER_WINDOW_MIN (256U << 10)

enum flow_kind {
    FLOW_COMMIT,   /* ACCEPTs, whose deadlines are fixed */
    FLOW_UPLOAD,   /* STAGEs with their blocks */
    FLOW_PULL,     /* STAGEs whose blocks the node fetches from another */
    FLOW_DOWNLOAD, /* responses */
    N_FLOW_KINDS,
};

enum permit_state { PERMIT_UNUSED, PERMIT_QUEUED, PERMIT_ADMITTED };

/* One message. The owner fills in the first part, and keeps it until scheduler_leave(). */
struct permit {
    unsigned node;
    enum flow_kind kind;
    uint64_t n_bytes;
    uint64_t file;     /* permits with different numbers take turns */
    uint64_t since_us; /* within a turn, the oldest goes first */
    uint64_t rtt_us;   /* to the node */

    _Atomic(enum permit_state) state; /* the owner may read this; the rest is private */
    struct list link;
    uint64_t turn, moved_us;
    uint64_t n_pending, n_unacknowledged; /* its part of the flow's and the uplink's meter */
};

struct flow_status {
    uint64_t rate;        /* bytes a second that complete; 0: not measured, as for the next */
    uint64_t uplink_rate; /* bytes a second that reach the node, in all its flows */
    uint64_t measured_us; /* the busy time behind `rate` */
    uint64_t backlog;     /* bytes queued or in flight */
    bool has_room;        /* a message would be admitted at once */
};

struct scheduler;

struct scheduler *scheduler_new(void);    /* NULL: out of memory */
void scheduler_free(struct scheduler *s); /* all permits must have left; accepts NULL */

/* Queues or admits an unused permit. Without memory it stays unused, and may go ahead. */
void scheduler_enter(struct scheduler *s, struct permit *t, uint64_t now_us);
/*
 * Notes that n_more of a permit's bytes have crossed the link; may be 0. Returns when the permit or
 * one ahead of it last made progress, or else when it entered.
 */
uint64_t scheduler_poll(struct scheduler *s, struct permit *t, uint64_t now_us, uint64_t n_more);
/* Makes a permit unused, if it is not. n_done: all bytes that it has moved, or 0 if it failed. */
void scheduler_leave(struct scheduler *s, struct permit *t, uint64_t now_us, uint64_t n_done);

/*
 * Lends up to n_bytes of the unused window of a node's downloads, for a response of unknown size.
 * Returns how many; the caller repays them when the response has ended. A loan delays no permit,
 * and is not measured: most such responses are short, and would make the link look slow.
 * initial_window: what to assume of a flow that has not been measured.
 */
uint64_t scheduler_lend(struct scheduler *s, unsigned node, uint64_t n_bytes,
                        uint64_t initial_window, uint64_t now_us);
void scheduler_repay(struct scheduler *s, unsigned node, uint64_t n_bytes);

struct flow_status scheduler_status(struct scheduler *s, unsigned node, enum flow_kind kind,
                                    uint64_t now_us);
/* Returns the bytes of all messages that have succeeded. */
uint64_t scheduler_n_done(struct scheduler *s);

#endif
