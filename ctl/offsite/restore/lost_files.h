/*
 * lost_files.h - the files of a backup with a blob that the index lacks, or that a truncated pack
 * has lost. `restic restore` stops at the first of those, or blames intact files too. Any thread.
 */
#ifndef KVFS_CTL_OFFSITE_RESTORE_LOST_FILES_H
#define KVFS_CTL_OFFSITE_RESTORE_LOST_FILES_H

#include <pthread.h>

#include "common/base/id_map.h"
#include "ctl/offsite/repository.h"

/* The fields are private. */
struct lost_files {
    pthread_mutex_t lock; /* guards the others, and is held during the search */
    bool was_searched;
    struct id_map paths; /* by their hash */
};

void lost_files_init(struct lost_files *l);
void lost_files_fini(struct lost_files *l);
/*
 * Asks restic, unless that has been done. Blocks. Files may stay unknown if restic fails. 0, or
 * -ENOMEM or -EINTR with a text in err.
 */
int lost_files_search(struct lost_files *l, const struct repository *r, const char *backup_id,
                      struct err *err);
/* Takes an absolute path. Blocks during a search. */
bool lost_files_has(struct lost_files *l, struct span path);

#endif
