/* replica_shortcuts.h - what tests do to a replica directly, and a node only through messages. */
#ifndef KVFS_TESTS_LIB_UNIT_REPLICA_SHORTCUTS_H
#define KVFS_TESTS_LIB_UNIT_REPLICA_SHORTCUTS_H

#include "node/replica/replica_impl.h"

/* Gives an undecided store its cluster id. Blocks on the store. */
static inline int replica_join(struct replica *r, uint64_t cluster)
{
    return format_enter(r->format, cluster);
}

/* Returns the store's mark for a peer. That peer then counts as having forgotten it. */
static inline uint64_t own_mark(struct marks *m, const char *peer)
{
    (void)marks_compare(m, peer, 0);
    return marks_to_tell(m, peer);
}

#endif
