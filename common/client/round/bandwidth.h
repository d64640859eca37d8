/*
 * bandwidth.h - estimates bandwidth from the scheduler's measurements. The estimates only size
 * messages and choose nodes, so a wrong one costs nothing but time. No call blocks.
 */
#ifndef KVFS_COMMON_CLIENT_ROUND_BANDWIDTH_H
#define KVFS_COMMON_CLIENT_ROUND_BANDWIDTH_H

#include "common/client/round/core.h"
#include "common/client/round/placement.h"
#include "common/client/round/scheduler.h"

/*
 * Returns the status of a flow, with a default for each rate that is not measured yet: unlimited
 * for a node on this machine, and else SCHEDULER_WINDOW_MIN per SCHEDULER_HORIZON_US.
 */
struct flow_status bandwidth_of(const struct client *c, unsigned node, enum flow_kind kind);
/* Returns how many data blocks one FETCH or pull can move in about SCHEDULER_HORIZON_US. */
unsigned bandwidth_n_blocks(const struct client *c, unsigned node, enum flow_kind kind);
/* True if the node has been measured to be much slower than some fit node in `others`. */
bool bandwidth_is_slow(const struct client *c, unsigned node, enum flow_kind kind,
                       const struct lineup *others);
/* Moves slow and stalling nodes behind the other fit ones, and no longer counts them in n_fit. */
void bandwidth_demote_slow(const struct client *c, enum flow_kind kind, struct lineup *u);

#endif
