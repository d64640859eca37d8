/*
 * watchlist.h - keys that show unfinished work of a client, such as a directory move or a journal.
 * Their replicas note them, and complete the work if it takes long.
 */
#ifndef KVFS_NODE_UPKEEP_WATCHLIST_H
#define KVFS_NODE_UPKEEP_WATCHLIST_H

#include "common/base/bg_task.h"
#include "common/base/buf.h"

struct watchlist;

/* 0 once the work is complete. After an error the key is due again later; -EBUSY is no failure. */
typedef int complete_fn(void *arg, struct span key, struct err *why);

struct watchlist *watchlist_new(uint64_t delay_us); /* NULL: out of memory */
void watchlist_free(struct watchlist *w);           /* accepts NULL */
/*
 * Adds a key unless it is there, or removes it. Any thread; does not block. True: the next step is
 * due earlier.
 */
bool watchlist_note(struct watchlist *w, struct span key, bool unfinished);
/* True if a listed key, or the one being completed, is a prefix of this one. Any thread. */
bool watchlist_covers(struct watchlist *w, struct span key);
/* The step of a background task: completes one key, if any has been listed for the delay. */
int watchlist_step(struct watchlist *w, complete_fn *complete, void *arg, struct bg_step *step);

#endif
