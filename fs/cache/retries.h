/*
 * retries.h - decides whether a request may have come by a stale name, from the earlier requests of
 * its thread (docs/internals/mount-heuristics.md).
 *
 * After -ESTALE, the kernel walks the path of a system call again, once. FUSE does not mark that
 * second try. So the mount records the last refusal and the last lookup of each thread. A request
 * is exempt from a refusal only if those show that it has not used the name; that it looks like a
 * second try is never enough. A record that another thread has displaced costs a further refusal.
 *
 * All callers outside our pid namespace count as thread 0. Any thread may call. Only
 * kernel_refuse(), kernel_may_have_stalled() and kernel_may_open_removed() block.
 */
#ifndef KVFS_FS_CACHE_RETRIES_H
#define KVFS_FS_CACHE_RETRIES_H

#include "fs/cache/kernel_names.h"

/* Call before a request on the inode gets -ESTALE. */
void kernel_refuse(struct inode_table *t, struct inode *in, const struct caller *who);
void kernel_refuse_key(struct inode_table *t, struct span key, pid_t thread); /* for a CREATE */
/*
 * Call for a LOOKUP that has found the file with this id. withheld: the key that it has just read,
 * if the name was its ordinary one and the reply forbids caching that; otherwise empty.
 */
void kernel_note_lookup(struct inode_table *t, const struct caller *who, uint64_t id,
                        struct span withheld);
/* Call for any LOOKUP in `dir` that has found the inode with this id. */
void kernel_note_descent(struct inode_table *t, const struct caller *who, const struct inode *dir,
                         uint64_t id);
/*
 * True once for a thread whose LOOKUP in a removed or moved directory may only revalidate an entry.
 * -ESTALE is then no refusal: the kernel drops the entry, and asks again within the same walk.
 */
bool kernel_note_revalidation(struct inode_table *t, struct inode *dir, const struct caller *who);
/* True for that second LOOKUP in a moved directory. */
bool kernel_ends_revalidation(struct inode_table *t, struct inode *dir, const struct caller *who);

/* True if the thread was refused a moment ago. This is a heuristic, and must not admit a call. */
bool kernel_may_be_retrying(struct inode_table *t, const struct caller *who);
/* True if no walk that the thread has begun since its refusal or lookup can have used the name. */
bool kernel_has_refused(struct inode_table *t, struct inode *in, const struct caller *who);
/*
 * True if the thread may have used an outdated name that has ended since, or the old name of a
 * moved directory above the inode, and then stalled in the kernel. It is false after one refusal.
 */
bool kernel_may_have_stalled(struct inode_table *t, const struct caller *who, struct inode *in);
/*
 * True if an open may have come by the name after this mount has removed it: the kernel keeps its
 * entry until the reply, and others see the change before. It is false after one refusal.
 */
bool kernel_may_open_removed(struct inode_table *t, const struct caller *who, struct inode *in);

#endif
