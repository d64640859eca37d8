/*
 * changes.h - a disk reports each change here, at the moment at which it applies. A change that
 * breaks an invariant fails the run. Nothing waits, and all arguments are borrowed.
 */
#ifndef KVFS_TESTS_WHOLE_INVARIANTS_CHANGES_H
#define KVFS_TESTS_WHOLE_INVARIANTS_CHANGES_H

#include "tests/whole/machines/block_shelf.h"
#include "tests/whole/sched/vt.h"

void observe_new_disk(const struct vt_machine *m);
/* The disk is copied, and later put back to that state. */
void observe_image(const struct vt_machine *m);
void observe_revert(const struct vt_machine *m);
void observe_damaged_record(const struct vt_machine *m, struct span key);

void observe_put(const struct vt_machine *m, const struct store_put *put);
void observe_drop(const struct vt_machine *m, struct span key);
void observe_state(const struct vt_machine *m, const char *name, struct span value);

void observe_block_put(const struct vt_machine *m, const struct block *block);
/* A node that compresses has been given a copy of another node's block. */
void observe_block_copy(const struct vt_machine *m, const struct block *block);
void observe_block_drop(const struct vt_machine *m, struct block_ref ref);
/* A fault has undone one of those two. */
void observe_block_undo(const struct vt_machine *m, struct block_ref ref, bool is_present);
void observe_shard(struct block_ref ref); /* is stored on some disk */
/* After a change of a block's flags; and when the machine has other blocks, which it keeps. */
void observe_pledge(const struct vt_machine *m, struct block_ref ref);
void observe_shelf(const struct vt_machine *m, const struct shelf *shelf);
void observe_sync(const struct vt_machine *m);

#endif
