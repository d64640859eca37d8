/*
 * turns.h - makes the writes of one key through one client take turns. Competing writes would only
 * refuse one another, and one that loses too often can no longer tell whether it was stored.
 */
#ifndef KVFS_COMMON_CLIENT_REGISTER_TURNS_H
#define KVFS_COMMON_CLIENT_REGISTER_TURNS_H

#include <stdbool.h>

#include "common/base/buf.h"
#include "common/base/list.h"

#define TURN_BUCKETS 256u

struct turns {
    struct list buckets[TURN_BUCKETS]; /* by hash of the key; each in order of joining */
};

/* When a write ahead last completed, or its transfer last moved. */
struct turn_progress {
    uint64_t at_us;
    bool is_transfer;
};

struct turn {
    struct list link;
    struct span key; /* borrowed until turns_leave() */
    bool waiting;    /* its owner clears this when it begins */
    struct turn_progress progress; /* only that of the key's first turn counts */
};

void turns_init(struct turns *ts);
/*
 * Joins the queue for key. Sets t->waiting if there is another turn of that key, and t is willing
 * to wait for it.
 */
void turns_join(struct turns *ts, struct turn *t, struct span key, bool willing);
bool turns_has(struct turns *ts, struct span key); /* a write of it is under way */
bool turns_is_first(struct turns *ts, const struct turn *t);
/* Note and return the latest progress at t's key. A turn that has left notes nothing. */
void turns_note_progress(struct turns *ts, const struct turn *t, struct turn_progress p);
struct turn_progress turns_progress(struct turns *ts, const struct turn *t);
/* Leaves the queue. Returns the next turn if that is waiting, else NULL. May be called twice. */
struct turn *turns_leave(struct turns *ts, struct turn *t);

#endif
