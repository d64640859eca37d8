/*
 * trash_access.h - which removals the caller of a mount may see (docs/internals/trash.md, Access).
 *
 * The kernel checks a file's own rights. But it has one mode for a directory, whereas each removal
 * is judged by the rights that the directories above it had at its time. Functions with an inquiry
 * may block, and return -errno if the cluster fails. One thread uses an inquiry.
 */
#ifndef KVFS_FS_VFS_TRASH_ACCESS_H
#define KVFS_FS_VFS_TRASH_ACCESS_H

#include "common/client/trash/dir_history.h"
#include "fs/core/core.h"

/* The histories of the directories that were recently asked for. Any thread. */
struct histories;

struct histories *histories_new(void);    /* NULL: out of memory */
void histories_free(struct histories *h); /* accepts NULL */

/* One call's look into the trash. */
struct inquiry {
    struct fs *fs;
    struct caller *who;
    struct span root; /* fs_subdir() */
    uid_t host_uid;   /* caller_host_uid() */
    bool sees_all;
    struct acl_user user;
    uint64_t identity; /* a hash of the last three */

    struct histories *histories;
    struct buf groups;
    struct buf chain;  /* the histories of the last path, from the root on; referenced */
    uint64_t floor_us; /* the root's last removal; UINT64_MAX: not read yet */
    uint64_t paged_us; /* monotonic: when the last page of a scan arrived */
};

/* Call inquiry_end() in any case. -ESTALE: the mount has lost its directory. */
int inquiry_begin(struct inquiry *q, struct fs *fs, struct histories *histories,
                  struct caller *who);
void inquiry_end(struct inquiry *q);

/* Begins a scan that leaves out what precedes the root's last removal. The caller frees it. */
int inquiry_scan(struct inquiry *q, struct trash_query query, struct trash_scan **out);
/* As cluster_next_removal(). A cluster without a trash has none. */
int inquiry_next(struct inquiry *q, struct trash_scan *s, struct trash_event *out);

/* May the caller have walked down to a directory at some time? */
struct passage {
    struct span dir;
    uint64_t time_us;
    bool lists; /* it must also have been able to read this one, which is at or above `dir`: */
    struct span listed;
    size_t closed_len; /* out, unless 0: the prefix of `dir` that has never admitted the caller */
};
int inquiry_passes(struct inquiry *q, struct passage *p); /* 1: yes; 0: no, or not certainly */

/*
 * Gets the history of a directory at or below the root, which is complete up to that time. It is
 * borrowed until the inquiry's end, or its next question about a directory off that path.
 */
int inquiry_history(struct inquiry *q, struct span dir, uint64_t time_us,
                    const struct dir_history **out);
/* True if the caller had the bit R_OK or X_OK in this period, even if it sees all. */
bool inquiry_admits(const struct inquiry *q, const struct dir_period *p, unsigned bit);

#endif
