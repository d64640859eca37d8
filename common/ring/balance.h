/* balance.h - finds out whether a ring spreads keys unevenly, and which settings would help. */
#ifndef KVFS_COMMON_RING_BALANCE_H
#define KVFS_COMMON_RING_BALANCE_H

#include "common/ring/layout.h"

struct imbalance {
    char cause[768];  /* for people */
    char command[96]; /* of kvctl */
};

/*
 * Returns 1 and fills *out if the layout is stable and its ring is uneven, else 0; or -ENOMEM. What
 * weights and zones demand is not uneven. No I/O, but builds a few rings.
 */
int balance_check(const struct layout *l, struct imbalance *out);

#endif
