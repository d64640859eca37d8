/* fake_snapshot.h - snapshot.h for fake_cluster.c. Values "on the replicas" are in memory, too. */
#ifndef KVFS_TESTS_LIB_FAKE_SNAPSHOT_H
#define KVFS_TESTS_LIB_FAKE_SNAPSHOT_H

#include "common/client/client.h"

/* Returns a snapshot that must be fetched unless it is small. */
struct snapshot *fake_snapshot_stored(struct value bytes);
/* Returns the patched value. Asserts the rules for patches; adds the bytes sent to *n_sent. */
struct value fake_snapshot_patch(const struct patch *patch, struct value old, uint64_t *n_sent);
void fake_snapshot_fetch(const struct fetch_args *args, struct fetch_result *out);

#endif
