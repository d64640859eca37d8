/*
 * vacancy.h - finds the missing names that a restore which changes nothing else cannot bring back,
 * because a file stands where they need a directory, or the reverse. One thread.
 */
#ifndef KVFS_CTL_SNAPSHOT_VACANCY_H
#define KVFS_CTL_SNAPSHOT_VACANCY_H

#include "ctl/backup/known_keys.h"
#include "ctl/snapshot/differences.h"

/* For one pass of a comparison, which it borrows. Memory: see known_keys.h. */
struct vacancy {
    const struct comparison *compare;
    struct known_keys keys;
};

void vacancy_init(struct vacancy *v, const struct comparison *compare, struct err *err);
/*
 * Takes each pair that is to be restored or stays, in order. Turns DIFF_MISSING into DIFF_BLOCKED
 * if the name's place is taken, or into DIFF_KEPT if the name has been created since the cut.
 * Blocks. 0, or -errno with a text in err.
 */
int vacancy_check(struct vacancy *v, struct name_pair *p);
void vacancy_fini(struct vacancy *v); /* accepts {0} */

#endif
