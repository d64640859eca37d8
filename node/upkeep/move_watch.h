/*
 * move_watch.h - completes the directory moves that their clients abandon. The replicas of a marker
 * note that it is part of a move, and look at that move if it takes long.
 */
#ifndef KVFS_NODE_UPKEEP_MOVE_WATCH_H
#define KVFS_NODE_UPKEEP_MOVE_WATCH_H

#include "common/base/bg_task.h"
#include "common/cluster/cluster.h"

struct move_watch;

struct move_watch *move_watch_new(void);    /* NULL: out of memory */
void move_watch_free(struct move_watch *w); /* accepts NULL */
/* Notes the state of a marker. Any thread; does not block. True: the next step is due earlier. */
bool move_watch_note(struct move_watch *w, struct span key, bool moving);
/* Looks at one move, and blocks meanwhile, unless the waiter is interrupted. */
int move_watch_step(struct move_watch *w, struct cluster *cluster, struct waiter *waiter,
                    struct bg_step *step);

#endif
