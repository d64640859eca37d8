/* throttle.h - how fast a pull may copy, and how much it may have in flight. */
#ifndef KVFS_NODE_REPAIR_THROTTLE_H
#define KVFS_NODE_REPAIR_THROTTLE_H

#include "node/repair/repair_impl.h"

struct throttle {
    const struct repair_part *part; /* borrowed */
    const struct layout *layout;    /* that of part->peers; the rest starts as 0 */
    uint64_t rate;                  /* bytes a second; 0: unlimited */
    uint64_t key_cost;              /* the bytes that a key counts as, besides its value */
    uint64_t next_us;               /* nothing more may begin before this */
};

/* Takes the layout's copy_rate, or else a low rate while any node is busy with clients. */
void throttle_update(struct throttle *t);
bool throttle_is_ahead(const struct throttle *t); /* of its rate, until next_us */
/* True if a key may join n_keys others in flight, making n_bytes in all. The first always may. */
bool throttle_has_room(const struct throttle *t, unsigned n_keys, uint64_t n_bytes);
void throttle_charge_key(struct throttle *t);
uint64_t throttle_charge(struct throttle *t, uint64_t n_bytes); /* returns next_us */

#endif
