/* key_moves.h - which directory moves a request about one key waits for (check.h). */
#ifndef KVFS_NODE_ROUTES_KEY_MOVES_H
#define KVFS_NODE_ROUTES_KEY_MOVES_H

#include <string.h>

#include "common/cluster/cluster_move.h"
#include "node/routes/service.h"

/*
 * Fills a new check. A deletion waits for any move above its key. Reads and writes must take no
 * further round, so they wait only if this node's own replica has the marker of one.
 */
static inline void key_moves_collect(const struct service *s, const struct exchange *x,
                                     struct span key, struct move_check *out)
{
    *out = MOVE_CHECK_OF_KEYS;
    if (strcmp(exchange_method(x), "DELETE") == 0 ||
        (s->upkeep != NULL && upkeep_knows_move(s->upkeep, key)))
        move_check_path(out, key);
}

#endif
