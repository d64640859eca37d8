/* progress.h - checks that the nodes' background tasks finish in a cluster that never rests. */
#ifndef KVFS_TESTS_WHOLE_CHECKS_PROGRESS_H
#define KVFS_TESTS_WHOLE_CHECKS_PROGRESS_H

/*
 * Needs short block leases, and no faults, mounts or snapshots. Restarts the nodes with a short
 * scrub period and tombstone age, and leaves no files or snapshots. Waits.
 */
void check_background_progress(void);

#endif
