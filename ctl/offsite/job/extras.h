/* extras.h - writes what a backup has beside its files: its lists, settings, and odd values. */
#ifndef KVFS_CTL_OFFSITE_JOB_EXTRAS_H
#define KVFS_CTL_OFFSITE_JOB_EXTRAS_H

#include "common/proto/snapshot/catalog.h"
#include "ctl/offsite/exclusions.h"
#include "ctl/offsite/job/sparse_files.h"

/* The caller sets the first five members, zeroes the others, and finishes it in any case. */
struct extras {
    const struct snap *snap;
    const char *directory; /* in which the snapshot is mounted on SAVED_FILES */
    bool skips_holes, excludes_caches;
    struct span patterns; /* to exclude, each with its NUL */

    struct exclusions exclusions;
    uint64_t n_excluded;          /* keys with the snapshot's prefix */
    uint64_t n_bytes;             /* of its other keys */
    uint64_t n_files;             /* keys other than directories */
    uint64_t n_regular_files;     /* in SAVED_FILES and SAVED_EXTRAS, which a restore needs */
    struct sparse_files separate; /* left out of that count, and still to be saved */
    struct extras_sums sums;
};

/*
 * Creates SAVED_EXTRAS in the directory. Warns if a restore would need much more room than the
 * cluster uses, or if restic will read large holes. Blocks; 0 or -errno.
 */
int extras_write(struct extras *extras, struct ctl *ctl, struct omissions *omissions,
                 struct err *err);
void extras_fini(struct extras *extras);

#endif
