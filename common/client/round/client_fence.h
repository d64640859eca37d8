/*
 * client_fence.h - lets a process's clients write only while the process holds a lease
 * (docs/internals/exclusive.md). Any thread; nothing blocks.
 *
 * A paused virtual machine's clock may stand still, so the nodes' clocks time the lease too.
 */
#ifndef KVFS_COMMON_CLIENT_ROUND_CLIENT_FENCE_H
#define KVFS_COMMON_CLIENT_ROUND_CLIENT_FENCE_H

#include <stdint.h>

struct client_fence;

enum fence_state {
    FENCE_OVERDUE,  /* writes wait for a renewal; a new fence starts here */
    FENCE_NO_SPACE, /* overdue, and full disks refuse the renewal: writes fail with -ENOSPC */
    FENCE_VALID,
    FENCE_ENDED, /* writes fail with -ENOLCK, for good */
};

struct client_fence *client_fence_new(void);    /* NULL: out of memory */
void client_fence_free(struct client_fence *f); /* accepts NULL */

enum fence_state client_fence_state(struct client_fence *f, uint64_t now_us);

/*
 * Call the first before a renewal, and one of the next two after it. A renewed lease counts from
 * the first call. Renewals must not overlap.
 */
void client_fence_begin_renewal(struct client_fence *f, uint64_t now_us);
void client_fence_renewed(struct client_fence *f, uint64_t usable_us);
void client_fence_renewal_failed(struct client_fence *f, int err);
void client_fence_end(struct client_fence *f);

/* A node's monotonic time from a response. sent_us and received_us are on the local clock. */
struct clock_reading {
    uint64_t node_us, sent_us, received_us;
};
void client_fence_note_clock(struct client_fence *f, unsigned node, struct clock_reading reading);

#endif
