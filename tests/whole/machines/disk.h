/*
 * disk.h - a node's disk: a memory store that outlives the process, takes time to sync, fills up,
 * and loses what was not synced. A kvnode with `--store memory` gets the disk of its machine.
 */
#ifndef KVFS_TESTS_WHOLE_MACHINES_DISK_H
#define KVFS_TESTS_WHOLE_MACHINES_DISK_H

#include "node/store/store.h"
#include "tests/whole/sched/vt.h"

#define DISK_ROOM_AMPLE (UINT64_C(32) << 30)

struct disk;

/* Gives the machine a new, empty disk. No node may be running there. Never freed. */
struct disk *disk_install(const struct vt_machine *m, uint64_t sync_us);
/* Another program takes all but so many bytes, and whatever is freed. The reserve stays. */
void disk_set_room(struct disk *d, uint64_t len);
/* Undoes some of the latest changes that were not synced. No node may be running there. */
void disk_lose_power(struct disk *d);
/* Flips a bit in a random block or small value of a user's key. False: there is none. */
bool disk_damage(struct disk *d);
/* Returns the contents, for checks. Its calls take no time. */
struct store *disk_contents(const struct disk *d);

#endif
