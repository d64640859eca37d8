/*
 * bandwidth.h - estimates from the scheduler's measurements. They size messages and choose nodes,
 * so a wrong one costs only time. No call blocks.
 */
#ifndef KVFS_COMMON_CLIENT_ROUND_BANDWIDTH_H
#define KVFS_COMMON_CLIENT_ROUND_BANDWIDTH_H

#include "common/client/round/core.h"
#include "common/client/round/placement.h"
#include "common/client/round/scheduler.h"

/*
 * Returns the status of a flow, in which no rate is 0. Until it is measured, a node on this machine
 * counts as unlimited, and any other as moving one smallest window per horizon.
 */
struct flow_status bandwidth_of(const struct client *c, unsigned node, enum flow_kind kind);
/* Returns how many data blocks one FETCH or pull should name, to take about a horizon. */
unsigned bandwidth_n_blocks(const struct client *c, unsigned node, enum flow_kind kind);
/* True if the node has been measured to be much slower than a fit one of the lineup. */
bool bandwidth_is_slow(const struct client *c, unsigned node, enum flow_kind kind,
                       const struct lineup *others);
/* Moves such nodes behind the other fit ones, and no longer counts them in n_fit. */
void bandwidth_demote_slow(const struct client *c, enum flow_kind kind, struct lineup *u);

#endif
