/*
 * disk.h - a node's disk: a memory store that outlives the process, takes time to sync, fills up,
 * and loses what was not synced. A kvnode with `--store memory` gets the disk of its machine.
 */
#ifndef KVFS_TESTS_WHOLE_MACHINES_DISK_H
#define KVFS_TESTS_WHOLE_MACHINES_DISK_H

#include "tests/whole/machines/block_shelf.h"
#include "tests/whole/sched/vt.h"

#define DISK_ROOM_AMPLE (UINT64_C(32) << 30)
#define DISK_RESERVE_LEN (UINT64_C(64) << 20)

struct disk;

/* Gives the machine a new, empty disk. No node may be running there. Never freed. */
struct disk *disk_install(const struct vt_machine *m, uint64_t sync_us);
/* Another program leaves only so much room and reserve, and takes whatever is freed. */
void disk_set_room(struct disk *d, uint64_t len, uint64_t reserve_len);
uint64_t disk_filled_us(const struct disk *d); /* since when it has no room; or VT_NEVER */

/* When a call last needed more of any disk's reserve than the manual promises; 0: never. */
struct shortages {
    uint64_t of_value_us;   /* a replica lacked over 64 KiB of a file */
    uint64_t of_reserve_us; /* another program had taken too much */
};
struct shortages disks_shortages(void);

/* Undoes some of the latest changes that were not synced. No node may be running there. */
void disk_lose_power(struct disk *d);
/* Some reads and syncs take up to this much longer. */
void disk_set_lag(struct disk *d, uint64_t us);
/* The next put of a record fails with -EIO, and so does each change after it. */
void disk_fail(struct disk *d);
/* Ends that. The first failed put may appear after all. No node may be running there. */
void disk_reopen(struct disk *d);
void disk_take_image(struct disk *d);
/* Puts the last image back, uses it up, and installs the disk. No node may be running there. */
void disk_revert(struct disk *d);
uint64_t disk_stored_us(const struct disk *d);   /* when it last stored a record */
uint64_t disk_incarnation(const struct disk *d); /* of its store; 0: it has none yet */

/* Returns the contents, for checks. Its calls take no time. */
struct store *disk_contents(const struct disk *d);
const struct shelf *disk_shelf(const struct disk *d); /* with the retired blocks */

#endif
