/* parity_summary.h - the cluster's parity, as text and as JSON. */
#ifndef KVFS_CTL_STATUS_PARITY_SUMMARY_H
#define KVFS_CTL_STATUS_PARITY_SUMMARY_H

#include "common/base/json.h"
#include "common/status/shards.h"

void parity_summary_print(const struct shards *shards);
void parity_summary_json(const struct shards *shards, struct json *j); /* adds an object */

#endif
