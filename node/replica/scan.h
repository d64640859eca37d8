/*
 * scan.h - walks over the keys of this node's store: a page of a listing, whether anything is below
 * a key, and what is shared with another node. Private to the replica.
 */
#ifndef KVFS_NODE_REPLICA_SCAN_H
#define KVFS_NODE_REPLICA_SCAN_H

#include "node/replica/replica.h"

struct replica_request;

/* True for a key that was this node's only in an earlier layout. All walks skip those. */
bool scan_is_left_over(const struct replica *r, struct span key);
/* Seeks to the first key above `key` (empty: to the first of all). 0 or -ENOMEM. */
int scan_seek_above(struct store *s, struct store_iter *it, struct span key);
/* Seeks to where the page begins that m asks for by prefix and start_after. 0 or -ENOMEM. */
int scan_seek_start(struct store *s, struct store_iter *it, const struct message *m);

/*
 * Appends the page that rq, a MSG_LIST, asks for: encoded entries in key order. *more: the page
 * ended at the limit, or because it has become long; there may be more after its last entry. A key
 * whose record is damaged is reported, and listed as an entry with ENTRY_DAMAGED: a listing never
 * leaves it out silently. Tombstones in dead_ranges.h are left out, here and in scan_below().
 *
 * With MSG_DELIMITER, keys that share their bytes up to the next '/' behind the prefix are one
 * entry: that of the first live key; if none is live, of the first damaged one; if all are dead, of
 * the first, with a digest of them all. If start_after begins with those bytes, the entry was
 * listed before and is left out. Keys in front of the first live one are walked over one by one;
 * -ETIMEDOUT, recorded in rq: that took longer than the request has. With MSG_BOUNDED_WALK the
 * page ends long before that, and a group that is still undecided is listed with ENTRY_DAMAGED.
 */
int scan_list(struct replica_request *rq, struct buf *entries, uint32_t *n_entries, bool *more);

/*
 * Appends the page that m, a MSG_KEYS, asks for: encoded entries, in key order, of the keys in the
 * wanted buckets of which both m->node and this node are replicas, tombstones and damaged keys
 * included. next: the position behind which the next page begins; empty at the end. A page also
 * ends after a number of keys that were only looked at, so that it takes a few milliseconds,
 * however few the wanted keys are.
 */
int scan_keys(struct replica *r, const struct message *m, struct buf *entries, uint32_t *n_entries,
              struct buf *next);

/*
 * Finds the first live key below the key of rq, a MSG_READ; if all keys there are dead, the first
 * of them, with a digest of them all in rdev. *found: there is a key; entry->key then borrows from
 * `own`. -EBADMSG: none is live, but one is damaged. -ETIMEDOUT, MSG_BOUNDED_WALK: as above.
 */
int scan_below(struct replica_request *rq, struct buf *own, struct entry *entry, bool *found);

#endif
