/*
 * sizes.c - checks the size that a mount assumes its kernel to have at least.
 *
 * A sync makes the kernel ignore replies, and raises its size only beyond that bound. If the bound
 * is too high, the kernel keeps a size that is too low, and a read ends early without an error.
 */
#include <inttypes.h>

#include "fs/cache/inode.h"
#include "tests/whole/checks/verdict.h"
#include "tests/whole/machines/mounts.h"
#include "tests/whole/sched/replaces.h"

REPLACES(kernel_sync);
void __wrap_kernel_sync(struct inode_table *t, struct inode *in, const struct kernel_state *seen,
                        uint64_t size, const uint8_t *last_byte)
{
    const struct session *s = session_of_thread();
    uint64_t actual;

    /* No other thread runs here, so the table's lock is not needed. */
    if (s != NULL && kernel_peek_size(s->kernel, in->id, &actual))
        REQUIRE(CONSISTENT, actual >= in->kernel.size_min,
                "the kernel has %" PRIu64 " bytes for inode %" PRIu64
                ", but its mount assumes at least %" PRIu64,
                actual, in->id, in->kernel.size_min);
    __real_kernel_sync(t, in, seen, size, last_byte);
}
