/* fake_pinned.h - pinned.h for fake_cluster.c. Values "on the replicas" are in memory, too. */
#ifndef KVFS_TESTS_LIB_FAKE_PINNED_H
#define KVFS_TESTS_LIB_FAKE_PINNED_H

#include "common/client/client.h"

/* Returns a pinned value that must be fetched unless it is small. */
struct pinned *fake_pinned_stored(struct value bytes);
/* Returns the patched value. Asserts the rules for patches; adds the bytes sent to *n_sent. */
struct value fake_pinned_patch(const struct patch *patch, struct value old, uint64_t *n_sent);
void fake_pinned_fetch(const struct fetch_args *args, struct fetch_result *out);

#endif
