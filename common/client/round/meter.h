/*
 * meter.h - measures throughput while there is work, so that pauses do not look like slowness.
 * It has no lock. Times are monotonic, and may be slightly out of order.
 */
#ifndef KVFS_COMMON_CLIENT_ROUND_METER_H
#define KVFS_COMMON_CLIENT_ROUND_METER_H

#include <stdint.h>

#define METER_MEMORY_US 1000000U  /* of busy time; older samples fade */
#define METER_EXPIRY_US 30000000U /* a meter that is idle for this long starts afresh */

/* {0} is idle, and has measured nothing. */
struct meter {
    uint64_t pending; /* bytes of the work under way */
    uint64_t n_bytes, busy_us;
    uint64_t updated_us;
};

void meter_begin(struct meter *m, uint64_t now_us, uint64_t n_bytes);
/* Ends n_pending bytes of work, which have turned out to move n_moved bytes. */
void meter_end(struct meter *m, uint64_t now_us, uint64_t n_pending, uint64_t n_moved);
/* Returns bytes a second, which fall while work is stalled. 0: not measured. */
uint64_t meter_rate(const struct meter *m, uint64_t now_us);

#endif
