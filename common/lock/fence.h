/*
 * fence.h - decides whether a write that was made under a lock may still be stored. Any thread.
 *
 * Locks belong to a *term*, which ends when the mount's lease is revoked. A write calls
 * fence_check() in its edit, that is, after its PREPARE. If the check passes, the lease cannot have
 * been revoked yet, so the next holder settles the file under a higher ballot than this write's.
 */
#ifndef KVFS_COMMON_LOCK_FENCE_H
#define KVFS_COMMON_LOCK_FENCE_H

#include <errno.h>
#include <stdatomic.h>
#include <stdint.h>

struct fence {
    _Atomic uint64_t term;     /* counts from 1 */
    _Atomic uint64_t until_us; /* monotonic; UINT64_MAX: the mount has no lease to lose */
    atomic_bool lacks_space;   /* full disks have refused the last renewal */
};

/*
 * term 0: under no lock. -ENOLCK: the lock is lost. -EHOSTDOWN: unknown until the next renewal.
 * -ENOSPC: the same, but full disks refuse that renewal.
 */
static inline int fence_check(const struct fence *f, uint64_t term, uint64_t now_us)
{
    uint64_t until_us = f->until_us; /* read first: it may belong to a later term */

    if (term == 0)
        return 0;
    if (term != f->term)
        return -ENOLCK;
    if (now_us < until_us)
        return 0;
    return f->lacks_space ? -ENOSPC : -EHOSTDOWN;
}

#endif
