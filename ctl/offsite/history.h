/*
 * history.h - the backups in a repository. Each is a snapshot of restic, whose tags describe it
 * (docs/internals/offsite.md). A *series* is the backups of one prefix of one cluster.
 */
#ifndef KVFS_CTL_OFFSITE_HISTORY_H
#define KVFS_CTL_OFFSITE_HISTORY_H

#include "ctl/offsite/repository.h"

#define BACKUP_ID_LEN 64
#define BACKUP_SHORT_ID_LEN 8
#define TAG_COMPLETE "kvfs-complete"
#define TAG_RUN "run="

struct saved_backup {
    char id[BACKUP_ID_LEN + 1];
    uint64_t origin; /* see backup_table.h */
    struct buf prefix;
    uint64_t run; /* the number of its snapshot: ascends within an origin, whatever the clocks do */
    uint64_t taken_us, n_keys, n_bytes;
    bool is_complete;
};

/* Starts as {0}, and is finished even after an error. */
struct history {
    struct saved_backup *backups; /* by their time */
    size_t n;
};

/* Replaces *h by what `restic snapshots --json` lists of ours. 0, -EBADMSG or -ENOMEM. */
int history_parse(struct history *h, struct span json);
/* Asks restic, and blocks. 0 or -errno. */
int history_load(struct history *h, const struct repository *r, struct err *err);
void history_fini(struct history *h);

bool backup_is_of_series(const struct saved_backup *b, const struct saved_backup *other);
/* Append tags, separated by commas: those that its series shares, or all but TAG_COMPLETE. */
void backup_series_tags(struct buf *out, const struct saved_backup *b);
void backup_tags(struct buf *out, const struct saved_backup *b);

struct backup_date {
    char text[32];
};
struct backup_date backup_date(const struct saved_backup *b); /* local, as restic's --time */

#endif
