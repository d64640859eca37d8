/*
 * leases.h - follows the leases of the mounts' locks. A mount may lose one only after it has been
 * out of that lease's reach for about `lock_lease`, and only such a loss excuses anything.
 */
#ifndef KVFS_TESTS_WHOLE_CHECKS_LEASES_H
#define KVFS_TESTS_WHOLE_CHECKS_LEASES_H

#include "common/proto/record.h"
#include "tests/whole/world.h"

/* A mount, or with NULL another process, asks a replica to store this record of a lease. */
void leases_note_proposal(const struct session *by, struct span key, const struct record *rec);
/* Notes which leases have been out of their holders' reach since the previous sample. */
void leases_sample(uint64_t previous_us);
/* True if another process has tried to revoke a lease that the mount has relied on since then. */
bool may_have_lost_lease(const struct seat *s, uint64_t since_us);

#endif
