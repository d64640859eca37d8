/*
 * meter.h - measures throughput only while there is work, so that pauses do not lower the rate. A
 * meter has no lock. Times are monotonic, and may arrive slightly out of order.
 */
#ifndef KVFS_COMMON_CLIENT_ROUND_METER_H
#define KVFS_COMMON_CLIENT_ROUND_METER_H

#include <stdint.h>

#define METER_MEMORY_US 1000000U  /* samples fade after this much busy time */
#define METER_EXPIRY_US 30000000U /* a meter that is idle for this long starts afresh */

/* {0} is idle, and has measured nothing. */
struct meter {
    uint64_t pending; /* bytes of the work under way */
    uint64_t n_bytes, busy_us;
    uint64_t updated_us;
};

void meter_begin(struct meter *m, uint64_t now_us, uint64_t n_bytes);
/* Ends work that was begun as n_pending bytes, and has actually moved n_moved bytes. */
void meter_end(struct meter *m, uint64_t now_us, uint64_t n_pending, uint64_t n_moved);
/* Returns bytes per second, or 0 if nothing is measured. The rate falls while work is stalled. */
uint64_t meter_rate(const struct meter *m, uint64_t now_us);

#endif
