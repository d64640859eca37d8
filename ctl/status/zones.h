/*
 * zones.h - which of the named zones a cluster can lose: every key must keep its quorum without
 * all nodes of that zone. No I/O. A ring without zones gives no output.
 */
#ifndef KVFS_CTL_STATUS_ZONES_H
#define KVFS_CTL_STATUS_ZONES_H

#include "common/base/json.h"
#include "ctl/status/survey.h"

/*
 * With reports, both evaluate the cluster as it is now: only nodes that are up and lack no copies
 * count, in both rings of a change. With NULL they evaluate the placement alone, of the new ring.
 */
int zones_print(const struct layout *l, const struct node_report *reports); /* 0 or -ENOMEM */
/* Adds the member "zones" to an open object. */
void zones_json(const struct layout *l, const struct node_report *reports, struct json *j);

#endif
