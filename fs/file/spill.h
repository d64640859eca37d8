/*
 * spill.h - keeps the contents of open files within MEMORY_OPEN_CONTENTS.
 *
 * No node retains an old version of a small value, so a file that may read its version needs a copy
 * in the mount. Beyond the budget, the oldest copies move to temporary files. Their bytes stay
 * mapped, so only the kernel's use of memory changes. Any thread.
 */
#ifndef KVFS_FS_FILE_SPILL_H
#define KVFS_FS_FILE_SPILL_H

struct fs;
struct spill;

struct spill *spill_new(void);    /* NULL: out of memory */
void spill_free(struct spill *s); /* after all files; accepts NULL */

/*
 * Moves contents until the rest is within the budget, or there is no room for a temporary file.
 * Call it, without the lock of any file, in each call that may add contents. Blocks on the disk.
 */
void spill_excess(struct fs *fs);

#endif
