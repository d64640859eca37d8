/* extras.h - writes what a backup has beside its files: the manifest, settings, and odd values. */
#ifndef KVFS_CTL_OFFSITE_EXTRAS_H
#define KVFS_CTL_OFFSITE_EXTRAS_H

#include "common/proto/snapshot/catalog.h"
#include "ctl/base/command.h"

/* Keys that a backup lacks. Starts as {0}. */
struct omissions {
    uint64_t n;
    struct err first; /* its name and the reason */
};

/* Names the key or path on stderr, and counts it. */
void omissions_add(struct omissions *o, struct span name, const char *reason);

/*
 * Creates SAVED_EXTRAS in the directory, in which the snapshot is mounted on SAVED_FILES. Sets
 * *n_files to the number of regular files in both that a restore needs. Warns if a restore would
 * need much more room than the cluster uses. Blocks; 0 or -errno.
 */
int extras_write(struct ctl *ctl, const struct snap *snap, const char *directory,
                 struct omissions *omissions, uint64_t *n_files, struct err *err);

#endif
