/*
 * room.h - decides whether repair fetches a value now, or waits until this node's disk has room for
 * it (docs/internals/repair.md, Waiting for room). No I/O.
 *
 * Sizes are estimates, and a store may refuse data although it reports room, as under a quota of
 * its file system. So one copy at a time is tried regardless, at growing intervals.
 */
#ifndef KVFS_NODE_REPAIR_ROOM_H
#define KVFS_NODE_REPAIR_ROOM_H

#include <stdint.h>

struct room {
    uint64_t reported;    /* bytes, less what was copied since */
    uint64_t granted;     /* to the copies under way */
    uint64_t refused_len; /* of a copy that was refused although it seemed to fit; or 0 */
    uint64_t awaited_len; /* of the smallest copy that was denied; or 0 */
    bool has_trial;       /* one is under way */
    unsigned n_trials;    /* that were refused in a row */
    uint64_t trial_us;    /* when the next may begin */
};

#define ROOM_UNLIMITED UINT64_MAX
#define ROOM_INIT ((struct room){.reported = ROOM_UNLIMITED})

/* The permission for one copy. {0}: none. */
struct room_grant {
    uint64_t len;
    bool is_trial;
};

enum room_outcome { ROOM_USED, ROOM_REFUSED, ROOM_UNUSED };

void room_report(struct room *r, uint64_t n_bytes); /* of values that the store would still admit */
/* True if a copy of len bytes may begin; room_release() must then follow. len > 0. */
bool room_take(struct room *r, uint64_t len, uint64_t now_us, struct room_grant *out);
/* Ends the grant, and leaves it as {0}, which is allowed too. */
void room_release(struct room *r, struct room_grant *g, enum room_outcome outcome, uint64_t now_us);
/* For a copy whose outcome will not be known: true if the reported room suffices. */
bool room_suffices(struct room *r, uint64_t len);
/* True, once, if a copy that had to wait could begin now. */
bool room_has_returned(struct room *r, uint64_t now_us);

#endif
