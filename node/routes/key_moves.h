/* key_moves.h - which directory moves a request about one key waits for (check.h). */
#ifndef KVFS_NODE_ROUTES_KEY_MOVES_H
#define KVFS_NODE_ROUTES_KEY_MOVES_H

#include "common/cluster/cluster_move.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/key_class.h"
#include "node/routes/service.h"

enum key_request {
    REQUEST_DOWNLOAD, /* checks by itself if it finds nothing (download.c) */
    REQUEST_OTHER,    /* any other read, or a write */
    REQUEST_DELETION,
};

/* True if the key may be in a move whose markers this process does not store. */
static inline bool key_moves_are_remote(const struct service *s, struct span key)
{
    const struct layout *l = cluster_layout(s->cluster);
    struct span dir = key_is_marker(key) ? key : key_parent(key);

    if (dir.len == 0 || key_is_internal(key))
        return false;
    if (s->upkeep == NULL || l->next != NULL || replica_recovering(s->replica))
        return true;
    while (dir.len > 0 && layout_is_replica(l, dir, s->self))
        dir = key_parent(dir);
    return dir.len > 0;
}

/* Adds the key's directories to a check, if the request must run one before it uses the key. */
static inline void key_moves_add(const struct service *s, enum key_request kind, struct span key,
                                 struct move_check *mc)
{
    if (kind == REQUEST_DELETION || (kind == REQUEST_OTHER && key_moves_are_remote(s, key)) ||
        (s->upkeep != NULL && upkeep_knows_move(s->upkeep, key)))
        move_check_path(mc, key);
}

/* The same for a new check. One that stays empty costs no round. */
static inline void key_moves_collect(const struct service *s, enum key_request kind,
                                     struct span key, struct move_check *out)
{
    *out = MOVE_CHECK_OF_KEYS;
    key_moves_add(s, kind, key, out);
}

#endif
