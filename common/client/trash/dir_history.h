/*
 * dir_history.h - which rights a directory had at a past time, as far as that is certain
 * (docs/internals/trash.md, Access). Pure.
 *
 * A *period* is a time in which the directory had one marker with the same rights, or had none.
 * Between periods nothing is known: after a chmod, or where an entry is missing.
 */
#ifndef KVFS_COMMON_CLIENT_TRASH_DIR_HISTORY_H
#define KVFS_COMMON_CLIENT_TRASH_DIR_HISTORY_H

#include "common/client/trash/scan.h"
#include "common/proto/attrs/acl.h"

enum period_kind { PERIOD_UNKNOWN, PERIOD_IMPLICIT, PERIOD_LIVE, PERIOD_REMOVED };

struct dir_period {
    enum period_kind kind;
    uint64_t since_us, until_us; /* the present one lasts until UINT64_MAX */
    uint32_t mode, uid, gid;     /* as stored: mode 0 stands for no rights of its own */
    int64_t mtime_ns, ctime_ns, atime_ns;
    struct buf attrs;
};

/* Starts as {0}, where nothing is known. */
struct dir_history {
    struct dir_period present;
    struct buf removed;       /* struct dir_period, newest first */
    uint64_t last_removal_us; /* 0: none is known */
};

/* Returns the key that has the rights of a directory: its marker, or ROOT_KEY for the top. */
struct span dir_history_key(struct span dir);
/*
 * Call this with the present record of that key, and then the next with each event of a scan of
 * it, which has begun after the read. 0 or -ENOMEM.
 */
int dir_history_begin(struct dir_history *h, const struct record *present);
int dir_history_add(struct dir_history *h, const struct trash_event *e);
void dir_history_fini(struct dir_history *h);

/* Returns the periods from the present one back, and then NULL. */
const struct dir_period *dir_history_period(const struct dir_history *h, size_t i);

#define PERIODS_AT_MAX 2U
/*
 * Gets the periods of which each may have been in force at a time before the read, the likeliest
 * first. Returns how many; 0: the rights are not known.
 */
unsigned dir_history_at(const struct dir_history *h, uint64_t time_us,
                        const struct dir_period *out[PERIODS_AT_MAX]);

/* Both borrow from the period. Without rights of its own, a directory is open to all. */
struct record dir_period_marker(const struct dir_period *p);
struct rights dir_period_rights(const struct dir_period *p);

#endif
