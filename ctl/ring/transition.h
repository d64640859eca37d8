/* transition.h - observes a change of the ring. The nodes carry it out without kvctl. */
#ifndef KVFS_CTL_RING_TRANSITION_H
#define KVFS_CTL_RING_TRANSITION_H

#include "ctl/ring/plan.h"

/*
 * Blocks until the change that `begun` is part of has ended, but for the cleanup of nodes that are
 * down, and shows progress on stderr. expected: what will be copied, or zeros. Replaces *s with the
 * last survey. 0, -ECANCELED if the cluster ended up with another ring, -EACCES or -ENOMEM.
 */
int transition_wait(struct ctl *ctl, const struct layout *begun, struct amount expected,
                    struct survey *s, struct err *err);
/* One look of that wait, without an estimate. 0, -ECANCELED, or -EAGAIN with what is missing. */
int transition_look(const struct survey *s, const struct layout *begun, struct err *err);

/* These two say what the cluster waits for, and which members of `begun` may be switched off. */
void transition_print(const struct survey *s, const struct layout *begun);
/* Adds members to an open object. */
void transition_json(const struct survey *s, const struct layout *begun, struct json *j);

#endif
