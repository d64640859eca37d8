/*
 * sync_gate.h - lets one thread at a time change what the kernel has cached of a file.
 *
 * It is a mutex that knows for whose pages its holder waits. A write has locked pages of its own
 * inode while it shows its change through the file's others, so it must not wait for that holder.
 */
#ifndef KVFS_FS_BASE_SYNC_GATE_H
#define KVFS_FS_BASE_SYNC_GATE_H

#include <pthread.h>

struct inode;

struct sync_gate {
    pthread_mutex_t lock; /* guards all below; innermost */
    pthread_cond_t left;
    bool is_taken;
    const struct inode *awaited;
};

void sync_gate_init(struct sync_gate *g);
void sync_gate_fini(struct sync_gate *g);
/*
 * Blocks until the gate is free. awaited: for whose pages the caller will wait. held: whose pages
 * its request may have locked. Either may be NULL. False: the holder waits for those of `held`.
 */
bool sync_gate_enter(struct sync_gate *g, const struct inode *awaited, const struct inode *held);
void sync_gate_leave(struct sync_gate *g);

#endif
