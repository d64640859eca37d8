/*
 * rollback.h - makes live names what they are in a snapshot, many at a time. Large values share
 * their blocks with it. Calls block, and return 0 or -errno with a text in err.
 */
#ifndef KVFS_CTL_SNAPSHOT_ROLLBACK_H
#define KVFS_CTL_SNAPSHOT_ROLLBACK_H

#include "ctl/base/progress.h"
#include "ctl/snapshot/differences.h"

struct rollback;

/*
 * Borrows its arguments. It counts the keys and bytes that it has changed in *progress. exempt: the
 * caller checks the quotas, so the replicas do not.
 */
int rollback_new(struct comparison *compare, bool exempt, struct progress *progress,
                 struct err *err, struct rollback **out);
void rollback_free(struct rollback *r); /* accepts NULL */

/* Begins to undo the pair's difference. The comparison must have made a whole pass before. */
int rollback_apply(struct rollback *r, const struct name_pair *p);
/* Waits for all that was begun, and completes it unless rc is an error, which it then returns. */
int rollback_finish(struct rollback *r, int rc);
/* With `keeps_live`: returns how many missing names others have created first. Those stay. */
uint64_t rollback_n_overtaken(const struct rollback *r);

#endif
