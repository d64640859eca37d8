/* throttle.h - how fast a bulk copy may run, and how much it may have in flight. */
#ifndef KVFS_NODE_REPAIR_THROTTLE_H
#define KVFS_NODE_REPAIR_THROTTLE_H

#include "common/base/window.h"
#include "node/repair/repair_impl.h"

enum throttle_mode {
    THROTTLE_OFF,
    THROTTLE_RATE,  /* the layout has a copy_rate */
    THROTTLE_SHARE, /* otherwise, while a node is busy with clients: see repair_rest_us() */
};

struct throttle {
    const struct repair_part *part; /* borrowed */
    const struct layout *layout;    /* that of part->peers */
    enum throttle_mode mode;
    uint64_t resumed_us;      /* when the present stretch of work began */
    uint64_t next_us;         /* nothing more may begin before this */
    uint64_t paused_until_us; /* the first paused transfer resumes then; 0: there is none */
    uint64_t prepaid;         /* bytes that were charged, and have not arrived */
    struct window window;     /* of the keys in flight */
};

/* *t is zeroed. */
void throttle_init(struct throttle *t, const struct repair_part *part, const struct layout *layout);
void throttle_update(struct throttle *t);         /* chooses the mode */
bool throttle_is_ahead(const struct throttle *t); /* of its pace, until next_us */
/* True if a key of this size may enter the window. The first always may. */
bool throttle_has_room(const struct throttle *t, uint64_t size);
/* Charges a key's first bytes as it begins, or all that fit in the window would begin at once. */
void throttle_begin_key(struct throttle *t, uint64_t size);
/* The same two for a key in the window that turns out to need so many more bytes. */
bool throttle_may_grow(const struct throttle *t, uint64_t size);
void throttle_grow(struct throttle *t, struct window_slot *slot, uint64_t size);
uint64_t throttle_charge(struct throttle *t, uint64_t n_bytes); /* on arrival; returns next_us */
/* Refunds what the keys that remain in the window cannot use: blocks may have been here. */
void throttle_end_key(struct throttle *t);

#endif
