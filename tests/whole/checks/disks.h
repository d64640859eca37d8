/* disks.h - checks what is on the nodes' disks, once the faults have ended. All functions wait. */
#ifndef KVFS_TESTS_WHOLE_CHECKS_DISKS_H
#define KVFS_TESTS_WHOLE_CHECKS_DISKS_H

/* Each key must soon be intact and equal on all its replicas, and on no other node. */
void await_repair(void);
/* While one mount holds one lock, all other locks and leases must go. */
void await_dead_locks_gone(void);
/* After all files are deleted, no lock, lease, journal, block or other live key must remain. */
void await_empty_disks(void);
/* True if a node stores the source of a rename that nobody has finished. */
bool disks_have_intents(void);

#endif
