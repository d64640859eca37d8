/*
 * space.h - decides whether a change fits the quotas and the disks, before the mount accepts it.
 *
 * Programs ignore errors from close(), so a lack of space has to fail the call that needs it. Data
 * that was admitted here is stored even if its quota has filled meanwhile.
 *
 * The checks use an estimate (estimate.h, disks.h). They wait for the nodes only
 *
 *   - before they refuse, so that a deletion elsewhere frees room promptly,
 *   - near a limit, if the estimate is older than a second, and
 *   - once after the table of quotas has changed.
 *
 * That wait is short even in an outage, and the estimate stands if no node responds. Any thread may
 * call. Only functions that take a caller block; the others may be called under any lock.
 */
#ifndef KVFS_FS_SPACE_SPACE_H
#define KVFS_FS_SPACE_SPACE_H

#include <sys/statvfs.h>

#include "fs/base/caller.h"
#include "fs/base/policy.h"
#include "fs/base/subtree.h"
#include "fs/space/estimate.h"

struct space;

/* Commits the files whose holds may be too large. Blocks. False: it has committed none. */
typedef bool space_commit_fn(void *arg, struct caller *who);

/* Borrows the cluster, and the prefix of the mount's keys. NULL: out of memory. */
struct space *space_new(struct cluster *cluster, const struct subtree *subtree,
                        struct policy policy, space_commit_fn *commit, void *commit_arg);
void space_free(struct space *s); /* once the cluster has stopped; accepts NULL */

/* --- checking; a refusal leaves its reason in who->why --- */

/*
 * Returns 0, or -ENOSPC if the key's replicas have no room for a record and so many bytes. Before
 * it refuses, it drains the write-behind queue, which may wait and fail as a barrier does.
 */
int space_check_disks(struct space *s, struct caller *who, struct span key, uint64_t n_bytes);
/* Returns 0 or -EDQUOT. A change that adds nothing always fits. Commits before it refuses. */
int space_check_quotas(struct space *s, struct caller *who, const struct usage_change *change);
/* Runs both checks for a call that adds a name. */
int space_check_name(struct space *s, struct caller *who, const struct usage_change *change);
/* True if a quota that encloses the key is nearly full, by the present estimate. */
bool space_is_near_quota(struct space *s, struct span key);
/* True if some quota encloses `to` but not `from`. */
bool space_enters_quota(struct space *s, struct caller *who, struct span from, struct span to);
/* Fills in the blocks and inodes: those of the disks, or of the key's fullest quota. */
void space_statfs(struct space *s, struct caller *who, struct span key, struct statvfs *out);

/* --- counting --- */

/*
 * Like space_check_name(), but also counts the change if it fits. Call it before the write: a
 * report could otherwise include the change first, and it would count twice.
 */
int space_reserve(struct space *s, struct caller *who, const struct usage_change *change);
/* Takes the amount off the usage: after a deletion, or if a reserved change has failed. */
void space_release(struct space *s, const struct usage_change *change);
/* Completes the reservation of a rename, given the files that it has really moved and replaced. */
void space_count_rename(struct space *s, const struct usage_change *reserved, struct usage moved,
                        struct usage replaced);

/* The room that an open file's dirty data takes. {0} is none. Its owner serializes the calls. */
struct space_hold {
    struct list link;
    struct buf key; /* empty unless it holds room under the quotas */
    struct pending_usage usage;
    uint64_t unsent_bytes;
};
/* Replaces what is held. A hold must be set to nothing before its memory is freed. */
void space_hold_set(struct space *s, struct space_hold *hold, struct span key,
                    struct pending_usage usage, uint64_t unsent_bytes);
/* Counts a commit of the file, and releases as much of the hold in the same step. */
void space_hold_commit(struct space *s, struct space_hold *hold, const struct usage_change *change);

#endif
