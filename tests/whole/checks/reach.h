/* reach.h - when the faults may have kept a mount from a quorum, and when they certainly have. */
#ifndef KVFS_TESTS_WHOLE_CHECKS_REACH_H
#define KVFS_TESTS_WHOLE_CHECKS_REACH_H

#include "tests/whole/checks/timeline.h"
#include "tests/whole/world.h"

/* True if the mount may have been unable to reach some quorum at some time since then. */
bool may_have_lacked_quorum(const struct seat *s, uint64_t since_us);
/* True if it may be unable to reach the quorum of this key's replica set now. */
bool may_lack_quorum_of(const struct seat *s, struct span key);
/* True if every node has known since then that no key's quorum has any room. */
bool were_disks_known_full(uint64_t since_us);

/* Extends the timelines below. Returns the time of the previous sample, or 0: too soon. */
uint64_t reach_sample(void);
const struct timeline *reach_in_doubt(const struct seat *s); /* it may have lacked some quorum */
const struct timeline *reach_lost(const struct seat *s);     /* it has lacked every quorum */
const struct timeline *reach_gains(const struct seat *s); /* a node has come back, or recovered */

#endif
