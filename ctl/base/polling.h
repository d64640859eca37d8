/* polling.h - looks again and again until something has happened. */
#ifndef KVFS_CTL_BASE_POLLING_H
#define KVFS_CTL_BASE_POLLING_H

#include <stdint.h>

#include "common/base/err.h"

#define POLLING_FOREVER UINT64_MAX

/* Returns 0 if it has happened, -EAGAIN with what is missing, or another error. */
typedef int look_fn(void *arg, struct err *err);

/*
 * Blocks, and shows what is missing on a terminal. Returns the result of the last look, which is
 * -EAGAIN only once clock_awake_us() has passed the deadline. Looks at least once.
 */
int polling_run(look_fn *look, void *arg, uint64_t deadline_us, struct err *err);

#endif
