/*
 * roster.h - caches the *roster*, the list of all members' incarnations, which nodes would
 * otherwise send in every response that is not about one key.
 *
 * A request carries the digest of the cached roster. If the node's roster has the same digest, the
 * response omits the list, and the client inserts its cached copy. Callers thus always see a
 * complete response.
 */
#ifndef KVFS_COMMON_CLIENT_ROUND_ROSTER_H
#define KVFS_COMMON_CLIENT_ROUND_ROSTER_H

#include "common/proto/message.h"

struct roster; /* immutable and reference-counted */
struct roster_cache;

struct roster_cache *roster_cache_new(void);    /* NULL: out of memory */
void roster_cache_free(struct roster_cache *c); /* accepts NULL */
/* Returns a reference to the last roster, or NULL. Any thread. */
struct roster *roster_get(struct roster_cache *c);
void roster_unref(struct roster *r);            /* accepts NULL */
uint64_t roster_digest(const struct roster *r); /* 0 for NULL */

/*
 * Handles the response of `node` to a request with the digest of `sent`, which may be NULL. If the
 * response has a roster, caches it. Otherwise rebuilds the list in *own, from which a->known then
 * borrows. Any thread. 0, -ENOMEM, -EPROTO, or -ENOTUNIQ if another node has responded.
 */
int roster_take(struct roster_cache *c, const struct roster *sent, unsigned node, struct answer *a,
                struct buf *own);

#endif
