/* deleted_by.h - the keys that `snapshot restore --deleted-by RUN` selects. */
#ifndef KVFS_CTL_ACTIVITY_DELETED_BY_H
#define KVFS_CTL_ACTIVITY_DELETED_BY_H

#include "common/base/id_map.h"
#include "ctl/activity/logs.h"
#include "ctl/backup/selection.h"

/* clang-format off */
#define DELETED_BY_OPTION \
    {.name = "deleted-by", .value = "RUN", \
     .help = "As `--missing`, for only the keys of a run that `kvctl deletions` has named."}
/* clang-format on */

/* Starts as {0}, which selects all keys. */
struct deleted_by {
    bool is_given;
    struct run_id run;
    struct members members;
    struct id_map keys; /* by hash */
    uint64_t n_unseen;  /* of the run's own keys, those that deleted_by_has() was not asked about */
};

/* Reads the option. Returns EXIT_OK or EXIT_USAGE. */
int deleted_by_parse(const struct ctl *ctl, struct deleted_by *d, struct err *err);
/*
 * Finds the run's keys in the selection, less those that were deleted or renamed again since, and
 * adds their directories. Blocks. -ENOENT: the logs have none; else as logs_fetch().
 */
int deleted_by_fetch(struct ctl *ctl, struct deleted_by *d, struct key_selection selection,
                     struct err *err);
bool deleted_by_has(struct deleted_by *d, struct span key); /* for each key of the snapshot */
/* Warns of keys that the snapshot lacks. Returns rc, or after a warning EXIT_ATTENTION for 0. */
int deleted_by_result(const struct deleted_by *d, int rc);
void deleted_by_fini(struct deleted_by *d);

#endif
