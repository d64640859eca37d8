/*
 * move_check.h - collects the directories whose moves a reader must wait for. Pure. move/check.h
 * runs the check; this layer reaches it through a register hook.
 */
#ifndef KVFS_COMMON_CLIENT_NAMES_MOVE_CHECK_H
#define KVFS_COMMON_CLIENT_NAMES_MOVE_CHECK_H

#include "common/proto/message.h"

enum await_role {
    AWAIT_OR_COMPLETE,
    AWAIT_READ_ONLY,    /* has a node complete an abandoned move, as one without the rights does */
    AWAIT_IF_ABANDONED, /* -EBUSY as soon as the move is seen to advance */
};

/* For a request over HTTP or S3, whose client would give up after some 30 s. */
#define MOVE_PATIENCE_MS 20000U

/* {0} is empty, and waits for as long as a move advances. */
struct move_check {
    enum await_role role;
    uint32_t patience_ms; /* unless 0: fail with -EAGAIN after so long */
    bool is_lenient;      /* a marker that has no quorum counts as at rest */
    /* Gets each marker that is read, on the client's thread. May be NULL. */
    void (*saw)(struct move_check *mc, struct span dir, const struct record *marker);
    /* The result. True: there was a move, so what was read before the check may be outdated. */
    bool met;
    struct buf dirs, path; /* private: what was added, and the last of the paths */
};
/* For a request about single keys, which must not need the quorums of their directories. */
#define MOVE_CHECK_OF_KEYS                                                                         \
    ((struct move_check){.patience_ms = MOVE_PATIENCE_MS, .is_lenient = true})

void move_check_fini(struct move_check *mc);

/* These copy their arguments. A lack of memory fails the check. */

/* Adds each directory at or above the key. Paths that are added in order share their reads. */
void move_check_path(struct move_check *mc, struct span key);
/* Adds a marker that was seen at this version. Any other version counts as a move. */
void move_check_seen(struct move_check *mc, struct span key, struct ballot version);
/* Adds the markers among a listing's entries that may be in a move. */
void move_check_listed(struct move_check *mc, struct span entries);

/*
 * For one who reads a key, and then the markers above it. Returns 0, unless the marker is in a move
 * or was taken away by one. The markers tell the key's rights if these numbers add up to 0, or to
 * the same as before a check that preceded the read of the key.
 */
uint64_t marker_move_hint(struct span key, const struct record *rec);

/* --- for check.c --- */

struct checked_dir {
    struct span key;
    struct ballot seen; /* or none */
    bool is_listed;     /* only another number than `number` counts as a move, as times change */
    uint64_t number;
};
/* Decodes the next directory of move_check.dirs, from which it borrows. */
struct checked_dir move_check_next(struct cursor *c);
/* True if the directory may have moved since it was seen or listed. */
bool checked_dir_has_changed(const struct checked_dir *d, const struct record *marker);

#endif
