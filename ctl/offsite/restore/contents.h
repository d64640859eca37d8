/*
 * contents.h - what a restore knows about a backup's keys before it changes anything: the backup's
 * own files, which it has checked against the tags, and restic's listing. For the main thread.
 */
#ifndef KVFS_CTL_OFFSITE_RESTORE_CONTENTS_H
#define KVFS_CTL_OFFSITE_RESTORE_CONTENTS_H

#include "common/base/private_errors.h"
#include "ctl/offsite/exclusions.h"
#include "ctl/offsite/history.h"
#include "ctl/offsite/restore/batch.h"
#include "ctl/offsite/restore/file_list.h"

/* The pointers and the span are borrowed. */
struct contents_args {
    const struct batch_source *source;
    const struct saved_backup *backup;
    struct span path;     /* a key, with all below it; empty: everything */
    bool salvages;        /* a backup that has lost bytes of unknown files is not refused */
    struct buf *settings; /* unless NULL, gets SAVED_SETTINGS, or stays empty after a warning */
};

/* Starts as {0}, and is finished even after an error. */
struct contents {
    FILE *manifest;
    struct sizes sizes;     /* its file is NULL if the backup has none that is intact */
    struct file_list files; /* at or below the path */
    struct exclusions exclusions;
    bool has_lost_settings, has_lost_exclusions;
    bool is_cut; /* only with `salvages`: any file may lack bytes, and any key may be missing */
};

/* Blocks. 0, or -errno with a text in err. After an error, stop_check() may fail. */
int contents_load(struct contents *c, const struct contents_args *args, struct err *err);
void contents_fini(struct contents *c);

#endif
