/*
 * coalesce.h - fits a lock table into the value that any token may store. Pure.
 *
 * Other mounts need to know which ranges a mount holds, but not for whom. So its equal shared locks
 * become one entry once they are many. Every release of kvfs reads that as an ordinary lock.
 */
#ifndef KVFS_COMMON_LOCK_COALESCE_H
#define KVFS_COMMON_LOCK_COALESCE_H

#include "common/lock/table.h"

/* Entries of a coalesced table: */
#define LOCKS_STORED_MAX 1000U
#define WAITERS_STORED_MAX 250U

/* Fills *out, which is {0}, with t as the mount with this lease stores it. 0 or -ENOMEM. */
int lock_table_coalesce(const struct lock_table *t, uint64_t lease, struct lock_table *out);
/* Returns how many entries that would have; t->n if there is no memory to tell. */
size_t lock_table_n_stored(const struct lock_table *t, uint64_t lease);
/* True if t has a held lock with which l can share an entry. */
bool lock_table_absorbs(const struct lock_table *t, const struct lock *l);
/* Returns how many locks an entry stands for. */
uint64_t lock_n_holders(const struct lock *l);

#endif
