/*
 * roster.h - saves nodes from naming all members' incarnations in every response that is not about
 * one key. A process keeps the last such list, the *roster*, and its requests name its digest. A
 * node whose own list has that digest leaves it out, and the client puts it back. Callers thus see
 * each response as if it had been sent whole.
 */
#ifndef KVFS_COMMON_CLIENT_ROUND_ROSTER_H
#define KVFS_COMMON_CLIENT_ROUND_ROSTER_H

#include "common/proto/message.h"

struct roster; /* immutable, and counts its references */
struct roster_cache;

struct roster_cache *roster_cache_new(void);    /* NULL: out of memory */
void roster_cache_free(struct roster_cache *c); /* accepts NULL */
/* Returns a reference to the last roster, or NULL. Any thread. */
struct roster *roster_get(struct roster_cache *c);
void roster_unref(struct roster *r);            /* accepts NULL */
uint64_t roster_digest(const struct roster *r); /* 0 for NULL */

/*
 * Takes the response of `node` to a request that named `sent`, which may be NULL. Caches its list,
 * or restores that in *own, from which a->known then borrows. Any thread. 0, -ENOMEM, -EPROTO, or
 * -ENOTUNIQ if another node has responded.
 */
int roster_take(struct roster_cache *c, const struct roster *sent, unsigned node, struct answer *a,
                struct buf *own);

#endif
