/* clock.h - seam: time. Either the machine's clock or one that tests step. */
#ifndef KVFS_COMMON_BASE_CLOCK_H
#define KVFS_COMMON_BASE_CLOCK_H

#include <stdint.h>
#include <time.h>

struct clock {
    /*
     * Never goes back, and goes on in suspend (CLOCK_BOOTTIME). For deadlines. Waits on a condition
     * variable cannot use it: see clock_after_us().
     */
    uint64_t (*mono_us)(struct clock *c);
    /*
     * Since the epoch. Makes ballots likely to be fresh, and mtimes; correctness does not depend on
     * it.
     */
    uint64_t (*wall_us)(struct clock *c);
};

/* Returns the machine's clock: static, thread-safe. */
struct clock *clock_real(void);
uint64_t clock_now_us(void); /* its mono_us */
/*
 * Reads CLOCK_MONOTONIC. It stands still in suspend, as the kernel's own timeouts do, so it is
 * behind mono_us by all the time that the machine has slept.
 */
uint64_t clock_awake_us(void);
/* Returns the time that is `us` from now by that clock, for pthread_cond_clockwait(). */
struct timespec clock_after_us(uint64_t us);

#endif
