/*
 * key_filter.h - a Bloom filter of keys, with one hash function. Not thread-safe.
 *
 * New keys may arrive faster than a recovery copies them. So it notes the keys of its first listing
 * here, and leaves a later one to anti-entropy if a majority holds it without this node.
 */
#ifndef KVFS_NODE_REPAIR_KEY_FILTER_H
#define KVFS_NODE_REPAIR_KEY_FILTER_H

#include <stdint.h>

#include "common/base/buf.h"

struct key_filter;

/* Takes 4 bytes a key, up to 64 MiB. Release it with free(). NULL: out of memory. */
struct key_filter *key_filter_new(uint64_t n_expected);
void key_filter_add(struct key_filter *f, struct span key);
/* True for all added keys, and for 3 % of the others; for more if the filter is overfull. */
bool key_filter_may_have(const struct key_filter *f, struct span key);

#endif
