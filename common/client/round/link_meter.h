/*
 * link_meter.h - how long a data block takes in one direction of a process's links, as far as they
 * sustain it. A traffic shaper lets single calls pass at once, so this is a mean. Calls that
 * overlap share their time. Unlike meter.h it needs no bulk traffic. It has no lock.
 */
#ifndef KVFS_COMMON_CLIENT_ROUND_LINK_METER_H
#define KVFS_COMMON_CLIENT_ROUND_LINK_METER_H

#include <stdint.h>

#define LINK_METER_PERIOD_US 15000000U /* a call counts for one or two such periods */

struct link_period {
    uint64_t began_us, n_bytes;
    uint64_t busy_us;    /* of all calls */
    uint64_t longest_us; /* of one call, which may have had to connect */
    uint64_t least_us;   /* for a block */
    bool has_fast_call;  /* among those that are longer than a shaper's burst */
};

/* {0} has measured nothing. */
struct link_meter {
    struct link_period present, previous;
    uint64_t ended_us;      /* the latest call */
    uint64_t last_block_us; /* link_meter_block_us() when that was last known; it never expires */
};

/* Notes a call's time beyond the round trip and the node's work. Ignores less than a block. */
void link_meter_note(struct link_meter *m, uint64_t now_us, uint64_t n_bytes, uint64_t link_us);
/* Returns the time of BLOCK_LEN_MAX bytes, or 0 if too little has been measured lately. */
uint64_t link_meter_block_us(const struct link_meter *m, uint64_t now_us);
/* True if the link has lately been seen to move blocks faster than they can be compressed. */
bool link_meter_is_fast(const struct link_meter *m, uint64_t now_us);

#endif
