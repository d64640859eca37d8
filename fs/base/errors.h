/* errors.h - the mount's classes of errors, and its private codes such as LOOK_AGAIN. */
#ifndef KVFS_FS_BASE_ERRORS_H
#define KVFS_FS_BASE_ERRORS_H

#include <errno.h>

#include "common/base/private_errors.h"

/* True if too few nodes have served a request. Programs get EHOSTDOWN for all of these. */
static inline bool error_is_outage(int err)
{
    return err == -EHOSTDOWN || err == -EAGAIN || err == -ECANCELED || err == -ETIMEDOUT ||
           err == -ECONNREFUSED || err == -ECONNRESET || err == -EHOSTUNREACH || err == -ENONET ||
           err == -ENOTUNIQ;
}

#endif
