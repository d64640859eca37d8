/*
 * watchers.h - the clients that watch this node's changes (GET /watch), and the thread that wakes
 * them for a change or a heartbeat. The thread sleeps while nobody watches. (Not related to
 * watch.h, which monitors the store.)
 */
#ifndef KVFS_NODE_ROUTES_WATCHERS_H
#define KVFS_NODE_ROUTES_WATCHERS_H

#include <stdatomic.h>

#include "common/base/clock.h"
#include "common/base/list.h"
#include "common/proto/key_class.h"
#include "node/http/server.h"
#include "node/replica/tables/changes.h"

struct watchers;

/* Memory of the caller, in use from watchers_add() to watchers_remove(). */
struct watcher {
    struct exchange *x; /* woken by exchange_wake() */
    enum key_class keys; /* of its prefix */
    uint32_t slot;       /* of a mount that watches locks (audience.h); or 0 */
    bool is_of_mount;
    _Atomic bool must_end; /* the node stops, or a mount has taken its place */
    struct list link;   /* under the lock of watchers */
    /*
     * The number of the last change it has seen, and when to wake it if there is no other. Set both
     * before watchers_add(); due_us only grows.
     */
    _Atomic uint64_t seen, due_us;
    _Atomic uint64_t told; /* the position in its last line; behind `seen` after filtered changes */
};

/* Starts the thread. changes is borrowed. Returns 0 or -errno. */
int watchers_new(struct changes *changes, struct clock *clock, unsigned max, struct watchers **out);
void watchers_free(struct watchers *ws); /* accepts NULL; no watcher may be left */

/*
 * Adds a watcher. If there are already `max`, a mount's ends the newest other one. Returns 0,
 * -EBUSY if there is no room, or -ESHUTDOWN after watchers_stop(). Any thread.
 */
int watchers_add(struct watchers *ws, struct watcher *w);
/* Removes a watcher. Afterwards it is not woken any more. */
void watchers_remove(struct watchers *ws, struct watcher *w);
unsigned watchers_count(struct watchers *ws);

/* Asks all watchers to end, and soon cuts those whose clients read nothing. */
void watchers_stop(struct watchers *ws);

#endif
