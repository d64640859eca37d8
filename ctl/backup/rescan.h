/*
 * rescan.h - finds the files that a backup without a cut has missed. A file that is renamed
 * during a listing may be in it under neither name.
 *
 * The keys are listed before the backup, and again after it. A file that the backup lacks has left
 * its key, so that key has changed. From format 2 on its record says where the file went. Where a
 * departure cannot be traced, the keys are listed once more, until a listing has no such doubt.
 *
 * Calls block; 0, or -errno with a text in err.
 */
#ifndef KVFS_CTL_BACKUP_RESCAN_H
#define KVFS_CTL_BACKUP_RESCAN_H

#include "common/base/id_map.h"
#include "ctl/backup/union_listing.h"

/* The caller sets the first three, which are borrowed. Keys are known by their hashes. */
struct rescan {
    struct cluster *cluster;
    struct union_listing *nodes;
    struct span prefix;
    struct id_map listed;   /* key: the mark of its entry in the last listing */
    struct id_map saved;    /* file: the key under which it is in the archive */
    struct id_map replaced; /* key: the file that was saved there late, over any other */
    struct id_map found;    /* key that has changed: the file that it had then */
    struct id_map forwards; /* those that were seen */
};

int rescan_begin(struct rescan *r, struct err *err);
/* Call for each record that goes into the archive. 0 or -ENOMEM. */
int rescan_note_saved(struct rescan *r, struct span key, const struct record *rec);

/* Adds to the archive what the key has now, if anything. */
typedef int rescan_save_fn(void *ctx, struct span key);
/* Saves the missing files, and others that have appeared. -ESTALE: names change too fast. */
int rescan_catch_up(struct rescan *r, rescan_save_fn *save, void *ctx, struct err *err);
void rescan_fini(struct rescan *r);

#endif
