/* passes.h - asks a node for a pass of a background task, and follows that request. */
#ifndef KVFS_CTL_STATUS_PASSES_H
#define KVFS_CTL_STATUS_PASSES_H

#include "ctl/base/connection.h"

/* Starts as {0}. */
struct pass {
    enum { PASS_UNASKED, PASS_ASKED, PASS_SERVED } state;
    uint64_t run, number; /* of the request */
};

/*
 * Makes the request, again if the node has restarted since, or else looks at it. Blocks. Returns 0
 * once a whole pass has followed it, and -EAGAIN until then, also while the node does not respond.
 * -EACCES: the token is no admin's. -ENOTSUP: the node's release takes no such request.
 */
int pass_follow(struct pass *p, const struct ctl *ctl, const char *addr, const char *task,
                struct err *err);

#endif
