/*
 * history.h - the backups in a repository. Each is a snapshot of restic, whose tags describe it
 * (docs/internals/offsite.md). A *series* is the backups of one prefix of one cluster.
 */
#ifndef KVFS_CTL_OFFSITE_HISTORY_H
#define KVFS_CTL_OFFSITE_HISTORY_H

#include "ctl/offsite/repository.h"
#include "ctl/offsite/sizes.h"

#define BACKUP_ID_LEN 64
#define BACKUP_SHORT_ID_LEN 8
#define TAG_COMPLETE "kvfs-complete"
#define TAG_RUN "run="
#define FILES_UNKNOWN UINT64_MAX /* in a backup of 0.8.0 */

enum backup_kind {
    BACKUP_INCOMPLETE,
    BACKUP_COMPLETE,
    BACKUP_DUPLICATE,   /* a complete one as it was before its tag, if that could not be deleted */
    BACKUP_SPARSE_FILE, /* no backup by itself, but one file of that of the same run */
};

/* What restic has done to a snapshot since it saved it. */
enum snapshot_mark {
    MARK_NONE,
    MARK_REPLACED, /* a tag looks the same as `repair snapshots --forget` */
    MARK_REPAIRED, /* without --forget, which leaves the original too */
};

struct saved_backup {
    char id[BACKUP_ID_LEN + 1];
    enum backup_kind kind;
    uint64_t origin; /* see backup_table.h */
    struct buf prefix;
    uint64_t run; /* the number of its snapshot: ascends within an origin, whatever the clocks do */
    uint64_t taken_us, n_keys, n_bytes;
    uint64_t n_files;    /* keys other than directories */
    uint64_t n_excluded; /* keys of the snapshot that it leaves out, and does not count above */
    uint64_t file_id;    /* of a BACKUP_SPARSE_FILE: see manifest_file_id() */
    bool has_sums;       /* and SAVED_SIZES; not up to 0.9.0 */
    struct extras_sums sums;
    enum snapshot_mark mark;
    uint64_t n_bytes_read; /* by restic, in all paths; 0 before restic 0.17 */
};

/* Starts as {0}, and is finished even after an error. */
struct history {
    struct saved_backup *backups; /* by their time; a repaired one follows its original */
    size_t n;
    struct buf ids; /* of all snapshots that restic has shown, also of other programs' */
};

/* Adds what `restic snapshots --json` lists of ours. 0, -EBADMSG or -ENOMEM. */
int history_add(struct history *h, struct span json);
/* Asks restic, and blocks. 0 or -errno. It leaves out the snapshots that restic cannot read. */
int history_load(struct history *h, const struct repository *r, struct err *err);
/*
 * Call before concluding anything from a backup's absence. Blocks. 0: h has every snapshot file of
 * the repository, and may have grown for that. -EBADMSG: it lacks one, which err names. Or -errno.
 */
int history_confirm(struct history *h, const struct repository *r, struct err *err);
void history_fini(struct history *h);

/* These return NULL if there is none. */
const struct saved_backup *history_find(const struct history *h, const char *id);
/* Finds the snapshot of b's run that has this kind and file_id. */
const struct saved_backup *history_find_in_run(const struct history *h,
                                               const struct saved_backup *b, enum backup_kind kind,
                                               uint64_t file_id);
/* Finds the last complete backup of b's series before b. */
const struct saved_backup *history_previous(const struct history *h, const struct saved_backup *b);
/* The same, but only if b has less than half as many files. */
const struct saved_backup *history_shrunk_from(const struct history *h,
                                               const struct saved_backup *b);
/* Warns on stderr in that case. */
void history_warn_if_shrunk(const struct history *h, const struct saved_backup *b);

/* True if users see it as a backup. */
static inline bool backup_is_listed(const struct saved_backup *b)
{
    return b->kind == BACKUP_INCOMPLETE || b->kind == BACKUP_COMPLETE;
}
bool backup_is_of_series(const struct saved_backup *b, const struct saved_backup *other);
/* Append tags, separated by commas: those that its series shares, or all but TAG_COMPLETE. */
void backup_series_tags(struct buf *out, const struct saved_backup *b);
void backup_tags(struct buf *out, const struct saved_backup *b);

struct backup_date {
    char text[32];
};
struct backup_date backup_date(const struct saved_backup *b); /* local, in whole seconds */
/* The same with microseconds, for restic's --time: its rules cannot order backups of one time. */
struct backup_date backup_exact_date(const struct saved_backup *b);

#endif
