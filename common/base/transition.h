/*
 * transition.h - checked steps of a protocol. Its table says which states may follow each state:
 *
 *   static const unsigned transitions[] = {[OPEN] = TO(DRAINING) | TO(CLOSED), ...};
 *
 * Every state needs a row, and a final one has 0. Staying in a state is always allowed.
 */
#ifndef KVFS_COMMON_BASE_TRANSITION_H
#define KVFS_COMMON_BASE_TRANSITION_H

#include <assert.h>

#define TO(state) (1U << (state))

/* Assigns `next` to the variable `state`. A step that the table lacks is a bug, and aborts. */
#define TRANSITION(table, state, next)                                                             \
    (assert((state) == (next) || ((table)[state] & TO(next))), (void)((state) = (next)))

#endif
