/*
 * feed.h - follows the change feeds (GET /watch) of all nodes, on one I/O thread, so that results
 * can be cached until they change.
 *
 * What may be cached, and for how long:
 *
 *   - Nothing, while the feed is neither live nor partial.
 *   - The result of a read or listing that says `followed`: the feed has followed every
 *     node that answered since before it was asked. changed() reports every write that the result
 *     does not show and that is ever acknowledged, unless live(false) comes first. Other results
 *     may be used, but not cached.
 *   - The result of the caller's own write, if the write began while the feed was live.
 *   - Nothing that was fetched while changed() reported its key, or while live() or partial() was
 *     called. To notice, compare a generation that was taken before the fetch began.
 *
 * The proof is in docs/internals/cache-coherence.md, "Why cached results are safe".
 */
#ifndef KVFS_COMMON_CLIENT_LISTING_FEED_H
#define KVFS_COMMON_CLIENT_LISTING_FEED_H

#include <stdbool.h>

#include "common/base/buf.h"
#include "common/client/round/core.h"
#include "common/proto/ballot.h"
#include "common/transport/transport.h"

struct feed;

enum feed_kind { FEED_PUT, FEED_DELETE };

struct feed_opts {
    /* borrowed, as is transport: both belong to the guest's thread (cluster.h) */
    struct client *client;
    struct transport *transport;
    /*
     * Some node stored this version of the key, or repeats that it has. Each replica reports it,
     * and repair does so later: most versions come three times, and older ones may come after newer
     * ones. Called also while not live. key is borrowed. Must not block, nor call into the feed.
     */
    void (*changed)(void *arg, struct span key, struct ballot version, enum feed_kind kind);
    /*
     * Follows changed() if the write created or deleted the key, and its writer does not update the
     * times of directories. May be NULL.
     */
    void (*unstamped)(void *arg, struct span key, struct ballot version, enum feed_kind kind);
    /* If set, it takes the place of changed(), and gets the version's audience (audience.h). */
    void (*addressed)(void *arg, struct span key, struct ballot version, uint64_t audience);
    /*
     * true: since a moment before this call, so many nodes of every replica set are followed that
     * no write can be acknowledged without being reported (within milliseconds, or FEED_SILENT_US
     * at worst: if a node froze). false: that has ended, and everything cached may be stale. If a
     * node is lost but the others suffice, false is followed by true at once, since what was cached
     * on the lost node's word has to go. The feed begins as not live, without a call. Must not
     * block, nor call into the feed.
     */
    void (*live)(void *arg, bool live);
    /*
     * The feed is not live, but follows a majority of some replica sets. live(false) ends this as
     * soon as a node is lost or gained. Restricted like live(); may be NULL.
     */
    void (*partial)(void *arg);
    /*
     * For a user that needs every change, rather than a valid cache. missed() follows live(true) if
     * an acknowledged write may have gone unreported since the previous one. linked() reports a
     * version of a file with hard links, whatever its key. Restricted like live(); may be NULL.
     */
    void (*missed)(void *arg);
    void (*linked)(void *arg, uint64_t group, struct ballot version);
    /* A node recalls a delegation from the mount with this feed_holder_tag(). Likewise. */
    void (*recalled)(void *arg, uint64_t tag, struct span prefix);
    void *arg;
    bool is_of_mount; /* a node that has no stream left ends a watcher's to make room */
    bool only_writes; /* do not report what repair, migration or settling stores again */
    /* A filter such as "prefix=a"; borrowed. Nothing may be cached by such a feed. NULL: none. */
    const char *query;
};

#define FEED_QUERY_LEN_MAX 1024

/* All watchers see a recall, so it has only a part of the holder's id. */
static inline uint64_t feed_holder_tag(uint64_t holder)
{
    return (uint32_t)holder;
}

/*
 * A node sends something at least every 250 ms; one that is silent for this long counts as lost. So
 * does one that takes this long to send a change that it has named in a response to a probe.
 */
#define FEED_SILENT_US 1000000u

/* Creates a feed, which starts by itself. On the thread, or before it runs. 0 or -ENOMEM. */
int feed_new(const struct feed_opts *opts, struct feed **out);
/*
 * Lets the nodes hold a line back until the next heartbeat if its audience lacks this slot. For a
 * feed with a query; on the thread.
 */
void feed_set_slot(struct feed *f, unsigned slot);
/*
 * Stops following; on the thread. The last callback is idle(idle_arg), at once or later, when
 * nothing is under way any more; call feed_free() after it.
 */
void feed_stop(struct feed *f, void (*idle)(void *idle_arg), void *idle_arg);
void feed_free(struct feed *f); /* NULL is allowed */

#endif
