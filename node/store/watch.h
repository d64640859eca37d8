/*
 * watch.h - monitors the store. A thread writes and syncs a probe every few seconds, and lets the
 * store do its periodic work (tend() in store.h).
 */
#ifndef KVFS_NODE_STORE_WATCH_H
#define KVFS_NODE_STORE_WATCH_H

#include "common/base/clock.h"
#include "node/store/store.h"

struct watch;

/*
 * Starts the thread after a first probe. Calls on_unfit(arg) once, when the store is first found
 * damaged or stuck (store.h): on the watch's thread, or from within this function. on_unfit must
 * not wait for the watch.
 */
int watch_new(struct store *store, struct clock *clock, void (*on_unfit)(void *arg), void *arg,
              struct watch **out);
void watch_free(struct watch *w); /* joins the thread; waits for a probe under way */
/*
 * Returns 0, -EBADMSG if the store is damaged, -ETIMEDOUT if a probe has hung for WATCH_STUCK_US,
 * or the error of the last probe. Does not block on the disk.
 */
int watch_state(struct watch *w);
bool watch_is_stalled(struct watch *w); /* a probe hangs; takes no lock */
/* As watch_state(); if that is not 0, stores the reason in why. */
int watch_explain(struct watch *w, struct err *why);
/* Returns since when the store has been healthy, or has not been (monotonic). */
uint64_t watch_since_us(struct watch *w);

#define WATCH_PERIOD_US 3000000u
#define WATCH_STUCK_US 10000000u

#endif
