/*
 * cluster_time.h - the time that a majority of the nodes' wall clocks have reached. Ballots and
 * HTTP dates use this time, so one wrong clock affects no process, not even on its own machine.
 * Safety does not depend on clocks (docs/internals/registers.md, Clocks). Any thread; no call does
 * I/O.
 */
#ifndef KVFS_COMMON_CLIENT_ROUND_CLUSTER_TIME_H
#define KVFS_COMMON_CLIENT_ROUND_CLUSTER_TIME_H

#include "common/base/clock.h"
#include "common/base/minmax.h"
#include "common/ring/layout.h"

/* A clock that is off by this much is reported. */
#define CLOCK_SKEW_WARNING_US 2000000
/* How long NTP gets to correct clocks that may be behind. */
#define CLOCK_WAIT_DEFAULT_US (600 * UINT64_C(1000000))

struct cluster_time;

enum time_basis {
    TIME_OWN_CLOCK, /* no majority of the nodes has reported its clocks yet */
    TIME_MIXED,     /* a majority has reported, but some node's release does not support eras */
    TIME_MAJORITY,
};

/* The forward jumps of a provisional time. */
struct time_correction {
    uint64_t len_us;    /* of all together, at most; 0: there was none */
    uint64_t middle_us; /* of the last: what is dated earlier was dated before it */
};

struct time_reading {
    enum time_basis basis;
    uint64_t now_us;
    uint64_t reached_us; /* a majority of the clocks show at least this; 0 with TIME_OWN_CLOCK */
    uint64_t latest_us;  /* a majority of the clocks show no more than this */
    int64_t skew_us;     /* the local wall clock minus reached_us */
    /* Clocks are read over the network, so those two may be this much too high and too low. */
    uint64_t reached_error_us, latest_error_us;
    /* The clocks may be behind: they have been known only briefly, or have just jumped back. */
    bool is_provisional;
    struct time_correction correction;
};

static inline uint64_t time_surely_reached_us(struct time_reading t)
{
    return t.reached_us - min_u64(t.reached_error_us, t.reached_us);
}

/* True if the clocks that are known leave the majority's time open. */
static inline bool time_is_disputed(struct time_reading t)
{
    return t.latest_us - t.reached_us > CLOCK_SKEW_WARNING_US;
}

/* Returns the time for a date that others compare with theirs. The local clock breaks a tie. */
static inline uint64_t time_most_likely_us(struct time_reading t)
{
    if (t.basis == TIME_OWN_CLOCK || !time_is_disputed(t) || t.skew_us < 0)
        return t.now_us;
    return min_u64(t.reached_us + (uint64_t)t.skew_us, t.latest_us);
}

/* A node's wall time from a HELLO. sent_us and received_us are on the local monotonic clock. */
struct clock_sample {
    uint64_t wall_us; /* 0: the node does not report its clock */
    uint64_t sent_us, received_us;
};

struct cluster_time *cluster_time_new(void); /* NULL: out of memory */
void cluster_time_free(struct cluster_time *t);

/*
 * Called when the local clock becomes skewed, and with skew_us 0 when it is correct again. The
 * callback runs under the cluster_time's lock, which keeps the calls in order.
 */
typedef void clock_skew_fn(void *arg, int64_t skew_us);
/* Sets that callback. Call this before other threads use t. */
void cluster_time_watch(struct cluster_time *t, clock_skew_fn *fn, void *arg);
/* Sets for how long the time is provisional; at first, not at all. Likewise. */
void cluster_time_set_wait(struct cluster_time *t, uint64_t wait_us);

/* Records a sample, unless memory runs out. Only the members of l count towards the majority. */
void cluster_time_note(struct cluster_time *t, struct clock *own, const struct layout *l,
                       unsigned node, struct clock_sample sample);
struct time_reading cluster_time_read(struct cluster_time *t, struct clock *own);

#endif
