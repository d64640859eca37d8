/*
 * coverage.h - finds the keys that an archive is about, outside which nothing is a leftover.
 *
 * A backup records its prefix. One of 0.8.0 or older does not, so the longest prefix that its keys
 * share stands in, which cannot be too wide. Any other tar archive covers the directories that it
 * has as members, except for "./" and for the names in their dumpdirs. No call blocks; 0 or
 * -ENOMEM.
 */
#ifndef KVFS_CTL_BACKUP_COVERAGE_H
#define KVFS_CTL_BACKUP_COVERAGE_H

#include "ctl/archive/member.h"
#include "ctl/backup/leftovers.h"

/* {0} has seen no member. Only `into` and `doubt` are public. */
struct coverage {
    struct span into; /* borrowed; the keys of the members and the selection begin with it */
    enum { COVERS_NOTHING, COVERS_DIRECTORIES, COVERS_SHARED_PREFIX, COVERS_SAVED_PREFIX } kind;
    struct buf prefix;
    struct err doubt; /* unless empty, the reason why the archive proves no key to be obsolete */
};

/* Call for each member, selected or not. -EINVAL: see selection_check_saved(). */
int coverage_add(struct coverage *c, const struct tar_member *m, struct leftovers *l);
/* Call after the last. Warns of a doubt, or if --delete reaches less than the user may expect. */
int coverage_end(const struct coverage *c, struct leftovers *l);
void coverage_fini(struct coverage *c);

#endif
