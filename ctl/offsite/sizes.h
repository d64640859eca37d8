/*
 * sizes.h - what shows that `restic repair snapshots` has cut a backup. It drops the lost pieces of
 * each file, adjusts the file's size, and keeps only the snapshot's tags as they were. So
 * SAVED_SIZES has the size of each key, and tags have the checksums of the backup's own files.
 *
 * One thread. Calls block as the files do, and return 0 or -errno.
 */
#ifndef KVFS_CTL_OFFSITE_SIZES_H
#define KVFS_CTL_OFFSITE_SIZES_H

#include <stdio.h>

#include "common/base/buf.h"

/* The XXH3 of each file. That of an absent one is 0. */
struct extras_sums {
    uint64_t manifest, sizes, settings, exclusions;
};

/* Reads the whole file, and leaves its position alone. */
int extras_sum_of(int fd, uint64_t *out);

/* Appends the entry for the manifest's next line. */
void sizes_encode(struct buf *out, uint64_t size);

/* The caller sets the first two members, which are borrowed, and zeroes the others. */
struct sizes {
    FILE *manifest, *file;
    off_t offset;     /* in the manifest */
    uint64_t n_lines; /* before that */
};

/* Finds the size for the line that manifest_next() has just read. -EBADMSG: there is none. */
int sizes_find(struct sizes *s, uint64_t *out);

#endif
