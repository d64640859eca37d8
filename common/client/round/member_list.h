/*
 * member_list.h - caches the list of all members' incarnations, which nodes would otherwise send in
 * every response that is not about one key.
 *
 * A request with MSG_ROSTER carries the digest of the cached list. If the node's list has the same
 * digest, the response omits the list, and the client inserts its cached copy. Callers thus always
 * see a complete response.
 */
#ifndef KVFS_COMMON_CLIENT_ROUND_MEMBER_LIST_H
#define KVFS_COMMON_CLIENT_ROUND_MEMBER_LIST_H

#include "common/proto/message.h"

struct member_list; /* immutable and reference-counted */
struct member_list_cache;

struct member_list_cache *member_list_cache_new(void);    /* NULL: out of memory */
void member_list_cache_free(struct member_list_cache *c); /* accepts NULL */
/* Returns a reference to the last member list, or NULL. Any thread. */
struct member_list *member_list_get(struct member_list_cache *c);
void member_list_unref(struct member_list *list);            /* accepts NULL */
uint64_t member_list_digest(const struct member_list *list); /* 0 for NULL */

/*
 * Handles the response of `node` to a request with the digest of `sent`, which may be NULL. If the
 * response has a list, caches it. Otherwise rebuilds the list in *own, from which a->known then
 * borrows. Any thread. 0, -ENOMEM, -EPROTO, or -ENOTUNIQ if another node has responded.
 */
int member_list_take(struct member_list_cache *c, const struct member_list *sent, unsigned node,
                     struct answer *a, struct buf *own);

#endif
