/*
 * spare.h - which nodes a cluster can spare: each key must keep a majority of replicas that reach
 * each other and hold the same (docs/internals/repair.md, Missing copies). No I/O.
 */
#ifndef KVFS_COMMON_STATUS_SPARE_H
#define KVFS_COMMON_STATUS_SPARE_H

#include "common/status/report.h"

/* Fills may_stop, by node number. 0 or -ENOMEM. */
int spare_find(const struct layout *l, const struct node_report *reports, bool *may_stop);
/*
 * True if the node has refused a user whom another node would serve. For that user it is as good as
 * down. Where all nodes refuse alike, nobody has a quorum to lose.
 */
bool spare_is_refusing(const struct layout *l, const struct node_report *reports, unsigned node);
/* Finds such a node. False: there is none. */
bool spare_find_refusing(const struct layout *l, const struct node_report *reports, unsigned *node);
/* True if the digests alone show that a holds all that b held at the first survey. */
bool spare_is_shown(const struct node_report *reports, unsigned a, unsigned b);
/* Finds two nodes that are up, but not known to hold the same. False: there are none. */
bool spare_find_unequal(const struct layout *l, const struct node_report *reports,
                        unsigned pair[2]);

#define SPARE_SURVEYS_MAX 9U

/*
 * A write under way makes two digests differ just as a missed write does, but not for long. This
 * compares n surveys, the oldest first, and sets the trends in the last. Returns true if a repeat
 * of the survey could show more. If a group's two digests
 *
 *   agree at least once     both nodes have all that either had at the first survey;
 *   keep one difference     one node has missed a write;
 *   keep changing it        the group is written all the time. Both nodes must then be complete,
 *                           with no key behind or missing: evidence as old as their comparison.
 */
bool spare_find_trends(struct survey *surveys, unsigned n);

#endif
