/*
 * reload.h - how kvfs --reload talks to a mount: by ioctls on its directory .kvfs. It polls for the
 * outcome, since a request that waited would hold up the hand-over. The two programs may be of
 * different releases, so these definitions must not change.
 */
#ifndef KVFS_FS_BASE_RELOAD_H
#define KVFS_FS_BASE_RELOAD_H

#include <stdint.h>
#include <sys/ioctl.h>

#include "common/base/err.h"

/* The workers that a mount has had before its present one, by how they ended. */
struct restarts {
    uint64_t n_crashes, n_reloads;
};

struct reload_status {
    struct restarts restarts;
    uint64_t is_pending;
    char refusal[512]; /* of the latest reload */
};

#define RELOAD_BEGIN _IOR('k', 0xe0, struct reload_status) /* EBUSY: another one is pending */
#define RELOAD_POLL _IOR('k', 0xe1, struct reload_status)

/* Has the kvfs at this path replace its worker, and blocks until it has. Sets *why on an error. */
int reload_mount(const char *path, struct err *why);

#endif
