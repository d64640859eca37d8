/* pick.h - a removal that outlasts its scan, and why its name may not come back. Pure. */
#ifndef KVFS_CTL_UNDO_PICK_H
#define KVFS_CTL_UNDO_PICK_H

#include "ctl/undo/past.h"

enum obstacle : uint8_t {
    OBSTACLE_NONE,
    /* The trash lacks the version: */
    OBSTACLE_BARE,
    OBSTACLE_MISSING,
    OBSTACLE_REPEATED,
    OBSTACLE_UNPROVEN,
    OBSTACLE_UNSTATED,
    OBSTACLE_AUTHOR_UNKNOWN,
    OBSTACLE_UNREADABLE,
    OBSTACLE_EXPIRED,
    OBSTACLE_FILE_GONE,
    /* Something is in its way: */
    OBSTACLE_OCCUPIED,
    OBSTACLE_CLASH,
    OBSTACLE_MORE_OPEN,
    OBSTACLE_DENIED,
    OBSTACLE_OLD_LOG,
    OBSTACLE_SPENT_JOURNAL,
    OBSTACLE_WOULD_LOSE,
    OBSTACLE_OVERTAKEN,
    OBSTACLE_TOO_LONG,
    N_OBSTACLES,
};

/* Starts as {0}. */
struct pick {
    enum removal_kind kind;
    enum obstacle obstacle; /* none: `saved` is the destroyed version */
    uint64_t stamp, time_us;
    bool is_by_mount;
    bool has_record; /* `saved` has at least its rights and its number */
    bool was_linked;
    /* The entry's key, and the destroyed record with its expiry. Only an alias keeps its links. */
    struct cut_row saved;
};

/* Replaces *p. 0 or -ENOMEM. */
int pick_set(struct pick *p, const struct trash_event *e);
void pick_fini(struct pick *p);
/*
 * Sets *out to whether a live file or directory is the saved one, or as good as that. May block.
 * 0, or -errno with a text in past->err.
 */
int pick_is_back(struct past *h, struct span name, const struct cut_row *saved,
                 const struct cut_row *live, bool *out);

#endif
