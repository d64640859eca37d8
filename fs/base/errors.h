/* errors.h - error codes with a meaning of their own within the mount. */
#ifndef KVFS_FS_BASE_ERRORS_H
#define KVFS_FS_BASE_ERRORS_H

#include <errno.h>
#include <stdbool.h>

/*
 * A concurrent change has outdated a result, so the caller repeats its step. The cluster never
 * returns this. Its -EAGAIN means that nodes were overloaded or recovering until the timeout.
 */
#define LOOK_AGAIN (-ERESTART)

/* True if too few nodes have served a request. Programs get EHOSTDOWN for all of these. */
static inline bool error_is_outage(int err)
{
    return err == -EHOSTDOWN || err == -EAGAIN || err == -ECANCELED || err == -ETIMEDOUT ||
           err == -ECONNREFUSED || err == -ECONNRESET || err == -EHOSTUNREACH || err == -ENONET ||
           err == -ENOTUNIQ;
}

#endif
