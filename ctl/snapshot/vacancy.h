/*
 * vacancy.h - finds the missing names that a restore which changes nothing else cannot bring back:
 * a file stands where they need a directory, or the reverse, or they would spoil a database. One
 * thread.
 */
#ifndef KVFS_CTL_SNAPSHOT_VACANCY_H
#define KVFS_CTL_SNAPSHOT_VACANCY_H

#include "ctl/backup/load.h"
#include "ctl/snapshot/differences.h"

/* For one pass over a comparison, which it borrows. Memory: see known_keys.h. */
struct vacancy {
    const struct comparison *compare;
    struct known_keys keys;
    struct load load; /* only its mixtures are public */
};

void vacancy_init(struct vacancy *v, const struct comparison *compare, struct err *err);
/* The same for names that come from no comparison. is_path: the user has named `target`. */
void vacancy_init_at(struct vacancy *v, struct cluster *cluster, struct span target, bool is_path,
                     struct err *err);
/*
 * Takes each pair that is to be restored or stays, in order. Turns DIFF_MISSING into DIFF_BLOCKED
 * or DIFF_OLD_LOG, or into DIFF_KEPT if the name has been created since the cut. DIFF_CHANGED may
 * become DIFF_OLD_LOG. Sets is_shadowed where that matters, while the cut is open. Blocks. 0, or
 * -errno with a text in err.
 */
int vacancy_check(struct vacancy *v, struct name_pair *p);
/* For a rollback instead, which keeps only the log of a file that --path names. */
int vacancy_check_rollback(struct vacancy *v, struct name_pair *p);
void vacancy_fini(struct vacancy *v); /* accepts {0}, and leaves that */

#endif
